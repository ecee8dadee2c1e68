// Watch as a row of the call table: requests go to the member's watch stream, its responses to the front end.
#include <algorithm>

#include "api/outcome.h"
#include "api/services/services.h"
#include "server/streams/watch_stream.h"

namespace kv::api {
namespace {

using etcdserverpb::WatchRequest;
using etcdserverpb::WatchResponse;
using server::WatchStream;

constexpr const char* kWatchPath = "/etcdserverpb.Watch/Watch";

class Responses final : public WatchStream::Responses {
 public:
  Responses(std::shared_ptr<ServerStream> stream, Activity& activity)
      : stream_(std::move(stream)), activity_(activity) {}

  bool write(const WatchResponse& response) override { return stream_->write(response); }
  bool write_encoded(std::string_view own, std::shared_ptr<const void> owner, std::string_view shared) override {
    return stream_->write_encoded(WatchResponse::default_instance(), own, std::move(owner), shared);
  }
  bool sends_encoded() const override { return stream_->sends_encoded(); }
  void finish(Status status) override { stream_->finish(std::move(status)); }
  bool finishes_on_any_thread() const override { return true; }
  size_t queued_bytes() const override { return stream_->queued_bytes(); }
  void on_drained(size_t below_bytes, absl::AnyInvocable<void()> ready) override {
    stream_->on_drained(below_bytes, std::move(ready));
  }
  // Each watch of a stream counts as a read of its own.
  void asked(const store::Identity& who, const std::string& key, const std::string& range_end,
             const Status& status) override {
    log_denied(kWatchPath, *stream_->call(), status);
    if (!activity_.watched()) return;
    const auto call = OwnCall::on_behalf_of(*stream_->call());
    call->identity = who;
    CallReport report(&activity_, kWatchPath, Deed::kRead, call);
    // A stranger's keys are not worth a line, as with a call that the gate refuses.
    const auto& client = stream_->call()->client;
    const bool is_user = !who.user.empty() && (!client || client->has_user());
    const bool stranger = !is_user && !status.ok() && status.code() != Code::kResourceExhausted;
    report.describe(stranger ? CallSubject{.refused = true} : CallSubject{.key = key, .range_end = range_end});
    report.end(status.code());
  }

 private:
  const std::shared_ptr<ServerStream> stream_;
  Activity& activity_;
};

}  // namespace

void add_watch(CallTable& table, server::Member& member) {
  table.add(stream_row<WatchRequest, WatchResponse>(
      kWatchPath, Kind::kBidi, Right::kEach,
      [&member, &activity = table.activity()](std::shared_ptr<ServerStream> stream) {
        const std::shared_ptr<WatchStream> watches =
            member.watch(stream->call(), std::make_shared<Responses>(stream, activity));
        if (!watches) return;  // refused, and the client was told
        // The front end drops its callbacks when the call is over, and all watches with them.
        stream->on_request = [watches, door = stream.get(), keep = std::weak_ptr(stream)](MessagePtr message) {
          watches->request(static_cast<const WatchRequest&>(*message));
          if (!watches->is_full()) return;
          door->pause_reading();
          watches->when_waiting(std::max<size_t>(watches->waiting() / 2, 1), [keep] {
            if (const auto kept = keep.lock()) kept->resume_reading();
          });
        };
        // A client that sends no more may still read, as with etcd: nothing happens at its half-close.
        stream->on_cancel = [watches] { watches->end({Code::kCanceled, "etcdserver: watch canceled"}); };
      }));
}

}  // namespace kv::api
