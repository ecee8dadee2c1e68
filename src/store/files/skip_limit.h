// Limits how long a thread that serves many clients spends on deleted rows.
//
// RocksDB steps over deleted rows inside one call of its iterator, until it has merged them away. So a read that finds
// nothing can take as long as one that finds millions of rows.
#pragma once

#include <cstdint>
#include <utility>

namespace kv::store {

// While one exists, an iterator that its thread creates fails when one of its steps passes more than kMaxRows. Such an
// iterator must not outlive it.
class SkipLimit {
 public:
  static constexpr uint64_t kMaxRows = 2048;  // some 0.2 ms

  // `applies`: false makes no limit.
  explicit SkipLimit(bool applies = true) : outer_(std::exchange(current_, applies ? this : nullptr)) {}
  ~SkipLimit() { current_ = outer_; }
  SkipLimit(const SkipLimit&) = delete;
  SkipLimit& operator=(const SkipLimit&) = delete;

  // Whether an iterator has failed for this reason. The read must then be repeated where it may take long.
  bool reached() const { return reached_; }

 private:
  friend class RowIterator;
  static inline thread_local SkipLimit* current_ = nullptr;

  SkipLimit* const outer_;
  bool reached_ = false;
};

}  // namespace kv::store
