// The one stream of a client's watches. Internal.
#pragma once

#include <condition_variable>
#include <deque>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "client/connection/resuming_stream.h"
#include "client/watch.h"

namespace kv::client {

// What has arrived of a response that is not complete.
struct Fragments {
  std::vector<Event> events{};
  size_t bytes = 0;                            // as WatchOptions::revision_bytes_max counts them
  std::vector<std::shared_ptr<void>> holds{};  // of WatchOptions::hold_fragment
  size_t held_bytes = 0;                       // by those
  std::optional<int64_t> dropped_revision{};   // there was no room for it, so only its bytes are counted
};

// One watch: the stream fills it, and its Watcher takes from it.
struct WatchState {
  WatchState(std::string watched_key, WatchOptions watch_options, WatchCallbacks watch_callbacks, size_t prefix_size)
      : key(std::move(watched_key)),
        strip_bytes(prefix_size),
        options(std::move(watch_options)),
        callbacks(std::move(watch_callbacks)),
        next_revision(options.start_revision) {}

  const std::string key;
  const size_t strip_bytes;  // of each key that arrives: the namespace's prefix
  const WatchOptions options;
  const WatchCallbacks callbacks;
  bool has_callbacks() const { return callbacks.on_response || callbacks.on_end; }
  CallbackGate gate{};

  // The stream's thread owns these.
  enum class Phase : uint8_t {
    kWaiting,   // for a connection
    kCreating,  // the server has been asked
    kActive,
    kPaused,  // the buffer is full; the server has been told to stop
    kEnded,
  };
  Phase phase = Phase::kWaiting;
  uint64_t number = 0;    // in the order in which the stream got them
  int64_t id = -1;        // the server's, while active
  bool denied = false;    // permission was refused since it was last active
  int64_t next_revision;  // all events before it are in the buffer or have passed through it; 0: not known yet
  int64_t last_event = 0;
  uint64_t progress_requests = 0;  // that the stream had sent before it was last created
  int64_t created_at = 0;          // the server's revision then
  std::optional<Fragments> fragments{};

  std::mutex mutex{};  // guards all below
  std::condition_variable_any changed{};
  std::deque<WatchResponse> buffered{};
  size_t buffered_bytes = 0;
  bool paused = false;      // the consumer has to wake the stream up when there is room
  bool delivering = false;  // a callback task is under way
  std::optional<int64_t> created_revision{};
  WatchProgress progress{};
  std::optional<WatchEnd> end{};
};

// Any thread may call the public functions.
class WatchStream final : public ResumingStream<etcdserverpb::WatchRequest, etcdserverpb::WatchResponse> {
 public:
  // Callbacks run on `callbacks`.
  WatchStream(std::shared_ptr<Calls> calls, std::shared_ptr<Poller> poller, std::shared_ptr<Loop> callbacks);

  void add(std::shared_ptr<WatchState> watch);
  void remove(const std::shared_ptr<WatchState>& watch);
  void resume(const std::shared_ptr<WatchState>& watch);  // there is room again
  void request_progress(std::function<void()> answered);

  // Takes the oldest response out of the buffer, if there is one.
  std::optional<WatchResponse> take(const std::shared_ptr<WatchState>& watch);

 private:
  using Watch = std::shared_ptr<WatchState>;
  using Phase = WatchState::Phase;

  std::unique_ptr<Call> prepare(Endpoint& endpoint, grpc::ClientContext* context,
                                grpc::CompletionQueue* queue) override;
  void connected() override;
  void received(etcdserverpb::WatchResponse&& response) override;
  void disconnected() override;
  bool is_lasting(const Status& failure) override;
  bool refused(const Status& status) override;
  void stopped() override;

  void create(const Watch& watch);
  void cancel(int64_t id);
  void created(etcdserverpb::WatchResponse&& response);
  void cancelled(const Watch& watch, const etcdserverpb::WatchResponse& response);
  // Whether etcd's answer about progress may have been made before that watch existed.
  bool may_be_older(int64_t revision, const WatchState& watch);
  void progressed(const etcdserverpb::WatchResponse& response);
  void deliver(const Watch& watch, etcdserverpb::WatchResponse&& response, bool bookmark);
  // Joins `got` with the fragments before it. False if nothing can be handed on yet, or the watch has ended.
  bool join_fragments(const Watch& watch, WatchResponse& got, bool more);
  void give_up(const Watch& watch, Status why);
  void end_all(const Status& status);
  void end(const Watch& watch, WatchEnd end);
  void call_back(const Watch& watch);
  static void deliver_one(const std::weak_ptr<WatchStream>& stream, const Watch& watch,
                          const std::weak_ptr<Loop>& loop);

  const std::shared_ptr<Loop> callbacks_;
  // The stream's thread owns these.
  uint64_t added_ = 0;
  // On this connection. etcd drops some requests, so more than that may be done with.
  uint64_t progress_requests_ = 0, progress_requests_done_ = 0;
  bool has_cancelled_ = false;  // a watch, on the newest stream
  int overflows_ = 0;           // streams in a row that had not, and yet passed ClientOptions::connection_bytes_max
  SteadyTime failed_at_{};      // the last stream
  std::function<void()> progress_answered_{};
  std::unordered_set<Watch> watches_{};          // all that haven't ended
  std::unordered_map<int64_t, Watch> active_{};  // by the server's id
  std::deque<Watch> creating_{};  // in the order in which the server was asked, which is that of its answers
};

}  // namespace kv::client
