// Tells a client that reads a long answer over a slow link from one that only holds on to it.
#pragma once

#include <cstddef>
#include <cstdint>

namespace kv::api {

// For one whole answer. One thread.
class ReadPace {
 public:
  // The client has taken `bytes` more of an answer of `answer_bytes`.
  void add(size_t bytes, size_t answer_bytes, int64_t now_ms) {
    step_bytes_ += bytes;
    if (step_bytes_ < answer_bytes / kSteps) return;
    step_bytes_ = 0;
    step_ms_ = now_ms;
  }
  // Whether the whole answer takes about a minute at most, at the present pace. A quick start earns no credit.
  bool is_steady(int64_t now_ms) const { return now_ms <= step_ms_ + kLongestStepMs; }

 private:
  static constexpr size_t kSteps = 32;
  static constexpr int64_t kLongestStepMs = 2000;

  size_t step_bytes_ = 0;
  int64_t step_ms_ = INT64_MIN;  // when the last step was complete
};

}  // namespace kv::api
