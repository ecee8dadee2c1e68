// `--auth-token simple`: random words that the members know from the log and keep in memory. A token stays valid as
// long as it is used at least once within its time to live, counted by each member separately. A restarted member knows
// no tokens, and its clients log in again, as with etcd.
#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>

#include "base/keyed_hash.h"
#include "server/apply/applier.h"
#include "store/auth/identity.h"

namespace kv::server {

// Any thread.
class SimpleTokens final : public TokenObserver {
 public:
  // Beyond this many, the least recently used token is dropped.
  static constexpr size_t kMaxTokens = 100'000;

  explicit SimpleTokens(int64_t ttl_ms, size_t max_tokens = kMaxTokens) : ttl_ms_(ttl_ms), max_tokens_(max_tokens) {}

  // The beginning of a token: 16 letters from the system's random numbers, 91 bits, as in etcd.
  static std::string random_prefix();
  // The index of the log entry that issued the token, from behind the "."; nullopt when it is not a token of this kind.
  static std::optional<uint64_t> index_of(std::string_view token);

  // The tokens of entries that are replayed after a start may have expired long ago. Call it before any is assigned.
  void ignore(std::function<bool(uint64_t index)> is_replayed) { is_replayed_ = std::move(is_replayed); }
  void assigned(const std::string& token, store::Identity identity) override;

  // The token's user. Also renews the token's time to live.
  std::optional<store::Identity> find(std::string_view token, int64_t now_ms);
  size_t size() const;

 private:
  struct Token {
    std::string text;
    store::Identity identity;
    int64_t expires_ms;
  };
  using Order = std::list<Token>;

  void drop_expired(int64_t now_ms);
  void drop_first();

  const int64_t ttl_ms_;
  const size_t max_tokens_;
  std::function<bool(uint64_t)> is_replayed_;  // may be empty

  mutable std::mutex mutex_;  // guards all below
  Order tokens_;              // by their last use, which is the order in which they expire
  std::unordered_map<std::string_view, Order::iterator, KeyedHash> by_text_;  // keys point into tokens_
};

}  // namespace kv::server
