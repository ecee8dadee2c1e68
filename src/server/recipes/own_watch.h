// A watch from inside the member, for features that are built on watches (locks, elections).
#pragma once

#include <functional>
#include <memory>

#include "etcdserverpb/rpc.pb.h"
#include "server/call/call.h"
#include "server/member.h"

namespace kv::server {

class OwnWatch {
 public:
  // Called with each response that has events or ends a revision. The last call is made once, with a `canceled`
  // response (compacted, refused), or with null and the error that ended the stream. One call at a time, on the hub's
  // thread: it must not block, and may end the watch. Kept until the watch is released.
  using OnResponse = std::function<void(const Status&, const etcdserverpb::WatchResponse*)>;

  // For callers that forward the responses: the watch pauses while too much is queued there. Both are as in kv::Sink,
  // and are called until the watch has ended. Without them responses come as fast as they are made.
  struct Pace {
    std::function<size_t()> queued_bytes;
    std::function<void(size_t below_bytes, absl::AnyInvocable<void()> ready)> on_drained;
  };

  // `member` must outlive the watch. `call`: the call that the watch serves.
  static std::unique_ptr<OwnWatch> start(Member& member, CallPtr call, etcdserverpb::WatchCreateRequest request,
                                         OnResponse on_response, Pace pace = {});
  // Ends the watch. A running call of on_response continues, and none begins afterwards.
  virtual ~OwnWatch() = default;
};

}  // namespace kv::server
