// Estimates the memory of users and roles, and the most that a change adds to it. All in bytes.
#pragma once

#include <cstddef>

#include "etcdserverpb/rpc.pb.h"
#include "store/auth/auth_state.h"

namespace kv::store {

size_t size_of(const AuthRole& role);
// The readable and the writable keys that are derived from a role.
inline size_t size_of_rights(const AuthRole& role) { return 2 * size_of(role); }
// It looks at all users and permissions. AuthState::bytes() keeps the result.
size_t size_of(const AuthState& state);

size_t growth_by(const AuthState& state, const etcdserverpb::AuthUserAddRequest& request);
size_t growth_by(const AuthState& state, const etcdserverpb::AuthUserGrantRoleRequest& request);
size_t growth_by(const AuthState& state, const etcdserverpb::AuthRoleAddRequest& request);
size_t growth_by(const AuthState& state, const etcdserverpb::AuthRoleGrantPermissionRequest& request);

}  // namespace kv::store
