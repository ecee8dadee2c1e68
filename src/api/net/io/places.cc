#include "api/net/io/places.h"

#include <optional>
#include <utility>

namespace kv::api {
namespace {

// When a busy host must give up a connection: how many of them are asked whether they are idle.
constexpr size_t kMostLookedAt = 64;
constexpr size_t kManyOfAll = 16;  // more than this part of all members is many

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
  if (!wanted.users_first || (goes != nullptr && !goes->has_user())) return goes;
  TurnMember* const stranger = oldest_of_a_crowd_of_strangers();
  return stranger != nullptr ? stranger : goes;
}

TurnMember* Places::choose_any(const Wanted& wanted) {
  TurnMember* const goes = choose(wanted);
  return goes != nullptr || members_.empty() ? goes : by_origin_.first_to_go(wanted.newcomer);
}

TurnMember* Places::find_among_short_calls(const Wanted& wanted) {
  constexpr size_t kFew = 4;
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

TurnMember* Places::oldest_of_a_crowd_of_strangers() const {
  const Member* oldest = nullptr;
  size_t strangers = 0;
  for (const auto& [member, kept] : members_) {
    if (member->has_user()) continue;
    ++strangers;
    if (oldest == nullptr || kept.number < oldest->number) oldest = &kept;
  }
  return strangers > members_.size() / 2 ? oldest->member.get() : nullptr;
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
