#include "server/auth/authorizer.h"

#include <algorithm>
#include <utility>

#include "server/auth/passwords.h"
#include "server/call/caller_shares.h"
#include "store/auth/auth_errors.h"

namespace kv::server {
namespace {

// Without the prefix that HTTP's Authorization header has, as in etcd.
std::string_view bare(std::string_view token) {
  constexpr std::string_view kBearer = "Bearer ";
  return token.starts_with(kBearer) ? token.substr(kBearer.size()) : token;
}

// Whether the token was issued for another password than its user has, although its revision would let it pass.
bool is_of_other_password(const SignedClaims& claims, const store::AuthState& state) {
  const store::AuthUser* const user = claims.salt.empty() ? nullptr : state.user(claims.identity.user);
  return user != nullptr && claims.salt != part_of_salt(user->password_hash) && state.permit_user(claims.identity).ok();
}

}  // namespace

Result<std::unique_ptr<Authorizer>> Authorizer::make(const TokenOptions& options, const store::Store& store,
                                                     const Clock& clock, Confirm confirm, BasicLogins::Prove prove,
                                                     BasicLogins::MayTry may_try) {
  std::unique_ptr<Jwt> jwt;
  const std::string_view kind = options.kind;
  if (kind.starts_with("jwt,")) {
    auto made = Jwt::make(kind.substr(4), options.cluster_id);
    if (!made.ok()) return made.status();
    jwt = *std::move(made);
  } else if (kind != "simple" && !kind.empty()) {
    return Status(Code::kInvalidArgument,
                  "--auth-token must be simple, or jwt,sign-method=...,priv-key=...[,pub-key=...]"
                  "[,ttl=5m], not \"" +
                      options.kind + "\"");
  }
  return std::unique_ptr<Authorizer>(
      new Authorizer(options, std::move(jwt), store, clock, std::move(confirm), std::move(prove), std::move(may_try)));
}

Authorizer::Authorizer(const TokenOptions& options, std::unique_ptr<Jwt> jwt, const store::Store& store,
                       const Clock& clock, Confirm confirm, BasicLogins::Prove prove, BasicLogins::MayTry may_try)
    : store_(store),
      clock_(clock),
      confirm_(std::move(confirm)),
      has_tokens_(!options.kind.empty()),
      jwt_(std::move(jwt)),
      signed_([this](std::string_view token) { return jwt_->verify(token); }, clock),
      simple_(options.simple_ttl_ms),
      logins_(std::move(prove), std::move(may_try)) {}

void Authorizer::admit(CallPtr call, Right right, absl::AnyInvocable<void(Status)> admitted) {
  if (right == Right::kOpen) return admitted(Status());
  // As in etcd, no password counts at a member that issues no tokens.
  if (call->token.empty() && !call->basic.empty() && has_tokens_ && (!jwt_ || jwt_->can_sign()))
    return admit_by_password(std::move(call), right, std::move(admitted));
  Status judged;
  if (!is_ahead(*call, right)) {
    const bool first_time = call->identity.nobody();
    judged = judge(*call, right);
    // A proved user may have been added, or given the role, in an entry that this member has not applied yet. A call
    // that was admitted before is judged at once.
    const bool may_be_early = judged == store::permission_denied_error() || judged == store::user_not_found_error();
    if (!may_be_early || !first_time || call->identity.nobody()) return admitted(std::move(judged));
  }
  // Once this member has applied everything committed by now, it knows the token, whose entry was committed earlier.
  // One confirmation serves all waiting calls, so a made-up token costs no more than a linearizable read.
  note_wait(*call);
  auto shared = std::make_shared<absl::AnyInvocable<void(Status)>>(std::move(admitted));
  confirm_(*call, [this, call, right, shared, judged](const Status& confirmed) {
    // This is the engine's thread, and what follows may take long for each of thousands of calls.
    call->post([this, call, right, shared, judged, confirmed] {
      if (confirmed.ok() && !judged.ok()) call->identity = {};  // a certificate's is as old as the state that gave it
      if (confirmed.ok()) return (*shared)(judge(*call, right));
      // A client that asks for a leader goes on to another member, whose rights may be newer.
      (*shared)(judged.ok() || call->has_leader ? confirmed : judged);
    });
  });
}

void Authorizer::admit_by_password(CallPtr call, Right right, absl::AnyInvocable<void(Status)> admitted) {
  CallContext& context = *call;
  auto known = logins_.find(context);
  if (!known.ok()) return admitted(known.status());
  if (*known && store_.auth()->permit_user(**known).ok()) {
    wipe(&context.basic);
    context.identity = *std::move(*known);
    Status judged = judge(context, right);
    return admitted(std::move(judged));
  }
  note_wait(context);
  logins_.prove(call, [this, call, right, admitted = std::move(admitted)](Result<store::Identity> proved) mutable {
    wipe(&call->basic);
    Status status = proved.status();
    if (proved.ok()) call->identity = *std::move(proved);
    // What follows may take long, so it must not run on the thread that compares passwords.
    CallContext& own = *call;
    own.post(
        [this, call = std::move(call), right, status = std::move(status), admitted = std::move(admitted)]() mutable {
          if (!closed()) return admitted(Status());
          Status judged = status.ok() ? judge(*call, right) : std::move(status);
          admitted(std::move(judged));
        });
  });
}

void Authorizer::note_wait(CallContext& call) const {
  if (!call.gate_wait) call.gate_wait = {.since_ms = clock_.monotonic_ms(), .revision = store_.revision().value()};
}

const SignedClaims* Authorizer::claims_of(const CallContext& call) const {
  std::call_once(call.token_verified, [&] { call.claims = signed_.find(bare(call.token), call.peer); });
  return call.claims.get();
}

bool Authorizer::is_ahead(const CallContext& call, Right right) const {
  if (call.token.empty()) return false;
  if (jwt_) {
    const SignedClaims* const claims = store_.auth_enabled() ? claims_of(call) : nullptr;
    const auto state = store_.auth();
    if (claims == nullptr || claims->identity.revision <= state->revision()) return false;
    // A refused watch gets no second try.
    return right == Right::kEach || is_of_other_password(*claims, *state);
  }
  const auto index = SimpleTokens::index_of(bare(call.token));
  return index && *index > store_.applied_index();
}

Status Authorizer::judge(CallContext& call, Right right) const {
  // Each watch and each keep-alive on the stream is checked separately.
  if (right == Right::kEach) {
    // But its signature is verified now, where networks take turns. All clients share the threads that check the rest.
    const auto identity = identify(call);
    // Strangers will be refused, so they count as one. By their addresses, they could take the shares of all users.
    if (store_.auth_enabled()) call.stream_caller = Caller::user(identity.ok() ? identity->user : "").number();
    return {};
  }
  auto identity = who(call);
  if (!identity.ok()) return identity.status();
  call.identity = *std::move(identity);
  const auto state = store_.auth();
  return right == Right::kRoot ? state->permit_root(call.identity) : state->permit_user(call.identity);
}

Result<store::Identity> Authorizer::who(const CallContext& call) const {
  auto identity = identify(call);
  // A certificate or an old token may name a user who does not exist.
  if (call.client && !call.client->has_user() && identity.ok() && !identity->user.empty() &&
      store_.auth()->permit_user(*identity).ok())
    call.client->note_user(keyed_hash(identity->user));
  return identity;
}

Result<store::Identity> Authorizer::identify(const CallContext& call) const {
  if (!call.identity.nobody()) return call.identity;
  if (!store_.auth_enabled()) return store::Identity();
  if (!call.token.empty()) {
    if (!has_tokens_) return store::invalid_auth_token_error();
    if (jwt_) {
      const SignedClaims* const claims = claims_of(call);
      const auto state = store_.auth();
      if (claims == nullptr || !claims->hold_at(clock_.wall_ms() / 1000) || is_of_other_password(*claims, *state))
        return store::invalid_auth_token_error();
      if (claims->salt.empty()) return claims->identity;
      // The salt proves the password of this state, and no later one. Streams and writes keep the identity.
      return store::Identity{claims->identity.user, std::min(claims->identity.revision, state->revision())};
    }
    auto found = simple_.find(bare(call.token), clock_.monotonic_ms());
    // A simple token is only as good as its user. Once the user is gone or has a new password, the token is not valid.
    if (!found || !store_.auth()->permit_user(*found).ok()) return store::invalid_auth_token_error();
    return *std::move(found);
  }
  if (call.certificate_user) return store::Identity{*call.certificate_user, store_.auth()->revision()};
  return store::Identity();
}

}  // namespace kv::server
