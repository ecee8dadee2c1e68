// Finds out whether the state's tables are damaged, after a read of them has failed.
//
// One failed read proves little: the process may have had no file descriptor left. So the tables are compared with
// their checksums, on a thread of its own. The check is repeated while it finds damage, because a damaged table
// goes when the state is replaced.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "base/status.h"

namespace kv::server {

class DamageCheck {
 public:
  struct Options {
    std::chrono::milliseconds look_interval{500};  // at `failed_reads`
    std::chrono::milliseconds pause{60'000};       // between two checks
    uint64_t bytes_per_second = 128 << 20;
  };
  // Called on the check's thread.
  struct Ports {
    std::function<uint64_t()> failed_reads;            // a count that only grows
    std::function<std::vector<std::string>()> tables;  // the paths of those that are in use now
  };

  explicit DamageCheck(const Options& options) : options_(options) {}
  ~DamageCheck() { stop(); }

  // Reads that have failed before are ignored.
  void start(Ports ports);
  void stop();

  // Whether the last check has found a table that is damaged, missing or unreadable. Any thread.
  bool damaged() const { return damaged_.load(); }

 private:
  void run(uint64_t failed_reads);
  // DataLoss: a table is damaged. Other errors: the result is not known.
  Status check_tables();
  Status check_table(const std::string& path);
  // False: it must stop.
  bool sleep(std::chrono::nanoseconds time);

  const Options options_;
  Ports ports_;
  std::atomic<bool> damaged_{false};
  std::string damaged_table_;  // the thread's; it is checked first

  std::mutex mutex_;  // guards stopping_
  std::condition_variable changed_;
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace kv::server
