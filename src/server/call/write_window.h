// How many writes of one user may be under way, by the time that its earlier ones took to apply.
//
// All writes are applied one after the other, and one that is in the log can't be dropped. No estimate (read_weight.h)
// knows every way to make a write slow. So this works like TCP's congestion window (RFC 5681): it begins small, grows
// while writes are quick, and shrinks when one is slow.
//
// A user could widen it again with quick writes. So slow ones also run up a debt, and while that is high, the window
// recovers only slowly. A few slow writes, such as the deletion of a large range, stay below that.
#pragma once

#include <chrono>
#include <cstddef>

namespace kv::server {

// One thread at a time. It has no clock.
class WriteWindow {
 public:
  using Duration = std::chrono::microseconds;
  // What the writes of a window should take together.
  static constexpr Duration kTarget = std::chrono::milliseconds(100);
  // With fewer, a user's slow writes would make its own locks and leases time out.
  static constexpr size_t kLeastSize = 8;
  // But it gets fewer, down to one, if those would take longer than this. The writes of all others would time out.
  static constexpr Duration kLongest = std::chrono::seconds(1);

  explicit WriteWindow(size_t first_size) : size_(first_size) {}

  bool has_room() const { return under_way_ < size_; }
  void begin() { ++under_way_; }
  void end();
  // A write of this user was slow. It may have come through another member. `time` must be above 0.
  void charge(Duration time);
  // Call it about once a second, or more often.
  void pass(Duration time);
  // It has been idle for a while and has no debt, so it can be forgotten.
  bool has_expired() const;

 private:
  static constexpr size_t kMaxSize = 1 << 16;

  size_t size_;
  size_t ceiling_ = kMaxSize;
  size_t under_way_ = 0;
  size_t suspects_ = 0;  // were under way beside the last slow write. The ceiling stays until they have ended
  Duration debt_{};
  Duration idle_for_{};
  Duration since_raise_{};  // of the ceiling
};

}  // namespace kv::server
