// Users, roles and the rights of each user: a part of the replicated state, as of one applied index. Immutable, so any
// thread may use it for as long as it holds a reference.
//
// Rights always come from the state that is asked, never from the time of the login. An Identity's revision only says
// whether its proof is still valid: it is until the user's password changes, the user is deleted (a later user of the
// same name is a different user), or authentication is turned off. etcd refuses any identity that is older than the
// last change of any user or role ("revision of auth store is old") and makes its clients log in again. Here a grant to
// one user does not log out all others. That is safe, because rights are looked up at apply.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <tuple>
#include <vector>

#include "authpb/auth.pb.h"
#include "base/status.h"
#include "store/auth/identity.h"
#include "store/auth/permitted_keys.h"

namespace kv::store {

// The user that must exist before authentication is turned on, and the role that may do everything.
inline constexpr std::string_view kRoot = "root";

struct RoleKeys {
  KeySet readable, writable;
};

// What the permissions of a role are sorted by.
inline auto place_of(const authpb::Permission& p) { return std::tie(p.key(), p.range_end()); }

struct AuthRole {
  std::vector<authpb::Permission> permissions;  // sorted; only etcd's data has two in one place
  std::shared_ptr<const RoleKeys> keys;         // derived from those
};

// What some roles permit together. It only makes checks faster, where the roles' own sets would take many lookups.
struct MergedRoles {
  using List = std::vector<std::shared_ptr<const AuthRole>>;

  List roles;
  RoleKeys keys;
  size_t bytes = 0;  // of `keys`
};

struct AuthUser {
  std::string password_hash;       // bcrypt; empty: no password matches
  bool no_password = false;        // logs in by certificate only
  std::vector<std::string> roles;  // sorted
  uint64_t proved_since = 0;       // identities of an earlier auth revision are not this user's

  // Derived from the roles.
  bool root = false;
  std::shared_ptr<const MergedRoles> merged_roles;  // may be null
  PermittedKeys readable, writable;
};

class AuthState {
 public:
  using Users = std::map<std::string, std::shared_ptr<const AuthUser>, std::less<>>;
  using Roles = std::map<std::string, std::shared_ptr<const AuthRole>, std::less<>>;

  bool enabled() const { return enabled_; }
  // Counts the changes of users and roles, and how often authentication was turned off; 1 for a new store, as in etcd.
  uint64_t revision() const { return revision_; }
  // The memory that all of it takes, by the estimate of auth_size.h. As of the last commit.
  size_t bytes() const { return bytes_; }
  const Users& users() const { return users_; }
  const Roles& roles() const { return roles_; }
  const AuthUser* user(std::string_view name) const;
  const AuthRole* role(std::string_view name) const;

  // All of these are ok when authentication is off. Otherwise, in this order: "user name is empty" without a user,
  // "revision of auth store is old" for a proof that is no longer valid, "permission denied" for a user that does not
  // exist or lacks the right.
  Status permit_user(const Identity& who) const;
  // For a user that does not exist: "user name not found", and "user name is empty" for one without a name, as in etcd.
  Status permit_root(const Identity& who) const;
  Status permit_read(const Identity& who, std::string_view key, std::string_view range_end) const;
  Status permit_write(const Identity& who, std::string_view key, std::string_view range_end) const;

 private:
  friend class AuthChanges;
  friend class AuthTable;

  // The user that `who` is proved to be.
  Status find(const Identity& who, const AuthUser** user) const;

  bool enabled_ = false;
  uint64_t revision_ = 1;
  uint64_t valid_from_ = 0;  // proofs of an earlier revision are no longer valid, for any user
  size_t bytes_ = 0;
  Users users_;
  Roles roles_;
};

}  // namespace kv::store
