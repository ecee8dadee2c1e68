// The watch hub: tells watchers what was committed, in order, without gaps or duplicates, one revision at a time.
//
// A deterministic state machine without its own thread, clock or lock. Its driver calls its methods from one thread at
// a time, and step() for as long as that returns true: WatchHubThread in a daemon, a simulator under a simulated clock.
// What it sends depends on the calls, on the changes, and on what the sinks report about themselves.
//
// How it works: the hub has a cursor, which is a revision. A watcher is *synced* when it has been sent everything up to
// the cursor: it then costs nothing until a change concerns it. Watchers that ask for the same (range, filters,
// prev_kv, fragment) form a group, whose events are encoded once. A watcher that starts in the past, or whose stream
// has too much queued, is *unsynced*: it has its own place in history and reads on from there in bounded chunks.
// Callers take turns, and so do the unsynced watchers of each. Those whose place is in the chunk being read take part
// as riders. A watcher that reaches the cursor becomes synced. One that starts in the future *waits*.
//
// All clients of a proxy are one caller, and thousands of its watchers may read old history. So the watchers that were
// synced once have their own queue, and every second turn of a queue is for the watcher nearest to the present.
//
// Memory: one change may concern thousands of watchers that all ask for something different. Beyond copies_max the
// remaining ones read it from history, one after the other. A stream has at most stream_bytes_max and one more response
// queued, and some answers to requests; a response is as large as a chunk or, if that is larger, as a single revision
// (with `fragment`: as a chunk). The sink is asked before such a large revision is encoded for it. What a stream can't
// take is not kept: it is read again when the stream has drained. A sink may ask for a shorter queue and smaller
// chunks. A response of history that passes such a queue may have to wait, see large_responses.h.
//
// Time: some sinks convert each event, to JSON for example, which takes a hundred times as long as passing it on.
// Beyond converted_max in one step, their watchers become unsynced and take turns, so that they don't delay all others.
// So do those of a caller that has had very many responses in one step (responses_max).
// A group is only looked at for a change that it gets a copy of, and once more when it has too much. So the limits of
// memory also limit the time: a revision does not cost its changes times the groups. Watchers that
// found no room take turns in a lane of their own, so that other unsynced watchers don't wait for thousands of them.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <atomic>
#include <chrono>
#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/keyed_hash.h"
#include "base/random.h"
#include "base/status.h"
#include "store/watch/large_responses.h"
#include "store/watch/watch_event.h"
#include "store/watch/watch_index.h"

namespace kv::store {

class ChangeSource;
class Predecessors;

// What one watcher asks for, in etcd's words (WatchCreateRequest).
struct WatchSpec {
  int64_t watch_id = 0;  // 0: the hub chooses
  std::string key;       // not empty
  std::string range_end;
  int64_t start_revision = 0;  // 0: from now on
  bool no_put = false;
  bool no_delete = false;
  bool prev_kv = false;
  bool fragment = false;  // the events of one revision may come in several responses
  bool progress_notify = false;
  bool no_memory = false;  // its keys were dropped for want of memory: the sink must refuse it

  KeyRange range() const { return KeyRange::of(key, range_end); }
};

// Receives the responses of one stream. Called by the hub in the order in which the client must see them; must not call
// back into the hub, and must not block.
class WatchSink {
 public:
  static constexpr int64_t kNoWatch = -1;  // instead of an id: for no watcher in particular

  virtual ~WatchSink() = default;

  // Not empty: why this watch is refused; the text is sent to the client. Called at creation, ...
  virtual std::string refuse(const WatchSpec& spec) = 0;
  // ... and for every watcher again when rights have changed.
  virtual std::string refuse_again(const WatchSpec& spec) { return refuse(spec); }

  // With a reason: the watch was refused, and `watch_id` is kNoWatch.
  virtual void created(int64_t watch_id, int64_t revision, std::string_view refused_because) = 0;
  // Nothing more is sent for this id. `compact_revision` is not 0 when the watcher was behind it.
  virtual void canceled(int64_t watch_id, int64_t revision, int64_t compact_revision, std::string_view reason) = 0;
  // With `more`, further events of the last one's revision follow; the next response of this stream is then this
  // watcher's, unless the sink interleaves(). A slice may be empty only after such a response. `fragment`: as in the
  // watcher's spec.
  virtual void events(int64_t watch_id, int64_t revision, const WatchSlice& slice, bool more, bool fragment) = 0;
  // All that concerns the watcher up to `revision` was sent; kNoWatch: all that concerns any watcher of the stream.
  virtual void progress(int64_t watch_id, int64_t revision) = 0;
  // The same for all watchers of the stream but those that are `behind`. Only if the sink takes_partial_progress().
  virtual void partial_progress(int64_t /*revision*/, std::span<const int64_t> /*behind*/) {}
  // The state can't be read; the stream must end.
  virtual void failed(const Status& status) = 0;

