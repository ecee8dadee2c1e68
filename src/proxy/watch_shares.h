// What the proxy's clients take of a member's memory through joined watches, and who gives way when that is short.
//
// Each group of watches counts for one stream, for its host and for its network. The heaviest gives way, but only to
// one that has less than half as much. So two clients of similar weight don't take each other's watches in turn.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <utility>

namespace kv::proxy {

// One thread.
class WatchShares {
 public:
  // The numbers of a network, of a host in it, and of one of its streams.
  using Payer = std::array<uint64_t, 3>;

  // Later groups must have higher numbers. `bytes` must be above 0.
  void add(const Payer& payer, uint64_t group, size_t bytes);
  // Takes what add() was given.
  void remove(const Payer& payer, uint64_t group, size_t bytes);

  size_t bytes() const { return all_.bytes; }

  // The group that should end to make room for `needy`, which is the newest one of the heaviest stream of the heaviest
  // host. nullopt: no network, no host of its network and no stream of its host has twice as much as its own.
  std::optional<uint64_t> victim_for(const Payer& needy) const;

 private:
  struct Share {
    size_t bytes = 0;
    std::map<uint64_t, Share> parts;                 // by their number
    std::set<std::pair<size_t, uint64_t>> by_bytes;  // the same
    std::set<uint64_t> groups;                       // of a stream, which has no parts

    const Share& heaviest() const { return parts.at(by_bytes.rbegin()->second); }
  };

  Share all_;
};

}  // namespace kv::proxy
