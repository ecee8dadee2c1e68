// What clients ask of this member, call by call: for the audit log, `kvctl monitor` and `kvctl slowlog`.
//
// A row of the call table notes the subject of each call (CallContext::subject) before it is worked on, and the front
// end reports the call when it has ended. While nobody watches, that is all that a call costs; only slow calls are
// kept.
#pragma once

#include <google/protobuf/message.h>

#include <atomic>
#include <chrono>
#include <cstdint>
#include <deque>
#include <memory>
#include <mutex>
#include <shared_mutex>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "kvdpb/rpc.pb.h"
#include "server/call/call.h"

namespace kv::api {

enum class Deed : uint8_t {
  kRead,   // of keys
  kWrite,  // of keys and leases
  kAdmin,  // changes of users, members and the state as a whole, and copies of it
  kLogin,
  kOther,  // reads of anything else, and keep-alives
};

Deed deed_of(std::string_view path, bool reads_only);

// A call that has ended. Lives as long as the function that gets it.
struct EndedCall {
  std::string_view method;  // "/etcdserverpb.KV/Put"
  Deed deed = Deed::kOther;
  const CallContext& call;  // its identity and subject count only if it was described
  Code code = Code::kOk;
  int64_t took_us = 0;
  std::chrono::steady_clock::time_point ended_at = std::chrono::steady_clock::now();

  bool described() const { return call.described.load(); }
  const CallSubject& subject() const;
  std::string author() const;
};

// Whether a call may reach the keys with `prefix` from a directory, a lock or an election above them.
bool reaches_down_to(const CallSubject& subject, std::string_view prefix);

// A key or a name, or the beginning of one that is very long: anybody may send such names.
std::string shown(std::string_view text);

kvdpb::Call to_message(const EndedCall& call);

// Any thread may call any function.
class Activity : public std::enable_shared_from_this<Activity> {
 public:
  class Watcher {
   public:
    virtual ~Watcher() = default;
    // On the thread that ends the call: must be quick.
    virtual void ended(const EndedCall& call) = 0;
  };

  // False when there are `most` already.
  bool add(std::shared_ptr<Watcher> watcher, size_t most = SIZE_MAX);
  void remove(const Watcher* watcher);
  bool watched() const { return watched_.load(std::memory_order_relaxed); }

  void ended(const EndedCall& call, bool slow);
  // The newest first.
  std::vector<kvdpb::Call> slow_calls(size_t limit) const;

  static constexpr size_t kSlowCallsKept = 256;
  // The front ends' threshold for a slow call; 0: none is slow. Set before they start.
  int64_t slow_ms = 0;

 private:
  std::atomic<bool> watched_{false};
  mutable std::shared_mutex watchers_mutex_;  // guards the next
  std::vector<std::shared_ptr<Watcher>> watchers_;
  mutable std::mutex slow_mutex_;  // guards the next
  std::deque<kvdpb::Call> slow_;
};

// Reports a call of a front end that does not count its calls by rows of the table. `activity` may be null.
class CallReport {
 public:
  CallReport(Activity* activity, std::string_view method, Deed deed, CallPtr call)
      : activity_(activity), method_(method), deed_(deed), call_(std::move(call)) {
    if (activity != nullptr && activity->watched()) unreported_to_ = activity->weak_from_this();
  }
  // A call that was described, and is dropped with its connection, ends as cancelled. It may have taken effect.
  ~CallReport();
  CallReport(CallReport&&) = default;
  // Once it is known who asks for what.
  void describe(CallSubject subject) const;
  void end(Code code);

 private:
  Activity* const activity_;
  const std::string_view method_;  // of static storage
  const Deed deed_;
  CallPtr call_;
  std::weak_ptr<Activity> unreported_to_;  // empty after end(), or if nothing listens
  const std::chrono::steady_clock::time_point begin_ = std::chrono::steady_clock::now();
};

// Notes what a request asks for. `whole`: with all keys of a transaction.
using Describe = void (*)(const google::protobuf::Message& request, bool whole, CallSubject* subject);
// For requests of this type; null when they name nothing.
Describe describe_for(const google::protobuf::Message& prototype);

}  // namespace kv::api
