// Limits what signed tokens cost a member. A signature takes up to milliseconds to verify, on the thread of a front
// end, and anyone can send false ones.
//
// A good token is verified once and then remembered. The time that false or expired tokens take is counted for their
// network. A network that has used up its time gets no token verified until it has earned more. Remembered tokens
// always pass.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>

#include "base/clock.h"
#include "base/log_limit.h"
#include "server/call/call.h"

namespace kv::server {

// Any thread.
class SignedTokens {
 public:
  // As Jwt::verify().
  using Verify = std::function<std::unique_ptr<const SignedClaims>(std::string_view token)>;

  // False tokens of one network may take a twentieth of one thread's time, and those of all networks a fifth. After a
  // quiet time, kBurstMs more may be taken at once. A network without a recent false token is never refused.
  static constexpr int64_t kNetworkDivisor = 20;
  static constexpr int64_t kTotalDivisor = 5;
  static constexpr int64_t kBurstMs = 100;
  static constexpr int64_t kRecentMs = 60'000;
  // At least this many tokens and networks are remembered, and at most twice as many.
  static constexpr size_t kRemembered = 8192;

  // `clock` must outlive it.
  SignedTokens(Verify verify, const Clock& clock) : verify_(std::move(verify)), clock_(clock) {}

  // Null: the token is false, or it is unknown and the network of `peer` has no time left. The caller must check the
  // times in the claims.
  std::unique_ptr<const SignedClaims> find(std::string_view token, std::string_view peer);
  // This member has signed the token. So a client can log in and go on, even if its network has no time left.
  void issued(std::string_view token);

 private:
  // Forgets what was not used while kRemembered other keys were.
  template <typename Key, typename Value>
  class Recent {
   public:
    Value* find(const Key& key) {
      if (const auto found = young_.find(key); found != young_.end()) return &found->second;
      auto node = old_.extract(key);
      return node ? &put(key, std::move(node.mapped())) : nullptr;
    }
    Value& put(const Key& key, Value value) {
      if (young_.size() >= kRemembered) old_ = std::exchange(young_, {});
      return young_[key] = std::move(value);
    }

   private:
    std::map<Key, Value> young_, old_;
  };
  // Tokens are kept as hashes: the time of a lookup must tell nothing about them.
  using Digest = std::array<unsigned char, 32>;

  static Digest digest_of(std::string_view token);
  // Both need the lock.
  bool has_time(const std::string& network);
  void charge(const std::string& network, int64_t took_us);

  const Verify verify_;
  const Clock& clock_;
  LogLimit refusals_log_;
  std::mutex mutex_;  // guards all below
  Recent<Digest, SignedClaims> good_;
  // The moment at which the time that was taken will have been earned, as in base/pace.h.
  Recent<std::string, int64_t> paid_until_us_;
  int64_t all_paid_until_us_ = INT64_MIN;
};

}  // namespace kv::server
