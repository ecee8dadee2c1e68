#include "server/auth/auth_room.h"

#include <string>

namespace kv::server {

Result<AuthRoom::Claim> AuthRoom::claim(const store::AuthState& state, store::AuthGrowth growth) {
  const size_t bytes = growth.bytes;
  const size_t under_way = *claimed_ += bytes;
  Claim claim(nullptr, [claimed = claimed_, bytes](void*) { *claimed -= bytes; });
  if (growth.is_present || state.bytes() + under_way <= max_bytes_) return claim;
  return Status(Code::kResourceExhausted, "etcdserver: too many users and roles: --memory-budget allows " +
                                              std::to_string(max_bytes_ >> 20) + " MiB for them");
}

}  // namespace kv::server
