// Shows an operator which calls this member answers: as they end, those that were slow, and the open watches.
#include <algorithm>
#include <mutex>

#include "api/services/fresh_rights.h"
#include "api/services/services.h"
#include "store/keys/key_range.h"

namespace kv::api {
namespace {

// A client that reads more slowly than others call misses some of their calls, and is told how many.
constexpr int kMaxCallsWaiting = 4096;
constexpr size_t kMaxUnreadBytes = 1 << 20;
constexpr size_t kMaxMonitors = 16;  // each gets a message of its own for every call

class MonitorStream final : public Activity::Watcher, public std::enable_shared_from_this<MonitorStream> {
 public:
  MonitorStream(Gate& gate, Activity& activity, std::shared_ptr<ServerStream> stream,
                const kvdpb::MonitorRequest& request)
      : gate_(gate), activity_(activity), stream_(std::move(stream)), request_(request) {}

  void ended(const EndedCall& call) override {
    if (&call.call == stream_->call().get() || !wanted(call.subject())) return;
    const std::lock_guard lock(mutex_);
    if (waiting_.calls_size() >= kMaxCallsWaiting) {
      waiting_.set_dropped(waiting_.dropped() + 1);
      return;
    }
    *waiting_.add_calls() = to_message(call);
    if (waiting_.calls_size() > 1) return;
    // Calls that end in a burst are sent together.
    stream_->call()->post([self = shared_from_this()] { self->send(); });
  }

 private:
  bool wanted(const CallSubject& subject) const {
    if (request_.key().empty()) return true;
    const auto range = store::KeyRange::of(request_.key(), request_.range_end());
    const auto touches = [&](const std::string& key, const std::string& range_end) {
      // A range that begins before the wanted one may reach into it.
      return range.contains(key) || (!key.empty() && store::KeyRange::of(key, range_end).contains(request_.key()));
    };
    return touches(subject.key, subject.range_end) || reaches_down_to(subject, request_.key()) ||
           std::ranges::any_of(subject.more, [&](const auto& more) { return touches(more.first, more.second); });
  }

  // Its user may have lost the right since the stream began.
  void send() {
    gate_.admit(stream_->call(), Right::kRoot, [self = shared_from_this()](const Status& admitted) {
      if (admitted.ok()) return self->send_waiting();
      self->activity_.remove(self.get());
      self->stream_->finish(admitted);
    });
  }

  void send_waiting() {
    kvdpb::MonitorResponse response;
    {
      const std::lock_guard lock(mutex_);
      response.Swap(&waiting_);
      if (stream_->queued_bytes() > kMaxUnreadBytes) {
        waiting_.set_dropped(response.dropped() + response.calls_size());
        return;
      }
    }
    (void)stream_->write(response);
  }

  Gate& gate_;
  Activity& activity_;
  const std::shared_ptr<ServerStream> stream_;
  const kvdpb::MonitorRequest request_;
  std::mutex mutex_;  // guards the next
  kvdpb::MonitorResponse waiting_;
};

void start_monitor(Gate& gate, Activity& activity, const std::shared_ptr<ServerStream>& stream,
                   const kvdpb::MonitorRequest& request) {
  const auto monitor = std::make_shared<MonitorStream>(gate, activity, stream, request);
  stream->on_cancel = [&activity, monitor] { activity.remove(monitor.get()); };
  if (!activity.add(monitor, kMaxMonitors))
    return stream->finish({Code::kResourceExhausted, "etcdserver: too many requests"});
  // The client learns that it misses nothing from now on.
  (void)stream->write(kvdpb::MonitorResponse());
}

}  // namespace

void add_activity(CallTable& table, server::Member& member) {
  Activity& activity = table.activity();
  table.add(stream_row<kvdpb::MonitorRequest, kvdpb::MonitorResponse>(
      "/kvdpb.Activity/Monitor", Kind::kServerStream, Right::kRoot,
      [&activity, &member](std::shared_ptr<ServerStream> stream) {
        ServerStream& in = *stream;
        in.on_request = [&activity, &member, keep = std::weak_ptr(stream)](MessagePtr request) {
          const auto kept = keep.lock();
          if (!kept) return;
          judge_root_stream(member, kept->call(), Freshness::kAnyState,
                            [&activity, &member, kept, request = std::move(request)](Status judged) {
                              if (!judged.ok()) return kept->finish(std::move(judged));
                              start_monitor(member.gate(), activity, kept,
                                            static_cast<const kvdpb::MonitorRequest&>(*request));
                            });
        };
      }));
  Row slow = unary_row<kvdpb::SlowCallsRequest, kvdpb::SlowCallsResponse>(
      "/kvdpb.Activity/SlowCalls", Right::kRoot,
      [&activity, &member](const CallPtr&, const std::unique_ptr<kvdpb::SlowCallsRequest>& request,
                           Done<kvdpb::SlowCallsResponse> done) {
        kvdpb::SlowCallsResponse response;
        response.mutable_header()->set_cluster_id(member.cluster_id());
        response.mutable_header()->set_member_id(member.id());
        response.set_threshold_ms(activity.slow_ms);
        const auto limit = static_cast<size_t>(std::max<int64_t>(request->limit(), 0));
        for (kvdpb::Call& call : activity.slow_calls(limit)) *response.add_calls() = std::move(call);
        done(Status(), std::move(response));
      });
  slow.reads_only = true;
  table.add(std::move(slow));
  table.add(read_row("/kvdpb.Activity/Watchers", Right::kRoot, member, &server::Member::list_watchers));
}

}  // namespace kv::api
