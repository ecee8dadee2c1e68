// Repeats the changes of one cluster in another, each at the revision that it had.
//
// Many revisions are on their way at once. Each is one transaction that has an effect only while the destination is at
// the revision before (metadata `at-revision`, docs/api.md), so one that arrives too early, too late or twice does
// nothing, and is sent again if it is still needed.
#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <functional>
#include <future>
#include <stop_token>

#include "client/async.h"

namespace kv::kvctl {

// A cluster may be without a leader, or restarted, for this long. Calls are tried again after the pause.
inline constexpr std::chrono::seconds kDownMax{60};
inline constexpr std::chrono::milliseconds kPause{50};

// Whether a call may succeed later: a cluster has no leader, or a member was restarted.
bool may_pass(const Status& failure);
// Repeats `work` while its error may pass, until the deadline and for kDownMax at most.
Status patiently(const std::stop_token& stop, std::chrono::steady_clock::time_point deadline,
                 const std::function<Status()>& work);

class Repeater {
 public:
  // `revision`: where `destination` is, which must outlive this object.
  Repeater(Client& destination, int64_t revision, client::CallOptions call)
      : destination_(destination), async_(destination), call_(std::move(call)), revision_(revision) {}

  // Takes the changes that made `revision`, the next one, of about `bytes`. Waits while too much is on its way.
  Status add(int64_t revision, client::Txn txn, size_t bytes);
  // Returns once everything that was added is in the destination.
  Status finish();
  // Everything up to it is in the destination.
  int64_t revision() const { return revision_; }

 private:
  struct Sent {
    int64_t revision;
    client::Txn txn;
    size_t bytes;
    std::future<Result<client::TxnResponse>> answer{};
  };

  void send(Sent& sent);
  Status take_answer();
  Status go_on_after(const Status& failure);
  void drop_first();

  Client& destination_;
  client::Async async_;
  const client::CallOptions call_;
  int64_t revision_;
  std::deque<Sent> sent_;
  size_t bytes_ = 0;
  std::chrono::steady_clock::time_point moved_ = std::chrono::steady_clock::now();  // when revision_ last grew
};

}  // namespace kv::kvctl
