// The thread on which gRPC reports the events of a client's streams. Internal: gRPC types are in here.
//
// gRPC's callback API would need no such thread, but it starts up to sixteen of its own. In Debian 12's release (1.51)
// it also sometimes aborts while it stops them, when the last channel of a process is closed.
#pragma once

#include <grpcpp/grpcpp.h>

#include <condition_variable>
#include <functional>
#include <mutex>
#include <thread>

namespace kv::client {

class Poller {
 public:
  // Passed to gRPC as a tag; `ok` says whether the operation succeeded.
  using Done = std::function<void(bool ok)>;

  Poller();
  // Waits until all streams are over: they must have been cancelled.
  ~Poller();
  Poller(const Poller&) = delete;
  Poller& operator=(const Poller&) = delete;

  grpc::CompletionQueue* queue() { return &queue_; }
  // The tag for an operation on the queue. `done` runs when the operation ends, and sees everything that the caller
  // wrote before this call. It must live until then.
  static void* tag(Done& done) { return &done; }
  void stream_begins();
  void stream_ends();

 private:
  grpc::CompletionQueue queue_;
  std::mutex mutex_;  // guards the two below
  std::condition_variable idle_;
  int streams_ = 0;
  std::thread thread_;
};

}  // namespace kv::client
