#include "store/auth/auth_changes.h"

#include <algorithm>
#include <functional>
#include <utility>

#include "store/auth/auth_errors.h"
#include "store/auth/auth_size.h"
#include "store/files/encoding.h"

namespace kv::store {
namespace {

constexpr char kFormat = 1;
constexpr std::string_view kStateRecord = "auth/state";
constexpr std::string_view kUserPrefix = "auth/user/";
constexpr std::string_view kRolePrefix = "auth/role/";

bool has_role(const AuthUser& user, std::string_view role) {
  return std::binary_search(user.roles.begin(), user.roles.end(), role);
}

void add_permitted_keys(const AuthRole& role, RoleKeys* keys) {
  for (const authpb::Permission& p : role.permissions) {
    if (p.key().empty()) continue;  // only etcd 3.4 accepts it, and there it allows nothing
    if (p.permtype() == authpb::Permission::READ || p.permtype() == authpb::Permission::READWRITE)
      keys->readable.add(p.key(), p.range_end());
    if (p.permtype() == authpb::Permission::WRITE || p.permtype() == authpb::Permission::READWRITE)
      keys->writable.add(p.key(), p.range_end());
  }
}

std::shared_ptr<const AuthRole> with_keys(AuthRole role) {
  RoleKeys keys;
  add_permitted_keys(role, &keys);
  role.keys = std::make_shared<const RoleKeys>(std::move(keys));
  return std::make_shared<const AuthRole>(std::move(role));
}

// A check looks into all sets once for each range that it passes. Of two such ranges in a row, at most one is the
// largest role's.
bool are_slow_apart(const MergedRoles::List& roles) {
  constexpr size_t kMostLookups = 256;
  size_t ranges = 0, of_largest = 0;
  for (const auto& role : roles) {
    ranges += role->permissions.size();
    of_largest = std::max(of_largest, role->permissions.size());
  }
  return roles.size() * (2 * (ranges - of_largest) + 1) > kMostLookups;
}

// Derives the rights of users from their roles, and lets them share what they can.
class RightsMaker {
 public:
  using KeepsRights = std::function<bool(const std::string& name, const AuthUser& user)>;

  // `state` must outlive it. `keeps_rights` names the users of it that get no new ones.
  RightsMaker(const AuthState& state, KeepsRights keeps_rights)
      : state_(state), keeps_rights_(std::move(keeps_rights)) {}

  void derive(AuthUser* user) {
    MergedRoles::List roles;
    for (const std::string& name : user->roles)
      if (const auto role = state_.roles().find(name); role != state_.roles().end()) roles.push_back(role->second);
    user->root = has_role(*user, kRoot);
    user->readable = user->writable = {};
    const auto permit = [user](const std::shared_ptr<const RoleKeys>& keys) {
      user->readable.add({keys, &keys->readable});
      user->writable.add({keys, &keys->writable});
    };
    const auto& merged = user->merged_roles = are_slow_apart(roles) ? find_or_merge(roles) : nullptr;
    if (merged) return permit({merged, &merged->keys});
    for (const auto& role : roles) permit(role->keys);
  }

 private:
  // Null if there is no room. Each revocation can make a new combination, and must not be refused.
  std::shared_ptr<const MergedRoles> find_or_merge(const MergedRoles::List& roles) {
    constexpr size_t kMostMergedBytes = 4 << 20;
    if (merged_.empty()) find_merged();
    if (const auto known = merged_.find(roles); known != merged_.end()) return known->second;
    MergedRoles made{.roles = roles};
    for (const auto& role : roles) {
      made.bytes += sizeof role + size_of_keys(*role);
      if (merged_bytes_ + made.bytes > kMostMergedBytes) return merged_[roles] = nullptr;
    }
    for (const auto& role : roles) add_permitted_keys(*role, &made.keys);
    merged_bytes_ += made.bytes;
    return merged_[roles] = std::make_shared<const MergedRoles>(std::move(made));
  }

  void find_merged() {
    for (const auto& [name, user] : state_.users()) {
      const auto& merged = user->merged_roles;
      if (merged && keeps_rights_(name, *user) && merged_.try_emplace(merged->roles, merged).second)
        merged_bytes_ += merged->bytes;
    }
  }

