#include "server/auth/right_passwords.h"

namespace kv::server {

void RightPasswords::add(const std::string& hash, std::string_view password) {
  if (by_hash_.size() >= kMaxHashes && !by_hash_.contains(hash)) by_hash_.clear();
  by_hash_[hash] = secret_.of({hash, password});
}

bool RightPasswords::lets_pass(const std::string& hash, std::string_view password, Pace::Time now) {
  const auto found = by_hash_.find(hash);
  if (now < next_pass_ || found == by_hash_.end() || found->second != secret_.of({hash, password})) return false;
  next_pass_ = now + pace_.done(now);
  return true;
}

}  // namespace kv::server
