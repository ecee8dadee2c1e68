// A Range that is sent in pieces. The next piece is read when the client has taken the ones before.
#pragma once

#include <functional>
#include <memory>

#include "base/stopwatch.h"
#include "etcdserverpb/rpc.pb.h"
#include "server/call/call.h"
#include "store/store.h"

namespace kv::server {

struct RangeStreamOptions {
  size_t piece_bytes = 1536 * 1024;  // what a piece grows to; as much again may wait for the client
  // Sets the fields of the last piece's header besides the revision.
  std::function<void(etcdserverpb::ResponseHeader*)> fill;
  // Runs a step of `call`'s stream when it is due, after `delay_ms` at the earliest. Empty: on the call's own thread.
  std::function<void(const CallPtr& call, absl::AnyInvocable<void()> step, int64_t delay_ms)> run = {};
  // See LongReads::holds_disk(). May be empty.
  std::function<bool(const Stopwatch&)> holds_disk{};
};

// Sends one piece at a time, until the cursor is done, the client is gone, or reading fails. Ends `sink`. The cursor
// is released as soon as the stream ends for any reason.
void run_range_stream(CallPtr call, std::unique_ptr<store::RangeCursor> cursor, RangeStreamOptions options,
                      std::shared_ptr<Sink<etcdserverpb::RangeStreamResponse>> sink);

}  // namespace kv::server
