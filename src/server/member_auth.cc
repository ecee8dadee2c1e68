// Users and roles: logins, changes and rights. Changes are commands of the log, and are checked when they are applied
// (server/apply/commands.h). Passwords are hashed before, and never go into the log.
#include <algorithm>

#include "base/keyed_hash.h"
#include "base/log.h"
#include "base/system/network.h"
#include "server/local_member.h"
#include "store/auth/auth_errors.h"
#include "store/auth/auth_size.h"

namespace kv::server {
namespace {

// Limit for a name that a stranger made up.
constexpr size_t kMaxLoggedUserBytes = 128;

// Thousands of made-up names may wait for their refusal, outside the budget. The hash keeps them apart.
void shorten_unknown(std::string& user) {
  if (user.size() <= kMaxLoggedUserBytes) return;
  std::string shorter = user.substr(0, kMaxLoggedUserBytes) + std::to_string(keyed_hash(user));
  user.swap(shorter);
}

Status password_too_long() {
  return {Code::kInvalidArgument,
          "etcdserver: password is longer than " + std::to_string(kMaxPasswordBytes) + " bytes"};
}
Status password_too_short(size_t bytes) {
  return {Code::kInvalidArgument, "etcdserver: password is shorter than " + std::to_string(bytes) + " bytes"};
}
Status password_with_zero() { return {Code::kInvalidArgument, "etcdserver: password has a zero byte"}; }

// Reserves memory for the change until `done` is called. Without room, it calls `done` with the error and returns
// false.
template <typename Request, typename Response>
bool make_room(AuthRoom& room, const store::AuthState& state, const Request& request, Done<Response>& done) {
  auto claim = room.claim(state, store::growth_by(request, state));
  if (!claim.ok()) {
    done(claim.status(), {});
    return false;
  }
  done = [claim = *std::move(claim), done = std::move(done)](Status status, Response&& response) mutable {
    claim.reset();
    done(std::move(status), std::move(response));
  };
  return true;
}

}  // namespace

Status LocalMember::check_password(const std::string& password) const {
  if (password.size() < options_.auth_min_password_bytes) return password_too_short(options_.auth_min_password_bytes);
  if (password.size() > kMaxPasswordBytes) return password_too_long();
  // bcrypt reads only up to the first zero byte.
  if (password.find('\0') != std::string::npos) return password_with_zero();
  return {};
}

// ---- logging in ----

struct LocalMember::Login {
  CallPtr call;
  std::string user;
  Secret password;
  Proved done;
};

void LocalMember::authenticate(CallPtr call, std::unique_ptr<AuthenticateRequest> request,
                               Done<AuthenticateResponse> done) {
  Secret password(request->mutable_password());
  prove(call, std::move(*request->mutable_name()), std::move(password),
        [this, call, counted = count_waiting_login(call->client),
         done = std::move(done)](const Result<store::Identity>& proved) mutable {
          if (proved.ok() && call->client) call->client->note_user(keyed_hash(proved->user));
          if (proved.ok()) return issue_token(call, *proved, std::move(done));
          done(proved.status(), {});
          // The refusal may have to wait for a busy I/O thread. The login counts until then.
          if (!call->cancelled()) call->post([counted = std::move(counted)] {});
        });
}

void LocalMember::prove(CallPtr call, std::string user, Secret password, Proved done) {
  CallContext& context = *call;
  auto login = std::make_shared<Login>(Login{std::move(call), std::move(user), std::move(password), std::move(done)});
  read_for(context, [this, login = std::move(login)](const Status& ready) mutable {
    ready.ok() ? compare(std::move(login)) : login->done(ready);
  });
}

LoginLimit& LocalMember::login_limit_of(const store::AuthState& state, std::string_view user) {
  return state.user(user) != nullptr ? login_limit_ : made_up_limit_;
}

void LocalMember::compare(std::shared_ptr<Login> login) {
  const auto state = store_->auth();
  if (!state->enabled()) return login->done(store::auth_not_enabled_error());
  if (state->user(login->user) == nullptr) shorten_unknown(login->user);
  LoginLimit& limit = login_limit_of(*state, login->user);
  const std::string& peer = login->call->peer;
  const bool is_known = known_logins_.contains_address(login->user, peer);
  if (Status wait = limit.may_try(login->user, peer, now_ms(), is_known); !wait.ok())
    return login->done(std::move(wait));
  // An unknown user, or one that has only a certificate, is refused like a wrong password, and no faster.
  const store::AuthUser* user = state->user(login->user);
  std::string hash = user != nullptr && !user->no_password ? user->password_hash : std::string();
  Login& l = *login;
  const uint64_t mark = limit.mark_of(l.password.bytes(), hash);
  // The same mistake again is refused like an unknown user: no faster, but without a comparison.
  if (limit.has_failed(l.user, peer, mark)) hash.clear();
  const std::string network = network_of(peer);
  const Passwords::Login who{
      .network = network, .user = l.user, .known = known_logins_.contains(l.user, peer), .has_left = [call = l.call] {
        return call->cancelled();
      }};
  // Asked again when it is its turn: otherwise a client could have hundreds of guesses compared by sending them at
  // once.
  auto may_begin = [&limit, is_known, call = l.call, user = l.user] {
    return call->cancelled() ? errors::canceled() : limit.may_try(user, call->peer, now_ms(), is_known);
  };
  passwords_.compare(
      who, std::move(l.password), std::move(hash), std::move(may_begin),
      [this, &limit, mark, login = std::move(login), revision = state->revision()](Result<bool> fits) {
        if (!fits.ok()) return login->done(fits.status());
        const std::string& from = login->call->peer;
        if (!*fits) {
          limit.failed(login->user, from, mark, now_ms());
          if (const auto suppressed = refused_logins_log_.next())
            log_warning(
                "login refused: wrong user name or password",
                {{"user", login->user.substr(0, kMaxLoggedUserBytes)}, {"client", from}, {"suppressed", *suppressed}});
          return login->done(store::auth_failed_error());
        }
        limit.succeeded(login->user, from);
        known_logins_.add(login->user, from);
        login->done(store::Identity{login->user, revision});
      });
}

void LocalMember::issue_token(const CallPtr& call, const store::Identity& identity, Done<AuthenticateResponse> done) {
  if (!authorizer_->has_tokens()) return done(store::auth_failed_error(), {});
  if (const Jwt* jwt = authorizer_->jwt()) {
    const auto state = store_->auth();
    // A later password's salt would keep the token alive in a cluster with other revisions.
    if (!state->permit_user(identity).ok()) return done(store::auth_failed_error(), {});
    const store::AuthUser* const user = state->user(identity.user);
    auto token = jwt->sign(identity, Clock::system().wall_ms() / 1000,
                           user != nullptr ? part_of_salt(user->password_hash) : std::string_view());
    AuthenticateResponse response;
    fill(response.mutable_header());
    if (token.ok()) {
      authorizer_->signed_tokens().issued(*token);
      response.set_token(*token);
    }
    return done(token.status(), std::move(response));
  }
  kvdpb::Command command;
  command.set_auth_revision(identity.revision);
  command.mutable_auth_token()->set_user(identity.user);
  command.mutable_auth_token()->set_prefix(SimpleTokens::random_prefix());
  propose<AuthenticateResponse>(
      call, command, [done = std::move(done)](Status status, AuthenticateResponse&& response) mutable {
        // The password was changed, or the user deleted, since it was compared.
        if (status == store::old_auth_revision_error() || status == store::permission_denied_error())
          status = store::auth_failed_error();
        done(std::move(status), std::move(response));
      });
}

// ---- changes ----

void LocalMember::auth_enable(CallPtr call, std::unique_ptr<AuthEnableRequest> request, Done<AuthEnableResponse> done) {
  propose(call, &kvdpb::Command::set_allocated_auth_enable, std::move(request), std::move(done));
}

void LocalMember::auth_disable(CallPtr call, std::unique_ptr<AuthDisableRequest> request,
                               Done<AuthDisableResponse> done) {
  propose(call, &kvdpb::Command::set_allocated_auth_disable, std::move(request), std::move(done));
}

template <typename Request, typename Response>
void LocalMember::propose_hashed(CallPtr call, void (kvdpb::Command::*set)(Request*), std::unique_ptr<Request> request,
                                 Secret password, Done<Response> done) {
  // The cluster that this one follows knows no passwords, only their hashes.
  if (call->at_revision != 0) {
    request->set_hashedpassword(password.bytes());
    return propose(call, set, std::move(request), std::move(done));
  }
  if (Status bad = check_password(password.bytes()); !bad.ok()) return done(std::move(bad), {});
  passwords_.hash(std::move(password), [this, call = std::move(call), set, request = std::move(request),
                                        done = std::move(done)](const Result<std::string>& hash) mutable {
    if (!hash.ok()) return done(hash.status(), {});
    request->set_hashedpassword(*hash);
    propose(call, set, std::move(request), std::move(done));
  });
}

void LocalMember::user_add(CallPtr call, std::unique_ptr<AuthUserAddRequest> request, Done<AuthUserAddResponse> done) {
  // Only our own hashes are stored: a foreign one may cost too much to check.
  request->clear_hashedpassword();
  Secret password(request->mutable_password());
  if (request->name().empty()) return done(store::user_empty_error(), {});
  if (!make_room(auth_room_, *store_->auth(), *request, done)) return;
  // Scripts make users that have only a certificate by giving an empty password. With etcd, anyone could then log in
  // with that; here no one can.
  if (password.bytes().empty() && options_.auth_min_password_bytes <= 1 && call->at_revision == 0)
    request->mutable_options()->set_no_password(true);
  if (request->options().no_password()) {
    return propose(call, &kvdpb::Command::set_allocated_auth_user_add, std::move(request), std::move(done));
  }
  propose_hashed(std::move(call), &kvdpb::Command::set_allocated_auth_user_add, std::move(request), std::move(password),
                 std::move(done));
}

void LocalMember::user_change_password(CallPtr call, std::unique_ptr<AuthUserChangePasswordRequest> request,
                                       Done<AuthUserChangePasswordResponse> done) {
  request->clear_hashedpassword();
  Secret password(request->mutable_password());
  propose_hashed(std::move(call), &kvdpb::Command::set_allocated_auth_user_change_password, std::move(request),
                 std::move(password), std::move(done));
}

void LocalMember::user_delete(CallPtr call, std::unique_ptr<AuthUserDeleteRequest> request,
                              Done<AuthUserDeleteResponse> done) {
  propose(call, &kvdpb::Command::set_allocated_auth_user_delete, std::move(request), std::move(done));
}

void LocalMember::user_grant_role(CallPtr call, std::unique_ptr<AuthUserGrantRoleRequest> request,
                                  Done<AuthUserGrantRoleResponse> done) {
  if (!make_room(auth_room_, *store_->auth(), *request, done)) return;
  propose(call, &kvdpb::Command::set_allocated_auth_user_grant_role, std::move(request), std::move(done));
}

void LocalMember::user_revoke_role(CallPtr call, std::unique_ptr<AuthUserRevokeRoleRequest> request,
                                   Done<AuthUserRevokeRoleResponse> done) {
  propose(call, &kvdpb::Command::set_allocated_auth_user_revoke_role, std::move(request), std::move(done));
}

void LocalMember::role_add(CallPtr call, std::unique_ptr<AuthRoleAddRequest> request, Done<AuthRoleAddResponse> done) {
  if (!make_room(auth_room_, *store_->auth(), *request, done)) return;
  propose(call, &kvdpb::Command::set_allocated_auth_role_add, std::move(request), std::move(done));
}

void LocalMember::role_delete(CallPtr call, std::unique_ptr<AuthRoleDeleteRequest> request,
                              Done<AuthRoleDeleteResponse> done) {
  propose(call, &kvdpb::Command::set_allocated_auth_role_delete, std::move(request), std::move(done));
}

void LocalMember::role_grant_permission(CallPtr call, std::unique_ptr<AuthRoleGrantPermissionRequest> request,
                                        Done<AuthRoleGrantPermissionResponse> done) {
  if (!make_room(auth_room_, *store_->auth(), *request, done)) return;
  propose(call, &kvdpb::Command::set_allocated_auth_role_grant_permission, std::move(request), std::move(done));
}

void LocalMember::role_revoke_permission(CallPtr call, std::unique_ptr<AuthRoleRevokePermissionRequest> request,
                                         Done<AuthRoleRevokePermissionResponse> done) {
  propose(call, &kvdpb::Command::set_allocated_auth_role_revoke_permission, std::move(request), std::move(done));
}

// ---- questions ----

template <typename Response, typename Answer>
void LocalMember::read_auth(CallPtr call, Done<Response> done, Answer answer) {
  CallContext& context = *call;
  read_for(context, [this, call = std::move(call), done = std::move(done),
                     answer = std::move(answer)](const Status& ready) mutable {
    Response response;
    Status status = ready;
    if (status.ok()) status = answer(*store_->auth(), call->identity, &response);
    if (status.ok()) fill(response.mutable_header());
    done(std::move(status), std::move(response));
  });
}

void LocalMember::auth_status(CallPtr call, std::unique_ptr<AuthStatusRequest>, Done<AuthStatusResponse> done) {
  read_auth(std::move(call), std::move(done),
            [](const store::AuthState& state, const store::Identity&, AuthStatusResponse* response) {
              response->set_enabled(state.enabled());
              response->set_authrevision(state.revision());
              return Status();
            });
}

void LocalMember::user_get(CallPtr call, std::unique_ptr<AuthUserGetRequest> request, Done<AuthUserGetResponse> done) {
  read_auth(std::move(call), std::move(done),
            [name = request->name()](const store::AuthState& state, const store::Identity& who,
                                     AuthUserGetResponse* response) {
              const bool self = state.permit_user(who).ok() && who.user == name;
              if (!self) KV_RETURN_IF_ERROR(state.permit_root(who));
              const store::AuthUser* user = state.user(name);
              if (user == nullptr) return store::user_not_found_error();
              for (const std::string& role : user->roles) response->add_roles(role);
              return Status();
            });
}

void LocalMember::user_list(CallPtr call, std::unique_ptr<AuthUserListRequest>, Done<AuthUserListResponse> done) {
  read_auth(std::move(call), std::move(done),
            [](const store::AuthState& state, const store::Identity& who, AuthUserListResponse* response) {
              KV_RETURN_IF_ERROR(state.permit_root(who));
              for (const auto& [name, user] : state.users()) response->add_users(name);
              return Status();
            });
}

void LocalMember::role_get(CallPtr call, std::unique_ptr<AuthRoleGetRequest> request, Done<AuthRoleGetResponse> done) {
  read_auth(std::move(call), std::move(done),
            [name = request->role()](const store::AuthState& state, const store::Identity& who,
                                     AuthRoleGetResponse* response) {
              const store::AuthUser* user = state.permit_user(who).ok() ? state.user(who.user) : nullptr;
              const bool own = user != nullptr && std::binary_search(user->roles.begin(), user->roles.end(), name);
              if (!own) KV_RETURN_IF_ERROR(state.permit_root(who));
              const store::AuthRole* role = state.role(name);
              if (role == nullptr) return store::role_not_found_error();
              if (name == store::kRoot) {
                // The root role may do everything, whatever else was granted to it.
                authpb::Permission* all = response->add_perm();
                all->set_permtype(authpb::Permission::READWRITE);
                all->set_range_end(std::string(1, '\0'));
                return Status();
              }
              for (const authpb::Permission& p : role->permissions) *response->add_perm() = p;
              return Status();
            });
}

void LocalMember::role_list(CallPtr call, std::unique_ptr<AuthRoleListRequest>, Done<AuthRoleListResponse> done) {
  read_auth(std::move(call), std::move(done),
            [](const store::AuthState& state, const store::Identity& who, AuthRoleListResponse* response) {
              KV_RETURN_IF_ERROR(state.permit_root(who));
              for (const auto& [name, role] : state.roles()) response->add_roles(name);
              return Status();
            });
}

}  // namespace kv::server
