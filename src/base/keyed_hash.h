// The hash for every table whose keys a client can choose: keys, lease ids, names, addresses.
//
// std::hash has a fixed seed, and Abseil's hash has inputs that collide under every seed. Such keys turn a table into a
// list (Crosby and Wallach, USENIX Security 2003). So this is SipHash-1-3 (Aumasson and Bernstein, 2012) with a random
// key, as in Rust and Python. For 32 bytes it took 15 ns, and 39 ns through OpenSSL's interface for MACs.
//
// The values differ in each process: never store them. Any thread.
#pragma once

#include <array>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <string_view>
#include <tuple>
#include <utility>

namespace kv {

using SipKey = std::array<uint64_t, 2>;

uint64_t siphash13(const SipKey& key, std::string_view bytes);

uint64_t keyed_hash(std::string_view bytes);

template <std::integral Number>
uint64_t keyed_hash(Number number) {
  const auto wide = static_cast<uint64_t>(number);
  return keyed_hash({reinterpret_cast<const char*>(&wide), sizeof wide});
}

template <typename... Parts>
requires(sizeof...(Parts) > 1) uint64_t keyed_hash(const Parts&... parts) {
  const auto word = []<typename Part>(const Part& part) {
    if constexpr (std::integral<Part>) {
      return static_cast<uint64_t>(part);
    } else {
      return keyed_hash(part);
    }
  };
  const uint64_t words[] = {word(parts)...};
  return keyed_hash({reinterpret_cast<const char*>(words), sizeof words});
}

// For strings, integers, and pairs and tuples of them.
struct KeyedHash {
  using is_transparent = void;

  size_t operator()(std::string_view bytes) const { return keyed_hash(bytes); }
  size_t operator()(std::integral auto number) const { return keyed_hash(number); }
  template <typename First, typename Second>
  size_t operator()(const std::pair<First, Second>& pair) const {
    return keyed_hash(pair.first, pair.second);
  }
  template <typename... Parts>
  size_t operator()(const std::tuple<Parts...>& tuple) const {
    return std::apply([](const Parts&... parts) { return keyed_hash(parts...); }, tuple);
  }
};

}  // namespace kv
