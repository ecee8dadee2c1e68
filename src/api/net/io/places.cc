#include "api/net/io/places.h"

#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <array>
#include <optional>
#include <utility>

#include "base/keyed_hash.h"

namespace kv::api {
namespace {

// When a busy host must give up a connection: how many of them are asked whether they are idle.
constexpr size_t kMostLookedAt = 64;
constexpr size_t kManyOfAll = 16;  // more than this part of all members is many
constexpr size_t kFew = 4;         // of one host or network

// Finds the member that has been idle for the longest time, if that began at `latest_ms` or before.
class Idlest {
 public:
  explicit Idlest(int64_t latest_ms) : since_ms_(latest_ms) {}
  void look(TurnMember* member) {
    const std::optional<int64_t> since_ms = member->idle_since_ms();
    if (!since_ms || *since_ms > since_ms_) return;
    since_ms_ = *since_ms;
    found_ = member;
  }
  TurnMember* found() const { return found_; }

 private:
  int64_t since_ms_;
  TurnMember* found_ = nullptr;
};

}  // namespace

void Places::add(std::shared_ptr<TurnMember> member) {
  TurnMember* const key = member.get();
  members_.emplace(key, Member{std::move(member), by_origin_.add(key->origin(), key), added_++});
}

std::shared_ptr<TurnMember> Places::remove(TurnMember* member) {
  const auto removed = members_.extract(member);
  if (!removed) return nullptr;
  by_origin_.remove(removed.mapped().place);
  return std::move(removed.mapped().member);
}

void Places::append_to(std::vector<std::shared_ptr<TurnMember>>& all) const {
  for (const auto& [key, kept] : members_) all.push_back(kept.member);
}

TurnMember* Places::choose(const Wanted& wanted) {
  if (wanted.short_call_places > 0) return find_among_short_calls(wanted);
  TurnMember* const goes = find_dispensable(wanted);
  const bool is_stranger = goes != nullptr && !goes->has_user();
  if (!wanted.users_first || (is_stranger && !goes->logs_in())) return goes;
  TurnMember* const other = find_in_crowd_of_strangers();
  // Among logins, the busiest host gives way.
  return other == nullptr || (is_stranger && other->logs_in()) ? goes : other;
}

TurnMember* Places::choose_any(const Wanted& wanted) {
  TurnMember* const goes = choose(wanted);
  return goes != nullptr || members_.empty() ? goes : by_origin_.first_to_go(wanted.newcomer);
}

TurnMember* Places::find_among_short_calls(const Wanted& wanted) {
  const Origin& newcomer = wanted.newcomer;
  const auto *busier = by_origin_.busier_than(newcomer), *own = by_origin_.of(newcomer);
  if ((busier != nullptr && by_origin_.size_of(busier->front()->origin().network) > kFew) ||
      (own != nullptr && own->size() >= kFew))
    return find_dispensable(wanted);
  const bool from_own_network = by_origin_.size_of(newcomer.network) >= kFew;
  const Member* oldest = nullptr;
  for (const auto& [member, kept] : members_) {
    if (from_own_network && member->origin().network != newcomer.network) continue;
    if (oldest == nullptr || kept.number < oldest->number) oldest = &kept;
  }
  return oldest != nullptr ? oldest->member.get() : nullptr;
}

// By age alone, one host that opens connections quickly would push out every login before its password is compared.
TurnMember* Places::find_in_crowd_of_strangers() const {
  struct Group {
    size_t size = 0;
    const Member* oldest = nullptr;

    void add(const Member& one) {
      if (size++ == 0 || one.number < oldest->number) oldest = &one;
    }
  };
  // A table of thousands of networks takes milliseconds. So counts by slot first show which of them may have many.
  static const uint64_t factor = keyed_hash(0) | 1;
  const auto slot_of = [](uint64_t network) { return network * factor >> 56; };
  std::array<size_t, 256> in_slot{};
  std::vector<std::pair<uint64_t, const Member*>> strangers;  // with their networks
  strangers.reserve(members_.size());
  Group logins, others;
  for (const auto& [member, kept] : members_) {
    if (member->has_user()) continue;
    (member->logs_in() ? logins : others).add(kept);
    ++in_slot[slot_of(strangers.emplace_back(member->origin().network, &kept).first)];
  }
  if (strangers.size() <= members_.size() / 2) return nullptr;
  const size_t many = std::max(members_.size() / kManyOfAll, kFew);
  absl::flat_hash_map<uint64_t, Group, KeyedHash> networks;
  for (const auto& [network, kept] : strangers)
    if (in_slot[slot_of(network)] > many) networks[network].add(*kept);
  const auto busiest = std::ranges::max_element(networks, {}, [](const auto& one) { return one.second.size; });
  if (busiest != networks.end() && busiest->second.size > many) return busiest->second.oldest->member.get();
  return (logins.size > others.size ? logins : others).oldest->member.get();
}

TurnMember* Places::find_dispensable(const Wanted& wanted) {
  if (const auto* busier = by_origin_.busier_than(wanted.newcomer)) {
    Idlest idlest(INT64_MAX);
    size_t looked_at = 0;
    for (TurnMember* member : *busier) {
      if (++looked_at > kMostLookedAt) break;
      idlest.look(member);
    }
    return idlest.found() != nullptr ? idlest.found() : busier->front();
  }
  Idlest idlest(wanted.idle_before_ms);
  const auto* own = by_origin_.of(wanted.newcomer);
  // A host that has many replaces only its own.
  if (own != nullptr && own->size() > members_.size() / kManyOfAll) {
    for (TurnMember* member : *own) idlest.look(member);
  } else {
    for (const auto& [member, kept] : members_) idlest.look(member);
  }
  return idlest.found();
}

}  // namespace kv::api
