// Reads with long answers, on threads of their own. The threads that serve connections only begin a read, to see how
// long its answer is.
//
// The reads of a user on one connection run one after the other, each when its client has room for the answer. So
// however many are requested, memory holds at most one long answer per thread, and one waiting for each client. Users
// and hosts take turns, and so do the connections of one host. Reads that return few keys have a second line.
//
// A read can't be interrupted. So when those of a few callers hold all threads, each other caller gets a spare one.
// While the memory for clients is short, the next read waits some seconds for other calls to free theirs.
#pragma once

#include <absl/functional/any_invocable.h>

#include <atomic>
#include <cstddef>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "base/status.h"
#include "base/stopwatch.h"
#include "server/call/call.h"

namespace kv::server {

class LongReads {
 public:
  using Work = absl::AnyInvocable<void(const Status&)>;

  // Spare threads are started only when they are needed. With several lines, as many reads of a connection are under
  // way, in any order.
  explicit LongReads(size_t threads, size_t spare_threads = 0, size_t lines_per_connection = 1);
  ~LongReads();
  LongReads(const LongReads&) = delete;
  LongReads& operator=(const LongReads&) = delete;

  // Calls `work` once: with Ok on a thread of this object when it is due, or with the status given to stop(). It gets
  // Canceled out of turn when its call is cancelled, and must then do nothing that takes long. Drops it instead when
  // its client disconnects while it waits. The first call starts the threads. Any thread. `delay_ms`: the minimum wait.
  void add(CallPtr call, Work work, int64_t delay_ms = 0);
  // The same for a short read, which does not wait for memory. The call of a stream has no identity, so `user` names
  // it.
  void add_for(std::string user, CallPtr call, Work work);
  // The same for the last step of a read, which frees its memory. It goes before the other reads of its connection.
  void add_first(CallPtr call, Work work);
  // While this is on, two reads run at a time, and one of each caller. Those that have run for a second don't count, or
  // they would hold up all others. No account counts what a read takes inside RocksDB: a block of each sorted run, and
  // a block may be a large value. Short reads are held to that only past the mark of the MemoryBrake. Any thread.
  void spare_memory(bool on);
  // A running read keeps replaced rows and files on this member's disk, where no quota counts them. So while that disk
  // is short, a read that has run for some seconds must end with errors::read_holds_disk(). Any thread.
  void spare_disk(bool on) { spares_disk_ = on; }
  bool holds_disk(const Stopwatch& reading) const { return spares_disk_ && reading.seconds() > kSecondsOnShortDisk; }
  // Ends waiting reads with `why`, and returns when none is running. Must not be called on one of these threads.
  void stop(const Status& why);

 private:
  class Lines;
  static constexpr double kSecondsOnShortDisk = 5;

  void start_threads();

  const size_t usual_threads_;
  const size_t spare_threads_;
  const std::shared_ptr<Lines> lines_;  // shared with the reads, which clients may release late
  std::atomic<bool> spares_disk_{false};
  // Guarded by the lines' mutex.
  std::vector<std::thread> threads_;
  bool ended_ = false;
};

}  // namespace kv::server
