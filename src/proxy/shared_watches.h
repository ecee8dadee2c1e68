// Joins the watches of many clients: those of the same keys, with the same options, become one watch of the cluster.
//
// Each watch has its own next revision. A group is one watch of the cluster, and has told its watches everything up to
// some revision. A watch joins a group that has not passed the watch's next revision; what it has seen already is left
// out. A watch that needs older changes gets a group of its own, which joins another one at an event that both have
// reached. Until it has caught up, the cluster may end it as compacted, so it takes no watch that begins later. A watch
// of the future waits in a group of the present.
//
// A client that reads slowly leaves its group, and comes back when it has read what was sent. The others do not wait
// for it. A client's requests are read one at a time, and only while it reads the responses.
//
// All groups share one stream. A member that is short of memory takes no further watches on a stream that has many, so
// one client could keep all others out. So a client with many groups loses its newest ones when those of a much lighter
// client are refused (watch_shares.h). If others have filled the member, a group waits until the member has made room.
//
// Only a few groups at a time are on their way to the member, or its answers to them would hold up all events.
//
// The cluster is asked for the progress of all groups now and then. After a failover, quiet groups resume there.
#pragma once

#include <array>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <stop_token>
#include <string>
#include <vector>

#include "accept/by_origin.h"
#include "api/call_table.h"
#include "client/client.h"
#include "client/connection/loop.h"
#include "etcdserverpb/rpc.pb.h"
#include "proxy/watch_shares.h"

namespace kv::proxy {

class SharedWatches {
 public:
  // Asks the cluster for its state's header, with the caller's rights to the watched keys.
  using Ask =
      std::function<void(const CallPtr& call, const etcdserverpb::WatchCreateRequest& watch, std::stop_token stop,
                         std::function<void(const Status&, const etcdserverpb::ResponseHeader&)> then)>;

  // Finds out whether the cluster says that it has no leader.
  using Probe = std::function<void(std::function<void(bool leaderless)> then)>;

  // `key_prefix` is that of the rows whose streams it serves (key_prefix.h).
  SharedWatches(Client& cluster, std::string key_prefix, Ask ask, Probe probe)
      : cluster_(cluster), key_prefix_(std::move(key_prefix)), ask_(std::move(ask)), probe_(std::move(probe)) {}
  ~SharedWatches() { stop(); }
  // Ends all watches; their streams are the front end's. Call it before the streams are gone.
  void stop();

  // Serves a stream of Watch. Any thread.
  void serve(std::shared_ptr<api::ServerStream> stream);

 private:
  struct Caller;
  struct Request;
  struct Watch;
  struct Group;
  struct ByStart;
  class EncodedEvents;
  // What makes watches equal, besides their beginning.
  using Keys = std::string;
  struct Line {
    ByOrigin<uint64_t> waiting;  // groups; hosts take turns, and so do the streams of each
    size_t opening_bytes = 0;
  };

  // On the client's thread for callbacks.
  void receive(uint64_t group_id, MemoryBudget* budget, client::WatchResponse&& response);

  // All below on the loop's thread.
  void take(const std::shared_ptr<Caller>& caller, const std::shared_ptr<Request>& request);
  void create(const std::shared_ptr<Caller>& caller, const std::shared_ptr<Request>& waiting);
  // False: there is no room for a further watch of this caller.
  bool draw(Caller& caller, size_t bytes);
  void created(Caller& caller, const std::shared_ptr<Watch>& watch, Status status,
               const etcdserverpb::ResponseHeader& header);
  void remove(Caller& caller, std::shared_ptr<Watch> watch);
  void cancel(const std::shared_ptr<Caller>& caller, int64_t id);
  void tell_progress(const std::shared_ptr<Caller>& caller);
  bool answer_progress(Caller& caller);
  void answer_awaited_progress();
  void ask_for_progress();
  void keep_bookmarks();
  void probe_for_leader();
  void probed(bool leaderless);
  void refuse(const std::shared_ptr<Caller>& caller, const Status& why);
  void refuse_group(uint64_t group_id, const Status& why);
  void leave(const std::shared_ptr<Caller>& caller);
  // One that takes a watch of these keys from revision `next` on, or null.
  Group* find_group(const Keys& keys, int64_t next, uint64_t other_than = 0);
  void join(const std::shared_ptr<Watch>& watch);
  Line& line_for(size_t bytes);
  // Opens the group when it is the turn of its client.
  void line_up(Group& group);
  void open_next();
  // Begins the group's watch of the cluster, in the place of any earlier one.
  void open(Group& group);
  void erase(Group& group);
  // Its first watch pays for the group from now on. Nothing is paid for an empty one.
  void change_payer(Group& group);
  // Takes what the client library has heard of the group's progress.
  void update_told(Group& group);
  // The member has refused the group, since the shared stream holds too much. It tries again or ends.
  void make_room(Group& group, const client::WatchEnd& why);
  // The same if others hold the memory. False: it has waited long enough.
  bool wait_for_room(Group& group);
  void leave_group(const std::shared_ptr<Watch>& watch);
  void deliver(uint64_t group_id, const client::WatchResponse& response, DrawnMemory& memory);
  void send(const std::shared_ptr<Watch>& watch, const client::WatchResponse& response, EncodedEvents& all_events);
  void park(const std::shared_ptr<Caller>& caller, const std::shared_ptr<Watch>& watch, size_t bytes);
  void await_drain(const std::shared_ptr<Caller>& caller);
  void unpark(const std::shared_ptr<Caller>& caller);
  void merge(Group& group, int64_t last_event);
  void end(uint64_t group_id, const client::WatchEnd& end);
  void end(std::shared_ptr<Watch> watch, const client::WatchEnd& end);

  Client& cluster_;
  const std::string key_prefix_;
  const Ask ask_;
  const Probe probe_;
  std::atomic<uint64_t> last_caller_{0};  // any thread
  WatchShares shares_;
  std::array<Line, 2> lines_;  // the second is for long keys, which take long turns
  struct Opening {
    std::shared_ptr<client::Watcher> watcher;
    size_t bytes;
  };
  std::deque<Opening> opening_;  // not answered yet, the oldest first; also those whose group has ended
  bool opens_soon_ = false;
  std::map<uint64_t, std::unique_ptr<Group>> groups_;
  std::map<Keys, std::set<uint64_t>> by_keys_;
  uint64_t last_group_ = 0;
  int64_t newest_ = 0;                              // the cluster's revision, as last heard
  std::optional<DrawnMemory> memory_;               // of all watches
  std::map<std::string, size_t> bytes_by_network_;  // the same, of each network that has some
  bool progress_wanted_ = false;                    // since the cluster was last asked
  bool progress_pauses_ = false;
  bool keeps_bookmarks_ = false;
  std::set<std::shared_ptr<Caller>> awaiting_progress_;
  std::set<std::shared_ptr<Caller>> needing_leader_;  // metadata `hasleader`
  bool probes_ = false;                               // one is under way or due
  int leaderless_probes_ = 0;                         // in a row
  std::atomic<size_t> waiting_responses_{0};          // for the loop; any thread
  // Of the watches that the client library keeps. It keeps a cancelled one until the member has answered its creation.
  const std::shared_ptr<std::atomic<size_t>> client_bytes_ = std::make_shared<std::atomic<size_t>>(0);
  // For a callback that no watcher's end stops.
  const std::shared_ptr<client::CallbackGate> gate_ = std::make_shared<client::CallbackGate>();
  client::Loop loop_{"kvd-proxy-watch"};
};

}  // namespace kv::proxy
