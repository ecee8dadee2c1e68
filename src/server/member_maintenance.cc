// An operator's calls to one member.
#include <algorithm>
#include <condition_variable>
#include <mutex>

#include "base/log.h"
#include "server/data/backup_checkpoint.h"
#include "server/data/data_directory.h"
#include "server/guards/maintenance_metrics.h"
#include "server/local_member.h"

namespace kv::server {

void LocalMember::move_leader(CallPtr, std::unique_ptr<MoveLeaderRequest> request, Done<MoveLeaderResponse> done) {
  const uint64_t target = request->targetid();
  if (leader() != id_) return done(errors::not_leader(), {});
  const auto known = members(*store_);
  const auto found = std::find_if(known.begin(), known.end(), [&](const auto& m) { return m.id() == target; });
  if (found == known.end() || found->islearner()) return done(errors::bad_transferee(), {});
  if (target == id_) {
    MoveLeaderResponse response;
    fill(response.mutable_header());
    return done(Status(), std::move(response));
  }
  transfers_.wait_for(target, now_ms() + 2 * options_.election_timeout_ms,
                      [this, done = std::move(done)](Status status) mutable {
                        MoveLeaderResponse response;
                        fill(response.mutable_header());
                        done(std::move(status), std::move(response));
                      });
  engine_->run([target](raft::Core& core) { core.transfer_leadership(raft::NodeId(target)); });
}

MemberStats LocalMember::stats() const {
  MemberStats stats = stats_.read(transport_->stats(), now_ms());
  stats.name = options_.name;
  stats.leads = engine_->soft_state().role == raft::Role::kLeader;
  return stats;
}

void LocalMember::check_health(bool serializable, std::stop_token stop, std::function<void(Status)> done) {
  if (serializable) {
    if (Status refused = check_readable(/*from_own_state=*/true); !refused.ok()) return done(std::move(refused));
    RangeRequest request;
    request.set_key(std::string(1, '\0'));
    request.set_keys_only(true);
    RangeResponse response;
    // A slow disk is not a reason to restart a member. etcd's check does not reach the disk either.
    const auto [status, needed] = store::read_with(Effort::kMemory, [&] { return store_->range(request, &response); });
    return done(needed ? Status() : status);
  }
  if (!expects_leader()) return done(errors::no_leader());
  health_reads_.add(std::move(done), std::move(stop));
}

void LocalMember::read_for_health(const SharedReads::Done& done) {
  Engine::ReadReady ready = [done](const Status& status) { done(status); };
  if (const Status refused = engine_->probe(ready); !refused.ok()) done(refused);
}

std::string LocalMember::why_no_leader() const {
  std::set<uint64_t> reached{id_};
  for (const raft::PeerStats& peer : transport_->stats())
    if (peer.connected && !peer.silent) reached.insert(peer.id.value());
  return quorum_report_.text(members(*store_), reached) +
         (ignores_a_peer_ ? "; some members run, but have another history: see \"Two histories\" in docs/runbook.md"
                          : "");
}

void LocalMember::look_after_quorum() {
  if (leader() != 0 || stopped_ || corruption_.checks_at_start()) return quorum_report_.clear();
  quorum_report_.heard(id_, engine_->commit_index());
  for (const raft::PeerStats& peer : transport_->stats()) {
    if (!peer.connected) continue;
    ask_status(peer.id.value(), [this, id = peer.id.value()](Status status, StatusResponse&& response) {
      if (status.ok()) quorum_report_.heard(id, response.raftindex());
    });
  }
  if (const std::string why = why_no_leader(); quorum_report_.due(why, now_ms(), 2 * options_.election_timeout_ms))
    log_warning("waiting for a majority", {{"reason", why}, {"members", listed(members(*store_))}});
}

void LocalMember::look_at_clock() {
  constexpr int64_t kJumpMs = 2000;
  const int64_t before_ms = now_ms();
  const int64_t offset_ms = Clock::system().wall_ms() - before_ms;
  // The thread was held up between the two readings.
  if (now_ms() - before_ms > kJumpMs / 4) return;
  const int64_t jump_ms = offset_ms - std::exchange(clock_offset_ms_, offset_ms).value_or(offset_ms);
  if (std::abs(jump_ms) >= kJumpMs)
    log_warning("the clock has jumped: this affects the times of changes and backups, but not leases",
                {{"by_ms", jump_ms}});
}

Status LocalMember::start_scheduled_backups() {
  const auto leads_in = [this]() -> uint64_t {
    const uint64_t term = store_->applied_term();
    return engine_->soft_state().role == raft::Role::kLeader && term == term_ ? term : 0;
  };
  const auto propose_in = [this](uint64_t term, std::string batch) {
    engine_->run([term, data = std::make_shared<const std::string>(std::move(batch))](raft::Core& core) {
      if (core.is_leader() && core.term().value() == term) (void)core.propose(data);
    });
  };
  // When archiving stops, the raft log is held back for it, and grows.
  const auto has_room_for_log = [this](uint64_t device, size_t bytes) {
    return options_.spare_room->take(device, bytes, log_headroom_bytes_);
  };
  return scheduled_backups_.start(
      options_.backups,
      {.leads_in = leads_in,
       .commit_index = [this] { return engine_->commit_index(); },
       .propose = propose_in,
       .check_state = [this] { return alarms_.refuses_reads(); },
       .checkpoint = [this](const std::string& path) { return checkpoint_for_backup(*store_, path, cluster_id_, id_); },
       .has_room_for_log = has_room_for_log,
       .directory = backup_directory(options_.data_dir),
       .cluster_id = cluster_id_,
       .leaves_timeline = options_.force_new_cluster,
       .state = store_.get(),
       .log = log_.get(),
       .clock = &Clock::system()});
}

// Raft takes a member that has just stopped for active, until an election timeout or two have passed.
raft::NodeId LocalMember::successor(const raft::CoreStatus& status) const {
  const std::set<uint64_t> connected = connected_peers();
  return status.successor(
      [&](raft::NodeId id) { return !connected.contains(id.value()) || alarms_.raised(id.value(), kDiskShort); });
}

void LocalMember::yield_leadership() {
  if (leader() != id_) return;
  engine_->run([this](raft::Core& core) {
    const raft::CoreStatus status = core.status();
    const raft::NodeId to = successor(status);
    if (!to || status.transferee) return;
    log_info("transferring leadership", {{"to", hex_id(to.value())}, {"reason", "the disk is nearly full"}});
    core.transfer_leadership(to);
  });
}

void LocalMember::hand_over_leadership(int64_t grace_ms) {
  if (leader() != id_) return;
  // Shared with a callback that may outlive the wait.
  struct Wait {
    std::mutex mutex;
    std::condition_variable changed;
    bool over = false;
  };
  auto wait = std::make_shared<Wait>();
  const auto finish = [wait] {
    const std::lock_guard lock(wait->mutex);
    wait->over = true;
    wait->changed.notify_all();
  };
  engine_->run([this, finish, grace_ms](raft::Core& core) {
    const raft::NodeId to = successor(core.status());
    if (!to) return finish();
    log_info("transferring leadership", {{"to", hex_id(to.value())}});
    transfers_.wait_for_change(id_, now_ms() + grace_ms, [finish](Status) { finish(); });
    core.transfer_leadership(to);
  });
  std::unique_lock lock(wait->mutex);
  wait->changed.wait_for(lock, std::chrono::milliseconds(grace_ms), [&] { return wait->over; });
}

void LocalMember::defragment(CallPtr, std::unique_ptr<DefragmentRequest>, Done<DefragmentResponse> done) {
  auto shared = std::make_shared<Done<DefragmentResponse>>(std::move(done));
  // etcd fills no header here.
  defragmenter_.run([shared](Status status) { (*shared)(std::move(status), {}); });
}

Status LocalMember::defragment_state(std::atomic<bool>& cancel) {
  // A failed write would end the process, which may have the last copy of the data.
  if (has_lost_log_) return errors::deleted_log();
  const MaintenanceMetrics& metrics = maintenance_metrics();
  const uint64_t bytes_before = store_->stats().bytes_on_disk;
  const int64_t since_ms = now_ms();
  log_info("defragmentation started", {{"bytes", bytes_before}});
  metrics.defragment_inflight.set(1);
  Status status = store_->defragment(cancel);
  metrics.defragment_inflight.set(0);
  const int64_t took_ms = now_ms() - since_ms;
  if (status.ok()) {
    metrics.defragment_seconds.observe(static_cast<double>(took_ms) / 1000);
    log_info("defragmentation finished",
             {{"bytes_before", bytes_before}, {"bytes_after", store_->stats().bytes_on_disk}, {"took_ms", took_ms}});
  } else {
    log_warning("defragmentation failed", {{"took_ms", took_ms}, {"error", status.text()}});
  }
  return status;
}

void LocalMember::snapshot(CallPtr call, std::unique_ptr<SnapshotRequest>,
                           std::shared_ptr<Sink<SnapshotResponse>> sink) {
  if (Status refused = require_leader(*call); !refused.ok()) return sink->finish(std::move(refused));
  constexpr size_t kCopiesOfBounds = 3;  // while RocksDB opens a database
  backups_.serve(std::move(call), std::move(sink), kCopiesOfBounds * store_->stats().bound_bytes);
}

}  // namespace kv::server
