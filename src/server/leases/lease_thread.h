// A member's leases in a daemon: connects LeaseCalls (lease_calls.h) to the engine, the peers and the store.
#pragma once

#include <absl/functional/any_invocable.h>

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "base/clock.h"
#include "server/call/machine_thread.h"
#include "server/call/peer_calls.h"
#include "server/leases/lease_calls.h"
#include "server/leases/lease_shares.h"
#include "server/replica/engine.h"
#include "store/store.h"

namespace kv::server {

class LeaseThread final : public LeaseObserver {
 public:
  struct Ports {
    store::Store* store = nullptr;
    Engine* engine = nullptr;
    PeerCalls* peers = nullptr;
    const Clock* clock = nullptr;
    bool record_authors = false;
    // Runs work that reads a lot from the store, soon and on another thread; false when it can't.
    std::function<bool(absl::AnyInvocable<void()>)> run_slowly;
  };

  // `max_leases`: see LeaseShares.
  LeaseThread(const LeaseCalls::Options& options, size_t max_leases)
      : max_questions_(options.max_questions), grants_(std::make_shared<LeaseShares>(max_leases)), calls_(options) {}
  ~LeaseThread() override { stop(); }

  // `ports` must outlive stop(). Entries may be applied before start(), but no calls may be made.
  void start(const Ports& ports);
  // Ends all waiting calls with "etcdserver: server stopped", and joins.
  void stop();

  // A call's answer: the status for the client, and the response without its header.
  using Done = absl::AnyInvocable<void(Status, kvdpb::PeerResponse&&)>;
  // Any thread. `call` may be null; when it is cancelled, no client waits for the answer any more. When
  // many questions wait, a caller gets no more places than are left for others.
  void ask(kvdpb::PeerRequest request, CallPtr call, int64_t expires_ms, Done done);
  // A peer asks because it believes that this member leads. Any thread.
  void serve(kvdpb::PeerRequest request, int64_t expires_ms, PeerCalls::Reply reply);

  // Leases in etcd's order: on the leader, those that end first come first. Any thread.
  std::vector<int64_t> lease_ids() const;

  LeaseShares& grants() { return *grants_; }

  // Called on the engine's thread, before anything that depends on the change.
  void soft_state_changed(raft::SoftState soft, raft::Term term);
  // The thread that applies.
  void applied(const LeaseNews& news) override;
  void installed() override { grants_->forget(); }

 private:
  void carry_out(LeaseCalls::Work&& work);
  void confirm(LeaseCalls::QuestionPtr question);
  void confirm_round();
  void ask_leader(raft::NodeId leader, LeaseCalls::QuestionPtr question);
  void add_keys(LeaseCalls::Answer&& answer);
  // Proposes in the leader's own term, on the engine's thread, so no command waits for another leader.
  void propose(const LeaseCalls::Work& work);

  Ports ports_;
  const size_t max_questions_;
  std::atomic<size_t> questions_{0};  // of this member's clients, wherever they wait
  CallerShares shares_;               // the same, by caller
  const std::shared_ptr<LeaseShares> grants_;
  LeaseCalls calls_;
  MachineThread<LeaseCalls> thread_{calls_};
  std::atomic<bool> running_{false};
};

}  // namespace kv::server
