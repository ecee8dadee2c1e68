// The hosts and networks that hold much of the clients' memory. The others need not wait for what these hold: see
// MemoryBudget::used_for().
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <cstddef>
#include <cstdint>
#include <utility>

#include "accept/origin.h"
#include "base/keyed_hash.h"

namespace kv::api {

class Hoarders {
 public:
  Hoarders() = default;
  // A host hoards above an eighth of the budget. So does a network whose other hosts hold a quarter together. Each of
  // the `connections` is a Holding (holdings.h).
  template <typename Connections>
  Hoarders(const Connections& connections, size_t budget_bytes) {
    absl::flat_hash_map<Host, size_t, KeyedHash> of_host;
    for (const auto& one : connections) of_host[host_of(one.origin)] += one.held + one.slow_making;
    absl::flat_hash_map<uint64_t, size_t, KeyedHash> of_network;
    for (const auto& [host, held] : of_host) {
      if (held > budget_bytes / 8) {
        hosts_.insert(host);
        bytes_ += held;
      } else {
        of_network[host.first] += held;
      }
    }
    for (const auto& [network, held] : of_network) {
      if (held <= budget_bytes / 4) continue;
      networks_.insert(network);
      bytes_ += held;
    }
  }

  bool contains(const Origin& origin) const {
    return hosts_.contains(host_of(origin)) || networks_.contains(origin.network);
  }
  // What they hold together.
  size_t bytes() const { return bytes_; }

 private:
  using Host = std::pair<uint64_t, uint64_t>;
  static Host host_of(const Origin& origin) { return {origin.network, origin.host}; }

  absl::flat_hash_set<Host, KeyedHash> hosts_;
  absl::flat_hash_set<uint64_t, KeyedHash> networks_;
  size_t bytes_ = 0;
};

}  // namespace kv::api
