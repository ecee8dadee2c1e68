#include "kvctl/transfer/user_copy.h"

#include <algorithm>
#include <random>
#include <string>
#include <vector>

namespace kv::kvctl {
namespace {

using client::Auth;
using client::CallOptions;
using client::Permission;
using server::EtcdUsers;

bool same_range(const Permission& a, const Permission& b) { return a.key == b.key && a.range_end == b.range_end; }

Permission permission_of(const EtcdUsers::Permission& from) {
  return {.kind = static_cast<Permission::Kind>(from.kind), .key = from.key, .range_end = from.range_end};
}

Status match_role(const EtcdUsers::Role& role, bool exists, Auth& to, const CallOptions& call) {
  if (!exists) KV_RETURN_IF_ERROR(to.role_add(role.name, call).status());
  if (role.name == "root") return {};  // may do everything, whatever it was granted
  const auto has = to.role_get(role.name, call);
  if (!has.ok()) return has.status();
  std::vector<Permission> wanted;
  for (const auto& permission : role.permissions) wanted.push_back(permission_of(permission));
  for (const Permission& permission : has->permissions) {
    if (std::ranges::any_of(wanted, [&](const Permission& one) { return same_range(one, permission); })) continue;
    KV_RETURN_IF_ERROR(to.role_revoke_permission(role.name, permission.key, permission.range_end, call).status());
  }
  for (const Permission& permission : wanted)
    KV_RETURN_IF_ERROR(to.role_grant_permission(role.name, permission, call).status());
  return {};
}

Status set_password_in_etcd(const EtcdUsers::User& user, bool exists, Auth& to, const CallOptions& call) {
  // etcd 3.4, which lacks this call, would overlook the hash and set an empty password.
  const Status newer = to.status(call).status();
  if (newer.code() == Code::kUnimplemented) {
    return {Code::kFailedPrecondition,
            "etcd 3.4 can't be given the new password of the user " + user.name + ": restore it from a newer backup"};
  }
  KV_RETURN_IF_ERROR(newer);
  if (!exists) {
    // etcd takes no hash for a new user. The first password must not be guessed meanwhile.
    std::random_device random;
    std::string unknown;
    for (int i = 0; i < 6; ++i) unknown += std::to_string(random());
    KV_RETURN_IF_ERROR(to.user_add(user.name, unknown, call).status());
  }
  return to.user_set_password_hash(user.name, user.password_hash, call).status();
}

// `present`: null for a new user.
Status match_password(const EtcdUsers::User& user, const EtcdUsers::User* present, bool to_etcd, Auth& to,
                      const CallOptions& call) {
  if (present != nullptr && present->no_password != user.no_password) {
    // No call changes whether a user has a password.
    KV_RETURN_IF_ERROR(to.user_delete(user.name, call).status());
    present = nullptr;
  }
  if (present != nullptr && (user.no_password || present->password_hash == user.password_hash)) return {};
  if (user.no_password) return to.user_add_without_password(user.name, call).status();
  if (to_etcd) return set_password_in_etcd(user, present != nullptr, to, call);
  if (present == nullptr) return to.user_add(user.name, user.password_hash, call).status();
  return to.user_change_password(user.name, user.password_hash, call).status();
}

Status match_roles_of(const EtcdUsers::User& user, Auth& to, const CallOptions& call) {
  const auto has = to.user_get(user.name, call);
  if (!has.ok()) return has.status();
  for (const std::string& role : has->names) {
    if (std::ranges::count(user.roles, role) == 0)
      KV_RETURN_IF_ERROR(to.user_revoke_role(user.name, role, call).status());
  }
  for (const std::string& role : user.roles) {
    if (std::ranges::count(has->names, role) == 0)
      KV_RETURN_IF_ERROR(to.user_grant_role(user.name, role, call).status());
  }
  return {};
}

template <typename Named>
const Named* find_named(const std::vector<Named>& all, const std::string& name) {
  const auto found = std::ranges::find(all, name, &Named::name);
  return found == all.end() ? nullptr : &*found;
}

}  // namespace

Result<UsersVersion> users_version(Auth& cluster, const CallOptions& call) {
  const auto status = cluster.status(call);
  if (status.ok()) return UsersVersion({.revision = status->revision, .enabled = status->enabled});
  if (status.status().code() == Code::kUnimplemented) return UsersVersion();
  return status.status();
}

Status copy_users(const EtcdUsers& from, const EtcdUsers& present, bool to_etcd, Auth& to, const CallOptions& call) {
  if (present.enabled && !from.enabled) KV_RETURN_IF_ERROR(to.disable(call).status());
  for (const EtcdUsers::User& user : present.users)
    if (!find_named(from.users, user.name)) KV_RETURN_IF_ERROR(to.user_delete(user.name, call).status());
  for (const EtcdUsers::Role& role : present.roles)
    if (!find_named(from.roles, role.name)) KV_RETURN_IF_ERROR(to.role_delete(role.name, call).status());
  for (const EtcdUsers::Role& role : from.roles)
    KV_RETURN_IF_ERROR(match_role(role, find_named(present.roles, role.name) != nullptr, to, call));
  for (const EtcdUsers::User& user : from.users) {
    KV_RETURN_IF_ERROR(match_password(user, find_named(present.users, user.name), to_etcd, to, call));
    KV_RETURN_IF_ERROR(match_roles_of(user, to, call));
  }
  return !present.enabled && from.enabled ? to.enable(call).status() : Status();
}

}  // namespace kv::kvctl
