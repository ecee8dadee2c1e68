#include "server/recipes/own_watch.h"

#include <atomic>
#include <utility>

#include "server/call/errors.h"
#include "server/streams/watch_stream.h"

namespace kv::server {
namespace {

using etcdserverpb::WatchResponse;

class Responses final : public WatchStream::Responses {
 public:
  Responses(OwnWatch::OnResponse on_response, OwnWatch::Pace pace)
      : on_response_(std::move(on_response)), pace_(std::move(pace)) {}

  bool write(const WatchResponse& response) override {
    if (closed_.load()) return false;
    // Callers answer a cancellation with a new watch, which would be refused at once, over and over.
    if (response.canceled() && response.cancel_reason().ends_with(errors::too_many_requests().text())) {
      finish(errors::too_many_requests());
      return false;
    }
    const bool was_in_fragments = std::exchange(in_fragments_, response.fragment());
    if (response.canceled() || response.events_size() > 0 || was_in_fragments) on_response_(Status(), &response);
    return true;
  }
  void finish(Status status) override {
    if (!closed_.exchange(true)) on_response_(status, nullptr);
  }
  size_t queued_bytes() const override { return pace_.queued_bytes ? pace_.queued_bytes() : 0; }
  void on_drained(size_t below_bytes, absl::AnyInvocable<void()> ready) override {
    pace_.on_drained ? pace_.on_drained(below_bytes, std::move(ready)) : ready();
  }

  void close() { closed_.store(true); }

 private:
  const OwnWatch::OnResponse on_response_;  // lives as long as the hub, the last owner, holds this; so does pace_
  const OwnWatch::Pace pace_;
  std::atomic<bool> closed_{false};
  bool in_fragments_ = false;  // the last one may have no event
};

class StreamedWatch final : public OwnWatch {
 public:
  StreamedWatch(Member& member, CallPtr call, std::shared_ptr<Responses> responses)
      : responses_(std::move(responses)), stream_(member.watch(std::move(call), responses_)) {}
  ~StreamedWatch() override { responses_->close(); }

  void request(etcdserverpb::WatchCreateRequest&& create) {
    if (!stream_) return;  // refused, and the sink was told
    etcdserverpb::WatchRequest request;
    *request.mutable_create_request() = std::move(create);
    stream_->request(request);
  }

 private:
  const std::shared_ptr<Responses> responses_;
  const std::unique_ptr<WatchStream> stream_;
};

}  // namespace

std::unique_ptr<OwnWatch> OwnWatch::start(Member& member, CallPtr call, etcdserverpb::WatchCreateRequest request,
                                          OnResponse on_response, Pace pace) {
  auto watch = std::make_unique<StreamedWatch>(member, std::move(call),
                                               std::make_shared<Responses>(std::move(on_response), std::move(pace)));
  watch->request(std::move(request));
  return watch;
}

}  // namespace kv::server
