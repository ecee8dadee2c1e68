// Keeps a thread that serves many clients from waiting for the disk, and from spending long on deleted rows.
//
// RocksDB steps over deleted rows inside one call of its iterator, until it has merged them away. So a read that finds
// nothing can take as long as one that finds millions of rows.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <utility>

namespace kv::store {

// What a read may cost. Each allows more than the one before.
enum class Effort : uint8_t {
  kMemory,  // it takes only what the process or the kernel has in memory, and passes few deleted rows
  kDisk,    // it may wait for the disk
  kAny,
};

// While one exists, the reads of its thread fail when they need more than its effort. An iterator that is created
// meanwhile must not outlive it. Too many deleted rows are more than kMaxRows in one step.
//
// RocksDB counts rows, but a row with a long key takes a hundred times as long. So after a slow read that has passed
// deleted rows, the thread allows only kFewRows for a second.
class ReadLimit {
 public:
  static constexpr uint64_t kMaxRows = 2048;  // some 0.2 ms
  static constexpr uint64_t kFewRows = 16;    // the same with keys of 64 KiB

  explicit ReadLimit(Effort effort)
      : effort_(effort), outer_(std::exchange(current_, effort == Effort::kAny ? nullptr : this)) {}
  ~ReadLimit() {
    current_ = outer_;
    if (first_iterator_) learn_from_cost();
  }
  ReadLimit(const ReadLimit&) = delete;
  ReadLimit& operator=(const ReadLimit&) = delete;

  // Set if a read has failed for this limit. Its result must then be dropped, and it must be repeated with that effort.
  std::optional<Effort> needed() const {
    if (has_passed_many_rows_) return Effort::kAny;
    return has_missed_ ? std::optional(Effort::kDisk) : std::nullopt;
  }

  // For the code that reads. These three concern the limit of the calling thread, if it has one.
  static bool forbids_disk() { return current_ != nullptr && current_->effort_ == Effort::kMemory; }
  static void miss() { current_->has_missed_ = true; }  // only if forbids_disk()
  // RocksDB drops some errors, and its buffers are not valid after one. So after a miss, nothing that it returns is
  // used.
  static bool has_missed() { return current_ != nullptr && current_->has_missed_; }

 private:
  friend class RowIterator;
  using Clock = std::chrono::steady_clock;
  struct Mark {
    Clock::time_point time;
    uint64_t skipped;
  };

  uint64_t rows_for_new_iterator();
  void learn_from_cost() const;

  static inline thread_local ReadLimit* current_ = nullptr;
  static inline thread_local Clock::time_point few_rows_until_;

  std::optional<Mark> first_iterator_;
  const Effort effort_;
  ReadLimit* const outer_;
  bool has_passed_many_rows_ = false;
  bool has_missed_ = false;
};

// Returns the result of `read` under such a limit, and ReadLimit::needed().
template <typename Read>
auto read_with(Effort effort, Read&& read) {
  const ReadLimit limit(effort);
  auto result = read();
  return std::pair(std::move(result), limit.needed());
}

}  // namespace kv::store
