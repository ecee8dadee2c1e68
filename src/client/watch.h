// A watch: every change of a key or a range, in order, without gaps or duplicates.
//
//   auto watcher = client.watch("/services/", {.range_end = prefix_end("/services/"), .start_revision = 1});
//   for (;;) {
//     Result<WatchResponse> next = watcher.next();
//     if (!next.ok()) return next.status();
//     for (const Event& event : next->events) ...
//   }
//
// A watch outlives the member that serves it: when the connection breaks, or that member is cut off from its leader, it
// continues at another endpoint, from the revision after the last event that arrived. So what the server promises for
// one stream (etcd's "ordered, unique, reliable, atomic, resumable, bookmarkable") holds across all of them.
//
// All watches of a client share one stream. No watch has its own thread: a client has one for its watch stream, and one
// for callbacks, each started on first use.
//
// The buffer is bounded. A consumer that falls behind by WatchOptions::buffer_bytes_max is paused: its watch is
// cancelled at the server, and resumed from history when half of the buffer has been consumed. Other watches are not
// affected. If the history is compacted meanwhile, the watch ends as compacted.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <vector>

#include "base/status.h"
#include "client/model/types.h"
#include "client/model/wait.h"

namespace kv::client {

enum class EventType : uint8_t { kPut = 0, kDelete = 1 };

struct Event {
  EventType type = EventType::kPut;
  KeyValue kv{};  // of a deletion: the key, and in mod_revision the deletion's revision
  std::optional<KeyValue> prev_kv{};

  bool operator==(const Event&) const = default;
};

struct WatchOptions {
  std::string range_end{};       // empty: the one key
  int64_t start_revision = 0;    // the first revision of interest, past or future; 0: changes from now on
  bool prev_kv = false;          // with each event what the key held before, unless that has been compacted
  bool progress_notify = false;  // report a quiet watch's progress at intervals (etcd: every 10 min)
  bool no_put = false;           // leave out puts
  bool no_delete = false;        // leave out deletions
  // Answers to Watcher::request_progress() come as responses. Without this they only show in Watcher::progress(), which
  // costs far less when a client has many watches.
  bool progress_responses = true;

  // How much may wait for the consumer: the bytes of keys and values, plus 64 per event. A response is never split, so
  // one that is larger than the limit is accepted too, alone.
  size_t buffer_bytes_max = 16 * 1024 * 1024;
  // How much of one revision may be collected from fragments: the bytes of keys and values, plus twice sizeof(Event)
  // per event, since their list grows by copying. Beyond it the watch ends with revision_too_large_error().
  size_t revision_bytes_max = 1024 * 1024 * 1024;
  // Lets several watches share a limit for those bytes. It is asked for each fragment that must be kept, and its result
  // is kept as long. After a null, the watch drops its fragments, and ends with no_room_for_revision_error() or the
  // error above when their size is known. It runs on a thread of the client: it must not block, nor use the client.
  // It may still be called just after the watcher is destroyed.
  std::function<std::shared_ptr<void>(size_t bytes)> hold_fragment{};
};

inline Status revision_too_large_error() {
  return {Code::kResourceExhausted, "a revision is too large for this watch"};
}

inline Status no_room_for_revision_error() { return {Code::kUnavailable, "there is no room for a large revision now"}; }

// Events of one or more whole revisions: all events of a revision come in one response.
struct WatchResponse {
  ResponseHeader header{};
  std::vector<Event> events{};

  // No event, but a bookmark: everything up to header.revision has been delivered.
  bool progress() const { return events.empty(); }
};

// What the server has last said of a watch's progress. Responses up to there may still wait for the consumer.
struct WatchProgress {
  int64_t revision = 0;      // all events up to here have arrived; 0: it has not said anything
  int64_t last_event = 0;    // the revision of the last one of them; 0: the watch has had none
  bool is_bookmark = false;  // it is certain, so the watch would resume there
};

// Why a watch is over.
struct WatchEnd {
  // OutOfRange: compacted. PermissionDenied, Unauthenticated: we may not watch it. Canceled: its client was destroyed.
  // ResourceExhausted: a revision is too large. Unavailable: WatchOptions::hold_fragment has refused one.
  Status status{};
  // The first revision that a new watch may start from; 0 unless compacted. What happened before it must be read as
  // state: get() the range, and watch from its header's revision + 1.
  int64_t compact_revision = 0;
  ResponseHeader header{};
};

// Run on the client's callback thread, one at a time for all watches and leases of a client: one that blocks delays the
// others, but not keep-alives or watchers that are read with next(). They may use the client and destroy the watcher.
// An exception that leaves a callback ends the program.
struct WatchCallbacks {
  std::function<void(WatchResponse&&)> on_response{};
  std::function<void(const WatchEnd&)> on_end{};  // the last call
  // Gets a stop request as soon as an event arrives, even while a callback blocks. A std::stop_callback for it runs on
  // a thread of the client: it must not block, nor use the client.
  std::stop_source stop_at_event{std::nostopstate};
};

struct WatchState;
class WatchStream;

// The watch itself: it ends with this object. Any thread may call any function, except moving and destroying. A watcher
// may outlive its client, and then fails with Canceled.
class Watcher {
 public:
  Watcher(std::shared_ptr<WatchStream> stream, std::shared_ptr<WatchState> state);
  // Cancels the watch. No callback runs after it returns, except one that it is called from.
  ~Watcher();
  Watcher(Watcher&&) noexcept = default;
  Watcher& operator=(Watcher&&) noexcept;

  // Waits for the next response and returns it. When the watch is over and all its responses have been taken, returns
  // the reason: see end(). DeadlineExceeded and Canceled from `wait` change nothing: the next call continues. Not for a
  // watcher with callbacks.
  Result<WatchResponse> next(const Wait& wait = {});

  // Waits until a server has the watch, and returns the revision after which it began. Nothing that happens after this
  // call returns is missed, even with start_revision = 0.
  Result<int64_t> wait_created(const Wait& wait = {});

  // Asks the server for the progress of this client's watches. Each of them gets a response with progress(), after
  // all events up to its header's revision. A watch that resumes starts after kvd's answer. (Servers before etcd 3.4.25
  // and 3.5.8 may report too high a revision: so etcd's answer is only passed on.) Nothing arrives while there is no
  // connection. While one watch reads history, etcd answers for none of them, and kvd for the others. A watch
  // of history misses an answer of etcd that may be older than the watch.
  // `answered` runs like a callback after the next answer, unless a later request replaces it.
  void request_progress(std::function<void()> answered = nullptr);
  WatchProgress progress() const;

  // When the server of this watch last gave a sign of life. A quiet server is asked every five seconds, and left if it
  // doesn't answer: so an older time means that no server can be reached. Zero before the first.
  std::chrono::steady_clock::time_point heard_at() const;

  // Set once the watch is over.
  std::optional<WatchEnd> end() const;

 private:
  void close();

  std::shared_ptr<WatchStream> stream_;
  std::shared_ptr<WatchState> state_;
};

}  // namespace kv::client
