// What the hub stores about streams, groups and watchers. Included by the hub's own sources only.
#pragma once

#include <deque>
#include <functional>
#include <optional>

#include "store/watch/watch_hub.h"

namespace kv::store {

// Watchers that ask for the same.
struct WatchHub::Group {
  GroupKey key;
  WatchSpec spec;  // of any of them
  size_t watchers = 0;
  std::vector<Watcher*> synced;  // in no particular order

  std::shared_ptr<WatchEvents> pending;  // matched and not sent yet; null: none
  // `pending` is incomplete: there is too much for one response, or for all groups together. The group's watchers read
  // it from history; those that are already reading there do so in a turn of their own.
  bool overflowed = false;
  bool was_admitted = false;       // `pending` is under way as a large response
  bool riding = false;             // has a watcher in the chunk that is being read ...
  Rev riders_from;                 // ... and the first place of these
  bool of_leaders_caller = false;  // ... and whether one is of the caller whose turn it is
};

struct WatchHub::Watcher {
  enum class State : uint8_t { kDetached, kSynced, kWaiting, kReady, kParked };

  uint64_t number;
  uint64_t caller;
  int64_t id;
  int64_t start_revision;
  Stream* stream;
  Group* group;
  bool progress_notify;
  bool active = false;        // was sent events since the last progress notification
  bool mid_revision = false;  // was sent a part of a revision's events
  bool needs_parts = false;   // its next events were found while another watcher of its stream was sent parts
  bool needs_room = false;    // its next events are a large response, which was not admitted
  bool overflowed = false;    // its group did, and it has not moved on since; changes only while it is detached
  bool was_synced = false;
  State state = State::kDetached;
  Rev place;                                       // ready and parked: what was not sent yet begins here
  size_t position = 0;                             // synced: in the group's list
  std::multimap<int64_t, Watcher*>::iterator due;  // waiting: in waiting_
  std::list<Watcher*>::iterator turn;              // ready: in its lane; parked: in the stream's list

  Lane::Key queue() const { return {caller, was_synced}; }
};

class WatchHub::Stream {
 public:
  uint64_t number;
  std::shared_ptr<WatchSink> sink;
  std::map<int64_t, std::unique_ptr<Watcher>> watchers;  // by id
  int64_t next_id = 0;
  size_t memory_bytes = 0;                 // of them all, estimated
  size_t behind = 0;                       // watchers that are not synced
  std::list<Watcher*> parked;              // unsynced, while the stream can't take more
  std::deque<std::function<void()>> held;  // requests made while it could not take the answer
  bool full = false;                       // more is queued than allowed; drained() will be called
  size_t extra_answers = 0;                // to requests, since then
  bool was_cut_short = false;              // its last chunk, by its queue's limit, and it has not been full since
  size_t in_need_of_room = 0;              // its watchers with needs_room
  bool waits_for_room = false;             // in the line of LargeResponses
  // Was sent a part of a revision: most clients join the parts only when they arrive one after the other.
  Watcher* exclusive = nullptr;
  // Whether `watcher` must wait for room, or for the last of those parts. Null: the answer to a request.
  bool is_held_for(const Watcher* watcher) const {
    if (waits_for_room && watcher != nullptr && watcher->needs_room) return true;
    if (exclusive == nullptr || exclusive == watcher) return false;
    return !sink->interleaves() || (watcher != nullptr && watcher->needs_parts);
  }
  bool progress_asked = false;
  // See tell_synced().
  bool wants_telling = false;
  int64_t next_telling_ms = INT64_MIN;
  // See pauses_progress().
  bool surprised = false;
  std::optional<int64_t> progress_pause_ends_ms;
  std::multimap<int64_t, Stream*>::iterator progress_due;
};

}  // namespace kv::store