  // This many requests of the stream wait for its queue to drain, after some of them were processed.
  virtual void held(size_t requests) = 0;
  // Bytes that wait to be sent.
  virtual size_t queued_bytes() const = 0;
  // Lowers stream_bytes_max for now, and with it the size of the chunks that are read for this stream.
  virtual size_t queue_limit() const { return SIZE_MAX; }
  // That limit has cut a chunk short, and the chunk was sent before the stream's next turn.
  virtual void kept_up() {}
  // Whether memory is so ample that a response of this size need not wait, although it passes that limit.
  virtual bool has_ample_room(size_t /*bytes*/) const { return true; }
  // Any number that changes while the stream sends.
  virtual uint64_t send_progress() const { return queued_bytes(); }
  // Whether a response of this size may be made now. It is above stream_bytes_max, or has very many events to convert.
  // An error ends the stream.
  virtual Status room_for(size_t /*bytes*/, size_t /*events*/) { return {}; }
  // Memory for events that wait in the hub, until the result is destroyed. Null when the budget is full.
  virtual std::shared_ptr<void> hold(size_t /*bytes*/) { return std::make_shared<bool>(); }
  // Whether close() is on its way. Such a stream drops what it is sent, so its queue never brakes the hub.
  virtual bool is_closing() const { return false; }
  // Whether events() converts the events, and so takes long.
  virtual bool converts() const { return false; }
  // Whether other responses may come between the parts of a revision. Only one watcher at a time gets parts even so.
  // The answer must not change.
  virtual bool interleaves() const { return false; }
  // Only a sink that interleaves() may say so.
  virtual bool takes_partial_progress() const { return false; }
  // Asks for a call of WatchHub::drained() once fewer than this many bytes wait, but not from within this call.
  virtual void call_when_drained(size_t below_bytes) = 0;

  // The same number for all streams of a user or a network. It is asked for each new watch, after refuse().
  virtual uint64_t caller() const { return 0; }
  // Who reads the stream, for people.
  virtual std::string author() const { return {}; }
  virtual std::string address() const { return {}; }
};

struct WatchHubOptions {
  size_t stream_bytes_max = 4 << 20;  // queued in a stream, before its watchers fall behind
  size_t chunk_bytes = 1 << 20;       // of events that are encoded before they are sent
  size_t copies_max = 16 << 20;       // of memory for one revision's events, of which different watchers get copies
  size_t converted_max = 64 << 10;    // bytes of events that sinks convert in one step, unless a single one has more
  size_t converted_events_max = 8 << 10;  // in one response, unless a revision has more; twice that needs room
  size_t chunk_changes = 64 << 10;        // read from history in one step
  size_t responses_max = 64 << 10;        // of new events in one step; beyond it a caller gets at most a quarter more
  size_t riders_max = 4096;               // watchers that share one step; each KiB of their keys counts as one more
  size_t large_bytes_max = 32 << 20;      // under way in responses of history that pass their sink's queue_limit() ...
  size_t large_bytes_min = 32 << 10;      // ... and this size
  // For finding the predecessors of changes (prev_kv) in one step. Each may be beside megabytes that must be
  // decompressed. 0: no limit, and the hub reads no clock.
  std::chrono::nanoseconds lookup_time_max{0};
  int64_t progress_interval_ms = 600'000;
  uint64_t seed = 1;  // spreads the progress notifications of many streams

  // Requests that are still answered while a stream is full: one for each KiB of its limit. Each takes far less.
  size_t extra_answers_max() const { return stream_bytes_max >> 10; }
};

class WatchHub {
 public:
  class Stream;

  // `rights` is incremented whenever a user's rights may have changed, before later commits are visible; null: they
  // never change. Both must outlive the hub.
  WatchHub(const ChangeSource& source, const std::atomic<uint64_t>* rights, const WatchHubOptions& options);
  ~WatchHub();
  WatchHub(const WatchHub&) = delete;
  WatchHub& operator=(const WatchHub&) = delete;

