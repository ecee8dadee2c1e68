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
// The groups share one stream. A member that is short of memory takes no further watches on a stream that has many, so
// one client could keep all others out. So a client with many groups loses its newest ones when those of a much lighter
// client are refused (watch_shares.h). If others have filled the member, a group waits until the member has made room.
//
// One write can concern thousands of groups, and their events would delay all others. A client that makes the stream
// late (stream_lag.h) moves to a second one, which all such clients share. Each of its watches moves right after an
// event or a bookmark, since it is certain there what the watch has been told.
//
// The cluster is asked for the progress of all groups now and then. After a failover, quiet groups resume there.
#pragma once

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

#include "api/call_table.h"
#include "client/client.h"
#include "client/connection/loop.h"
#include "etcdserverpb/rpc.pb.h"
#include "proxy/encoded_events.h"
#include "proxy/opening_line.h"
#include "proxy/revision_room.h"
#include "proxy/stream_lag.h"
#include "proxy/watch_shares.h"

namespace kv::proxy {

class SharedWatches {
 public:
  // Asks the cluster for its state's header, with the caller's rights to the watched keys.
  using Ask =
      std::function<void(const CallPtr& call, const etcdserverpb::WatchCreateRequest& watch, std::stop_token stop,
                         std::function<void(const Status&, const etcdserverpb::ResponseHeader&)> then)>;

  struct Probed {
    bool leaderless = false;  // the cluster says so
    int64_t revision = 0;     // of some member; 0: none has answered
  };
  using Probe = std::function<void(std::function<void(const Probed&)> then)>;

  // The two clients are of the same cluster, and each carries one stream. `key_prefix` is that of the rows whose
  // streams it serves (key_prefix.h).
  SharedWatches(Client& for_most, Client& for_heavy, std::string key_prefix, Ask ask, Probe probe);
  ~SharedWatches();
  // Ends all watches; their streams are the front end's. Call it before the streams are gone.
  void stop();

  // Serves a stream of Watch. Any thread.
  void serve(std::shared_ptr<api::ServerStream> stream);

 private:
  struct Caller;
  struct Request;
  struct Watch;
  struct Arrived;
  struct Group;
  struct ByStart;
  // What makes watches equal, besides their beginning.
  using Keys = std::string;
  // A stream to a member.
  struct Route {
    Client& cluster;
    OpeningLine line;
    std::map<Keys, std::set<uint64_t>> by_keys{};  // its groups
    // For a callback that no watcher's end stops.
    const std::shared_ptr<client::CallbackGate> gate = std::make_shared<client::CallbackGate>();
  };

  // On either client's thread for callbacks. `last` is the group's previous response.
  void receive(uint64_t group_id, MemoryBudget* budget, std::weak_ptr<Arrived>& last, client::WatchResponse&& response);
  static bool append(Arrived& waiting, client::WatchResponse& response);

  // All below on the loop's thread.
  void take(const std::shared_ptr<Caller>& caller, const std::shared_ptr<Request>& request);
  void create(const std::shared_ptr<Caller>& caller, const std::shared_ptr<Request>& waiting);
  void ask_cluster(const std::shared_ptr<Caller>& caller, const std::shared_ptr<Watch>& watch,
                   const std::shared_ptr<Request>& waiting);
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
  void count_for_lag(const Watch& paying, int64_t revision, size_t bytes);
  // From the main route. False: it stays.
  bool move_if_heavy(std::shared_ptr<Watch> watch);
  void move_at_bookmark(const std::shared_ptr<Watch>& watch);
  void measure_lag();
  void probe_for_leader();
  void probed(bool leaderless);
  void refuse(const std::shared_ptr<Caller>& caller, const Status& why);
  void refuse_group(uint64_t group_id, const Status& why);
  void leave(const std::shared_ptr<Caller>& caller);
  // One that takes a watch of these keys from revision `next` on, or null.
  Group* find_group(const Route& route, const Keys& keys, int64_t next, uint64_t other_than = 0);
  void join(const std::shared_ptr<Watch>& watch);
  // Opens the group when it is the turn of its client.
  void line_up(Group& group);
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
  void deliver(uint64_t group_id, client::WatchResponse& response, DrawnMemory& memory);
  void send(const std::shared_ptr<Watch>& watch, const client::WatchResponse& response, EncodedEvents& all_events);
  void park(const std::shared_ptr<Caller>& caller, const std::shared_ptr<Watch>& watch, size_t bytes);
  void await_drain(const std::shared_ptr<Caller>& caller);
  void unpark(const std::shared_ptr<Caller>& caller);
  void merge(Group& group, int64_t last_event);
  void end(uint64_t group_id, const client::WatchEnd& end);
  void end(std::shared_ptr<Watch> watch, const client::WatchEnd& end);

  const std::string key_prefix_;
  const Ask ask_;
  const Probe probe_;
  std::atomic<uint64_t> last_caller_{0};  // any thread
  WatchShares shares_;
  std::deque<Route> routes_;  // the main one, and that of heavy clients; none after stop()
  StreamLag lag_;             // of the main route
  bool measures_lag_ = false;
  std::map<uint64_t, std::unique_ptr<Group>> groups_;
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
  const std::shared_ptr<RevisionRoom> revision_room_ = std::make_shared<RevisionRoom>();
  // Of the watches that the client library keeps. It keeps a cancelled one until the member has answered its creation.
  const std::shared_ptr<std::atomic<size_t>> client_bytes_ = std::make_shared<std::atomic<size_t>>(0);
  client::Loop loop_{"kvd-proxy-watch"};
};

}  // namespace kv::proxy
