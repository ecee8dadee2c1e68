// Limits how long a thread that serves many clients spends on deleted rows.
//
// RocksDB steps over deleted rows inside one call of its iterator, until it has merged them away. So a read that finds
// nothing can take as long as one that finds millions of rows.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <utility>

namespace kv::store {

// While one exists, an iterator that its thread creates fails when one of its steps passes more than kMaxRows. Such an
// iterator must not outlive it.
//
// RocksDB counts rows, but a row with a long key takes a hundred times as long. So after a slow read that has passed
// deleted rows, the thread allows only kFewRows for a second.
class SkipLimit {
 public:
  static constexpr uint64_t kMaxRows = 2048;  // some 0.2 ms
  static constexpr uint64_t kFewRows = 16;    // the same with keys of 64 KiB

  // `applies`: false makes no limit.
  explicit SkipLimit(bool applies = true) : outer_(std::exchange(current_, applies ? this : nullptr)) {}
  ~SkipLimit() {
    current_ = outer_;
    if (first_iterator_) learn_from_cost();
  }
  SkipLimit(const SkipLimit&) = delete;
  SkipLimit& operator=(const SkipLimit&) = delete;

  // Whether an iterator has failed for this reason. The read must then be repeated where it may take long.
  bool reached() const { return reached_; }

 private:
  friend class RowIterator;
  using Clock = std::chrono::steady_clock;
  struct Mark {
    Clock::time_point time;
    uint64_t skipped;
  };

  uint64_t rows_for_new_iterator();
  void learn_from_cost() const;

  static inline thread_local SkipLimit* current_ = nullptr;
  static inline thread_local Clock::time_point few_rows_until_;

  std::optional<Mark> first_iterator_;
  SkipLimit* const outer_;
  bool reached_ = false;
};

}  // namespace kv::store
