#include "server/leases/lease_shares.h"

namespace kv::server {

LeaseShares::Grant::~Grant() {
  const std::lock_guard lock(shares_->mutex_);
  --shares_->under_way_;
  if (!user_) return;
  --(replaces_ ? user_->of_replacements : user_->of_all).under_way;
  user_->of_all.ids.push_back(id_);
  if (!replaces_) return;
  if (!has_added_.has_value()) user_->of_replacements.ids.push_back(id_);
  user_->added += has_added_.value_or(false);
}

void LeaseShares::User::look_at_some(const Leases& leases) {
  constexpr int kLooks = 8;
  for (int look = 0; look < kLooks && !of_all.ids.empty(); ++look) {
    const int64_t granted = of_all.ids.front();
    of_all.ids.pop_front();
    if (leases.exists(granted)) of_all.ids.push_back(granted);
  }
  for (int look = 0; look < kLooks && !of_replacements.ids.empty(); ++look) {
    added += leases.exists(of_replacements.ids.front());
    of_replacements.ids.pop_front();
  }
}

std::unique_ptr<LeaseShares::Grant> LeaseShares::admit(const std::string& user, int64_t id, const Leases& leases,
                                                       bool replaces) {
  const std::lock_guard lock(mutex_);
  std::shared_ptr<User> charged;
  // The count lags behind a burst of grants, which may go to several members at once.
  constexpr size_t kMembers = 3;
  if (leases.count + kMembers * under_way_ >= leases.max / 4 * 3) {
    std::shared_ptr<User>& own = users_[user];
    if (!own) own = std::make_shared<User>();
    charged = own;
    own->look_at_some(leases);
    Share& share = replaces ? own->of_replacements : own->of_all;
    if (share.ids.size() + share.under_way + (replaces ? own->added : 0) >= leases.max / kShares) return nullptr;
    ++share.under_way;
  } else if (leases.count < leases.max / 2 && !users_.empty()) {
    users_.clear();
  }
  ++under_way_;
  return std::unique_ptr<Grant>(new Grant(shared_from_this(), std::move(charged), id, replaces));
}

}  // namespace kv::server
