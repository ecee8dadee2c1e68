// SIGINT and SIGTERM as a request to stop.
#pragma once

#include <signal.h>

#include <chrono>
#include <stop_token>
#include <thread>

namespace kv::kvctl {

// While it exists, SIGINT and SIGTERM don't end the process. It must be created before other threads, because
// signals are blocked per thread, and a new thread inherits this from its creator.
class Signals {
 public:
  // kCaught: SIGHUP counts too, unless it is ignored (nohup). Not for a command that waits for a child process.
  enum class Hangup : unsigned char { kEndsProcess, kCaught };
  explicit Signals(Hangup hangup);
  Signals() : Signals(Hangup::kEndsProcess) {}
  ~Signals();
  Signals(const Signals&) = delete;
  Signals& operator=(const Signals&) = delete;

  // Gets a stop request once a signal has arrived.
  std::stop_token token() const { return stop_.get_token(); }
  bool received() const { return stop_.stop_requested(); }
  // Returns after `time`, or once a signal has arrived.
  void wait(std::chrono::nanoseconds time) const;

 private:
  sigset_t before_{};
  int signals_ = -1;
  int end_ = -1;
  std::stop_source stop_{};
  std::thread thread_{};
};

}  // namespace kv::kvctl
