// Membership changes, from the call to the log. Any member accepts one. The leader decides
// (server/members/reconfiguration.h).
//
// The member that was asked waits, like the caller of any command, until it has applied the change itself: the entry
// carries its id and its call's number. From the leader it only needs to hear that a change was refused, or that it
// must ask again. A second attempt may be refused because the first one succeeded after all ("member not found"). So
// such a refusal counts only after this member has applied everything that was committed by then. If a fetched state
// has replaced its own meanwhile, the change may be among entries that it never applied. Then the outcome is unknown.
//
// The leader handles one change at a time. It waits until it has applied everything that was committed, checks,
// proposes in the same term, and waits until the change is applied. So the change meets what was checked.
//
// A machine without thread, lock or clock: each input gets the time, and returns what is to be done in a Work.
// member_changes_thread.h drives it in a daemon, tests/sim under a simulated clock and network.
#pragma once

#include <absl/functional/any_invocable.h>

#include <cstdint>
#include <deque>
#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/status.h"
#include "kvdpb/peer.pb.h"
#include "raft/core/core.h"
#include "server/call/pending_calls.h"
#include "server/members/reconfiguration.h"

namespace kv::server {

class MemberChanges {
 public:
  // The id of the member that a request adds, the same for each attempt of a call.
  using NewId = std::function<uint64_t(const kvdpb::MembershipRequest&, const std::vector<std::string>& peer_urls)>;
  struct Options {
    ReconfigurationRules rules;
    // A cluster that seems unhealthy is checked again for this long: a member that has just started, or answers
    // late, is healthy.
    int64_t patience_ms = 1000;
    size_t max_waiting = 64;  // changes that wait here to be decided, or for a leader; beyond: "too many requests"
    NewId new_id;
  };

  // What the member knows besides its core. Called by tick() only, because it may have to read from disk.
  struct State {
    std::function<raft::Index()> applied_index;
    std::function<std::vector<etcdserverpb::Member>()> members;
    std::function<std::set<uint64_t>()> removed;    // ids of removed members
    std::function<std::set<uint64_t>()> connected;  // peers with a working stream
    // Whether the caller still has the right, after its change has waited. Empty: there are no users.
    std::function<Status(const kvdpb::MembershipRequest&)> permit{};
  };

  // A call to this member, until it is decided. Its caller waits in PendingCalls, under the number in `request`.
  struct Question {
    kvdpb::MembershipRequest request;
    int64_t expires_ms = 0;
    int attempts = 0;
    int64_t retry_ms = 0;
    uint64_t state = 0;  // which of this member's states it was asked in
  };
  using QuestionPtr = std::unique_ptr<Question>;

  struct End {
    QuestionPtr question;
    Status status;
    kvdpb::MembershipResponse response;
  };

  using Reply = absl::AnyInvocable<void(kvdpb::PeerResponse&&)>;

  struct Proposal {
    raft::Term term;  // the term in which the leader decided; nothing is proposed in any other
    kvdpb::MembershipRequest request;
    etcdserverpb::Member added;  // the new member, if one is added

    Result<raft::Index> make(raft::Core& core) const;
  };

  struct Work {
    // For the leader, which may be this member: leader_answered().
    std::vector<std::pair<raft::NodeId, QuestionPtr>> ask;
    // Calls that end without a change being applied here.
    std::vector<End> end;
    // Refused calls. Once this member has applied everything committed by now: refusal_confirmed().
    std::vector<End> confirm;
    // Answers to peers, or to this member itself, that asked the leader for a change.
    std::vector<std::pair<Reply, kvdpb::PeerResponse>> reply;

    // For the change that the leader works on. At most one of the four is set. The answer names `step`.
    uint64_t step = 0;
    bool read = false;                 // wait until everything committed by now is applied: read_over()
    bool look = false;                 // at the core's status: looked()
    std::optional<Proposal> propose;   // proposed()
    std::optional<raft::NodeId> heir;  // hand leadership over to that member; no answer
  };

  // `calls` must outlive it.
  MemberChanges(const Options& options, State state, PendingCalls& calls)
      : options_(options), state_(std::move(state)), calls_(calls) {}

  // ---- the member that was asked ----
  void ask(QuestionPtr question, int64_t now_ms, Work* work);
  // `way`: whether there was an answer at all.
  void leader_answered(QuestionPtr question, const Status& way, kvdpb::PeerResponse&& answer, int64_t now_ms,
                       Work* work);
  // `read`: whether this member could find out what is committed.
  void refusal_confirmed(End&& refused, const Status& read, Work* work);
  // A fetched state has replaced this member's own. Must be called before any read is answered from it.
  void state_replaced() { ++states_; }

  // ---- the leader ----
  // Another member asks because it believes that this one leads.
  void serve(kvdpb::MembershipRequest request, int64_t expires_ms, Reply reply, int64_t now_ms, Work* work);
  void read_over(uint64_t step, const Status& status, int64_t now_ms, Work* work);
  void looked(uint64_t step, raft::CoreStatus status);
  void proposed(uint64_t step, const Result<raft::Index>& index, int64_t now_ms, Work* work);

  void soft_state_changed(const raft::SoftState& soft, raft::Term term, int64_t now_ms, Work* work);
  // The state's member list has changed.
  void members_changed() { state_changed_ = true; }

  // When tick() has something to do.
  int64_t next_ms() const;
  void tick(int64_t now_ms, Work* work);
  // All waiting questions end with "etcdserver: server stopped", and so does every later one.
  void stop(Work* work);

 private:
  static constexpr int64_t kNever = INT64_MAX;

  struct Decision {
    kvdpb::MembershipRequest request;
    int64_t expires_ms = 0;
    Reply reply;
    raft::Term term;
    std::optional<raft::CoreStatus> seen;  // not judged yet
    ClusterView view;                      // as it was when the change was approved
    int64_t unhealthy_until_ms = 0;        // until then an unhealthy cluster is looked at again
    int64_t look_ms = kNever;              // when
    int64_t heir_until_ms = kNever;        // until then another member may take over before this one is removed
    std::optional<raft::Index> proposed;   // it is done when this is applied
    kvdpb::MembershipResponse response;
  };

  void wait(QuestionPtr question, int64_t now_ms, Work* work);
  // Finds an earlier attempt of the same call, under way or still waiting. Null if not found.
  Decision* find(const kvdpb::MembershipRequest& request);
  // Takes the next decision, if there is one and none is under way.
  void decide(int64_t now_ms, Work* work);
  void look(Work* work);
  ClusterView view(const raft::CoreStatus& status) const;
  void judge(int64_t now_ms, Work* work);
  void hand_over_or_propose(int64_t now_ms, Work* work);
  void propose(Work* work);
  void finish_if_applied(int64_t now_ms, Work* work);
  void finish(const Status& status, int64_t now_ms, Work* work);
  // Whether an answer belongs to the leader's current step.
  bool is_now(uint64_t step) const { return under_way_ && step == step_; }

  const Options options_;
  const State state_;
  PendingCalls& calls_;

  raft::NodeId leader_;
  raft::Term leading_;  // this member leads that term; 0: it leads none
  std::list<QuestionPtr> waiting_;
  bool retry_all_ = false;
  uint64_t states_ = 0;
  bool state_changed_ = false;  // since finish_if_applied() looked at it
  std::deque<Decision> decisions_;
  std::optional<Decision> under_way_;
  uint64_t step_ = 0;
  bool stopped_ = false;
};

}  // namespace kv::server