  // ---- streams: the pointer is valid until close() ----
  Stream* open(std::shared_ptr<WatchSink> sink, int64_t now_ms);
  // Ends all its watchers without a response, and releases the sink.
  void close(Stream* stream);
  // `memory` is released when the request no longer waits.
  void create(Stream* stream, WatchSpec spec, std::shared_ptr<void> memory = nullptr);
  // A watcher that does not exist (any more) gets no answer, as in etcd.
  void cancel(Stream* stream, int64_t watch_id);
  // Answered by progress(kNoWatch) once all watchers of the stream are synced; not at all when there are none.
  // While some are behind, it is first answered by partial_progress(), if the sink takes that.
  void request_progress(Stream* stream);
  // Requests of the stream that wait for its queue to drain. The caller must limit them.
  size_t held_requests(const Stream* stream) const;
  void drained(Stream* stream);
  // The estimated memory that its watchers take here. Their group and the index each have a copy of the keys.
  size_t memory_bytes(const Stream* stream) const;
  static size_t memory_bytes(const WatchSpec& spec) {
    return (spec.range_end.empty() ? 584 : 640) + 2 * (spec.key.size() + spec.range_end.size());
  }

  // ---- all streams ----
  // All streams fail with `status` and are closed.
  void end(const Status& status);
  // Does a bounded amount of work; true when there is more. Must be called after any other call, after each
  // commit, and at next_ms().
  bool step(int64_t now_ms);
  // When step() has something to do even if nothing else happens; INT64_MAX: never.
  int64_t next_ms() const;

  // Everything up to here was processed for the synced watchers.
  int64_t cursor() const { return cursor_; }
  struct Counts {
    size_t streams = 0, watchers = 0, unsynced = 0, groups = 0;
    uint64_t events = 0;  // sent
  };
  Counts counts() const;

  // A watcher as an operator sees it. The pointers are valid until the next call that changes the hub.
  struct Listed {
    const WatchSink* sink;
    const WatchSpec* spec;  // only its keys and filters are this watcher's
    int64_t watch_id;
    int64_t start_revision;
    int64_t revision;  // it was sent everything up to here
    size_t queued_bytes;
  };
  // At most `limit`: those furthest behind first, then those with the longest queues, then by the age of their streams.
  std::vector<Listed> list(size_t limit) const;

 private:
  struct Group;
  struct Watcher;
  struct Chunk;
  using GroupKey = std::tuple<std::string_view, std::string_view, int>;  // points into the group's spec
  using Place = std::pair<Rev, uint64_t>;  // with the watcher's number, so that it is unique
  // Unsynced watchers whose streams can take more.
  struct Lane {
    using Key = std::pair<uint64_t, bool>;  // a caller, and Watcher::was_synced
    struct Queue {
      std::list<Watcher*> watchers;      // in turn order
      std::map<Place, Watcher*> places;  // the same, by place
      size_t rounds_to_wait = 0;
      bool nearest_is_next = false;

      Watcher& next_turn();
    };
    std::map<Key, Queue> turns;
    std::map<Place, Watcher*> places;  // the same, by place
    Key last_turn;

    // Call it only when there is a watcher.
    Watcher& next_turn();
  };
  // What a watcher's turn has read of one revision, when it ran out of time for lookups. Its next turn goes on there.
  // The watcher's place stays before that revision, so this may be dropped at any time.
  struct Paused {
    std::shared_ptr<WatchEvents> events;
    Rev next;
    std::shared_ptr<void> memory;
  };

  // ---- requests (watch_hub.cc) ----
  template <typename Request>
  void ask(Stream& stream, Request request, bool ends_watcher = false);
  void do_create(Stream& stream, WatchSpec&& spec);
  void do_cancel(Stream& stream, int64_t watch_id);
  void check_rights();
  static bool pauses_progress(Stream& stream, int64_t now_ms);
  void send_progress(int64_t now_ms);
  void tell_synced(Stream& stream, int64_t now_ms);
  // True when the stream can't take a response for `watcher` (null: of another kind) now; take_up() will be called.
  bool blocked(Stream& stream, const Watcher* watcher);
  // The same for its queue alone.
  bool is_full(Stream& stream);
  // The stream can take more: resumes what waits for that. May create and remove watchers.
  void take_up(Stream& stream);
  void fail(const std::vector<Stream*>& streams, const Status& status);

  // ---- the states of a watcher (watch_hub.cc) ----
  Group* group_of(const WatchSpec& spec);
  void sync(Watcher& watcher);                    // from the cursor on
  void unsync(Watcher& watcher, Rev from);        // from its own place on
  void set_aside(Watcher& watcher, Rev from);     // the same, in the lane of those that found no room
  void wait(Watcher& watcher, int64_t revision);  // until then
  void detach(Watcher& watcher);                  // from whichever it is
  void remove(Watcher& watcher);

