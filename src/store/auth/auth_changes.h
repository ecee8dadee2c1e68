// How users and roles change: AuthTable is what readers see, AuthChanges holds the changes of one batch.
//
// They are kept as records of the store (docs/formats.md, "Users and roles"), in the same atomic batch as everything
// else that was applied with them.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/status.h"
#include "base/stripes.h"
#include "etcdserverpb/rpc.pb.h"
#include "store/auth/auth_state.h"

namespace kv::store {

inline constexpr std::string_view kAuthRecordPrefix = "auth/";

// Records of a state that is built from another store's users and roles. Users that were logged in
// there must log in again.
std::pair<std::string, std::string> auth_state_record(bool enabled, uint64_t revision);
std::pair<std::string, std::string> auth_record_of(const authpb::User& user);
std::pair<std::string, std::string> auth_record_of(const authpb::Role& role);

// The users and roles of the last commit. Changed by the apply thread, read by any thread.
class AuthTable {
 public:
  using Records = std::vector<std::pair<std::string, std::string>>;  // names, with the prefix, and values

  // The users and roles that the records hold. DataLoss when one can't be read: unreadable rights must not be taken for
  // rights that were never granted.
  static Result<std::shared_ptr<const AuthState>> read(const Records& records);
  // Readers see this state from now on.
  void publish(std::shared_ptr<const AuthState> state);

  // Every call checks this first, so it must cost nothing while authentication is off.
  bool enabled() const { return enabled_.load(std::memory_order_acquire); }
  std::shared_ptr<const AuthState> state() const { return state_.get(); }

 private:
  std::atomic<bool> enabled_{false};
  ReadMostly<const AuthState> state_{std::make_shared<const AuthState>()};
};

// The changes of one batch. Each call answers as etcd does, errors included; one that returns an error has changed
// nothing. The caller's rights are not checked here (store/auth/auth_rights.h).
class AuthChanges {
 public:
  explicit AuthChanges(AuthTable& table) : table_(table) {}

  // With this batch's changes so far. Valid until the next change.
  const AuthState& now() const { return *state(); }

  // Needs a user "root" with the role "root". Ok when authentication is already on.
  Status apply(const etcdserverpb::AuthEnableRequest& request);
  // Earlier proofs of identity are not valid afterwards.
  Status apply(const etcdserverpb::AuthDisableRequest& request);
  // Passwords arrive as bcrypt hashes, in hashedPassword; a plain one is ignored.
  Status apply(const etcdserverpb::AuthUserAddRequest& request);
  Status apply(const etcdserverpb::AuthUserDeleteRequest& request);
  Status apply(const etcdserverpb::AuthUserChangePasswordRequest& request);
  Status apply(const etcdserverpb::AuthUserGrantRoleRequest& request);
  Status apply(const etcdserverpb::AuthUserRevokeRoleRequest& request);
  Status apply(const etcdserverpb::AuthRoleAddRequest& request);
  Status apply(const etcdserverpb::AuthRoleDeleteRequest& request);
  Status apply(const etcdserverpb::AuthRoleGrantPermissionRequest& request);
  Status apply(const etcdserverpb::AuthRoleRevokePermissionRequest& request);

  // Ends all earlier proofs of identity, as each change does in etcd. The records are then those that
  // auth_state_record() and auth_record_of() give.
  void end_earlier_proofs();

  bool changed() const { return changed_ != nullptr; }
  // The records that change; a record to remove has no value. Called before the batch is written.
  const std::map<std::string, std::optional<std::string>>& records() const { return records_; }
  // Called before the rest of the commit is visible: a reader that sees data also sees the rights that belong to it.
  void publish();

 private:
  const AuthState* state() const;
  AuthState& change();
  void count();
  void put_user(const std::string& name, AuthUser user);
  void put_user_with_same_roles(const std::string& name, AuthUser user);
  void put_role(const std::string& name, AuthRole role);
  // After the role was changed or deleted. It looks at all users once.
  void renew_rights_of_holders(const std::string& role);

  AuthTable& table_;
  mutable std::shared_ptr<const AuthState> before_;  // the table's, once it was needed
  std::shared_ptr<AuthState> changed_;
  std::map<std::string, std::optional<std::string>> records_;
};

// ---- records ----

std::string auth_user_record(std::string_view name);
std::string auth_role_record(std::string_view name);
std::string encode_auth_user(const AuthUser& user);
std::string encode_auth_role(const AuthRole& role);
[[nodiscard]] bool decode_auth_user(std::string_view bytes, AuthUser* user);
[[nodiscard]] bool decode_auth_role(std::string_view bytes, AuthRole* role);

}  // namespace kv::store
