#include "store/auth/auth_size.h"

#include <algorithm>
#include <string>
#include <unordered_set>

namespace kv::store {
namespace {

constexpr size_t kUserBytes = 400;
constexpr size_t kRangeBytes = 128;

// Each batch of changes copies the tables of names.
size_t size_of_entry(const std::string& name) { return 2 * (96 + name.size()); }

size_t size_of(const authpb::Permission& permission) {
  return kRangeBytes + permission.key().size() + permission.range_end().size();
}

size_t size_of(const LargeRoles& large) {
  size_t bytes = 0;
  for (const auto& role : large.roles) bytes += size_of_rights(*role);
  return bytes;
}

size_t size_of_grant(const std::string& role) { return sizeof role + role.size(); }

}  // namespace

size_t size_of(const AuthRole& role) {
  size_t bytes = 0;
  for (const authpb::Permission& permission : role.permissions) bytes += size_of(permission);
  return bytes;
}

size_t size_of(const AuthState& state) {
  size_t bytes = 0;
  for (const auto& [name, role] : state.roles()) bytes += size_of_entry(name) + size_of(*role);
  std::unordered_set<const LargeRoles*> counted;
  for (const auto& [name, user] : state.users()) {
    bytes += size_of_entry(name) + kUserBytes + user->own_rights_bytes;
    for (const std::string& role : user->roles) bytes += size_of_grant(role);
    if (user->large_roles && counted.insert(user->large_roles.get()).second) bytes += size_of(*user->large_roles);
  }
  return bytes;
}

size_t growth_by(const AuthState&, const etcdserverpb::AuthUserAddRequest& request) {
  return size_of_entry(request.name()) + kUserBytes;
}

size_t growth_by(const AuthState& state, const etcdserverpb::AuthUserGrantRoleRequest& request) {
  const AuthUser* const user = state.user(request.user());
  const AuthRole* const role = state.role(request.role());
  if (user == nullptr || role == nullptr) return size_of_grant(request.role());
  // Its large roles may become a combination that no other user has.
  return size_of_grant(request.role()) + size_of_rights(*role) + (user->large_roles ? size_of(*user->large_roles) : 0);
}

size_t growth_by(const AuthState&, const etcdserverpb::AuthRoleAddRequest& request) {
  return size_of_entry(request.name());
}

size_t growth_by(const AuthState& state, const etcdserverpb::AuthRoleGrantPermissionRequest& request) {
  const size_t holders = std::ranges::count_if(
      state.users(), [&](const auto& user) { return std::ranges::binary_search(user.second->roles, request.name()); });
  return (1 + 2 * holders) * size_of(request.perm());
}

}  // namespace kv::store
