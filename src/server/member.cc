// How a member is put together, started and stopped, and its worker.
#include "server/member.h"

#include <algorithm>
#include <condition_variable>
#include <random>

#include "base/disk/page_cache.h"
#include "base/log.h"
#include "base/metrics.h"
#include "base/system/file_limit.h"
#include "base/system/files.h"
#include "base/system/machine_memory.h"
#include "base/utf8.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/first_members.h"
#include "server/cluster/unused_flags.h"
#include "server/data/backup_checkpoint.h"
#include "server/data/data_directory.h"
#include "server/data/etcd_data.h"
#include "server/data/known_commit.h"
#include "server/local_member.h"
#include "server/members/identity.h"
#include "server/members/removal.h"
#include "store/files/store_metrics.h"
#include "store/files/watched_files.h"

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

Status LocalMember::open() {
  if (!is_utf8(options_.name)) return {Code::kInvalidArgument, "--name is not UTF-8"};
  if (!std::ranges::all_of(options_.advertise_client_urls, is_utf8))
    return {Code::kInvalidArgument, "--advertise-client-urls is not UTF-8"};
  KV_RETURN_IF_ERROR(check_data_directory(options_.data_dir, options_.own_paths));
  KV_RETURN_IF_ERROR(check_no_log_of_etcd(options_.data_dir, options_.log_dir));
  if (others_may_write(options_.data_dir))
    log_warning("other users can delete this member's data: set the mode of its directory to 0700",
                {{"data_dir", options_.data_dir}});
  KV_RETURN_IF_ERROR(make_private_directory(options_.data_dir));
  const bool takes_over = is_etcd_data(options_.data_dir);
  if (takes_over) KV_RETURN_IF_ERROR(take_over_etcd_data(options_.data_dir, options_.log_dir));
  KV_RETURN_IF_ERROR(place_log(options_.data_dir, options_.log_dir));
  warn_of_log_dir(options_.data_dir, options_.log_dir);
  KV_RETURN_IF_ERROR(resume_after_takeover(options_.data_dir));
  // Asked again, because a read error looks like "no". With a new log, etcd's data would be ignored for good.
  if (may_be_etcd_data(options_.data_dir))
    return {Code::kUnavailable, "etcd's data in " + options_.data_dir + " could not be read: start again"};
  raft::LogStore::Options log_options;
  log_options.path = options_.data_dir + "/log";
  log_options.sync = !options_.unsafe_no_fsync;
  // The core keeps the newest entries too (log_cache_bytes), and asks for older ones only.
  log_options.cache_bytes = std::min<size_t>(8 << 20, options_.log_cache_bytes);
  const auto log_disk = disk_room(log_options.path);  // a new log is not there yet
  log_memtable_bytes_ =
      log_memtable_for(log_disk ? log_disk : disk_room(options_.data_dir), options_.log_memtable_bytes);
  log_options.memtable_bytes = log_memtable_bytes_;
  const auto disk_failed = [this](Status status) {
    if (!stopped_) failed_(std::move(status));
  };
  log_options.file_system = store::watch_files(rocksdb::FileSystem::Default(), log_options.path,
                                               "the raft log in " + log_options.path, disk_failed);
  log_options.on_unreadable = failed_;
  auto log = raft::LogStore::open(log_options);
  if (!log.ok()) return log.status();
  log_ = std::move(*log);
  KV_RETURN_IF_ERROR(check_no_restore(options_.data_dir));
  if (const auto removal = removal_note(options_.data_dir); removal && !options_.force_new_cluster) return *removal;
  auto bootstrap = identify(*log_, options_);
  if (!bootstrap.ok()) return bootstrap.status();
  id_ = bootstrap->member_id();
  cluster_id_ = bootstrap->cluster_id();
  // At once: if this start is refused, the next one would take the log for one of an older version.
  if (takes_over) KV_RETURN_IF_ERROR(load_incarnations(*log_, raft::NodeId(id_), random_number()).status());
  const auto has_seen = has_seen_cluster(*log_, cluster_id_);
  if (!has_seen.ok()) return has_seen.status();
  has_seen_cluster_ = *has_seen;
  const auto is_restored = is_just_restored(*log_);
  if (!is_restored.ok()) return is_restored.status();
  if (const std::string state = current_state(options_.data_dir); *is_restored && state != snapshot_paths_.state())
    return {Code::kFailedPrecondition,
            state + " is from before the restore, and would replace its state: move it away"};
  KV_RETURN_IF_ERROR(recover_snapshots(snapshot_paths_, *log_));

  store::StoreOptions store_options;
  store_options.path = options_.data_dir + "/state";
  store_options.write_buffer_bytes = options_.write_buffer_bytes;
  store_options.saves_memory = options_.store_saves_memory;
  store_options.block_cache_bytes = options_.block_cache_bytes;
  // Several copies of a piece are in memory, and would take a process with a small budget to its limit.
  store_options.piece_bytes = std::clamp<size_t>(options_.write_buffer_bytes / 8, 256 << 10, store_options.piece_bytes);
  store_options.recent_bytes = options_.recent_bytes;
  store_options.head_cache_bytes = options_.head_cache_bytes;
  store_options.read_cache_bytes = options_.read_cache_bytes;
  store_options.max_unmerged_scan_bytes = options_.max_unmerged_scan_bytes;
  store_options.many_tables = 512;  // so an ordinary state is never rewritten for that
  store_options.pins_new_head_tables = options_.max_bound_bytes == SIZE_MAX;  // the memory of tables has no limit
  store_options.has_quota = options_.quota_bytes > 0;
  // A member needs half of its reserve to start. But a large reserve must not hold up the compaction that restores it.
  if (const auto disk = disk_room(options_.data_dir); disk && options_.min_free_bytes != 0)
    store_options.least_free_bytes = default_reserve_bytes(disk->total_bytes) / 2;
  store_options.may_raise_format = [this] { return may_raise_format_.load(); };
  store_options.compaction_batch = options_.compaction_batch;
  store_options.compaction_pause_ms = options_.compaction_pause_ms;
  store_options.disk_failed = disk_failed;
  KV_RETURN_IF_ERROR(check_log_continues_state(*log_, store_options.path));
  auto store = store::Store::open(store_options);
  if (!store.ok()) return store.status();
  store_ = std::move(*store);
  warmer_ = warm_page_cache(store_->table_paths(), machine_memory() / 4);
  auto configuration = prepare_state(*store_, *log_, *bootstrap);
  if (!configuration.ok()) return configuration.status();
  claim_log(options_.data_dir);
  begins_without_state_ = bootstrap->unproven() || bootstrap->members().empty();
  const auto committed = known_commit(*log_, *configuration, raft::Index(store_->applied_index()), raft::NodeId(id_));
  if (!committed.ok()) return committed.status();
  KV_RETURN_IF_ERROR(
      catch_up_.open(options_.data_dir, *log_, store_->applied_index(), *committed, bootstrap->members_size() == 1));
  // A restore can be repeated, so such a member may have forgotten its promises, like one on an empty disk.
  was_just_restored_ = *is_restored && !options_.force_new_cluster;
  const bool is_new = !log_->last_index() || was_just_restored_;
  const bool must_ask = bootstrap->unproven() || (was_just_restored_ && bootstrap->members_size() > 1);
  const bool founds_alone = is_new && bootstrap->members_size() == 1;
  if (!must_ask) KV_RETURN_IF_ERROR(founds_alone ? doubt_founding(*bootstrap) : resume_doubt(*bootstrap));
  if (log_->last_index()) {
    log_info("data directory read", {{"data_dir", options_.data_dir},
                                     {"revision", store_->revision().value()},
                                     {"entries_to_replay", log_->last_index() - raft::Index(store_->applied_index())}});
  } else {
    log_info("data directory is new", {{"data_dir", options_.data_dir}});
  }
  if (const auto unused = unused_flags(options_, *bootstrap, members(*store_))) {
    log_warning(unused->text,
                {{"data_dir", options_.data_dir}, {"in_use", unused->directory}, {"not_used", unused->flags}});
  }
  for (const etcdserverpb::Member& member : members(*store_)) {
    if (member.id() == id_ && !member.name().empty() && member.name() != options_.name)
      log_warning("renaming this member", {{"old_name", member.name()}, {"name", options_.name}});
  }
  auto authorizer = Authorizer::make(
      {options_.auth_token, options_.auth_token_ttl_ms, cluster_id_}, *store_, Clock::system(),
      [this](const CallContext& call, const std::function<void(const Status&)>& ready) {
        if (const Status refused = require_leader(call); !refused.ok()) return ready(refused);
        Engine::ReadReady confirmed = [ready](const Status& s) { ready(s); };
        if (const Status s = engine_->read(confirmed, Caller(call)); !s.ok()) ready(s);
      },
      [this](CallPtr call, std::string user, Secret password, Proved done) {
        prove(std::move(call), std::move(user), std::move(password), std::move(done));
      },
      [this](std::string_view user, std::string_view peer) {
        return login_limit_of(*store_->auth(), user)
            .may_try(user, peer, now_ms(), known_logins_.contains_address(user, peer));
      });
  if (!authorizer.ok()) return authorizer.status();
  authorizer_ = *std::move(authorizer);
  // The end of the log may be replaced by entries of a later term, whose tokens are new.
  authorizer_->tokens().ignore(
      [this, last = log_->last_index(), term = log_->term(log_->last_index())](uint64_t index) {
        return raft::Index(index) <= last && log_->term(raft::Index(index)) <= term;
      });

  alarms_.load(*store_, id_);
  auto answering =
      options_.force_new_cluster ? become_the_only_member(*configuration) : std::unique_ptr<raft::Transport>();
  if (!answering.ok()) return answering.status();
  KV_RETURN_IF_ERROR(find_forced_out(*configuration));
  KV_RETURN_IF_ERROR(refuse_older_copy(*configuration));

  store::WatchHubOptions watch_options;
  watch_options.chunk_bytes = options_.watch_chunk_bytes;
  watch_options.copies_max = options_.watch_copies_bytes;
  watch_options.large_bytes_max = options_.watch_large_bytes;
  watch_options.progress_interval_ms = options_.watch_progress_interval_ms;
  watch_options.lookup_time_max = std::chrono::milliseconds(50);
  watch_options.seed = random_number();
  watch_parts_.hub = std::make_shared<store::WatchHubThread>(store_->changes(), watch_options, Clock::system());
  watch_parts_.cluster_id = cluster_id_;
  watch_parts_.member_id = id_;
  // The term lives as long as the member, and so do the streams.
  watch_parts_.term = std::shared_ptr<const std::atomic<uint64_t>>(std::shared_ptr<void>(), &term_);
  watch_parts_.max_response_bytes = options_.max_request_bytes + kTransportOverheadBytes;
  watch_parts_.who = [this](const CallContext& call) { return authorizer_->who(call); };
  watch_parts_.permit = [this](const store::Identity& who, const std::string& key, const std::string& range_end) {
    return store_->auth_enabled() ? store_->auth()->permit_read(who, key, range_end) : Status();
  };
  watch_parts_.wait_for_state = [this](const CallContext& call, Engine::ReadReady ready) {
    if (trusts_own_state()) return ready(Status());
    if (Status refused = engine_->read(ready, Caller(call)); !refused.ok()) ready(std::move(refused));
  };
  store_->set_commit_listener(watch_parts_.hub.get());

  applier_ = std::make_unique<Applier>(*store_, calls_, id_, cluster_id_, term_, &leases_, &authorizer_->tokens(),
                                       &alarms_, this);
  applier_->time_by(&slow_calls_);
  applier_->charge_by([this](const kvdpb::Command& command, auto time) { charge(command, time); });
  applier_->flush_by([this] { flush_soon(); });
  // The applier can't pause for memory. A batch has each value in its history, its rows, a memtable and its answers.
  constexpr size_t kCopiesInBatch = 4;
  applier_->limit_writes(std::min(options_.max_bytes_under_way / kCopiesInBatch, MemberOptions().max_bytes_under_way));
  raft::Transport::Options transport_options = peer_port_options();
  if (bootstrap->members().empty()) {  // this member has joined
    for (const auto& [name, urls] : options_.initial_cluster)
      transport_options.expected_urls.insert(transport_options.expected_urls.end(), urls.begin(), urls.end());
  }
  for (const uint64_t id : removed_members(*store_)) transport_options.removed.emplace_back(id);
  for (const uint64_t id : forced_out_) transport_options.removed.emplace_back(id);
  transport_options.origins = peer_hosts_.load();
  auto incarnations = load_incarnations(*log_, raft::NodeId(id_), is_new ? random_number() : kOldIncarnation);
  if (!incarnations.ok()) return incarnations.status();
  has_secret_incarnation_ = incarnations->members.at(raft::NodeId(id_)) != kOldIncarnation;
  transport_options.incarnations = *std::move(incarnations);
  transport_options.on_incarnations = [this](const raft::Incarnations& known) {
    (void)heavy_work_.push([this, known] {
      if (const Status stored = store_incarnations(*log_, known); !stored.ok())
        log_warning("can't record the incarnations of the other members", {{"error", stored.text()}});
    });
  };
  transport_options.answer_http = [this](std::string_view path) { return answer_http(path); };
  transport_options.on_removed = [this](raft::NodeId by) { was_disowned(by); };
  transport_options.is_new = bootstrap->unproven();
  transport_options.on_greeted = [this](const raft::Greeting& greeting) { was_greeted(greeting); };
  transport_options.on_receiving = [this](raft::NodeId from) { engine_->receiving(from); };
  transport_options.receiving_interval_ms = options_.heartbeat_interval_ms;
  transport_options.on_window = [this](raft::NodeId peer, size_t bytes) { engine_->set_window(peer, bytes); };
  make_engine(*configuration, !must_ask);
  transport_options.window_bytes = engine_->window_bytes();
  start_leases();
  start_snapshots();
  start_member_changes();
  answering->reset();  // it has the peer port
  auto transport = raft::Transport::prepare(
      transport_options, [this](std::vector<raft::Message>&& messages) { engine_->deliver(std::move(messages)); },
      [this](raft::NodeId peer) { engine_->unreachable(peer); },
      [this](raft::NodeId peer) { engine_->stream_lost(peer); },
      {.received = [this](raft::NodeId from, std::string_view bytes) { return peer_calls_.receive(from, bytes); },
       .broken = [this](raft::NodeId peer) { peer_calls_.broken(peer); }});
  if (!transport.ok()) return transport.status();
  transport_ = std::move(*transport);
  members_changed();
  metrics_ = std::make_unique<MemberMetrics>(MemberMetrics::Sources{.id = id_,
                                                                    .data_dir = options_.data_dir,
                                                                    .store = *store_,
                                                                    .log = *log_,
                                                                    .transport = *transport_,
                                                                    .engine = *engine_,
                                                                    .calls = calls_,
                                                                    .term = term_,
                                                                    .watches = *watch_parts_.hub,
                                                                    .alarms = alarms_,
                                                                    .space = space_,
                                                                    .damage = damage_,
                                                                    .quota_bytes = options_.quota_bytes});

  KV_RETURN_IF_ERROR(backups_.start());
  KV_RETURN_IF_ERROR(start_scheduled_backups());
  worker_ = std::thread([this] { work(); });
  watchdog_ = std::jthread([this](const std::stop_token& stop) { watch_the_time(stop); });
  start_corruption_check();
  damage_.start({.failed_reads = [] { return store::store_metrics().failed_reads.value(); },
                 .tables = [this] { return store_->table_paths(); }});
  // Last, because a peer that waits may ask any of the parts above at once.
  transport_->run();
  if (options_.corrupt_check_at_start) KV_RETURN_IF_ERROR(corruption_.check_at_start(request_timeout_ms()));
  // After a crash, the state may list members that the rest of the log removes.
  const bool replays = log_->last_index() > raft::Index(store_->applied_index());
  const std::string known = listed(members(*store_));
  engine_->start();
  if (must_ask) begin_when_proven(*std::move(bootstrap));
  // A lone member has no others to wait for.
  if (configuration->voters.size() == 1 && configuration->voters[0] == raft::NodeId(id_))
    engine_->run([](raft::Core& core) { core.campaign(); });
  // Two ticks remain, and the random part of the timeout. Without pre-vote, a member that returns could depose a leader
  // that has not reached it yet.
  if (options_.initial_election_tick_advance && options_.pre_vote && configuration->voters.size() > 1) {
    engine_->run([ticks = options_.election_timeout_ms / options_.heartbeat_interval_ms - 2](raft::Core& core) {
      for (int64_t i = 0; i < ticks && !core.leader(); ++i) core.tick();
    });
  }
  if (takes_over && options_.quota_bytes > 0 &&
      std::cmp_greater_equal(store_->stats().bytes_on_disk, options_.quota_bytes)) {
    log_warning("writes will be refused: etcd's data takes more space in kvd. Raise --quota-backend-bytes",
                {{"bytes", store_->stats().bytes_on_disk}, {"quota_bytes", options_.quota_bytes}});
  }
  log_info("member started", {{"name", options_.name},
                              {"member", hex_id(id_)},
                              {"cluster", hex_id(cluster_id_)},
                              {replays ? "members_before_replay" : "members", known}});
  return {};
}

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
    if (!status.ok()) return;  // the worker asks again
    catch_up_.confirmed();
    is_ready_ = true;
    (void)heavy_work_.push([this] { catch_up_.record(); });
  };
  (void)engine_->read(ready);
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
