// The member's gate: identifies the caller by its token or client certificate, and checks its rights.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "base/clock.h"
#include "base/status.h"
#include "server/auth/basic_logins.h"
#include "server/auth/jwt.h"
#include "server/auth/signed_tokens.h"
#include "server/auth/simple_tokens.h"
#include "server/call/gate.h"
#include "store/store.h"

namespace kv::server {

// How tokens are made and checked.
struct TokenOptions {
  std::string kind = "simple";  // --auth-token: "simple", or "jwt," and its options. Empty: no tokens, as in etcd
  int64_t simple_ttl_ms = 300'000;
  uint64_t cluster_id = 0;  // signed tokens name it
};

// Any thread.
class Authorizer final : public Gate {
 public:
  // Calls `ready` once this member has applied everything committed before, or with an error when that can't be known.
  using Confirm = std::function<void(const CallContext& call, std::function<void(const Status&)> ready)>;

  // InvalidArgument for invalid options, with a human-readable text. `store` and `clock` must outlive it.
  static Result<std::unique_ptr<Authorizer>> make(const TokenOptions& options, const store::Store& store,
                                                  const Clock& clock, Confirm confirm, BasicLogins::Prove prove,
                                                  BasicLogins::MayTry may_try);

  bool closed() const override { return store_.auth_enabled(); }
  void admit(CallPtr call, Right right, absl::AnyInvocable<void(Status)> admitted) override;

  // The user that makes the call. First the identity that the gate has recorded, if any (only the gate sees a
  // password). Then by token. Then by client certificate, whose bearer is that user at this moment. Otherwise no user.
  // "etcdserver: invalid auth token" for an invalid token.
  Result<store::Identity> who(const CallContext& call) const;

  // False: only a certificate proves a user.
  bool has_tokens() const { return has_tokens_; }
  // Null unless tokens are signed.
  const Jwt* jwt() const { return jwt_.get(); }
  // Receives the tokens that this member signs.
  SignedTokens& signed_tokens() { return signed_; }
  // Receives the tokens of applied AuthToken commands.
  SimpleTokens& tokens() { return simple_; }

 private:
  Result<store::Identity> identify(const CallContext& call) const;
  Authorizer(const TokenOptions& options, std::unique_ptr<Jwt> jwt, const store::Store& store, const Clock& clock,
             Confirm confirm, BasicLogins::Prove prove, BasicLogins::MayTry may_try);

  void admit_by_password(CallPtr call, Right right, absl::AnyInvocable<void(Status)> admitted);
  void note_wait(CallContext& call) const;
  Status judge(CallContext& call, Right right) const;
  // Null: the call's JWT is false.
  const SignedClaims* claims_of(const CallContext& call) const;
  // Whether the token needs a log entry that this member may not have applied yet: its own, or a change of users.
  bool is_ahead(const CallContext& call, Right right) const;

  const store::Store& store_;
  const Clock& clock_;
  const Confirm confirm_;
  const bool has_tokens_;
  const std::unique_ptr<Jwt> jwt_;
  mutable SignedTokens signed_;
  mutable SimpleTokens simple_;
  BasicLogins logins_;
};

}  // namespace kv::server
