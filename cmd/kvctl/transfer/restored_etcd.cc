// etcd can't be told to follow, and a key of our own would cost a revision. So:
// - Revisions are written one at a time, and each answer must name the expected one. That finds every other write.
// - One run writes at a time. Its lock is a lease with a fixed id, because leases take no revision.
// - All other leases are kept alive, because their keys must be deleted at the source's revisions.
// - The cut-over revokes a lease without which no delayed transaction has an effect (etcd_revision.h).
// - An alarm in the source records that etcd has taken over.
#include <algorithm>
#include <optional>
#include <string>
#include <thread>
#include <utility>

#include "kvctl/transfer/destination.h"
#include "kvctl/transfer/etcd_revision.h"
#include "kvctl/transfer/lease_keeper.h"
#include "kvctl/transfer/repeater.h"
#include "server/call/errors.h"

namespace kv::kvctl {
namespace {

constexpr int64_t kTurnLease = 0x6b766d67'00000001;    // held by the run that writes
constexpr int64_t kWantedLease = 0x6b766d67'00000002;  // held by a run that wants to cut over
constexpr std::chrono::seconds kTurnTtl{10};
constexpr std::chrono::hours kFenceTtl{365 * 24};
constexpr std::chrono::milliseconds kAskForRivals{200};
// It names no member, like the alarm that closes the source.
constexpr client::Alarm kMovedToEtcd{.member_id = 0x6b766d68'00000000, .type = client::AlarmType::kCorrupt};

// A lease that only one run can have.
class LeaseLock {
 public:
  LeaseLock(Client& etcd, int64_t id) : etcd_(etcd), id_(id) {}
  ~LeaseLock() { release(); }

  bool held() const { return alive_ && !alive_->lost(); }
  // Ok also if another run has it.
  Status try_take(const client::CallOptions& call) {
    if (held()) return {};
    const auto granted = etcd_.lease_grant(kTurnTtl, id_, call);
    if (granted.ok()) alive_ = etcd_.keep_alive(id_, {.ttl = granted->ttl});
    return granted.status().text().ends_with("lease already exists") ? Status() : granted.status();
  }
  void release() {
    // A second attempt could revoke the next run's lock. After an error it expires.
    if (held()) (void)etcd_.lease_revoke(id_, {.retry = client::Retry::kOnce});
    alive_.reset();
  }

 private:
  Client& etcd_;
  const int64_t id_;
  std::optional<client::KeepAlive> alive_;
};

class RestoredEtcd final : public Destination {
 public:
  RestoredEtcd(Client& source, Client& etcd, bool cuts_over, client::CallOptions call)
      : source_(source), etcd_(etcd), cuts_over_(cuts_over), call_(std::move(call)) {}

  Result<bool> follows(const client::CallOptions& call) override {
    const auto alarms = source_.alarm_list(call);
    if (!alarms.ok()) return alarms.status();
    for (const client::Alarm& alarm : alarms->alarms)
      if (alarm.member_id == kMovedToEtcd.member_id) return false;
    return true;
  }

  Result<bool> take_turn() override {
    if (!keeper_) {
      KV_RETURN_IF_ERROR(check_source());
      keeper_.emplace(etcd_, std::set{kTurnLease, kWantedLease, kFenceLease}, kFenceLease);
    }
    const auto now = std::chrono::steady_clock::now();
    if (turn_.held() && (cuts_over_ || now - asked_ < kAskForRivals)) return true;
    asked_ = now;
    if (std::exchange(had_turn_, turn_.held()) && !had_turn_) return false;
    if (cuts_over_) {
      KV_RETURN_IF_ERROR(wanted_.try_take(call_));
    } else {
      const auto rival = etcd_.lease_time_to_live(kWantedLease, false, call_);
      if (!rival.ok()) return rival.status();
      if (rival->granted_ttl.count() > 0) {
        turn_.release();
        return false;
      }
    }
    if (!had_turn_) KV_RETURN_IF_ERROR(turn_.try_take(call_));
    return had_turn_ = turn_.held();
  }

  // Any client may have written to etcd while no run was watching, so all keys are compared.
  Status begin_at(int64_t revision) override {
    revision_ = revision;
    KV_RETURN_IF_ERROR(grant(kFenceLease, kFenceTtl));
    return compare_keys(source_, etcd_, revision, call_);
  }

  Status add(int64_t revision, std::span<const client::Event> events) override {
    EtcdRevision plan;
    KV_RETURN_IF_ERROR(persist([&] {
      auto planned = plan_revision(source_, etcd_, revision, events, call_);
      if (planned.ok()) plan = *std::move(planned);
      return planned.status();
    }));
    bool sent = false;
    KV_RETURN_IF_ERROR(persist([&]() -> Status {
      if (std::exchange(sent, true)) {
        // The attempt before may have arrived. A write of another client would leave the same number.
        const auto now = etcd_.get("x", {.count_only = true}, call_);
        if (!now.ok()) return now.status();
        if (now->header.revision == revision) return begin_at(revision);
        if (now->header.revision != revision - 1) return expect(now->header, revision);
      }
      return send(plan, revision);
    }));
    revision_ = revision;
    if (plan.revoked_lease == 0) return {};
    // Only its keys are known to be gone. The lease ends when the source no longer lists it.
    return grant(plan.revoked_lease, plan.its_ttl);
  }

  Status finish() override { return {}; }
  int64_t revision() const override { return revision_; }
  client::CallOptions change_call(int64_t) const override { return call_; }
  bool uses_lease(int64_t id) const override { return id == kTurnLease || id == kWantedLease || id == kFenceLease; }

  Status prepare_to_open() override {
    KV_RETURN_IF_ERROR(keeper_->renew_all(call_));
    const Status fenced = etcd_.lease_revoke(kFenceLease, call_).status();
    if (!fenced.ok() && fenced.code() != Code::kNotFound) return fenced;
    const auto now = etcd_.get("x", {.count_only = true}, call_);
    if (!now.ok()) return now.status();
    return turn_.held() ? expect(now->header, revision_) : turn_lost();
  }

  Status open(const client::CallOptions& call) override { return source_.alarm_activate(kMovedToEtcd, call).status(); }

 private:
  // With --from and --to swapped, the cluster in use would lose leases and users.
  Status check_source() {
    Status failure;
    for (const std::string& endpoint : source_.endpoints()) {
      const auto status = source_.status(endpoint, call_);
      failure = status.status();
      if (!status.ok()) continue;
      if (std::ranges::count(status->errors, server::errors::following().text()) > 0)
        return {Code::kFailedPrecondition, "the source itself follows another cluster: are --from and --to swapped?"};
      const auto from_kvd = is_kvd(source_, call_);
      if (!from_kvd.ok() || *from_kvd) return from_kvd.status();
      return {Code::kFailedPrecondition,
              "--to-etcd needs the members of kvd as its source, not etcd or a proxy: are --from and --to swapped?"};
    }
    return failure;
  }

  Status grant(int64_t lease, std::chrono::seconds ttl) {
    return persist([&] {
      const Status granted = etcd_.lease_grant(ttl, lease, call_).status();
      return granted.text().ends_with("lease already exists") ? Status() : granted;
    });
  }

  static Status expect(const client::ResponseHeader& header, int64_t revision) {
    if (header.revision == revision) return {};
    return not_a_copy("it is at revision " + std::to_string(header.revision) + " instead of " +
                      std::to_string(revision));
  }

  Status send(const EtcdRevision& plan, int64_t revision) {
    if (plan.revoked_lease != 0) {
      const auto revoked = etcd_.lease_revoke(plan.revoked_lease, call_);
      if (revoked.ok()) return expect(revoked->header, revision);
      if (revoked.status().code() != Code::kNotFound) return revoked.status();
    } else {
      const auto answer = etcd_.commit(plan.txn, call_);
      if (!answer.ok()) return answer.status();
      if (answer->succeeded) return expect(answer->header, revision);
    }
    return {Code::kAborted, "the destination did not take revision " + std::to_string(revision)};
  }

  // Tries again while etcd has no leader, or restarts.
  template <typename Attempt>
  Status persist(const Attempt& attempt) {
    const auto give_up = std::chrono::steady_clock::now() + kDownMax;
    while (turn_.held()) {
      Status status = attempt();
      if (!may_pass(status) || std::chrono::steady_clock::now() > give_up) return status;
      std::this_thread::sleep_for(kPause);
    }
    return turn_lost();
  }

  Client& source_;
  Client& etcd_;
  const bool cuts_over_;
  const client::CallOptions call_;
  std::optional<LeaseKeeper> keeper_;
  LeaseLock wanted_{etcd_, kWantedLease};
  LeaseLock turn_{etcd_, kTurnLease};
  bool had_turn_ = false;  // at the last call: a turn that was lost since then must be reported
  std::chrono::steady_clock::time_point asked_{};
  int64_t revision_ = 0;
};

}  // namespace

std::unique_ptr<Destination> restored_etcd(Client& source, Client& destination, bool cuts_over,
                                           client::CallOptions call) {
  return std::make_unique<RestoredEtcd>(source, destination, cuts_over, std::move(call));
}

}  // namespace kv::kvctl
