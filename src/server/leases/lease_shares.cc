#include "server/leases/lease_shares.h"

namespace kv::server {

std::shared_ptr<void> LeaseShares::admit(const std::string& user, int64_t id, const Leases& leases) {
  const std::lock_guard lock(mutex_);
  std::shared_ptr<Share> share;
  // The count lags behind a burst of grants, which may go to several members at once.
  constexpr size_t kMembers = 3;
  if (leases.count + kMembers * under_way_ >= leases.max / 4 * 3) {
    std::shared_ptr<Share>& own = shares_[user];
    if (!own) own = std::make_shared<Share>();
    share = own;
    constexpr int kLooks = 8;
    for (int look = 0; look < kLooks && !share->ids.empty(); ++look) {
      const int64_t granted = share->ids.front();
      share->ids.pop_front();
      if (leases.exists(granted)) share->ids.push_back(granted);
    }
    if (share->ids.size() + share->under_way >= leases.max / kShares) return nullptr;
    ++share->under_way;
  } else if (leases.count < leases.max / 2 && !shares_.empty()) {
    shares_.clear();
  }
  ++under_way_;
  return {this, [self = shared_from_this(), share, id](void*) { self->settle(share.get(), id); }};
}

void LeaseShares::settle(Share* share, int64_t id) {
  const std::lock_guard lock(mutex_);
  --under_way_;
  if (share == nullptr) return;
  --share->under_way;
  share->ids.push_back(id);
}

}  // namespace kv::server
