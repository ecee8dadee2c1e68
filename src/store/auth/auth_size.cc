#include "store/auth/auth_size.h"

#include <algorithm>
#include <string>

namespace kv::store {
namespace {

// Each batch of changes copies the tables of names.
size_t size_of_entry(const std::string& name) { return 2 * (96 + name.size()) + 256; }

size_t size_of_grant(const std::string& role) { return 96 + role.size(); }

// In the readable and in the writable keys. A single key gets an end as long as itself.
size_t size_in_keys(const authpb::Permission& permission) {
  return 2 * (128 + permission.key().size() +
              (permission.range_end().empty() ? permission.key() : permission.range_end()).size());
}

size_t size_in_role(const authpb::Permission& permission) {
  return 128 + permission.key().size() + permission.range_end().size();
}

}  // namespace

size_t size_of_keys(const AuthRole& role) {
  size_t bytes = 0;
  for (const authpb::Permission& permission : role.permissions) bytes += size_in_keys(permission);
  return bytes;
}

size_t size_of(const AuthState& state) {
  size_t bytes = 0;
  for (const auto& [name, role] : state.roles()) {
    bytes += size_of_entry(name) + size_of_keys(*role);
    for (const authpb::Permission& permission : role->permissions) bytes += size_in_role(permission);
  }
  for (const auto& [name, user] : state.users()) {
    bytes += size_of_entry(name);
    for (const std::string& role : user->roles) bytes += size_of_grant(role);
  }
  return bytes;
}

AuthGrowth growth_by(const etcdserverpb::AuthUserAddRequest& request, const AuthState& state) {
  return {size_of_entry(request.name()), state.user(request.name()) != nullptr};
}

AuthGrowth growth_by(const etcdserverpb::AuthUserGrantRoleRequest& request, const AuthState& state) {
  const AuthUser* const user = state.user(request.user());
  return {size_of_grant(request.role()), user != nullptr && std::ranges::binary_search(user->roles, request.role())};
}

AuthGrowth growth_by(const etcdserverpb::AuthRoleAddRequest& request, const AuthState& state) {
  return {size_of_entry(request.name()), state.role(request.name()) != nullptr};
}

AuthGrowth growth_by(const etcdserverpb::AuthRoleGrantPermissionRequest& request, const AuthState& state) {
  const authpb::Permission& wanted = request.perm();
  const AuthRole* const role = state.role(request.name());
  return {size_in_role(wanted) + size_in_keys(wanted),
          role != nullptr && std::ranges::binary_search(role->permissions, place_of(wanted), {}, place_of)};
}

}  // namespace kv::store
