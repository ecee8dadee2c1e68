// Estimates the memory of users and roles, and the most that a change adds to it. All in bytes. No revocation adds any.
#pragma once

#include <cstddef>

#include "etcdserverpb/rpc.pb.h"
#include "store/auth/auth_state.h"

namespace kv::store {

// Of the RoleKeys that are derived from a role.
size_t size_of_keys(const AuthRole& role);
// Without MergedRoles, which have a limit of their own. It looks at all users and permissions, so AuthState::bytes()
// keeps the result.
size_t size_of(const AuthState& state);

struct AuthGrowth {
  size_t bytes;
  bool is_present;  // `state` has that user, role or permission. It may be gone when the change is applied.
};
AuthGrowth growth_by(const etcdserverpb::AuthUserAddRequest& request, const AuthState& state);
AuthGrowth growth_by(const etcdserverpb::AuthUserGrantRoleRequest& request, const AuthState& state);
AuthGrowth growth_by(const etcdserverpb::AuthRoleAddRequest& request, const AuthState& state);
AuthGrowth growth_by(const etcdserverpb::AuthRoleGrantPermissionRequest& request, const AuthState& state);

}  // namespace kv::store