  const AuthState& state_;
  const KeepsRights keeps_rights_;
  std::map<MergedRoles::List, std::shared_ptr<const MergedRoles>> merged_;
  size_t merged_bytes_ = 0;
};

// etcd's rules: the key is not empty, and a range can hold a key.
bool is_range(std::string_view key, std::string_view range_end) {
  if (key.empty()) return false;
  return range_end.empty() || range_end == std::string_view("\0", 1) || key < range_end;
}

std::string encode_state(bool enabled, uint64_t revision, uint64_t valid_from) {
  std::string out{kFormat, static_cast<char>(enabled ? 1 : 0)};
  put_varint(&out, revision);
  put_varint(&out, valid_from);
  return out;
}

bool decode_state(std::string_view bytes, bool* enabled, uint64_t* revision, uint64_t* valid_from) {
  if (bytes.size() < 2 || bytes[0] != kFormat || static_cast<uint8_t>(bytes[1]) > 1) return false;
  *enabled = bytes[1] == 1;
  bytes.remove_prefix(2);
  return get_varint(&bytes, revision) && get_varint(&bytes, valid_from) && bytes.empty() && *revision > 0;
}

Status damaged(std::string_view name) {
  return {Code::kDataLoss, "state: record \"" + std::string(name) + "\" is damaged"};
}

}  // namespace

// ---- records ----

std::string auth_user_record(std::string_view name) { return std::string(kUserPrefix).append(name); }
std::string auth_role_record(std::string_view name) { return std::string(kRolePrefix).append(name); }

std::string encode_auth_user(const AuthUser& user) {
  std::string out{kFormat};
  put_varint(&out, user.proved_since);
  authpb::User message;
  message.set_password(user.password_hash);
  for (const std::string& role : user.roles) message.add_roles(role);
  message.mutable_options()->set_no_password(user.no_password);
  return out + message.SerializeAsString();
}

bool decode_auth_user(std::string_view bytes, AuthUser* user) {
  if (bytes.empty() || bytes[0] != kFormat) return false;
  bytes.remove_prefix(1);
  authpb::User message;
  if (!get_varint(&bytes, &user->proved_since)) return false;
  if (!message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) return false;
  user->password_hash = message.password();
  user->no_password = message.options().no_password();
  user->roles.assign(message.roles().begin(), message.roles().end());
  return std::is_sorted(user->roles.begin(), user->roles.end());
}

std::string encode_auth_role(const AuthRole& role) {
  std::string out{kFormat};
  authpb::Role message;
  for (const authpb::Permission& p : role.permissions) *message.add_keypermission() = p;
  return out + message.SerializeAsString();
}

bool decode_auth_role(std::string_view bytes, AuthRole* role) {
  if (bytes.empty() || bytes[0] != kFormat) return false;
  authpb::Role message;
  if (!message.ParseFromArray(bytes.data() + 1, static_cast<int>(bytes.size() - 1))) return false;
  role->permissions.assign(message.keypermission().begin(), message.keypermission().end());
  return std::is_sorted(role->permissions.begin(), role->permissions.end(),
                        [](const auto& a, const auto& b) { return place_of(a) < place_of(b); });
}

std::pair<std::string, std::string> auth_state_record(bool enabled, uint64_t revision) {
  return {std::string(kStateRecord), encode_state(enabled, std::max<uint64_t>(revision, 1), revision)};
}

std::pair<std::string, std::string> auth_record_of(const authpb::User& user) {
  AuthUser ours;
  ours.password_hash = user.password();
  ours.no_password = user.options().no_password();
  ours.roles.assign(user.roles().begin(), user.roles().end());
  std::sort(ours.roles.begin(), ours.roles.end());
  return {auth_user_record(user.name()), encode_auth_user(ours)};
}

std::pair<std::string, std::string> auth_record_of(const authpb::Role& role) {
  AuthRole ours;
  ours.permissions.assign(role.keypermission().begin(), role.keypermission().end());
  std::sort(ours.permissions.begin(), ours.permissions.end(),
            [](const auto& a, const auto& b) { return place_of(a) < place_of(b); });
  return {auth_role_record(role.name()), encode_auth_role(ours)};
}

// ---- AuthTable ----

Result<std::shared_ptr<const AuthState>> AuthTable::read(const Records& records) {
  auto state = std::make_shared<AuthState>();
  std::map<std::string, AuthUser> users;
  for (const auto& [name, value] : records) {
    if (!name.starts_with(kAuthRecordPrefix)) continue;
    if (name == kStateRecord) {
      if (!decode_state(value, &state->enabled_, &state->revision_, &state->valid_from_)) return damaged(name);
    } else if (name.starts_with(kUserPrefix)) {
      if (!decode_auth_user(value, &users[name.substr(kUserPrefix.size())])) return damaged(name);
    } else if (name.starts_with(kRolePrefix)) {
      AuthRole role;
      if (!decode_auth_role(value, &role)) return damaged(name);
      state->roles_[name.substr(kRolePrefix.size())] = with_keys(std::move(role));
    } else {
      return damaged(name);
    }
  }
  RightsMaker rights(*state, [](const std::string&, const AuthUser&) { return false; });
  for (auto& [name, user] : users) {
    rights.derive(&user);
    state->users_[name] = std::make_shared<const AuthUser>(std::move(user));
  }
  state->bytes_ = size_of(*state);
  return std::shared_ptr<const AuthState>(std::move(state));
}

void AuthTable::publish(std::shared_ptr<const AuthState> state) {
  // A reader that finds it enabled also finds an enabled state. One that still finds it disabled uses the old state.
  const bool enabled = state->enabled();
  state_.exchange(state);
  enabled_.store(enabled, std::memory_order_release);
}

// ---- AuthChanges ----

const AuthState* AuthChanges::state() const {
  if (changed_) return changed_.get();
  if (!before_) before_ = table_.state();
  return before_.get();
}

AuthState& AuthChanges::change() {
  if (!changed_) changed_ = std::make_shared<AuthState>(*state());
  return *changed_;
}

void AuthChanges::count() {
  AuthState& s = change();
  ++s.revision_;
  records_[std::string(kStateRecord)] = encode_state(s.enabled_, s.revision_, s.valid_from_);
}

void AuthChanges::put_user(const std::string& name, AuthUser user) {
  AuthState& s = change();
  RightsMaker(s, [&name](const std::string& other, const AuthUser&) { return other != name; }).derive(&user);
  put_user_with_same_roles(name, std::move(user));
}

void AuthChanges::put_user_with_same_roles(const std::string& name, AuthUser user) {
  records_[auth_user_record(name)] = encode_auth_user(user);
  change().users_[name] = std::make_shared<const AuthUser>(std::move(user));
}

void AuthChanges::put_role(const std::string& name, AuthRole role) {
  records_[auth_role_record(name)] = encode_auth_role(role);
  change().roles_[name] = with_keys(std::move(role));
  renew_rights_of_holders(name);
}

void AuthChanges::renew_rights_of_holders(const std::string& role) {
  AuthState& s = change();
  RightsMaker rights(s, [&role](const std::string&, const AuthUser& user) { return !has_role(user, role); });
  for (auto& [name, user] : s.users_) {
    if (!has_role(*user, role)) continue;
    AuthUser renewed = *user;
    if (s.role(role) == nullptr) {  // otherwise the user would get a later role of that name
      std::erase(renewed.roles, role);
      records_[auth_user_record(name)] = encode_auth_user(renewed);
    }
    rights.derive(&renewed);
    user = std::make_shared<const AuthUser>(std::move(renewed));
  }
}

void AuthChanges::end_earlier_proofs() {
  AuthState& s = change();
  s.valid_from_ = s.revision_;
  records_[std::string(kStateRecord)] = encode_state(s.enabled_, s.revision_, s.valid_from_);
  const AuthState::Users users = s.users_;
  for (const auto& [name, before] : users) {
    if (before->proved_since == 0) continue;
    AuthUser user = *before;
    user.proved_since = 0;
    put_user_with_same_roles(name, std::move(user));
  }
}

void AuthChanges::publish() {
  if (!changed_) return;
  changed_->bytes_ = size_of(*changed_);
  table_.publish(changed_);
  before_ = std::move(changed_);
}

Status AuthChanges::apply(const etcdserverpb::AuthEnableRequest&) {
  if (now().enabled()) return {};
  const AuthUser* root = now().user(kRoot);
  if (root == nullptr) return root_user_missing_error();
  if (!root->root) return root_role_missing_error();
  AuthState& s = change();
  s.enabled_ = true;
  records_[std::string(kStateRecord)] = encode_state(true, s.revision_, s.valid_from_);
  return {};
}

Status AuthChanges::apply(const etcdserverpb::AuthDisableRequest&) {
  if (!now().enabled()) return {};
  AuthState& s = change();
  s.enabled_ = false;
  s.valid_from_ = s.revision_ + 1;
  count();
  return {};
}

Status AuthChanges::apply(const etcdserverpb::AuthUserAddRequest& request) {
  if (request.name().empty()) return user_empty_error();
  if (now().user(request.name()) != nullptr) return user_exists_error();
  count();
  AuthUser user;
  user.no_password = request.options().no_password();
  if (!user.no_password) user.password_hash = request.hashedpassword();
  user.proved_since = now().revision();
  put_user(request.name(), std::move(user));
  return {};
}

Status AuthChanges::apply(const etcdserverpb::AuthUserDeleteRequest& request) {
  if (now().enabled() && request.name() == kRoot) return invalid_auth_management_error();
  if (now().user(request.name()) == nullptr) return user_not_found_error();
  count();
  change().users_.erase(request.name());
  records_[auth_user_record(request.name())] = std::nullopt;
  return {};
}

Status AuthChanges::apply(const etcdserverpb::AuthUserChangePasswordRequest& request) {
  const AuthUser* before = now().user(request.name());
  if (before == nullptr) return user_not_found_error();
  AuthUser user = *before;
  if (!user.no_password) user.password_hash = request.hashedpassword();
  count();
  user.proved_since = now().revision();
  put_user_with_same_roles(request.name(), std::move(user));
  return {};
}

Status AuthChanges::apply(const etcdserverpb::AuthUserGrantRoleRequest& request) {
  const AuthUser* before = now().user(request.user());
  if (before == nullptr) return user_not_found_error();
  if (request.role() != kRoot && now().role(request.role()) == nullptr) return role_not_found_error();
  if (has_role(*before, request.role())) return {};
  AuthUser user = *before;
  user.roles.insert(std::lower_bound(user.roles.begin(), user.roles.end(), request.role()), request.role());
  count();
  put_user(request.user(), std::move(user));
  return {};
}

Status AuthChanges::apply(const etcdserverpb::AuthUserRevokeRoleRequest& request) {
  if (now().enabled() && request.name() == kRoot && request.role() == kRoot) return invalid_auth_management_error();
  const AuthUser* before = now().user(request.name());
  if (before == nullptr) return user_not_found_error();
  if (!has_role(*before, request.role())) return role_not_granted_error();
  AuthUser user = *before;
  std::erase(user.roles, request.role());
  count();
  put_user(request.name(), std::move(user));
  return {};
}

Status AuthChanges::apply(const etcdserverpb::AuthRoleAddRequest& request) {
  if (request.name().empty()) return role_empty_error();
  if (now().role(request.name()) != nullptr) return role_exists_error();
  count();
  put_role(request.name(), {});
  return {};
}

Status AuthChanges::apply(const etcdserverpb::AuthRoleDeleteRequest& request) {
  if (now().enabled() && request.role() == kRoot) return invalid_auth_management_error();
  if (now().role(request.role()) == nullptr) return role_not_found_error();
  count();
  change().roles_.erase(request.role());
  records_[auth_role_record(request.role())] = std::nullopt;
  renew_rights_of_holders(request.role());
  return {};
}

Status AuthChanges::apply(const etcdserverpb::AuthRoleGrantPermissionRequest& request) {
  if (!request.has_perm()) return permission_not_given_error();
  const authpb::Permission& wanted = request.perm();
  if (!is_range(wanted.key(), wanted.range_end())) return invalid_auth_management_error();
  const AuthRole* before = now().role(request.name());
  if (before == nullptr) return role_not_found_error();
  AuthRole role = *before;
  const auto [first, last] = std::equal_range(role.permissions.begin(), role.permissions.end(), wanted,
                                              [](const auto& a, const auto& b) { return place_of(a) < place_of(b); });
  for (auto same = first; same != last; ++same) same->set_permtype(wanted.permtype());  // etcd's data can have two
  if (first == last) role.permissions.insert(first, wanted);
  count();
  put_role(request.name(), std::move(role));
  return {};
}

Status AuthChanges::apply(const etcdserverpb::AuthRoleRevokePermissionRequest& request) {
  const AuthRole* before = now().role(request.role());
  if (before == nullptr) return role_not_found_error();
  AuthRole role = *before;
  const size_t gone = std::erase_if(role.permissions, [&request](const authpb::Permission& p) {
    return p.key() == request.key() && p.range_end() == request.range_end();
  });
  if (gone == 0) return permission_not_granted_error();
  count();
  put_role(request.role(), std::move(role));
  return {};
}

}  // namespace kv::store
