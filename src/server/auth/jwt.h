// `--auth-token jwt,...`: signed tokens that name their user, so every member with the public key can check them and
// none has to store them (RFC 7519, 7515, 7518). Claims are etcd's: username, revision, exp.
//
// One more claim names the cluster. A restored cluster has a new id, and so refuses the tokens of the old one: their
// revisions lie in its future, and no new password would end them. Tokens without the claim are accepted, as etcd's
// are.
//
// Another has a part of the salt of the user's password hash. Two clusters may have one id, such as two restores of a
// backup, and their revisions say nothing about each other. A new password has a new salt, and ends the tokens of both.
//
// Only the algorithm named by the flag counts. A token that names another, or "none", is invalid, however it is signed.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "base/status.h"
#include "server/call/call.h"
#include "store/auth/identity.h"

namespace kv::server {

// Any thread.
class Jwt {
 public:
  // `options`: what follows "jwt,":
  // sign-method=RS256|RS384|RS512|PS256|PS384|PS512|ES256|ES384|ES512|EdDSA|HS256|HS384|HS512, priv-key=FILE,
  // pub-key=FILE, ttl=5m. With only a public key, tokens can be checked but not issued. HS needs its one key as
  // priv-key. InvalidArgument with a human-readable text.
  static Result<std::unique_ptr<Jwt>> make(std::string_view options, uint64_t cluster_id = 0);
  ~Jwt();

  bool can_sign() const;
  // Internal "auth: token signing attempted with verify-only key" without the private key.
  Result<std::string> sign(const store::Identity& identity, int64_t now_s, std::string_view salt = {}) const;
  // Null: not signed by our key with our algorithm, for another cluster, or without the claims. Nothing is parsed
  // before the signature is verified. The caller must check the times.
  std::unique_ptr<const SignedClaims> verify(std::string_view token) const;

 private:
  struct Key;
  Jwt(std::unique_ptr<Key> key, std::string cluster);
  const std::unique_ptr<Key> key_;
  const std::string cluster_;  // its id in hex; empty: not known
};

}  // namespace kv::server
