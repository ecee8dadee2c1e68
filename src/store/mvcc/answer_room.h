// Limits how much memory answers may take while they are built.
//
// A request of a few bytes can ask for everything that is stored, many times over. So the code that builds an answer
// asks for room for each key and value before adding it. When there is none, or no caller waits for the answer at all,
// nothing more is read for it, and it must not be sent.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <utility>

#include "base/status.h"

namespace kv::store {

// The most that a message can hold, as in etcd.
inline constexpr size_t kMaxAnswerBytes = INT32_MAX;

// The code is gRPC's own for a message that can't be sent.
inline Status answer_too_large_error() {
  return {Code::kResourceExhausted,
          "etcdserver: response too large: it would take more than 2 GiB; ask for fewer keys at a time"};
}

class AnswerRoom {
 public:
  AnswerRoom() = default;
  // 0: no caller waits for the answer.
  explicit AnswerRoom(size_t max_bytes) : max_bytes_(max_bytes), full_(max_bytes == 0) {}
  // For an answer that is built at once if it is short: finding out that it is not takes at most about 0.2 ms.
  static AnswerRoom brief() {
    AnswerRoom room(256 << 10);
    room.looks_left_ = 256;
    room.is_brief_ = true;
    return room;
  }
  // The answer may take some seconds at most.
  void limit_looks() { looks_left_ = std::min(looks_left_, kMaxCommandLooks); }
  // For a long answer. `wanted` is called now and then to check whether the caller still waits for it.
  AnswerRoom(size_t max_bytes, std::function<bool()> wanted) : AnswerRoom(max_bytes) { wanted_ = std::move(wanted); }

  // Counts a key that is read, with a value of this many bytes, even if it is not added to the answer. False
  // when there is no room left.
  bool look(size_t value_bytes) {
    const size_t cost = 1 + value_bytes / kBytesPerLook;
    if (looks_left_ < cost) full_ = true;
    looks_left_ -= std::min(cost, looks_left_);
    looks_unasked_ += cost;
    if (looks_unasked_ >= kLooksBetweenQuestions && wanted_) {
      looks_unasked_ = 0;
      if (!wanted_()) full_ = true;
    }
    return !full_;
  }

  // Counts one of the reads of a transaction or a listing. Even one that finds nothing can take milliseconds, beside
  // the large blocks of long keys. False when there is no room left.
  bool begin_read() {
    if (++reads_ <= kReadsUnasked || full_) return !full_;
    if (is_brief_) {
      const auto now = std::chrono::steady_clock::now();
      if (!brief_until_) brief_until_ = now + kBriefReads;
      full_ = now > *brief_until_;
    } else if (wanted_ && reads_ % kReadsBetweenQuestions == 0) {
      full_ = !wanted_();
    }
    return !full_;
  }

  // Takes room for a key and its value, which have this many bytes together. False when there is none,
  // and on every later call.
  bool take(size_t bytes) {
    bytes += kOverheadBytes;
    full_ = full_ || bytes > max_bytes_ - used_;
    if (!full_) used_ += bytes;
    looks_unasked_ += bytes / kBytesPerLook;  // keys can be long too
    return !full_;
  }
  // Asks for memory that the read takes beside its answer, for as long as it lasts. Of several calls the largest
  // counts. A brief room has `brief_bytes` for that. False when there is no room.
  bool hold(size_t bytes, size_t brief_bytes) {
    if (bytes <= held_ || full_) return !full_;
    held_ = bytes;
    full_ = is_brief_ ? bytes > brief_bytes : wanted_ && !wanted_();
    return !full_;
  }
  size_t held() const { return held_; }
  // Nothing that is read from now on is added to the answer.
  void close() { full_ = true; }
  // The reader counts the answer's memory itself from now on.
  void give_back() {
    used_ = 0;
    if (wanted_) (void)wanted_();
  }
  bool full() const { return full_; }
  size_t used() const { return used_; }
  size_t left() const { return full_ ? 0 : max_bytes_ - used_; }

 private:
  // The size of the message around them.
  static constexpr size_t kOverheadBytes = 160;
  static constexpr size_t kLooksBetweenQuestions = 1024;
  static constexpr size_t kMaxCommandLooks = 4 << 20;  // some seconds
  static constexpr size_t kBytesPerLook = 1024;        // reading them takes about as long as the step to the next key

  static constexpr size_t kReadsUnasked = 2;
  static constexpr size_t kReadsBetweenQuestions = 16;
  static constexpr std::chrono::milliseconds kBriefReads{2};

  size_t max_bytes_ = SIZE_MAX;
  size_t used_ = 0;
  size_t held_ = 0;
  size_t looks_left_ = SIZE_MAX;
  size_t looks_unasked_ = 0;
  size_t reads_ = 0;
  bool is_brief_ = false;
  std::optional<std::chrono::steady_clock::time_point> brief_until_;
  bool full_ = false;
  std::function<bool()> wanted_;
};

}  // namespace kv::store
