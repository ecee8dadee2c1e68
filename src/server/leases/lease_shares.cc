#include "server/leases/lease_shares.h"

#include <utility>

namespace kv::server {

bool LeaseShares::admit(const std::string& user, int64_t id, const Leases& leases, int64_t now_ms) {
  const std::lock_guard lock(mutex_);
  if (const int64_t passed = now_ms / 1000 - second_; passed > 0) {
    second_ += passed;
    last_second_ = passed == 1 ? this_second_ : 0;
    this_second_ = 0;
  }
  // The count lags behind a burst of grants, which may go to several members at once.
  constexpr size_t kMembers = 3;
  if (leases.count + kMembers * (last_second_ + this_second_) >= leases.max / 4 * 3) {
    std::deque<Grant>& own = granted_[user];
    constexpr int kLooks = 8;
    for (int look = 0; look < kLooks && !own.empty(); ++look) {
      const Grant grant = own.front();
      own.pop_front();
      if (now_ms - grant.at_ms < kGrantMs || leases.exists(grant.id)) own.push_back(grant);
    }
    if (own.size() >= leases.max / kShares) return false;
    own.push_back({id, now_ms});
  } else if (leases.count < leases.max / 2 && !granted_.empty()) {
    granted_.clear();
  }
  ++this_second_;
  return true;
}

}  // namespace kv::server
