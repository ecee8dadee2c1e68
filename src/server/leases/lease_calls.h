// Lease calls as a member serves them: keep-alives and questions for a lease's remaining time. It answers them itself
// or through the leader. It also drives the Lessor (lessor.h), which ends leases while this member leads.
//
// A keep-alive is answered only after a quorum round that began after it arrived. So a leader that was replaced without
// noticing answers none (etcd 12528, 15247).
//
// A machine without thread, lock or clock: each input gets the time, and returns what is to be done in a Work.
// lease_thread.h drives it in a daemon, tests/sim under simulated clocks and a simulated network.
#pragma once

#include <absl/functional/any_invocable.h>

#include <cstdint>
#include <list>
#include <memory>
#include <utility>
#include <vector>

#include "base/status.h"
#include "kvdpb/peer.pb.h"
#include "raft/core/core.h"
#include "server/apply/applier.h"
#include "server/call/call.h"
#include "server/call/caller_shares.h"
#include "server/leases/lessor.h"
#include "store/store.h"

namespace kv::server {

class LeaseCalls {
 public:
  struct Options {
    Lessor::Options lessor;
    size_t max_questions = 1 << 16;  // that wait here; beyond: "etcdserver: too many requests"
    // A leader that gets no input for this long was paused, since it asks for two ticks in that time. No keep-alive
    // could reach it, so the time does not count for leases.
    int64_t pause_ms = 1000;
  };

  struct Question {
    kvdpb::PeerRequest request;  // a LeaseKeepAlive or a LeaseTimeToLive
    int64_t expires_ms = 0;
    CallPtr call;          // may be null; when it is cancelled, no client waits for the answer any more
    bool of_peer = false;  // a peer asks because it believes that this member leads
    // Gets the status for the client, and the response without its header. Exactly once.
    absl::AnyInvocable<void(Status, kvdpb::PeerResponse&&)> done;

    int64_t lease() const {
      return request.has_lease_keep_alive() ? request.lease_keep_alive().id() : request.lease_time_to_live().id();
    }

    // While it waits here:
    int64_t retry_ms = 0;
    Status last_trouble;  // what it ends with when it expires

    // For the driver: they count it among all questions, and among those of its caller.
    CallerShares::Place counted, place;
  };
  using QuestionPtr = std::unique_ptr<Question>;
  // A question from a peer; `reply` gets the response with the status in it.
  static QuestionPtr peer_question(kvdpb::PeerRequest&& request, int64_t expires_ms,
                                   absl::AnyInvocable<void(kvdpb::PeerResponse&&)> reply);

  struct Answer {
    QuestionPtr question;
    Status status;
    kvdpb::PeerResponse response;
    bool renewed_here = false;  // this member leads, and has applied all that was committed before the keep-alive
  };

  struct Work {
    // Commands for this member to propose as the leader of `term`, in that term and in the order in which they are
    // handed out. Or never.
    std::vector<kvdpb::Command> propose;
    raft::Term term;
    // Each needs a quorum to confirm that this member leads, in a round that begins now: confirmed().
    std::vector<QuestionPtr> confirm;
    // The same for the leader's own proposals: round_over().
    bool confirm_round = false;
    // For the leader: leader_answered().
    std::vector<std::pair<raft::NodeId, QuestionPtr>> ask;
    std::vector<Answer> answer;
    // Answered once the keys on the lease have been added, which may take long.
    std::vector<Answer> add_keys;
    // The clocks of a term that has ended. Freeing them may take long.
    std::unique_ptr<Lessor> discard;
  };

  explicit LeaseCalls(const Options& options) : options_(options), lessor_(options.lessor) {}

  // ---- questions ----
  void ask(QuestionPtr question, int64_t now_ms, Work* work);
  void confirmed(QuestionPtr question, Status status, int64_t now_ms, Work* work);
  // `way`: whether there was an answer at all.
  void leader_answered(QuestionPtr question, Status way, kvdpb::PeerResponse&& response, int64_t now_ms, Work* work);

  // ---- who leads, and what the log did ----
  void soft_state_changed(const raft::SoftState& soft, raft::Term term, Work* work);
  // True: this member now counts the time of leases. Before more is applied, give those of the state to prepare(), and
  // its result to take_over().
  [[nodiscard]] bool applied(const LeaseNews& news, int64_t now_ms);
  // Takes a second for two million leases. It is no input, so another thread may give inputs meanwhile.
  std::unique_ptr<Lessor> prepare(raft::Term term, const std::vector<store::Lease>& leases) const;
  void take_over(std::unique_ptr<Lessor> prepared, int64_t now_ms, Work* work);
  void round_over(const Status& status, int64_t now_ms, Work* work);

  // When tick() has something to do.
  int64_t next_ms() const;
  void tick(int64_t now_ms, Work* work);
  // All waiting questions end with "etcdserver: server stopped", and so does every later one.
  void stop(Work* work);

  // The term in which this member runs the lease clock; 0: none.
  raft::Term counts_in() const { return lessor_.term(); }
  // 0 for a lease that this member does not count time for.
  int64_t remaining_ms(int64_t id, int64_t now_ms) const;

 private:
  void notice_pause(int64_t now_ms);
  void keep_alive(QuestionPtr question, int64_t now_ms, Work* work);
  void time_to_live(QuestionPtr question, int64_t now_ms, Work* work);
  // Puts a question aside until `retry_ms`, or until something happens to its lease or to the leader.
  void wait(QuestionPtr question, int64_t retry_ms, Status trouble, Work* work);
  void propose(std::vector<kvdpb::Command>&& commands, Work* work);

  const Options options_;
  Lessor lessor_;
  raft::NodeId leader_;
  raft::Term leading_;  // the term that this member leads, even if the lessor does not yet; 0: none
  std::vector<int64_t> to_clear_;
  std::list<QuestionPtr> waiting_;
  int64_t next_retry_ms_ = Lessor::kNever;  // of the waiting questions: at or before the first
  bool retry_all_ = false;
  int64_t awake_ms_ = 0;  // see notice_pause()
  int64_t round_not_before_ms_ = 0;
  bool round_asked_ = false;  // a round that confirms leadership for proposals is under way
  bool stopped_ = false;
};

}  // namespace kv::server
