// What SharedWatches stores about streams, watches and groups. Included by its own sources only.
#pragma once

#include <mutex>
#include <utility>

#include "proxy/shared_watches.h"

namespace kv::proxy {

// A watch's keys are kept several times, here and in the client.
inline size_t memory_bytes(const etcdserverpb::WatchCreateRequest& request) {
  return 1024 + 8 * request.ByteSizeLong();
}

// A client's stream.
struct SharedWatches::Caller {
  std::shared_ptr<api::ServerStream> stream;
  std::string network;
  WatchShares::Payer payer;
  std::map<int64_t, std::shared_ptr<Watch>> watches{};
  size_t bytes = 0;  // of their memory
  // Of those, the ones that are in no group until the client has read more, with the size of their last events.
  std::map<int64_t, size_t> parked{};
  int64_t last_unparked = 0;
  bool awaits_drain = false;
  int64_t next_id = 0;
  int64_t told = 0;      // by the last answer about its progress
  int64_t notified = 0;  // the most that a notification has told one of its watches
  std::chrono::steady_clock::time_point progress_pause_ends{};
  bool is_heavy = false;  // it has made the main route late
  bool over = false;
  std::stop_source stop{};  // for its questions to the cluster
};

struct SharedWatches::Watch {
  std::weak_ptr<Caller> caller;
  WatchShares::Payer payer;
  int64_t id;
  etcdserverpb::WatchCreateRequest wanted;
  Keys keys;
  int64_t next = 0;    // the first revision that it has not been told
  uint64_t group = 0;  // 0: none
};

// Watches of the future come last, so that an event need not look at them.
struct SharedWatches::ByStart {
  bool operator()(const std::shared_ptr<Watch>& a, const std::shared_ptr<Watch>& b) const {
    return std::pair(a->wanted.start_revision(), a.get()) < std::pair(b->wanted.start_revision(), b.get());
  }
};

// A response on its way to the loop. Later events of its group are added to it until the loop takes it.
struct SharedWatches::Arrived {
  explicit Arrived(MemoryBudget* budget) : memory(budget) {}

  std::mutex mutex;  // guards all below
  bool is_taken = false;
  client::WatchResponse response;
  size_t encoded_bytes = 0;
  DrawnMemory memory;
};

struct SharedWatches::Group {
  uint64_t id;
  Route& route;
  Keys keys;
  size_t bytes;          // at the member
  int64_t told;          // everything up to this revision
  int64_t caught_up_at;  // the cluster's revision when the group began
  std::set<std::shared_ptr<Watch>, ByStart> watches{};
  std::shared_ptr<client::Watcher> watcher{};  // null until its first turn
  std::optional<OpeningLine::Place> place_in_line{};
  size_t all_bytes_when_opened = 0;  // of the shares
  // It counts in the shares for the stream of one of its watches.
  std::shared_ptr<Watch> paying{};
  // Since a member has last accepted it.
  struct Refusals {
    std::chrono::steady_clock::time_point first_at = std::chrono::steady_clock::now();
    int of_full_stream = 0;
    int of_full_member = 0;
  };
  std::optional<Refusals> refusals{};

  // Whether a watch may join that needs everything from revision `next` on.
  bool takes(int64_t next) const { return told + 1 == next || (told < next && told >= caught_up_at); }
};

}  // namespace kv::proxy
