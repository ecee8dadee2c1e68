#include "kvctl/transfer/user_copy.h"

#include <algorithm>
#include <map>
#include <random>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace kv::kvctl {
namespace {

using client::Auth;
using client::CallOptions;
using client::Permission;
using server::EtcdUsers;

using Range = std::pair<std::string, std::string>;
using Rights = std::map<Range, Permission::Kind>;

std::string unguessable_text() {
  std::random_device random;
  std::string text;
  for (int i = 0; i < 6; ++i) text += std::to_string(random());
  return text;
}

Range range_of(const EtcdUsers::Permission& permission) { return {permission.key, permission.range_end}; }

// etcd may have several permissions for one range, which add up, and some that allow nothing: those of the empty
// key, of a range without keys, or of an unknown type.
Rights rights_in(const EtcdUsers::Role& role) {
  Rights rights;
  for (const EtcdUsers::Permission& permission : role.permissions) {
    const Range range = range_of(permission);
    const auto& [key, end] = range;
    if (key.empty() || (!end.empty() && end != client::unbounded() && end <= key)) continue;
    if (permission.kind < 0 || permission.kind > static_cast<int>(Permission::Kind::kReadWrite)) continue;
    const auto kind = static_cast<Permission::Kind>(permission.kind);
    if (auto& known = rights.try_emplace(range, kind).first->second; known != kind)
      known = Permission::Kind::kReadWrite;
  }
  return rights;
}

// What `role` allows, and `other` does not allow in the same way. `other`: null for a role that does not exist.
Rights rights_only_in(const EtcdUsers::Role& role, const EtcdUsers::Role* other) {
  if (role.name == "root") return {};  // may do everything, whatever it was granted
  Rights rights = rights_in(role);
  const Rights others = other != nullptr ? rights_in(*other) : Rights();
  std::erase_if(rights,
                [&](const auto& one) { return others.contains(one.first) && others.at(one.first) == one.second; });
  return rights;
}

Status revoke_permissions(const EtcdUsers::Role& present, const EtcdUsers::Role& wanted, Auth& to,
                          const CallOptions& call) {
  const Rights unwanted = rights_only_in(present, &wanted);
  std::set<Range> ranges;  // each once: a revocation removes all permissions of its range
  for (const EtcdUsers::Permission& one : present.permissions)
    if (unwanted.contains(range_of(one))) ranges.emplace(one.key, one.range_end);
  for (const auto& [key, end] : ranges)
    KV_RETURN_IF_ERROR(to.role_revoke_permission(present.name, key, end, call).status());
  return {};
}

// `present`: null for a new role.
Status grant_permissions(const EtcdUsers::Role& wanted, const EtcdUsers::Role* present, Auth& to,
                         const CallOptions& call) {
  if (present == nullptr) KV_RETURN_IF_ERROR(to.role_add(wanted.name, call).status());
  for (const auto& [range, kind] : rights_only_in(wanted, present)) {
    const Permission permission{.kind = kind, .key = range.first, .range_end = range.second};
    KV_RETURN_IF_ERROR(to.role_grant_permission(wanted.name, permission, call).status());
  }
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
    KV_RETURN_IF_ERROR(to.user_add(user.name, unguessable_text(), call).status());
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

Status revoke_roles(const EtcdUsers::User& present, const EtcdUsers::User& wanted, Auth& to, const CallOptions& call) {
  for (const std::string& role : present.roles) {
    if (std::ranges::count(wanted.roles, role) == 0)
      KV_RETURN_IF_ERROR(to.user_revoke_role(present.name, role, call).status());
  }
  return {};
}

Status grant_roles(const EtcdUsers::User& user, Auth& to, const CallOptions& call) {
  const auto has = to.user_get(user.name, call);
  if (!has.ok()) return has.status();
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

// A new password, now or later, ends the JWTs of earlier auth revisions. If both clusters have the same key, that must
// include those that the source has issued. It may have counted more changes, so the destination catches up with
// harmless ones.
Status raise_revision(uint64_t present, uint64_t wanted, Auth& to, const CallOptions& call) {
  const std::string role = "kvctl-migrate-" + unguessable_text();
  for (uint64_t revision = present; revision < wanted; revision += 2) {
    KV_RETURN_IF_ERROR(to.role_add(role, call).status());
    KV_RETURN_IF_ERROR(to.role_delete(role, call).status());
  }
  return {};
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
  // Everything is taken away before anything is given. So no user has, for a moment, a right that it never had.
  for (const EtcdUsers::User& user : present.users) {
    const EtcdUsers::User* const wanted = find_named(from.users, user.name);
    KV_RETURN_IF_ERROR(wanted ? revoke_roles(user, *wanted, to, call) : to.user_delete(user.name, call).status());
  }
  for (const EtcdUsers::Role& role : present.roles) {
    const EtcdUsers::Role* const wanted = find_named(from.roles, role.name);
    KV_RETURN_IF_ERROR(wanted ? revoke_permissions(role, *wanted, to, call) : to.role_delete(role.name, call).status());
  }
  KV_RETURN_IF_ERROR(raise_revision(present.revision, from.revision, to, call));
  for (const EtcdUsers::User& user : from.users)
    KV_RETURN_IF_ERROR(match_password(user, find_named(present.users, user.name), to_etcd, to, call));
  for (const EtcdUsers::Role& role : from.roles)
    KV_RETURN_IF_ERROR(grant_permissions(role, find_named(present.roles, role.name), to, call));
  for (const EtcdUsers::User& user : from.users) KV_RETURN_IF_ERROR(grant_roles(user, to, call));
  return !present.enabled && from.enabled ? to.enable(call).status() : Status();
}

}  // namespace kv::kvctl
