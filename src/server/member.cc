// How a member is put together and stopped, and its worker. member_start.cc starts it.
#include "server/member.h"

#include <algorithm>
#include <condition_variable>
#include <random>

#include "base/log.h"
#include "base/metrics.h"
#include "base/system/file_limit.h"
#include "base/system/files.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/first_members.h"
#include "server/data/backup_checkpoint.h"
#include "server/data/data_directory.h"
#include "server/local_member.h"
#include "server/members/identity.h"
#include "server/members/removal.h"

namespace kv::server {
namespace {

constexpr int64_t kWatchdogMs = 500;  // between its looks

int pipeline_threads(const MemberOptions& options) {
  if (options.pipeline_threads != 0) return options.pipeline_threads;
  return std::thread::hardware_concurrency() >= 4 ? 3 : 1;
}

// Several threads may fail at once, for example on the same disk. Only the first one reports it. The others wait until
// that call returns, which may be never. Anything that they did after a failure could end the process in another way
// than its owner intends.
std::function<void(Status)> first_of_all(std::function<void(Status)> failed) {
  struct Once {
    std::mutex mutex;
    bool told = false;  // guarded by mutex
  };
  return [failed = std::move(failed), once = std::make_shared<Once>()](Status status) {
    const std::lock_guard lock(once->mutex);
    if (!std::exchange(once->told, true)) failed(std::move(status));
  };
}

}  // namespace

uint64_t random_number() {
  std::random_device device;
  return static_cast<uint64_t>(device()) << 32 | device();
}

Result<std::unique_ptr<Member>> Member::start(const MemberOptions& options, std::function<void(Status)> failed) {
  auto member = std::make_unique<LocalMember>(options, std::move(failed));
  KV_RETURN_IF_ERROR(member->open());
  return std::unique_ptr<Member>(std::move(member));
}

LocalMember::LocalMember(const MemberOptions& options, std::function<void(Status)> failed)
    : options_(options),
      failed_(first_of_all(std::move(failed))),
      auto_compaction_(options.auto_compaction, now_ms()),
      space_({.quota_bytes = options.quota_bytes, .min_free_bytes = options.min_free_bytes}, space_ports()),
      calls_(options.max_pending_calls, options.max_pending_bytes, random_number()),
      peer_calls_(peer_call_ports(), random_number()),
      leases_(lease_options(options), options.max_leases),
      peer_table_(peer_table_ports()),
      leaderless_(3 * options.election_timeout_ms),
      garbage_(options.quota_bytes, garbage_ports()),
      defragmenter_([this](std::atomic<bool>& cancel) {
        return garbage_.defragment(cancel, [&] { return defragment_state(cancel); });
      }),
      backups_({.directory = backup_directory(options.data_dir),
                .storage_version = std::string(kClusterVersion),
                .streams_max = options.max_backups,
                .extra_bytes_max = options.max_bound_bytes},
               [this](const std::string& path) { return checkpoint_for_backup(*store_, path, cluster_id_, id_); }),
      stats_(Clock::system().wall_ms(), now_ms()),
      passwords_(options.bcrypt_cost),
      long_reads_(1 + std::clamp(std::thread::hardware_concurrency() / 2, 2U, 4U), options.spare_read_threads),
      slow_calls_(options.slow_call_ms),
      corruption_(corruption_options(options)) {}

void LocalMember::stop(int64_t grace_ms) {
  if (stopped_.exchange(true)) return;
  if (engine_ && grace_ms > 0) hand_over_leadership(grace_ms);
  metrics_.reset();
  if (first_start_) first_start_->stop();
  watchdog_ = {};
  warmer_ = {};
  heavy_work_.close();
  defragmenter_.stop();
  scheduled_backups_.stop();
  backups_.stop();
  passwords_.stop();
  read_threads_.stop(errors::stopped());
  if (engine_) engine_->stop();
  leases_.stop();
  if (changes_) changes_->stop();
  peer_calls_.close();
  if (snapshot_receiver_) snapshot_receiver_->stop();
  if (snapshot_sender_) snapshot_sender_->stop();
  corruption_.stop();
  damage_.stop();
  if (watch_parts_.hub) watch_parts_.hub->stop(errors::stopped());
  calls_.close(errors::stopped());
  if (worker_.joinable()) worker_.join();
  clean_up_turns_.applied(UINT64_MAX);  // those that wait use the member, and learn now that it has stopped
  transfers_.close();
  transport_.reset();
  if (!store_) return;
  store_->stop_housekeeping();  // physical compactions are answered while their front ends still exist
  if (const Status flushed = store_->flush(); !flushed.ok())
    log_warning("failed to flush the state; the next start will replay more of the log", {{"error", flushed.text()}});
}

void LocalMember::fail(Status status) {
  log_error("stopping this member", {{"error", status.text()}});
  calls_.close(errors::stopped());
  failed_(std::move(status));
}

void LocalMember::catch_up() {
  if (is_ready_) return;
  Engine::ReadReady ready = [this](const Status& status) {
    if (status.ok()) become_ready();  // otherwise the worker asks again
  };
  (void)engine_->read(ready);
}

void LocalMember::become_ready() {
  catch_up_.confirmed();
  if (!is_ready_.exchange(true)) (void)heavy_work_.push([this] { catch_up_.record(); });
}

void LocalMember::make_engine(const raft::Configuration& configuration, bool takes_part) {
  EngineOptions engine;
  engine.takes_part = takes_part;
  engine.core.id = raft::NodeId(id_);
  engine.core.heartbeat_ticks = 1;
  engine.core.election_ticks =
      static_cast<uint32_t>(std::max<int64_t>(2, options_.election_timeout_ms / options_.heartbeat_interval_ms));
  engine.core.pre_vote = options_.pre_vote;
  engine.core.seed = random_number();
  engine.initial.hard_state = log_->hard_state();
  engine.initial.configuration = configuration;
  engine.initial.applied = raft::Index(store_->applied_index());
  engine.log_bytes = log_->loaded_bytes();
  engine.tick_ms = options_.heartbeat_interval_ms;
  engine.pipeline_threads = pipeline_threads(options_);
  engine.request_timeout_ms = request_timeout_ms();
  engine.max_bytes_under_way = options_.max_bytes_under_way;
  // It must fit into the transport's queue. After a dropped message, all of it would be sent again.
  engine.core.max_inflight_bytes =
      std::min(options_.max_bytes_sent_ahead, raft::Transport::Options().max_queued_bytes / 4 * 3);
  // A member that lags reads this much from its log at once.
  engine.core.max_committed_bytes = std::min(engine.core.max_committed_bytes, options_.max_bytes_under_way);
  // Writes that time out leave the window, but stay in the log.
  engine.core.max_uncommitted_bytes = 8 * options_.max_bytes_under_way;
  engine.core.max_cached_bytes = options_.log_cache_bytes;
  engine.truncation.snapshot_count = options_.snapshot_count;
  engine.truncation.catchup_entries = options_.snapshot_catchup_entries;
  // Deletions and other writes that cost no space still fill the log. It must not fill a small disk.
  for (const auto& disk : {disk_room(options_.data_dir), disk_room(options_.data_dir + "/log")}) {
    if (!disk || disk->total_bytes == 0) continue;
    engine.truncation.max_bytes = std::min(engine.truncation.max_bytes, disk->total_bytes / 40);
    engine.truncation.catchup_bytes = engine.truncation.max_bytes / 2;
    // The disk may be large, and nearly full of other files.
    const uint64_t spare = std::max(disk->free_bytes / 4, engine.truncation.max_bytes);
    engine.truncation.held_bytes = std::min({engine.truncation.held_bytes, disk->total_bytes / 10, spare});
    // A follower that was late writes all of this at once.
    engine.core.max_inflight_bytes = std::min<uint64_t>(engine.core.max_inflight_bytes, disk->total_bytes / 40);
    // All that waits is written before any of it can be cut.
    calls_.limit_bytes(std::max<size_t>(disk->total_bytes / 40, 4 * options_.max_request_bytes));
  }
  // Each table of the log is an open file.
  engine.truncation.held_bytes = std::clamp<uint64_t>(files_kept_from_clients() / 3 * log_memtable_bytes_,
                                                      engine.truncation.catchup_bytes, engine.truncation.held_bytes);
  // What is held back for a slow follower, and the writes that all members have under way.
  const uint64_t under_way = std::min<uint64_t>(8 * options_.max_request_bytes, engine.truncation.held_bytes);
  log_headroom_bytes_ = engine.truncation.held_bytes + std::max(engine.truncation.max_bytes, under_way);

  Engine::Ports ports;
  ports.log = log_.get();
  ports.applier = applier_.get();
  ports.calls = &calls_;
  ports.clock = &Clock::system();
  ports.send = [this](std::vector<raft::Message> messages) { transport_->send(std::move(messages)); };
  ports.forwards_to = [this](raft::NodeId leader) { return transport_->forwards_to(leader); };
  ports.failed = [this](Status status) { fail(std::move(status)); };
  ports.soft_state_changed = [this](raft::SoftState soft, raft::Term term) { on_soft_state(soft, term); };
  ports.fetch_snapshot = [this](const raft::SnapshotMeta& offered, raft::NodeId from) {
    offered_index_ = offered.index.value();
    snapshot_receiver_->fetch(offered, from);
  };
  ports.snapshot_installed = [this](const raft::SnapshotMeta&) {
    changes_->state_replaced();
    defragmenter_.state_replaced();
    garbage_.state_replaced();
    (void)heavy_work_.push([this] {
      members_changed();
      introduce_until_known();
    });
  };
  ports.snapshots_need_after = [this] {
    const auto sent = snapshot_sender_->needed_after(), archived = scheduled_backups_.needed_after();
    return !sent || (archived && *archived < *sent) ? archived : sent;
  };
  ports.flush_state = [this] { flush_soon(); };
  engine_ = std::make_unique<Engine>(engine, std::move(ports), term_);
}

PeerCalls::Ports LocalMember::peer_call_ports() {
  PeerCalls::Ports ports;
  ports.send = [this](raft::NodeId to, std::string bytes) { return transport_->send_payload(to, std::move(bytes)); };
  ports.serve = [this](raft::NodeId from, kvdpb::PeerRequest&& request, int64_t expires_ms, PeerCalls::Reply reply) {
    // Any host can say hello.
    if (!store_->record(member_record(from.value()))) {
      kvdpb::PeerResponse refused;
      refused.set_code(static_cast<int32_t>(Code::kPermissionDenied));
      refused.set_text("member " + hex_id(from.value()) + " is not known here");
      refused.set_ask_again(true);
      return reply(std::move(refused));
    }
    if (request.has_snapshot_open() || request.has_snapshot_read() || request.has_snapshot_close()) {
      return snapshot_sender_->serve(from, std::move(request), std::move(reply));
    }
    if (request.has_membership())
      return changes_->serve(std::move(*request.mutable_membership()), expires_ms, std::move(reply));
    if (request.has_state_hash()) return corruption_.serve(request.state_hash(), std::move(reply));
    if (request.has_catch_up()) return answer_when_caught_up(from, request.catch_up().for_quorum(), std::move(reply));
    if (request.has_status()) {
      kvdpb::PeerResponse response;
      *response.mutable_status() = own_status();
      return reply(std::move(response));
    }
    if (request.has_rights_check()) reply = with_rights_check(request, std::move(reply));
    leases_.serve(std::move(request), expires_ms, std::move(reply));
  };
  ports.clock = &Clock::system();
  return ports;
}

void LocalMember::start_snapshots() {
  snapshot_sender_ =
      std::make_unique<SnapshotSender>(snapshot_paths_, *store_, Clock::system(), SnapshotSender::Options());
  SnapshotReceiver::Options receiver{.min_free_bytes = options_.min_free_bytes};
  receiver.window.most_bytes = static_cast<uint32_t>(
      std::clamp<size_t>(options_.max_bytes_under_way / 2, receiver.window.piece_bytes, receiver.window.most_bytes));
  snapshot_receiver_ = std::make_unique<SnapshotReceiver>(snapshot_paths_, receiver);
  SnapshotReceiver::Ports ports;
  ports.peers = &peer_calls_;
  ports.store = store_.get();
  ports.clock = &Clock::system();
  ports.leader = [this] { return engine_->soft_state().leader; };
  ports.fetched = [this](Result<FetchedState> state) { engine_->snapshot_fetched(std::move(state)); };
  snapshot_receiver_->start(std::move(ports));
}

void LocalMember::flush_soon() {
  if (flushing_.exchange(true)) return;
  const bool queued = heavy_work_.push([this] {
    if (const Status flushed = store_->flush(); !flushed.ok()) {
      log_warning("failed to flush the state; keeping the log until it succeeds", {{"error", flushed.text()}});
    }
    flushing_.store(false);
  });
  if (!queued) flushing_.store(false);
}

void LocalMember::on_soft_state(raft::SoftState soft, raft::Term term) {
  static Counter& changes =
      Metrics::global().counter("etcd_server_leader_changes_seen_total", "The number of leader changes seen.");
  leases_.soft_state_changed(soft, term);
  changes_->soft_state_changed(soft, term);
  peer_calls_.leader_is(soft.leader);
  stats_.leader_is(soft.leader.value(), Clock::system().wall_ms(), now_ms());
  leaderless_.leader_known(static_cast<bool>(soft.leader), now_ms());
  if (soft.leader) {
    has_had_leader_ = true;
    // A change of role under the same leader does not count.
    if (const uint64_t last = std::exchange(last_leader_, soft.leader.value()); last != soft.leader.value()) {
      changes.add();
      if (last != 0) calls_.leader_lost();
      if (std::pair(soft.leader, term) == lost_leader_) {
        // Long enough for entries that reached the leader's log to be applied here.
        calls_.leader_returned(now_ms() + 2 * options_.election_timeout_ms);
      } else {
        calls_.leader_found();
      }
    }
    log_info(soft.role == raft::Role::kLeader ? "became the leader" : "following a leader",
             {{"name", soft.leader.value() == id_ ? options_.name : peer_table_.name_of(soft.leader.value())},
              {"leader", hex_id(soft.leader.value())},
              {"term", term.value()},
              {"role", raft::role_name(soft.role)}});
    transfers_.leader_is(soft.leader.value());
    transport_->follow(soft.leader, term);
    introduce_myself();
    catch_up();
  } else {
    const uint64_t last = std::exchange(last_leader_, 0);
    if (last != 0) {
      lost_leader_ = {raft::NodeId(last), term};
      calls_.leader_lost();
    }
    // Every member begins without a leader.
    const bool begins = last == 0 && !lost_leader_.first;
    log_write(begins ? LogLevel::kInfo : LogLevel::kWarning, begins ? "no leader yet" : "no leader",
              {{"term", term.value()}, {"role", raft::role_name(soft.role)}});
  }
}

Status LocalMember::require_leader(const CallContext& call) const {
  if (!call.has_leader) return {};
  const bool is_starting = !has_had_leader_;  // read first: the leader may become known meanwhile
  if (expects_leader() && !is_stalled_) return {};
  return is_starting && call.is_of_go_client() ? errors::no_leader_yet() : errors::no_leader();
}

void LocalMember::read_for(CallContext& call, Engine::ReadReady next) {
  if (Status refused = require_leader(call); !refused.ok()) return next(std::move(refused));
  engine_->read_for(call, std::move(next), /*must_wait=*/store_->shows_part_of_commit());
}

void LocalMember::fill(ResponseHeader* header) const {
  header->set_cluster_id(cluster_id_);
  header->set_member_id(id_);
  header->set_raft_term(term_.load(std::memory_order_relaxed));
  if (header->revision() == 0) header->set_revision(store_->revision().value());
}

void LocalMember::look_at_versions_of_peers() {
  const std::vector<raft::PeerStats> peers = transport_->stats();
  const std::vector<etcdserverpb::Member> all = members(*store_);  // empty while this member joins
  const auto is_new = [&](const etcdserverpb::Member& member) {
    return member.id() == id_ || std::any_of(peers.begin(), peers.end(), [&](const raft::PeerStats& peer) {
             return peer.id.value() == member.id() && peer.reads_state_format_2;
           });
  };
  may_raise_format_ = !options_.keep_data_format && !all.empty() && std::all_of(all.begin(), all.end(), is_new);
}

// A long write holds up all members alike. So the time counts only once the leader is past it, or without another
// leader any peer. A leader whose engine hangs with its disk still takes itself for the leader.
int64_t LocalMember::applying_stands_since_ms(raft::NodeId leader) {
  const uint64_t applied = engine_->applied_index();
  const uint64_t due = std::max(engine_->commit_index(), offered_index_.load());
  const bool stands = std::exchange(seen_applied_, applied) == applied && applied < due;
  if (!stands) return kept_up_ms_ = now_ms();
  const bool follows = leader && leader.value() != id_;
  for (const raft::PeerStats& peer : transport_->stats()) {
    if (follows ? peer.id != leader : !peer.connected) continue;
    peer_calls_.ask_status(peer.id, now_ms() + 2 * options_.election_timeout_ms,
                           [this](const Status& asked, const kvdpb::PeerResponse& answer) {
                             if (!asked.ok()) return;
                             others_applied_ = std::max(others_applied_.load(), answer.status().raftappliedindex());
                             others_term_ = std::max(others_term_.load(), answer.status().raftterm());
                           });
  }
  return others_applied_ > applied ? kept_up_ms_ : kept_up_ms_ = now_ms();
}

// An engine that hangs with its disk does not learn of a new leader.
bool LocalMember::confirms_that_it_leads(raft::NodeId leader) {
  const int64_t patience_ms = 2 * options_.election_timeout_ms;
  if (!leader || leader.value() == id_) return false;
  peer_calls_.ask_status(leader, now_ms() + patience_ms,
                         [this, leader](const Status& asked, const kvdpb::PeerResponse& answer) {
                           if (asked.ok() && answer.status().leader() == leader.value())
                             leader_confirmed_ms_ = now_ms();
                         });
  return now_ms() - leader_confirmed_ms_ <= std::max<int64_t>(patience_ms, 4 * kWatchdogMs);
}

void LocalMember::look_for_stall() {
  const int64_t now = now_ms(), patience_ms = std::max<int64_t>(5000, 3 * options_.election_timeout_ms);
  // Only the member that a client asks does the reads of its transaction, and they may take seconds.
  const int64_t apply_patience_ms = 6 * patience_ms;
  const raft::NodeId known(leader());
  if (!known || known.value() == id_) reached_leader_ms_ = now;
  for (const raft::PeerStats& peer : transport_->stats()) {
    if (peer.id != known || transport_->forwards_to(known) == raft::Forwards::kLost) continue;
    reached_leader_ms_ = std::max(reached_leader_ms_, now - peer.unacknowledged_ms);
  }
  const int64_t applies_ms = now - applying_stands_since_ms(known);
  // An engine that runs learns of a new term at once, however long applying takes.
  const bool misses_a_term = applies_ms > kWatchdogMs && others_term_ > term_;
  const bool disk_hangs =
      now - engine_->writes_since_ms().value_or(now) > patience_ms || applies_ms > apply_patience_ms || misses_a_term;
  const bool is_stalled = has_other_voters_ && (disk_hangs || now - reached_leader_ms_ > patience_ms);
  const bool was_stalled = is_stalled_.exchange(is_stalled);
  if (!is_stalled) leader_confirmed_ms_ = now;
  is_cut_off_ = is_stalled && (now - reached_leader_ms_ > patience_ms || !confirms_that_it_leads(known));
  if (is_stalled) is_cut_off_ ? leaderless_.tell_all() : leaderless_.tell_log_stands_still();
  if (is_stalled && !was_stalled)
    log_warning("this member falls behind: clients that ask for a leader are sent away",
                {{"reason", !disk_hangs                      ? "it can't connect to the leader"
                            : offered_index_ > seen_applied_ ? "it still waits for a snapshot"
                                                             : "writing or applying the log does not end"}});
}

void LocalMember::watch_the_time(const std::stop_token& stop) {
  name_this_thread("kvd-watchdog");
  std::mutex mutex;
  std::unique_lock lock(mutex);
  std::condition_variable_any never;
  while (
      !never.wait_for(lock, stop, std::chrono::milliseconds(kWatchdogMs), [&stop] { return stop.stop_requested(); })) {
    transfers_.expire(now_ms());
    peer_calls_.expire();
    leaderless_.expire(now_ms());
    ignores_a_peer_ = std::ranges::any_of(transport_->stats(), &raft::PeerStats::has_other_history);
    look_after_applying();
    look_for_stall();
  }
}

void LocalMember::work() {
  name_this_thread("kvd-worker");
  std::vector<absl::AnyInvocable<void()>> jobs;
  // Checks for an introduction that was lost on its way, and for history that is old enough to compact.
  const auto next_look = [this] {
    const int64_t wait_ms = std::min<int64_t>(500, std::max<int64_t>(1, auto_compaction_.next_ms() - now_ms()));
    return std::chrono::steady_clock::now() + std::chrono::milliseconds(wait_ms);
  };
  while (heavy_work_.take_all(jobs, next_look())) {
    for (auto& job : jobs) job();
    compact_when_due();
    if (snapshot_sender_->needed_after()) snapshot_sender_->expire();
    look_after_space();
    look_after_long_keys();
    look_after_damage();
    look_after_log_files();
    look_after_quorum();
    look_at_clock();
    stats_.sample(transport_->stats(), now_ms());
    look_at_versions_of_peers();
    peer_table_.expire(now_ms());
    peer_hosts_.save(transport_->origins());
    stop_if_gone_back();
    stop_if_removed();
    if (jobs.empty() && leader() != 0) introduce_until_known();
    if (leader() != 0) catch_up();
  }
  for (auto& job : jobs) job();
}

}  // namespace kv::server
