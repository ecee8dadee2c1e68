// The start of a member. LocalMember::open() names the steps in their order.
#include <algorithm>

#include "base/disk/page_cache.h"
#include "base/log.h"
#include "base/system/files.h"
#include "base/system/machine_memory.h"
#include "base/utf8.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/first_members.h"
#include "server/cluster/force_new_cluster.h"
#include "server/cluster/unused_flags.h"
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

Status check_utf8(const MemberOptions& options) {
  if (!is_utf8(options.name)) return {Code::kInvalidArgument, "--name is not UTF-8"};
  if (!std::ranges::all_of(options.advertise_client_urls, is_utf8))
    return {Code::kInvalidArgument, "--advertise-client-urls is not UTF-8"};
  return {};
}

Status prepare_data_directory(const MemberOptions& options) {
  KV_RETURN_IF_ERROR(check_data_directory(options.data_dir, options.own_paths));
  KV_RETURN_IF_ERROR(check_no_log_of_etcd(options.data_dir, options.log_dir));
  if (others_may_write(options.data_dir))
    log_warning("other users can delete this member's data: set the mode of its directory to 0700",
                {{"data_dir", options.data_dir}});
  return make_private_directory(options.data_dir);
}

store::StoreOptions store_options_of(const MemberOptions& options) {
  store::StoreOptions store;
  store.path = options.data_dir + "/state";
  store.write_buffer_bytes = options.write_buffer_bytes;
  store.saves_memory = options.store_saves_memory;
  store.block_cache_bytes = options.block_cache_bytes;
  // Several copies of a piece are in memory, and would take a process with a small budget to its limit.
  store.piece_bytes = std::clamp<size_t>(options.write_buffer_bytes / 8, 256 << 10, store.piece_bytes);
  // A compaction takes about 90 bytes for each change of a step. Shorter steps rewrite more records of history.
  store.changes_per_compaction_step =
      std::clamp<size_t>(options.write_buffer_bytes / 64, 32 << 10, store.changes_per_compaction_step);
  store.recent_bytes = options.recent_bytes;
  store.head_cache_bytes = options.head_cache_bytes;
  store.read_cache_bytes = options.read_cache_bytes;
  store.max_unmerged_scan_bytes = options.max_unmerged_scan_bytes;
  store.max_bound_bytes = options.max_bound_bytes;
  store.many_tables = 512;  // so an ordinary state is never rewritten for that
  // Only if the memory of tables has no limit.
  store.pins_new_head_tables = options.max_bound_bytes == SIZE_MAX;
  store.has_quota = options.quota_bytes > 0;
  // A member needs half of its reserve to start. But a large reserve must not hold up the compaction that restores it.
  if (const auto disk = disk_room(options.data_dir); disk && options.min_free_bytes != 0)
    store.least_free_bytes = default_reserve_bytes(disk->total_bytes) / 2;
  store.compaction_batch = options.compaction_batch;
  store.compaction_pause_ms = options.compaction_pause_ms;
  return store;
}

}  // namespace

