// Passwords that bcrypt has found right, so that a wave of logins need not wait for it. When a member stops, all its
// clients log in at the others at once, and Go's client does so for each stream. MySQL's caching_sha2_password has the
// same idea.
//
// Ask only when it is the login's turn, and compare a password that is not remembered. An earlier answer would tell
// which of a thousand waiting guesses is right.
#pragma once

#include <chrono>
#include <string>
#include <string_view>
#include <unordered_map>

#include "base/keyed_hash.h"
#include "base/pace.h"
#include "server/auth/secret_hash.h"

namespace kv::server {

// One thread.
class RightPasswords {
 public:
  // Beyond this many, all are forgotten.
  static constexpr size_t kMaxHashes = 10'000;
  // Each login leaves a token with every member. At this pace, three members don't issue as many in five minutes as
  // they keep (simple_tokens.h).
  static constexpr std::chrono::milliseconds kInterval{20};
  static constexpr int kBurst = 2'000;

  // `hash` is the user's hash of bcrypt. A new password has another one, even if its text is the same.
  void add(const std::string& hash, std::string_view password);
  // False says nothing about the password: it may be new, or too many logins have passed lately.
  bool lets_pass(const std::string& hash, std::string_view password, Pace::Time now);

 private:
  const SecretHash secret_;
  std::unordered_map<std::string, std::string, KeyedHash> by_hash_;
  Pace pace_{kInterval, kBurst};
  Pace::Time next_pass_{};
};

}  // namespace kv::server
