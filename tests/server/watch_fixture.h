// A client of a member's watches, for tests.
#pragma once

#include <condition_variable>
#include <deque>
#include <mutex>

#include "members_fixture.h"
#include "server/streams/watch_stream.h"

namespace kv::server::watching {

using etcdserverpb::WatchCreateRequest;
using etcdserverpb::WatchRequest;
using etcdserverpb::WatchResponse;

// The client's side: accepts responses as they arrive.
class Inbox final : public WatchStream::Responses {
 public:
  bool write(const WatchResponse& response) override {
    const std::lock_guard lock(mutex_);
    if (end_) return false;
    responses_.push_back(response);
    changed_.notify_all();
    return true;
  }
  void finish(Status status) override {
    const std::lock_guard lock(mutex_);
    if (!end_) end_ = std::move(status);
    changed_.notify_all();
  }
  size_t queued_bytes() const override { return queued; }
  void on_drained(size_t, absl::AnyInvocable<void()> ready) override {
    const std::lock_guard lock(mutex_);
    drained_ = std::move(ready);
  }

  // The next response; nothing when the stream has ended or none arrives in time.
  std::optional<WatchResponse> next(int64_t timeout_ms = 60'000) {
    std::unique_lock lock(mutex_);
    changed_.wait_for(lock, std::chrono::milliseconds(timeout_ms), [this] { return end_ || !responses_.empty(); });
    if (responses_.empty()) return std::nullopt;
    WatchResponse response = std::move(responses_.front());
    responses_.pop_front();
    return response;
  }
  std::optional<Status> end(int64_t timeout_ms = 60'000) {
    std::unique_lock lock(mutex_);
    changed_.wait_for(lock, std::chrono::milliseconds(timeout_ms), [this] { return end_.has_value(); });
    return end_;
  }
  size_t size() const {
    const std::lock_guard lock(mutex_);
    return responses_.size();
  }
  void drain() {
    queued = 0;
    absl::AnyInvocable<void()> ready;
    {
      const std::lock_guard lock(mutex_);
      ready = std::move(drained_);
      drained_ = nullptr;
    }
    if (ready) ready();
  }

  std::atomic<size_t> queued{0};

 private:
  mutable std::mutex mutex_;  // guards all below
  std::condition_variable changed_;
  std::deque<WatchResponse> responses_;
  std::optional<Status> end_;
  absl::AnyInvocable<void()> drained_;
};

inline WatchRequest create(const std::string& key, const std::string& range_end = "", int64_t start_revision = 0) {
  WatchRequest request;
  request.mutable_create_request()->set_key(key);
  request.mutable_create_request()->set_range_end(range_end);
  request.mutable_create_request()->set_start_revision(start_revision);
  return request;
}

struct Watching {
  explicit Watching(Member& member, CallPtr call = std::make_shared<InlineCall>())
      : inbox(std::make_shared<Inbox>()), stream(member.watch(std::move(call), inbox)) {}
  std::shared_ptr<Inbox> inbox;
  std::unique_ptr<WatchStream> stream;
};

inline const std::string kZero{"\0", 1};

}  // namespace kv::server::watching
