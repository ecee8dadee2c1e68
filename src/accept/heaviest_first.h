// The order in which connections give way when they hold too much: each time the heaviest of the heaviest host of the
// heaviest network. So a host gains nothing by spreading its weight over many connections.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <unordered_map>
#include <utility>
#include <vector>

#include "accept/origin.h"
#include "base/keyed_hash.h"

namespace kv {

// One thread. Within a process, the same list gives the same order.
template <typename T>
class HeaviestFirst {
 public:
  struct Item {
    T* what;
    Origin origin;
    size_t weight;
    int64_t tie = 0;  // among equal weights, the highest goes first
  };

  explicit HeaviestFirst(const std::vector<Item>& items) {
    std::unordered_map<uint64_t, std::unordered_map<uint64_t, Host, KeyedHash>, KeyedHash> by_origin;
    for (const Item& item : items)
      by_origin[item.origin.network][item.origin.host].add({item.weight, item.tie, item.what});
    for (auto& [number, hosts] : by_origin) {
      Network network;
      for (auto& [address, host] : hosts) network.add(std::move(host));
      all_.add(std::move(network));
    }
  }

  // Null: no item with any weight is left.
  T* take() { return all_.weight == 0 ? nullptr : all_.take(); }

 private:
  struct Leaf {
    size_t weight;
    int64_t tie;
    T* what;

    T* take() {
      weight = 0;
      return what;
    }
  };

  // A heap by weight.
  template <typename Part>
  struct Group {
    size_t weight = 0;
    int64_t tie = 0;
    std::vector<Part> parts;

    static bool lighter(const Part& a, const Part& b) {
      return std::pair(a.weight, a.tie) < std::pair(b.weight, b.tie);
    }
    void add(Part part) {
      weight += part.weight;
      tie = std::max(tie, part.tie);
      parts.push_back(std::move(part));
      std::ranges::push_heap(parts, lighter);
    }
    T* take() {
      std::ranges::pop_heap(parts, lighter);
      weight -= parts.back().weight;
      T* const heaviest = parts.back().take();
      weight += parts.back().weight;
      std::ranges::push_heap(parts, lighter);
      return heaviest;
    }
  };
  using Host = Group<Leaf>;
  using Network = Group<Host>;

  Group<Network> all_;
};

}  // namespace kv