Status LocalMember::open() {
  KV_RETURN_IF_ERROR(check_utf8(options_));
  KV_RETURN_IF_ERROR(prepare_data_directory(options_));
  const bool takes_over = is_etcd_data(options_.data_dir);
  if (takes_over) KV_RETURN_IF_ERROR(take_over_etcd_data(options_.data_dir, options_.log_dir));
  KV_RETURN_IF_ERROR(open_log());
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

  KV_RETURN_IF_ERROR(open_store());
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
  describe_data_directory(*bootstrap);
  KV_RETURN_IF_ERROR(make_authorizer());

  alarms_.load(*store_, id_);
  const bool is_all_committed = *committed >= log_->last_index() || options_.force_new_cluster;
  auto answering =
      options_.force_new_cluster ? become_the_only_member(*configuration) : std::unique_ptr<raft::Transport>();
  if (!answering.ok()) return answering.status();
  KV_RETURN_IF_ERROR(find_forced_out(*configuration));
  if (is_all_committed) KV_RETURN_IF_ERROR(find_whether_alone(*configuration));
  KV_RETURN_IF_ERROR(refuse_older_copy(*configuration));

  start_watches();
  make_applier();
  auto transport_options = transport_options_for(*bootstrap, is_new);
  if (!transport_options.ok()) return transport_options.status();
  make_engine(*configuration, !must_ask);
  transport_options->window_bytes = engine_->window_bytes();
  start_leases();
  start_snapshots();
  start_member_changes();
  answering->reset();  // it has the peer port
  KV_RETURN_IF_ERROR(make_transport(*transport_options));
  members_changed();
  KV_RETURN_IF_ERROR(start_background_work());
  // Last, because a peer that waits may ask any of the parts above at once.
  transport_->run();
  if (options_.corrupt_check_at_start) KV_RETURN_IF_ERROR(corruption_.check_at_start(request_timeout_ms()));
  // After a crash, the state may list members that the rest of the log removes.
  const bool replays = log_->last_index() > raft::Index(store_->applied_index());
  const std::string known = listed(members(*store_));
  engine_->start();
  if (must_ask) begin_when_proven(*std::move(bootstrap));
  hasten_election(*configuration);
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

std::function<void(Status)> LocalMember::on_disk_failure() {
  return [this](Status status) {
    if (!stopped_) failed_(std::move(status));
  };
}

Status LocalMember::open_log() {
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
  log_options.file_system = store::watch_files(rocksdb::FileSystem::Default(), log_options.path,
                                               "the raft log in " + log_options.path, on_disk_failure());
  log_options.on_unreadable = failed_;
  auto log = raft::LogStore::open(log_options);
  if (!log.ok()) return log.status();
  log_ = std::move(*log);
  return {};
}

Status LocalMember::open_store() {
  store::StoreOptions store_options = store_options_of(options_);
  store_options.may_raise_format = [this] { return may_raise_format_.load(); };
  store_options.disk_failed = on_disk_failure();
  KV_RETURN_IF_ERROR(check_log_continues_state(*log_, store_options.path));
  auto store = store::Store::open(store_options);
  if (!store.ok()) return store.status();
  store_ = std::move(*store);
  warmer_ = warm_page_cache(store_->table_paths(), machine_memory() / 4);
  return {};
}

void LocalMember::describe_data_directory(const kvdpb::Bootstrap& bootstrap) const {
  if (log_->last_index()) {
    log_info("data directory read", {{"data_dir", options_.data_dir},
                                     {"revision", store_->revision().value()},
                                     {"entries_to_replay", log_->last_index() - raft::Index(store_->applied_index())}});
  } else {
    log_info("data directory is new", {{"data_dir", options_.data_dir}});
  }
  if (const auto unused = unused_flags(options_, bootstrap, members(*store_))) {
    log_warning(unused->text,
                {{"data_dir", options_.data_dir}, {"in_use", unused->directory}, {"not_used", unused->flags}});
  }
  for (const etcdserverpb::Member& member : members(*store_)) {
    if (member.id() == id_ && !member.name().empty() && member.name() != options_.name)
      log_warning("renaming this member", {{"old_name", member.name()}, {"name", options_.name}});
  }
}

// After a crash, the state may list members that were removed since. Any host could speak in their name.
Status LocalMember::find_whether_alone(const raft::Configuration& configuration) {
  const raft::Index applied(store_->applied_index());
  auto removed = removed_until_alone(*log_, configuration, applied, id_);
  if (!removed.ok() || !*removed) return removed.status();
  forced_out_.merge(**removed);
  alone_until_ = std::max(log_->last_index(), applied);
  return {};
}

Status LocalMember::make_authorizer() {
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
  return {};
}

void LocalMember::start_watches() {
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
}

void LocalMember::make_applier() {
  applier_ = std::make_unique<Applier>(*store_, calls_, id_, cluster_id_, term_, &leases_, &authorizer_->tokens(),
                                       &alarms_, this);
  applier_->time_by(&slow_calls_);
  applier_->charge_by([this](const kvdpb::Command& command, auto time) { charge(command, time); });
  applier_->flush_by([this] { flush_soon(); });
  // The applier can't pause for memory. A batch has each value in its history, its rows, a memtable and its answers.
  constexpr size_t kCopiesInBatch = 4;
  applier_->limit_writes(std::min(options_.max_bytes_under_way / kCopiesInBatch, MemberOptions().max_bytes_under_way));
}

Result<raft::Transport::Options> LocalMember::transport_options_for(const kvdpb::Bootstrap& bootstrap, bool is_new) {
  raft::Transport::Options transport = peer_port_options();
  if (bootstrap.members().empty()) {  // this member has joined
    for (const auto& [name, urls] : options_.initial_cluster)
      transport.expected_urls.insert(transport.expected_urls.end(), urls.begin(), urls.end());
  }
  for (const uint64_t id : removed_members(*store_)) transport.removed.emplace_back(id);
  for (const uint64_t id : forced_out_) transport.removed.emplace_back(id);
  transport.origins = peer_hosts_.load();
  auto incarnations = load_incarnations(*log_, raft::NodeId(id_), is_new ? random_number() : kOldIncarnation);
  if (!incarnations.ok()) return incarnations.status();
  has_secret_incarnation_ = incarnations->members.at(raft::NodeId(id_)) != kOldIncarnation;
  transport.incarnations = *std::move(incarnations);
  transport.on_incarnations = [this](const raft::Incarnations& known) {
    (void)heavy_work_.push([this, known] {
      if (const Status stored = store_incarnations(*log_, known); !stored.ok())
        log_warning("can't record the incarnations of the other members", {{"error", stored.text()}});
    });
  };
  transport.answer_http = [this](std::string_view path) { return answer_http(path); };
  transport.on_removed = [this](raft::NodeId by) { was_disowned(by); };
  transport.lists_all_members = [this] {
    return engine_->leads_alone() || (alone_until_ && raft::Index(store_->applied_index()) <= *alone_until_);
  };
  transport.is_new = bootstrap.unproven();
  transport.on_greeted = [this](const raft::Greeting& greeting) { was_greeted(greeting); };
  transport.on_receiving = [this](raft::NodeId from) { engine_->receiving(from); };
  transport.receiving_interval_ms = options_.heartbeat_interval_ms;
  transport.on_window = [this](raft::NodeId peer, size_t bytes) { engine_->set_window(peer, bytes); };
  return transport;
}

Status LocalMember::make_transport(const raft::Transport::Options& options) {
  auto transport = raft::Transport::prepare(
      options, [this](std::vector<raft::Message>&& messages) { engine_->deliver(std::move(messages)); },
      [this](raft::NodeId peer) { engine_->unreachable(peer); },
      [this](raft::NodeId peer) { engine_->stream_lost(peer); },
      {.received = [this](raft::NodeId from, std::string_view bytes) { return peer_calls_.receive(from, bytes); },
       .broken = [this](raft::NodeId peer) { peer_calls_.broken(peer); }});
  if (!transport.ok()) return transport.status();
  transport_ = std::move(*transport);
  return {};
}

Status LocalMember::start_background_work() {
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
  return {};
}

void LocalMember::hasten_election(const raft::Configuration& configuration) {
  // A lone member has no others to wait for.
  if (configuration.voters.size() == 1 && configuration.voters[0] == raft::NodeId(id_))
    engine_->run([](raft::Core& core) { core.campaign(); });
  // Two ticks remain, and the random part of the timeout. Without pre-vote, a member that returns could depose a leader
  // that has not reached it yet.
  if (options_.initial_election_tick_advance && options_.pre_vote && configuration.voters.size() > 1) {
    engine_->run([ticks = options_.election_timeout_ms / options_.heartbeat_interval_ms - 2](raft::Core& core) {
      for (int64_t i = 0; i < ticks && !core.leader(); ++i) core.tick();
    });
  }
}

}  // namespace kv::server