  // ---- events (watch_delivery.cc) ----
  void deliver_new();
  void deliver_up_to(int64_t upto);
  void flush();
  void drop_pending();
  size_t copies_bytes() const { return pending_bytes_ + overhead_bytes_; }
  // Adds the change to the groups that want it, and lists those that overflow in overflowed_.
  Status match(const FilteredWatchIndex<Group>& index, const Change& change, Predecessors& predecessors);
  Status add_event(Group& group, const Change& change, Predecessors& predecessors);
  Result<bool> find_predecessor(const Change& change, Predecessors& predecessors, Record* prev);
  bool lookups_are_late() const { return lookup_time_ > options_.lookup_time_max; }
  void catch_up();
  void pause(Watcher& leader, Rev next);
  std::vector<Watcher*> riders_of(Watcher& leader);
  Status read_chunk(const std::vector<Watcher*>& riders, Chunk* chunk);
  void hand_out(Watcher& rider, const Chunk& chunk);
  bool compacted(const Watcher& watcher) const;
  void cancel_compacted(Watcher& watcher);
  void send(Watcher& watcher, int64_t revision, const WatchSlice& slice, bool more);
  // Whether this step has time to send the slice to that watcher.
  bool has_time(const Watcher& watcher, const WatchSlice& slice) const;
  // Whether the slice fits that rider's queue. Only its last revision may pass the limit, as in the rider's own turn.
  bool fits_queue(const Watcher& rider, const WatchSlice& slice) const;
  // Whether the slice may be sent only if large_responses_ admits it.
  bool needs_admission(const Watcher& rider, const WatchSlice& slice) const;
  bool admit(Watcher& rider, const WatchSlice& slice);  // false: the rider is held until its stream is invited
  void end_need_of_room(Watcher& watcher);
  // Counts a response of new events. False: its caller has had enough in this step.
  bool take_response(const Watcher& watcher);
  // Whether the sink must be asked for room before it gets such a response.
  bool is_large(const Stream& stream, size_t bytes, size_t events) const;

  const ChangeSource& source_;
  const std::atomic<uint64_t>* const rights_;
  const WatchHubOptions options_;
  Random random_;
  uint64_t rights_seen_ = 0;
  int64_t cursor_;
  uint64_t next_number_ = 1;
  uint64_t events_sent_ = 0;
  int64_t now_ms_ = 0;  // of the current or last step
  LargeResponses large_responses_;

  std::map<uint64_t, std::unique_ptr<Stream>> streams_;
  std::multimap<int64_t, Stream*> progress_due_;
  std::vector<Stream*> progress_asked_;
  std::vector<Stream*> released_;  // no longer held up, see Stream::is_held_for(); take_up() is due
  std::unordered_map<GroupKey, std::unique_ptr<Group>, KeyedHash> groups_;  // keeps the hashes, see WatchIndex
  size_t watchers_ = 0;

  FilteredWatchIndex<Group> index_;  // groups with synced watchers
  size_t synced_ = 0;
  std::multimap<int64_t, Watcher*> waiting_;  // by the revision they start at
  Lane lanes_[2];                             // by Watcher::overflowed; they alternate
  size_t lane_ = 0;                           // of the current or last turn

  // Groups with events that were matched but not sent yet, and the size of those events.
  std::vector<Group*> touched_;
  size_t pending_bytes_ = 0;
  size_t overhead_bytes_ = 0;  // the memory that they take beside that
  // Of pending_bytes_, those for riders of other callers only. They must not cut the leader's chunk short.
  size_t guest_bytes_ = 0;
  std::vector<Group*> overflowed_;  // by the current change; they must leave the index before the next
  size_t converted_bytes_ = 0;      // in this step
  size_t responses_ = 0;            // of new events, in this step
  absl::flat_hash_map<uint64_t, size_t> late_responses_;  // those beyond responses_max, by caller
  size_t copied_bytes_ = 0;                               // for riders that get a small part of the current chunk
  const Watcher* turn_of_ = nullptr;                      // while history is read: whose turn it is
  bool turn_has_no_room_ = false;                         // ... and whether its stream has refused the response
  std::chrono::nanoseconds lookup_time_{0};               // in the current read
  bool leader_is_late_ = false;  // ... and whether the leader's own lookups have passed the limit
  std::map<const Watcher*, Paused> paused_;
  // The current change as an event, without and with the key's predecessor; empty: not encoded yet.
  std::string event_, event_with_prev_;
};

}  // namespace kv::store
