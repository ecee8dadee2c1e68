// Lets a test wait for a condition instead of a time.
#pragma once

#include <chrono>
#include <thread>

namespace kv::harness {

// Waits until `condition` holds, for `seconds` at most.
template <typename Condition>
bool eventually(Condition condition, int seconds = 60) {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(seconds);
  while (!condition()) {
    if (std::chrono::steady_clock::now() > deadline) return false;
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  return true;
}

}  // namespace kv::harness
