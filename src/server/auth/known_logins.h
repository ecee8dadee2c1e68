// Which users have logged in from which networks (base/system/network.h) and addresses. Their next login does not wait
// behind those of strangers (server/auth/passwords.h), nor for a neighbour's guesses (server/auth/login_limit.h).
#pragma once

#include <list>
#include <mutex>
#include <string>
#include <string_view>
#include <unordered_map>

#include "base/keyed_hash.h"

namespace kv::server {

// Any thread.
class KnownLogins {
 public:
  // Beyond this, the pair that logged in least lately is forgotten.
  static constexpr size_t kMaxPairs = 10'000;

  // `peer`: "192.0.2.1:51234"; the port is ignored.
  void add(std::string_view user, std::string_view peer);
  bool contains(std::string_view user, std::string_view peer);  // for its network
  bool contains_address(std::string_view user, std::string_view peer);

 private:
  struct Names {
    void add(std::string name);

    using Order = std::list<std::string>;
    Order order;                                                               // by their last login
    std::unordered_map<std::string_view, Order::iterator, KeyedHash> by_name;  // keys point into `order`
  };

  std::mutex mutex_;  // guards all below
  Names in_networks_;
  Names at_addresses_;  // apart, or one network could push all others out
};

}  // namespace kv::server
