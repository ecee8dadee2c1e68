// Which users have logged in from which networks (base/system/network.h). Their next login does not wait behind those
// of strangers (server/auth/passwords.h).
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
  bool contains(std::string_view user, std::string_view peer);

 private:
  using Order = std::list<std::string>;

  std::mutex mutex_;                                                          // guards all below
  Order names_;                                                               // by their last login
  std::unordered_map<std::string_view, Order::iterator, KeyedHash> by_name_;  // keys point into names_
};

}  // namespace kv::server
