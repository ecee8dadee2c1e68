// New connections wait apart by the class of their host, and the classes take turns. So a crowd delays only its own.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

namespace kv {

enum class HostClass : uint8_t {
  kUnknown,
  kKnown,     // it has proved something before. An attacker who has an account can make many hosts known.
  kPriority,  // the operator has named it (--priority-clients)
};
inline constexpr size_t kHostClasses = 3;

// The class whose turn follows.
inline HostClass next_class(HostClass one) {
  return static_cast<HostClass>((static_cast<size_t>(one) + 1) % kHostClasses);
}

template <typename T>
struct ByHostClass {
  T& operator[](HostClass one) { return all[static_cast<size_t>(one)]; }
  const T& operator[](HostClass one) const { return all[static_cast<size_t>(one)]; }
  // For containers: the sum of their sizes.
  size_t items() const {
    size_t sum = 0;
    for (const T& one : all) sum += one.size();
    return sum;
  }

  std::array<T, kHostClasses> all;
};

}  // namespace kv
