#include "server/leases/lease_shares.h"

namespace kv::server {
namespace {

using Counts = absl::flat_hash_map<uint64_t, size_t>;
using Kind = LeaseEvent::Kind;

// Modulo 2^64.
size_t growth_by(const LeaseEvent& event) {
  return event.kind == Kind::kGranted ? 1 : event.kind == Kind::kCheckpointed ? 0 : SIZE_MAX;
}

size_t count_of(const Counts& counts, uint64_t user) {
  const auto found = counts.find(user);
  return found == counts.end() ? 0 : found->second;
}

void count_down(Counts& counts, uint64_t user) {
  if (--counts[user] == 0) counts.erase(user);
}

}  // namespace

LeaseShares::Grant::~Grant() {
  const std::lock_guard lock(shares_->mutex_);
  if (until_index_ == 0) {
    shares_->end_grant(user_);
  } else {
    shares_->kept_.emplace_back(until_index_, user_);
  }
}

void LeaseShares::end_grant(uint64_t user) {
  --all_under_way_;
  count_down(under_way_, user);
}

bool LeaseShares::lags(const State& state) {
  if (state.applied_index >= seen_commit_) {
    complete_ms_ = state.applied_index >= state.commit_index ? state.now_ms : seen_ms_;
    seen_commit_ = state.commit_index;
    seen_ms_ = state.now_ms;
  }
  return state.now_ms - complete_ms_ >= kLagMs;
}

std::unique_ptr<LeaseShares::Grant> LeaseShares::admit(std::string_view name, const State& state, bool replaces) {
  const std::lock_guard lock(mutex_);
  for (; !kept_.empty() && kept_.front().first <= state.applied_index; kept_.pop_front())
    end_grant(kept_.front().second);
  const uint64_t user = LeaseEvent::number_of(name);
  const size_t share = max_ / kShares, under_way = count_of(under_way_, user);
  if (lags(state) && under_way >= share) return nullptr;
  const size_t taken = count_of(charged_, user) + kMembers * under_way;
  if (is_short(state.leases + kMembers * all_under_way_) && taken >= (replaces ? 2 : 1) * share) return nullptr;
  ++under_way_[user];
  ++all_under_way_;
  return std::unique_ptr<Grant>(new Grant(shared_from_this(), user));
}

void LeaseShares::applied(const LeaseNews& news, size_t count) {
  if (max_ == 0 || news.events.empty()) return;
  if (count < max_ / 2) return forget();
  const std::lock_guard lock(mutex_);
  // A follower that catches up applies thousands at once. Only those beyond three quarters are charged.
  for (const LeaseEvent& event : news.events) count -= growth_by(event);
  for (const LeaseEvent& event : news.events) {
    if (event.kind == Kind::kGranted && event.replaced != 0) {
      charge(event.lease.id, discharge(event.replaced));
    } else if (event.kind == Kind::kGranted) {
      if (is_short(count)) charge(event.lease.id, event.user);
    } else if (event.kind != Kind::kCheckpointed) {
      (void)discharge(event.lease.id);
    }
    count += growth_by(event);
  }
}

void LeaseShares::forget() {
  const std::lock_guard lock(mutex_);
  charges_ = {};
  charged_ = {};
}

void LeaseShares::charge(int64_t lease, uint64_t user) {
  if (user != 0 && charges_.emplace(lease, user).second) ++charged_[user];
}

uint64_t LeaseShares::discharge(int64_t lease) {
  const auto charge = charges_.extract(lease);
  if (!charge) return 0;
  count_down(charged_, charge.mapped());
  return charge.mapped();
}

}  // namespace kv::server
