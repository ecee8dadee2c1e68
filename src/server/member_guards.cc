// Protects a member and reports on it: status, hashes, alarms, disk space, downgrades.
#include <algorithm>
#include <charconv>
#include <set>
#include <utility>

#include "base/log.h"
#include "base/log_limit.h"
#include "base/metrics.h"
#include "server/data/etcd_data.h"
#include "server/local_member.h"
#include "server/members/downgrade.h"
#include "store/files/store_metrics.h"

namespace kv::server {
namespace {

// Enough space to still write an alarm to the log. With less, the member refuses writes by itself and reports nothing.
constexpr uint64_t kAlarmBytes = 1 << 20;

// Metadata of a Status call: the id of the member whose status is wanted, in hexadecimal. So a client that reaches one
// member sees all of them.
constexpr std::string_view kAskMember = "ask-member";

const std::string* find_metadata(const CallContext& call, std::string_view name) {
  const auto found = std::ranges::find(call.metadata, name, &std::pair<std::string, std::string>::first);
  return found == call.metadata.end() ? nullptr : &found->second;
}

// As gogo/protobuf prints an AlarmMember, which is what clients of etcd find among a status's errors.
std::string alarm_text(const AlarmMember& alarm) {
  return "memberID:" + std::to_string(alarm.memberid()) + " alarm:" + AlarmType_Name(alarm.alarm()) + " ";
}

// JSON leaves out a 0, which an empty state has.
uint32_t visible(uint32_t hash) { return std::max<uint32_t>(hash, 1); }

Status unknown_method() { return {Code::kUnknown, "etcdserver: unknown method"}; }
Status cluster_version_unavailable() {
  return {Code::kFailedPrecondition, "etcdserver: cluster version not found during downgrade"};
}

}  // namespace

// ---- status ----

void LocalMember::status(CallPtr call, std::unique_ptr<StatusRequest>, Done<StatusResponse> done) {
  const std::string* const asked = find_metadata(*call, kAskMember);
  if (asked == nullptr) return done(Status(), own_status());
  uint64_t member = 0;
  const auto [end, wrong] = std::from_chars(asked->data(), asked->data() + asked->size(), member, 16);
  if (wrong != std::errc() || end != asked->data() + asked->size())
    return done(invalid_argument("metadata ask-member must be a member's id in hexadecimal"), {});
  if (member == id_) return done(Status(), own_status());
  ask_status(member, std::move(done));
}

void LocalMember::ask_status(uint64_t member, Done<StatusResponse> done) {
  const auto known = members(*store_);
  if (std::ranges::none_of(known, [member](const auto& one) { return one.id() == member; }))
    return done(errors::member_not_found(), {});
  auto answered = [done = std::move(done)](Status way, kvdpb::PeerResponse&& answer) mutable {
    if (way.ok() && answer.code() != 0) way = {static_cast<Code>(answer.code()), answer.text()};
    done(std::move(way), std::move(*answer.mutable_status()));
  };
  peer_calls_.ask_status(raft::NodeId(member), now_ms() + 2 * options_.election_timeout_ms, std::move(answered));
}

StatusResponse LocalMember::own_status() const {
  StatusResponse response;
  fill(response.mutable_header());
  const store::StoreStats stats = store_->stats();
  response.set_version(std::string(kServerVersion));
  response.set_storageversion(store_->record(kClusterVersionRecord).value_or(std::string(kClusterVersion)));
  response.set_dbsize(static_cast<int64_t>(stats.bytes_on_disk));
  response.set_dbsizeinuse(static_cast<int64_t>(stats.bytes_in_use));
  response.set_dbsizequota(options_.quota_bytes);
  response.set_leader(leader());
  response.set_raftindex(engine_->commit_index());
  response.set_raftterm(term_.load(std::memory_order_relaxed));
  response.set_raftappliedindex(engine_->applied_index());
  for (const etcdserverpb::Member& member : members(*store_))
    if (member.id() == id_) response.set_islearner(member.islearner());
  const auto target = store_->record(kDowngradeRecord);
  response.mutable_downgradeinfo()->set_enabled(target.has_value());
  response.mutable_downgradeinfo()->set_targetversion(target.value_or(""));
  if (!expects_leader()) response.add_errors(errors::no_leader().text());
  if (alarms_.following()) response.add_errors(errors::following().text());
  if (is_damaged()) response.add_errors(errors::damaged_state().text());
  if (has_lost_log_) response.add_errors(errors::deleted_log().text());
  if (ignores_a_peer_) response.add_errors(errors::two_histories().text());
  for (const AlarmMember& alarm : alarms_.list()) response.add_errors(alarm_text(alarm));
  return response;
}

void LocalMember::hash(CallPtr, std::unique_ptr<HashRequest>, Done<HashResponse> done) {
  corruption_.hash_all([this, done = std::move(done)](const Result<store::HashResult>& hashed) mutable {
    HashResponse response;
    if (!hashed.ok()) return done(hashed.status(), std::move(response));
    fill(response.mutable_header());
    response.mutable_header()->set_revision(hashed->revision);
    response.set_hash(visible(hashed->hash));
    done(Status(), std::move(response));
  });
}

void LocalMember::hash_kv(CallPtr, std::unique_ptr<HashKVRequest> request, Done<HashKVResponse> done) {
  corruption_.hash(request->revision(),
                   [this, done = std::move(done)](const Result<store::HashResult>& hashed) mutable {
                     HashKVResponse response;
                     if (!hashed.ok()) return done(hashed.status(), std::move(response));
                     fill(response.mutable_header());
                     response.mutable_header()->set_revision(hashed->revision);
                     response.set_hash(visible(hashed->hash));
                     response.set_compact_revision(hashed->compact_revision);
                     response.set_hash_revision(hashed->hash_revision);
                     done(Status(), std::move(response));
                   });
}

// ---- alarms ----

void LocalMember::alarm(CallPtr call, std::unique_ptr<AlarmRequest> request, Done<AlarmResponse> done) {
  // etcd leaves the revision in this header, and sends even a GET through the log; a confirmed read says the same.
  if (request->action() == AlarmRequest::GET) {
    CallContext& context = *call;
    return read_for(context, [this, call = std::move(call), type = request->alarm(),
                              done = std::move(done)](const Status& status) mutable {
      AlarmResponse response;
      if (status.ok()) {
        fill(response.mutable_header());
        for (AlarmMember& alarm : alarms_.list(type)) *response.add_alarms() = std::move(alarm);
      }
      done(status, std::move(response));
    });
  }
  if (request->action() != AlarmRequest::ACTIVATE && request->action() != AlarmRequest::DEACTIVATE)
    return done(unknown_method(), {});
  // An alarm that is listed as NOSPACE can also be ended as NOSPACE.
  const bool short_disk = request->action() == AlarmRequest::DEACTIVATE && request->alarm() == NOSPACE &&
                          !alarms_.raised(request->memberid(), NOSPACE) &&
                          alarms_.raised(request->memberid(), kDiskShort);
  if (short_disk) request->set_alarm(kDiskShort);
  kvdpb::Command command;
  command.set_allocated_alarm(request.release());
  propose<AlarmResponse>(call, command,
                         [this, done = std::move(done)](Status status, AlarmResponse&& response) mutable {
                           if (status.ok()) fill(response.mutable_header());
                           for (AlarmMember& alarm : *response.mutable_alarms())
                             if (alarm.alarm() == kDiskShort) alarm.set_alarm(NOSPACE);
                           done(std::move(status), std::move(response));
                         });
}

// ---- space ----

Status LocalMember::check_long_keys(const kvdpb::Command& command, size_t bytes) const {
  using store::kUsualKeyBytes;
  if (bytes <= kUsualKeyBytes || options_.max_key_bytes == SIZE_MAX) return {};
  const size_t longest = longest_key(command);
  if (longest > options_.max_key_bytes) return errors::key_too_long(options_.max_key_bytes);
  if (longest <= kUsualKeyBytes) return {};
  const store::StoreStats stats = store_->stats();
  if (stats.unmerged_scan_bytes > options_.max_unmerged_scan_bytes)
    return {Code::kResourceExhausted, "etcdserver: too many long keys: try again when their tables have been merged"};
  if (stats.bound_bytes < options_.max_bound_bytes) return {};
  return {Code::kResourceExhausted,
          "etcdserver: too many long keys: try again after a defragmentation, or raise --memory-budget"};
}

void LocalMember::look_after_long_keys() {
  if (options_.max_bound_bytes == SIZE_MAX || disk_is_short_) return;
  const uint64_t bytes = store_->stats().bound_bytes;
  if (!long_keys_.begins(bytes, now_ms())) return;
  log_warning("the long keys at the ends of tables fill their memory: defragmenting", {{"bytes", bytes}});
  defragmenter_.run([this](const Status&) { long_keys_.ended(store_->stats().bound_bytes, now_ms()); });
}

SpaceGuard::Ports LocalMember::space_ports() {
  SpaceGuard::Ports ports;
  ports.state = [this] {
    const int64_t freed = garbage_.freed_revision();  // first: a defragmentation may end meanwhile
    const store::StoreStats stats = store_->stats();
    // Proposals that are not applied yet will add to both.
    const size_t proposed = calls_.bytes();
    // The log's next tables need room too.
    constexpr size_t kLogMemtables = 3;
    const size_t of_log = SpaceGuard::kDiskBytesPerByte * proposed + kLogMemtables * log_memtable_bytes_;
    const uint64_t log_headroom = member_count_ != 1 ? log_headroom_bytes_ : 0;
    return SpaceGuard::StateSize{.bytes = stats.bytes_on_disk + proposed,
                                 .in_memory = stats.bytes_in_memory + of_log,
                                 .headroom = stats.headroom_bytes + log_headroom,
                                 .log_in_memory = of_log,
                                 .log_headroom = log_headroom,
                                 .may_shrink = stats.compact_revision > freed};
  };
  ports.disk = [path = options_.data_dir] { return disk_room(path); };
  ports.log_disk = [path = options_.data_dir + "/log"] { return disk_room(path); };
  ports.clock = &Clock::system();
  return ports;
}

void LocalMember::raise_no_space(SpaceGuard::Verdict why, absl::AnyInvocable<void()> then) {
  if (why == SpaceGuard::Verdict::kQuotaForNow && !garbage_.has_outgrown_quota()) {
    static LogLimit limit;
    if (const auto suppressed = limit.next())
      log_warning("write refused until a defragmentation has freed space in the quota", {{"suppressed", *suppressed}});
    return then();
  }
  // One at a time: the others are answered without waiting for it.
  if (raising_no_space_.exchange(true)) return then();
  if (why == SpaceGuard::Verdict::kDisk) {
    // A member that is behind may not know who the others are.
    const bool can_judge = leader() != 0 && knows_others_ && store_->applied_term() == term_;
    // Once the leader knows of this disk, it decides alone. It may reach members that this one does not.
    const bool is_left_to_leader = leader() != id_ && alarms_.raised(id_, kDiskShort);
    if (can_judge && !is_left_to_leader && space_.free_bytes() >= kAlarmBytes) propose_disk_alarm(id_, true);
    raising_no_space_ = false;
    return then();
  }
  auto end = [this, then = std::move(then)]() mutable {
    raising_no_space_ = false;
    then();
  };
  // The alarm stays, so it must not rest on writes that only stale rights have let in. The next write asks again.
  const CallPtr own = OwnCall::of_member();
  read_for(*own, [this, own, rights = store_->auth(), end = std::move(end)](const Status& fresh) mutable {
    if (!fresh.ok() || store_->auth() != rights) return end();
    kvdpb::Command command;
    command.mutable_alarm()->set_action(AlarmRequest::ACTIVATE);
    command.mutable_alarm()->set_memberid(id_);
    command.mutable_alarm()->set_alarm(NOSPACE);
    propose<AlarmResponse>(own, command, [end = std::move(end)](const Status&, AlarmResponse&&) mutable { end(); });
  });
}

void LocalMember::look_after_space() {
  const SpaceGuard::Verdict room = space_.look();
  options_.spare_room->set(
      {{options_.data_dir, space_.spare_bytes()}, {options_.data_dir + "/log", space_.spare_log_bytes()}});
  others_go_on_ = others_are_a_quorum();
  look_after_turns();
  // The disk still counts as short when a smaller write would fit than the one that raised the alarm.
  const bool alarm_stands = alarms_.raised_by_disk(id_) || alarms_.raised(id_, kDiskShort);
  const bool disk_is_short = room == SpaceGuard::Verdict::kDisk || (alarm_stands && !space_.disk_is_well());
  long_reads_.spare_disk(disk_is_short);
  if (disk_is_short && !disk_is_short_) {
    log_warning("the disk is nearly full", {{"data_dir", options_.data_dir},
                                            {"disk_of", space_.is_of_log_disk() ? "wal-dir" : "data-dir"},
                                            {"short_of", space_.lacks_inodes() ? "inodes" : "bytes"},
                                            {"free_bytes", space_.free_bytes()},
                                            {"reserve_bytes", space_.reserve_bytes()},
                                            {"headroom_bytes", space_.headroom_bytes()},
                                            {"writes", others_go_on_ ? "accepted: the other members are a majority"
                                                                     : "refused until space is freed"}});
    disk_is_short_ = true;
  } else if (disk_is_short_ && space_.disk_is_well()) {
    log_info("the disk has enough free space again",
             {{"data_dir", options_.data_dir}, {"free_bytes", space_.free_bytes()}});
    disk_is_short_ = false;
  }
  if (leader() == 0) return;
  if (!first_leader_ms_) first_leader_ms_ = now_ms();
  if (others_go_on_ || !has_other_voters_ || now_ms() - *first_leader_ms_ > 2 * options_.election_timeout_ms)
    knows_others_ = true;
  if (leader() == id_) judge_disk_alarms_of_others();
  // A full quota raises its alarm with the next write that does not fit: so an alarm that was disarmed stays so.
  if (disk_is_short) {
    tell_of_short_disk();
  } else if (alarm_stands && space_.disk_is_well()) {
    tell_of_room();
  }
  garbage_.look(alarms_.raised(id_, NOSPACE), disk_is_short);
}

void LocalMember::tell_of_short_disk() {
  if (!others_go_on_) {
    if (!alarms_.raised(id_, NOSPACE)) raise_no_space(SpaceGuard::Verdict::kDisk, [] {});
    return;
  }
  if (!alarms_.raised(id_, kDiskShort)) propose_disk_short(id_, true);
  // The others were not a quorum when the alarm was raised, and are one now.
  if (leader() == id_ && alarms_.raised_by_disk(id_)) propose_disk_alarm(id_, false);
  // Only once the others know. Otherwise members that get short together pass it around, and no alarm is committed.
  if (alarms_.raised(id_, kDiskShort)) yield_leadership();
}

void LocalMember::tell_of_room() {
  if (alarms_.raised_by_disk(id_)) propose_disk_alarm(id_, false);
  if (alarms_.raised(id_, kDiskShort)) propose_disk_short(id_, false);
}

void LocalMember::judge_disk_alarms_of_others() {
  for (const etcdserverpb::AlarmMember& alarm : alarms_.list(NOSPACE)) {
    const uint64_t id = alarm.memberid();
    const bool stops_writes = alarms_.raised_by_disk(id), is_short = alarms_.raised(id, kDiskShort);
    if (id == id_ || !(stops_writes || is_short)) continue;
    const std::vector<etcdserverpb::Member> all = members(*store_);
    if (std::ranges::count(all, id, &etcdserverpb::Member::id) == 0) {
      if (stops_writes) propose_disk_alarm(id, false);
      if (is_short) propose_disk_short(id, false);
    } else if (!sound_voters_are_a_quorum(/*with_this_one=*/!disk_is_short_)) {
      const bool is_voter = !std::ranges::find(all, id, &etcdserverpb::Member::id)->islearner();
      const bool can_judge = knows_others_ && store_->applied_term() == term_ && connected_peers().contains(id);
      const bool has_room = !disk_is_short_ || space_.free_bytes() >= kAlarmBytes;
      if (is_voter && can_judge && has_room && !alarms_.raised(id, NOSPACE)) propose_disk_alarm(id, true);
    } else if (stops_writes) {
      if (!is_short) propose_disk_short(id, true);
      propose_disk_alarm(id, false);
    }
  }
}

void LocalMember::propose_disk_short(uint64_t member, bool raised) {
  kvdpb::Command command;
  command.mutable_alarm()->set_action(raised ? AlarmRequest::ACTIVATE : AlarmRequest::DEACTIVATE);
  command.mutable_alarm()->set_memberid(member);
  command.mutable_alarm()->set_alarm(kDiskShort);
  propose_own(std::move(command));
}

void LocalMember::propose_disk_alarm(uint64_t member, bool raised) {
  kvdpb::Command command;
  command.mutable_disk_alarm()->set_member(member);
  command.mutable_disk_alarm()->set_raised(raised);
  propose_own(std::move(command));
}

std::set<uint64_t> LocalMember::connected_peers() const {
  std::set<uint64_t> connected;
  for (const raft::PeerStats& peer : transport_->stats())
    if (peer.connected) connected.insert(peer.id.value());
  return connected;
}

bool LocalMember::others_are_a_quorum() const {
  const auto is_this_voter = [this](const etcdserverpb::Member& one) { return one.id() == id_ && !one.islearner(); };
  // The list is empty while this member joins.
  return std::ranges::none_of(members(*store_), is_this_voter) || sound_voters_are_a_quorum(/*with_this_one=*/false);
}

bool LocalMember::sound_voters_are_a_quorum(bool with_this_one) const {
  const std::set<uint64_t> connected = connected_peers();
  size_t voters = 0, sound = 0;
  for (const etcdserverpb::Member& member : members(*store_)) {
    if (member.islearner()) continue;
    ++voters;
    const uint64_t id = member.id();
    const bool counts = id == id_ ? with_this_one : connected.contains(id);
    sound += counts && !alarms_.raised(id, kDiskShort) && !alarms_.raised_by_disk(id);
  }
  return sound >= voters / 2 + 1;
}

QuotaGarbage::Ports LocalMember::garbage_ports() {
  QuotaGarbage::Ports ports;
  ports.state = [this] {
    const store::StoreStats stats = store_->stats();
    return QuotaGarbage::State{.bytes = stats.bytes_on_disk,
                               .compact_revision = stats.compact_revision,
                               .put_bytes = store::store_metrics().put_bytes.value()};
  };
  ports.has_disk_alarm = [this] { return alarms_.raised(id_, kDiskShort) || alarms_.raised_by_disk(id_); };
  ports.now_ms = [] { return now_ms(); };
  ports.wait_compacted = [this](int64_t revision, QuotaGarbage::Done done) {
    store_->wait_compacted(revision, std::move(done));
  };
  ports.on_worker = [this](std::function<void()> then) { return heavy_work_.push(std::move(then)); };
  ports.flush = [this] {
    if (const Status flushed = store_->flush(); !flushed.ok())
      log_warning("failed to flush the state after a compaction", {{"error", flushed.text()}});
  };
  ports.ask_for_defragmentation = [this](QuotaGarbage::Done done) { defragmenter_.run(std::move(done)); };
  return ports;
}

// ---- corruption ----

CorruptionCheck::Options LocalMember::corruption_options(const MemberOptions& options) {
  CorruptionCheck::Options check;
  check.interval_ms = options.corrupt_check_interval_ms;
  check.compacted_interval_ms = options.compact_hash_check_interval_ms;
  return check;
}

void LocalMember::start_corruption_check() {
  CorruptionCheck::Ports ports;
  ports.store = store_.get();
  ports.peers = &peer_calls_;
  ports.clock = &Clock::system();
  ports.self = raft::NodeId(id_);
  ports.others = [this] {
    std::vector<raft::NodeId> others;
    for (const etcdserverpb::Member& member : members(*store_))
      if (member.id() != id_) others.emplace_back(member.id());
    return others;
  };
  ports.leads = [this] { return engine_->soft_state().role == raft::Role::kLeader; };
  ports.corrupt = [this](uint64_t member) {
    kvdpb::Command command;
    command.mutable_alarm()->set_action(AlarmRequest::ACTIVATE);
    command.mutable_alarm()->set_memberid(member);
    command.mutable_alarm()->set_alarm(CORRUPT);
    propose_own(std::move(command));
  };
  if (awaits_comparison(options_.data_dir)) {
    // An entry of this term comes after all of etcd's.
    ports.caught_up = [this] {
      return engine_->soft_state().leader != raft::NodeId(0) && store_->applied_term() == term_;
    };
    // If that fails, the next start compares again.
    ports.first_check_done = [this] { (void)note_comparison(options_.data_dir); };
  }
  corruption_.start(std::move(ports));
}

void LocalMember::look_after_damage() {
  if (is_damaged()) hand_over_to_sound_member("this member's state is damaged", 0);
}

// The member does not stop: one mistake may have deleted the logs of all members, and then only they have the data.
void LocalMember::look_after_log_files() {
  if (stopped_) return;
  const std::string path = options_.data_dir + "/log";
  if (log_->was_replaced())
    return failed_({Code::kFailedPrecondition, "another raft log, or another link to it, has taken the place of " +
                                                   path + " while this member ran"});
  bool is_lost = log_->was_deleted();
  const bool misses_a_wal = log_->misses_a_wal();
  if (!misses_a_wal) had_wals_ms_ = now_ms();
  // Not at first sight: the rest of the directory may be about to go too.
  constexpr int64_t kPatienceMs = 900;
  if (misses_a_wal && now_ms() - had_wals_ms_ > kPatienceMs) {
    constexpr uint64_t kMemtables = 4;
    const auto disk = disk_room(path);
    is_lost = !disk || disk->free_bytes < kMemtables * log_memtable_bytes_;
    if (Status replaced = is_lost ? Status() : log_->replace_wals(); !replaced.ok())
      return failed_(std::move(replaced));
  }
  if (has_lost_log_.exchange(is_lost) || !is_lost) return;
  log_error(misses_a_wal
                ? "a file of the raft log was deleted, and the disk is too full to write it again. Free space before "
                  "you stop this member"
                : "the raft log was deleted, so this member can't start again. Save its data before you stop it",
            {{"log", path},
             {"writes", has_other_voters_ ? "accepted" : "refused"},
             {"see", "\"Deleted log\" in docs/runbook.md"}});
}

void LocalMember::look_after_applying() {
  if (store_->applied_index() >= awaited_.index) awaited_ = {engine_->commit_index(), now_ms()};
  constexpr int64_t kElectionTimeouts = 10;
  if (leader() != id_ || now_ms() - awaited_.since_ms <= kElectionTimeouts * options_.election_timeout_ms) return;
  // A user can make each leader slow in turn, and a new leader renews all leases. But one that hangs answers no
  // keep-alive.
  constexpr int64_t kBetweenTermsMs = 10 * 60'000;
  const uint64_t term = term_.load();
  if (term != slow_in_term_ && now_ms() < next_slow_term_ms_ && !is_stalled_) return;
  slow_in_term_ = term;
  next_slow_term_ms_ = now_ms() + kBetweenTermsMs;
  hand_over_to_sound_member("this member applies the log far more slowly", awaited_.index);
}

void LocalMember::hand_over_to_sound_member(const char* reason, uint64_t applied_index) {
  if (leader() != id_ || now_ms() < next_hand_over_ms_) return;
  // No write is accepted during a transfer, so one that fails is not repeated at once.
  next_hand_over_ms_ = now_ms() + 10 * options_.election_timeout_ms;
  const raft::Index committed(engine_->commit_index());
  for (const raft::PeerStats& peer : transport_->stats()) {
    if (!peer.connected || alarms_.raised(peer.id.value(), kDiskShort)) continue;
    // ask_status() would read the member list from a disk that may hang.
    peer_calls_.ask_status(
        peer.id, now_ms() + 2 * options_.election_timeout_ms,
        [this, to = peer.id, committed, reason, applied_index](const Status& asked, kvdpb::PeerResponse&& answer) {
          const StatusResponse& theirs = answer.status();
          if (!asked.ok() || !answer.has_status() || theirs.raftappliedindex() < applied_index) return;
          if (std::ranges::count(theirs.errors(), errors::damaged_state().text()) > 0) return;
          engine_->run([to, committed, reason](raft::Core& core) {
            const raft::CoreStatus status = core.status();
            const auto is_ready = [&](const raft::PeerStatus& one) {
              return one.id == to && !one.learner && one.match >= committed;
            };
            if (!core.is_leader() || status.transferee || std::ranges::none_of(status.peers, is_ready)) return;
            log_info("transferring leadership", {{"to", hex_id(to.value())}, {"reason", reason}});
            core.transfer_leadership(to);
          });
        });
  }
}

// ---- downgrade ----

void LocalMember::downgrade(CallPtr call, std::unique_ptr<DowngradeRequest> request, Done<DowngradeResponse> done) {
  std::string target;  // empty: CANCEL
  switch (request->action()) {
    case DowngradeRequest::VALIDATE:
    case DowngradeRequest::ENABLE: {
      auto parsed = parse_cluster_version(request->version());
      if (!parsed.ok()) return done(parsed.status(), {});
      if (!store_->record(kClusterVersionRecord)) return done(cluster_version_unavailable(), {});
      target = *std::move(parsed);
      break;
    }
    case DowngradeRequest::CANCEL: break;
    default: return done(unknown_method(), {});
  }
  const auto answer = [this](Status status, Done<DowngradeResponse>& to) {
    DowngradeResponse response;
    if (status.ok()) {
      fill(response.mutable_header());
      response.set_version(short_version(store_->record(kClusterVersionRecord).value_or("")));
    }
    to(std::move(status), std::move(response));
  };
  const bool validate = request->action() == DowngradeRequest::VALIDATE;
  CallContext& context = *call;
  read_for(context, [this, call = std::move(call), target = std::move(target), validate, answer,
                     done = std::move(done)](const Status& ready) mutable {
    if (!ready.ok()) return answer(ready, done);
    const bool in_progress = store_->record(kDowngradeRecord).has_value();
    if (target.empty()) {
      // etcd 3.6 logs this and answers as if there had been a downgrade. Older versions return the error.
      if (!in_progress) {
        log_warning("no downgrade to cancel");
        return answer(Status(), done);
      }
    } else {
      const std::string version = store_->record(kClusterVersionRecord).value_or("");
      Status refused = check_downgrade(target, version, in_progress);
      if (validate || !refused.ok()) return answer(std::move(refused), done);
    }
    kvdpb::Command command;
    command.mutable_downgrade_target()->set_version(target);
    log_info(target.empty() ? "downgrade cancelled" : "downgrade started", {{"target_version", target}});
    propose<DowngradeResponse>(call, command,
                               [answer, done = std::move(done)](Status status, DowngradeResponse&&) mutable {
                                 answer(std::move(status), done);
                               });
  });
}

}  // namespace kv::server
