// Limits how often a password may be guessed. A few mistakes are free. Then a client that guesses for one user from one
// address must wait, twice as long each time (CVE-2020-15115: etcd lets anyone guess as fast as it compares). The limit
// is for the pair, not for the user alone, so a stranger can't lock users out of their accounts. Guesses from many
// addresses share the one thread that compares (server/auth/passwords.h).
//
// With IPv6, one client may have a whole network (base/system/network.h), but a network may also be a whole LAN. So it
// has the same limit, for which each of its addresses counts once at a time. That limit spares addresses from
// which the user has logged in before.
//
// The same wrong password again is no new guess, and is not counted: it comes from a program whose password was
// changed, and must not lock out the others on its network that have the new one.
#pragma once

#include <cstdint>
#include <list>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "base/keyed_hash.h"
#include "base/memory_budget.h"
#include "base/status.h"
#include "server/auth/secret_hash.h"

namespace kv::server {

// Counts in ClientRecord::logins while the result lives. `client` may be null.
inline std::shared_ptr<void> count_waiting_login(const std::shared_ptr<ClientRecord>& client) {
  if (!client) return nullptr;
  ++client->logins;
  client->new_login = true;
  return {nullptr, [client](void*) { --client->logins; }};
}

// These name a pair of user and network, or of user and address: by a hash, because strangers can make up users as long
// as they like. With IPv4 both names are the same. `peer`: "192.0.2.1:51234"; the port is ignored.
std::string name_in_network(std::string_view user, std::string_view peer);
std::string name_at_address(std::string_view user, std::string_view peer);

// Any thread.
class LoginLimit {
 public:
  static constexpr int kFreeFailures = 3;
  static constexpr int64_t kFirstWaitMs = 1'000;
  static constexpr int64_t kLongestWaitMs = 60'000;
  // A pair that has been quiet for this long is forgotten; so is the quietest one when there are too many.
  static constexpr int64_t kForgetMs = 15 * 60'000;
  static constexpr size_t kMaxPairs = 10'000;
  // How many of a pair's last wrong passwords are recognized.
  static constexpr size_t kKnownMistakes = 4;

  // Ok, or ResourceExhausted "etcdserver: too many requests" while the pair must wait. `is_known`: the user has logged
  // in from this very address.
  Status may_try(std::string_view user, std::string_view peer, int64_t now_ms, bool is_known = false);
  // Recognizes a wrong password that is tried again: a salted hash, so that the password itself isn't kept. `hash`: the
  // user's, because the same password may be right after a change.
  uint64_t mark_of(std::string_view password, std::string_view hash = {}) const;
  // Whether this is one of the pair's last wrong passwords.
  bool has_failed(std::string_view user, std::string_view peer, uint64_t mark);
  void failed(std::string_view user, std::string_view peer, uint64_t mark, int64_t now_ms);
  void succeeded(std::string_view user, std::string_view peer);

 private:
  struct Pair {
    std::string name;
    int failures = 0;
    std::vector<uint64_t> mistakes{};  // the marks of the last wrong passwords
    int64_t not_before_ms = 0;
    int64_t last_ms = 0;
    int64_t counts_for_network_until_ms = INT64_MIN;
  };
  using Order = std::list<Pair>;

  // These are called with the mutex held.
  Pair* find(const std::string& name);  // null: it has not failed lately
  bool has_failed(const std::string& name, uint64_t mark);
  Pair& count_failure(std::string name, uint64_t mark, int64_t now_ms);
  void drop_first();

  const SecretHash secret_;
  std::mutex mutex_;                                                          // guards all below
  Order pairs_;                                                               // by their last failure
  std::unordered_map<std::string_view, Order::iterator, KeyedHash> by_name_;  // keys point into pairs_
};

}  // namespace kv::server
