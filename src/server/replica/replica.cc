#include "server/replica/replica.h"

#include <algorithm>
#include <iterator>

#include "base/log.h"
#include "raft/core/configuration.h"
#include "server/call/errors.h"

namespace kv::server {

using raft::Index;
using raft::Message;
using raft::Ready;

namespace {

// How much forwarded by followers may wait for the core to take it (leadership is moving, too much is uncommitted).
// Beyond that it is dropped.
constexpr size_t kMaxForwardedBytes = 64 << 20;

// A leader gives up after a write of this many election timeouts, even if its followers have shown no better disks.
constexpr int64_t kLongestWrite = 10;
// A member that has given up waits twice as long the next time, until this much time has passed. The disks may take
// turns at being slow, and each new leader renews all leases.
constexpr int64_t kPatientMs = 10 * 60 * 1000;

PacedProposals::Options pace_of(const ReplicaOptions& options) {
  return {.max_short_bytes = options.max_entry_bytes / 64,
          .min_window_bytes = options.min_bytes_under_way,
          .max_window_bytes = options.max_bytes_under_way,
          .span_ms = options.tick_ms * options.core.election_ticks};
}

}  // namespace

Replica::Replica(const ReplicaOptions& options, const raft::LogReader& log, PendingCalls& calls, Driver& driver)
    : options_(options),
      log_(log),
      calls_(calls),
      driver_(driver),
      core_(options.core, options.initial, log),
      applied_(options.initial.applied),
      takes_part_(options.takes_part),
      proposals_(pace_of(options), calls),
      reads_([this](auto&& reads, const Status& status) { complete(std::move(reads), status); }),
      truncation_(options.truncation, log.first_index(), log.last_index(), options.log_bytes),
      configurations_{{options.initial.applied, options.initial.configuration}} {
  note_voters(core_.status().configuration);
  view_.soft = core_.status().soft_state;
}

// ---- inputs ----

void Replica::tick() {
  if (takes_part_) core_.tick();
  step_down_if_disk_hangs();
  ask_again();
  const bool was_paused =
      now_ms_ - std::exchange(ticked_ms_, now_ms_) > options_.tick_ms * options_.core.election_ticks;
  if (failed_ || !core_.leader() || was_paused) reads_.fell_behind();
  reads_.serve_probes(applied_, core_.commit(), now_ms_, options_.request_timeout_ms);
  if (!view_.expects_leader) reads_.end_unconfirmed_probes(errors::no_leader());
  reads_.expire(now_ms_);
  complete(calls_.take_expired(now_ms_));
  proposals_.expire(now_ms_);
  end_calls(proposals_.take_abandoned(), errors::canceled());
  for (; !forwarded_.empty() && forwarded_.front().second <= now_ms_; forwarded_.pop_front())
    forwarded_bytes_ -= forwarded_.front().first->size();
  sync_commit_when_idle();
  truncate_log();
  look_for_lost_entries();
}

void Replica::step(Message&& message) {
  if (!takes_part_) return;
  // A non-member has nothing to propose. The leader knows all members.
  const bool by_member = raft::is_voter(configurations_.back().second, message.from) ||
                         raft::is_learner(configurations_.back().second, message.from);
  if (std::holds_alternative<raft::Forward>(message.body) && !by_member) return;
  // No other member can lead without the only voter. One that seems to is of an earlier cluster with the same id.
  const raft::Configuration& known = configurations_.back().second;
  if (!by_member && !known.joint() && known.voters.size() == 1 && known.voters[0] == options_.core.id) return;
  // Any host can say hello. One that no configuration here names may be new, and lead; but then the leader that is
  // known here falls silent, and is forgotten after an election timeout. Until then it may not begin a term either,
  // because that would make the leader forgotten at once.
  const bool leads = std::holds_alternative<raft::AppendRequest>(message.body) ||
                     std::holds_alternative<raft::Heartbeat>(message.body) ||
                     std::holds_alternative<raft::SnapshotOffer>(message.body);
  if ((leads || message.term > core_.term()) && !by_member && core_.leader() && core_.leader() != message.from) return;
  // A follower's proposals join ours in one entry instead of making one each. Only those of this term: a late one is
  // proposed again by the member that sent it, and must not get into the log twice.
  if (auto* forward = std::get_if<raft::Forward>(&message.body);
      forward && forward->type == raft::EntryType::kCommand && forward->data && core_.is_leader() &&
      message.term == core_.term()) {
    forget_forwarded_of_another_term();
    if (forwarded_bytes_ + forward->data->size() > kMaxForwardedBytes) propose_what_waits();
    if (forwarded_bytes_ > 0 && forwarded_bytes_ + forward->data->size() > kMaxForwardedBytes) return;
    forwarded_bytes_ += forward->data->size();
    forwarded_.emplace_back(std::move(forward->data), now_ms_ + options_.request_timeout_ms);
    return;
  }
  core_.step(std::move(message));
}

void Replica::propose(std::string&& command, uint64_t call, int64_t give_up_ms, Order order) {
  proposals_.add(std::move(command), call, now_ms_, std::min(now_ms_ + options_.request_timeout_ms, give_up_ms), order);
}

void Replica::read(std::vector<ReadQueue::Read>&& reads) {
  core_.read_index(reads_.add(std::move(reads), now_ms_ + options_.request_timeout_ms));
}

void Replica::advance() {
  do {
    propose_again_ = false;
    propose_what_waits();
    work_off_readys();
  } while (propose_again_);
  show();
}

// ---- ends of calls ----
//
// A completion is destroyed as soon as it has run. It may own its request, and freeing that takes time too.

void Replica::complete(std::vector<ReadQueue::Read>&& reads, const Status& status) {
  const size_t count = reads.size();
  driver_.complete(
      count, [reads = std::move(reads), status](size_t i) mutable { std::exchange(reads[i].ready, nullptr)(status); });
}

void Replica::complete(PendingCalls::Ended&& ended) {
  const size_t count = ended.size();
  if (count == 0) return;
  driver_.complete(count, [ended = std::move(ended)](size_t i) mutable {
    std::exchange(ended[i].first, nullptr)(std::move(ended[i].second), nullptr);
  });
}

void Replica::end_calls(const std::vector<uint64_t>& numbers, const Status& status) {
  PendingCalls::Ended ended;
  for (Completion& call : calls_.take(numbers))
    if (call) ended.emplace_back(std::move(call), status);
  complete(std::move(ended));
}

// ---- proposals ----

// Joins all waiting commands into as few entries as the limit allows. Those that can't go (no leader, no stream to it,
// too much under way) stay and are tried again the next time, until they expire.
void Replica::propose_what_waits() {
  forget_forwarded_of_another_term();
  // Followers answer their clients from their own states, so nothing else slows them down for a leader's slow one.
  if (!core_.leader() || (core_.is_leader() && truncation_.is_backlogged(durable_, applied_, core_.commit()))) {
    held_back_ = true;
    return;
  }
  const raft::Forwards forwards =
      core_.is_leader() ? raft::Forwards::kInTheirTerm : driver_.forwards_to(core_.leader());
  // The leader is known, but anything sent to it now would be lost. There may be a stream to it the next time.
  if (forwards == raft::Forwards::kLost) {
    held_back_ = true;
    return;
  }
  // Drop proposals whose clients gave up while they waited for a leader.
  if (std::exchange(held_back_, false)) proposals_.expire(now_ms_);
  bool our_turn = false;  // the last entry was full of others' commands
  while (!forwarded_.empty() || proposals_.may_go()) {
    // Neither the followers' commands nor our own may hold up the other ones.
    const size_t share = proposals_.may_go() ? options_.max_entry_bytes / 2 : options_.max_entry_bytes;
    std::string batch;
    size_t of_others = 0;
    for (const auto& [commands, expires_ms] : forwarded_) {
      if (our_turn || (of_others > 0 && batch.size() + commands->size() > share)) break;
      batch += *commands;
      ++of_others;
    }
    const size_t bytes_of_others = batch.size();
    const PacedProposals::Joined ours = proposals_.join(batch, options_.max_entry_bytes, now_ms_);
    if (of_others == 0 && ours.empty()) {  // all of ours were given up
      our_turn = false;
      continue;
    }
    if (!core_.propose(std::make_shared<const std::string>(std::move(batch))).ok()) return;
    forwarded_.erase(forwarded_.begin(), forwarded_.begin() + static_cast<ptrdiff_t>(of_others));
    forwarded_bytes_ -= bytes_of_others;
    proposals_.proposed(
        ours, core_.term(),
        forwards == raft::Forwards::kInTheirTerm ? ProposalQueue::Kept::kYes : ProposalQueue::Kept::kNo);
    our_turn = ours.empty() && proposals_.may_go();
  }
}

void Replica::forget_forwarded_of_another_term() {
  if (forwarded_term_ == core_.term() && core_.is_leader()) return;
  forwarded_term_ = core_.term();
  forwarded_.clear();
  forwarded_bytes_ = 0;
}

// ---- what the core hands out ----

void Replica::work_off_readys() {
  while (!failed_ && core_.has_ready()) {
    Ready ready = core_.take_ready();
    driver_.took(ready);
    if (ready.contradiction) return contradicted(*ready.contradiction);
    if (ready.soft_state) note_soft_state(*ready.soft_state);
    show();
    if (!ready.messages.empty()) driver_.send(std::move(ready.messages));
    for (const raft::ReadState& state : ready.reads) reads_.answered(state.id, state.index);
    if (!ready.reads.empty()) reads_.serve(applied_);
    if (ready.hard_state) hard_state_ = ready.hard_state;
    // Usually a lost commit index is learned again from the next leader. But after a lost removal, the election of that
    // leader may need the vote of the removed member.
    const bool changes_members =
        std::ranges::count(ready.committed, raft::EntryType::kConfigChange, &raft::Entry::type) > 0;
    if (changes_members && hard_state_) {
      ready.hard_state = hard_state_;
      ready.must_sync = true;
    }
    // A leader with followers answers its clients first, because they do not wait for its own disk. A follower writes
    // first, because the leader waits for its disk.
    const bool apply_first = core_.is_leader() && !ready.committed.empty() && several_voters_ && !changes_members;
    if (apply_first) hand_to_apply(std::move(ready.committed));
    hand_to_log(ready);
    if (!apply_first) hand_to_apply(std::move(ready.committed));
    if (ready.snapshot_to_install) driver_.fetch(*ready.snapshot_to_install, ready.snapshot_from);
  }
}

void Replica::hand_to_log(Ready& ready) {
  LogWrite write{.number = ready.number,
                 .hard_state = ready.hard_state,
                 .entries = std::move(ready.entries),
                 .sync = ready.must_sync,
                 .then_send = std::move(ready.messages_after_persist)};
  if (!write.entries.empty()) {
    size_t bytes = 0;
    for (const raft::Entry& entry : write.entries) bytes += entry.bytes();
    truncation_.appended(write.entries.front().index, write.entries.back().index, bytes);
    bytes_behind_write_ += bytes;
    disk_race_.handed_over(write.entries.back().index, write.number, now_ms_);
  }
  // Without acknowledgements the leader soon stops sending. It asks again after each heartbeat.
  if (truncation_.is_backlogged(durable_, applied_, core_.commit())) {
    std::erase_if(write.then_send, [](const Message& message) {
      const auto* const reply = std::get_if<raft::AppendReply>(&message.body);
      return reply != nullptr && reply->accepted;
    });
  }
  if (write.sync) {
    commit_unsynced_since_ms_.reset();
  } else if (write.hard_state && !commit_unsynced_since_ms_) {
    commit_unsynced_since_ms_ = now_ms_;
  }
  if (write_under_way_since_ms_ == 0) write_under_way_since_ms_ = now_ms_;
  last_write_ = write.number;
  driver_.write(std::move(write));
}

// The commit index usually reaches the disk with the next entry, which may never come. Raft can do without it. But
// after a crash, serializable reads and a backup of the directory go only as far. A lone member's whole log counts.
void Replica::sync_commit_when_idle() {
  constexpr int64_t kIdleMs = 1000;
  if (only_member_ || fetched_ || !commit_unsynced_since_ms_) return;
  if (now_ms_ - *commit_unsynced_since_ms_ >= kIdleMs) core_.sync_hard_state();
}

void Replica::written(Written&& done) {
  if (!done.status.ok()) return fail(done.status);
  if (failed_) return;
  if (done.begun_after) return log_begun(*done.begun_after);
  // The writes after this one began no earlier than now.
  write_under_way_since_ms_ = done.number == last_write_ ? 0 : now_ms_;
  bytes_behind_write_ = 0;
  disk_race_.written(done.number);
  core_.persisted(done.number);
  if (!done.then_send.empty()) driver_.send(std::move(done.then_send));
}

void Replica::hand_to_apply(std::vector<raft::Entry>&& entries) {
  if (entries.empty() || failed_) return;
  std::vector<CommittedEntry> committed;
  committed.reserve(entries.size());
  for (raft::Entry& entry : entries) {
    CommittedEntry& c = committed.emplace_back(CommittedEntry{std::move(entry), std::nullopt});
    if (c.entry.type != raft::EntryType::kConfigChange) continue;
    const auto change = raft::decode_config_change(*c.entry.data);
    if (!change) {
      return fail({Code::kDataLoss, "log entry " + to_string(c.entry.index) + " is not a valid change of members"});
    }
    c.configuration = core_.apply_change(*change);
    note_voters(*c.configuration);
    configurations_.emplace_back(c.entry.index, *c.configuration);
  }
  note_new_term(committed);
  driver_.apply(std::move(committed));
}

void Replica::note_new_term(const std::vector<CommittedEntry>& committed) {
  const raft::Term term = committed.back().entry.term;
  if (term == last_term_) return;
  last_term_ = term;
  const auto first = std::find_if(committed.begin(), committed.end(),
                                  [term](const CommittedEntry& c) { return c.entry.term == term; });
  new_term_ = {first->entry.index, term};
}

void Replica::applied(Index index, const Status& status) {
  if (!status.ok()) return fail(status);
  if (failed_) return;
  applied_ = index;
  core_.applied(index);
  const bool could_go = proposals_.may_go();
  if (new_term_ && new_term_->first <= applied_) {
    propose_again_ |= proposals_.term_applied(std::exchange(new_term_, std::nullopt)->second);
    proposals_.expire(now_ms_);
  }
  proposals_.forget_answered(now_ms_);
  propose_again_ |= !could_go && proposals_.may_go();
  reads_.serve(applied_);
}

void Replica::contradicted(const raft::Contradiction& found) {
  fail({Code::kDataLoss,
        "the log of the leader, member " + hex_id(found.leader.value()) + ", has another entry at index " +
            to_string(found.index) +
            ", which is committed here: other members lost acknowledged writes. This member stops so that its copy "
            "stays as it is. Compare the members' data (kvctl hashkv DIR) before anything is deleted, and read "
            "\"Two histories\" in docs/runbook.md"});
}

// The disk or the state can't be trusted: from here on nothing is written, applied or answered.
void Replica::fail(const Status& status) {
  if (failed_) return;
  failed_ = true;
  show();
  driver_.failed(status);
}

// ---- who leads ----

void Replica::note_soft_state(const raft::SoftState& soft) {
  const auto [role_before, before] = std::exchange(view_.soft, soft);
  const raft::CoreStatus status = core_.status();
  note_voters(status.configuration);
  if (before && !soft.leader)
    lost_leader_ = {.at_ms = now_ms_, .term = view_.term, .was_sudden = soft.role == role_before};
  show();
  driver_.soft_state_changed(soft, status.term);
  // A new leader may know what the old one could not confirm.
  if (before != soft.leader && soft.leader) ask_again();
}

void Replica::note_voters(const raft::Configuration& now) {
  several_voters_ = now.voters.size() > 1;
  // A removed leader still leads for a moment, and the remaining members can elect another without it. A learner may
  // apply an entry, and show it to its clients, before this member does.
  const bool was_the_only_one = only_member_;
  only_member_ = !several_voters_ && now.outgoing.empty() && now.learners.empty() && now.learners_next.empty() &&
                 raft::is_voter(now, options_.core.id);
  if (only_member_ && !was_the_only_one) others_know_ = core_.commit();
}

bool Replica::awaits_election() const {
  if (!lost_leader_) return false;
  const int64_t timeouts = (now_ms_ - lost_leader_->at_ms) / (options_.tick_ms * options_.core.election_ticks);
  if (core_.term() == lost_leader_->term) return lost_leader_->was_sudden && timeouts < 1;
  // With pre-votes, a new term shows that a quorum is there. A split vote then costs up to two timeouts.
  return timeouts < (options_.core.pre_vote ? 3 : 1);
}

void Replica::show() {
  view_.term = core_.term();
  view_.commit = core_.commit();
  view_.expects_leader = view_.soft.leader || awaits_election();
  // What earlier leaders committed is applied once an entry of this term is.
  view_.leads_alone = !failed_ && core_.is_leader() && only_member_ && applied_ >= others_know_ &&
                      last_term_ == core_.term() && !new_term_;
  driver_.show(view_);
}

// Gives up leadership when a log write has been under way for an election timeout, and the followers are much quicker.
// They commit without this member, but it applies only what is on its own disk. So whatever only the leader can answer
// (keep-alives, for example) would wait. Where the driver writes on this thread, the member falls silent by itself.
void Replica::step_down_if_disk_hangs() {
  disk_race_.committed(core_.commit(), now_ms_);
  const int64_t waited_ms = write_under_way_since_ms_ == 0 ? 0 : now_ms_ - write_under_way_since_ms_;
  const int64_t election_ms = options_.tick_ms * options_.core.election_ticks;
  if (giving_up_since_ms_ && (!core_.is_leader() || core_.term() != giving_up_term_)) {
    giving_up_since_ms_.reset();
    patience_ = std::min(2 * patience_, kLongestWrite);
    patient_until_ms_ = now_ms_ + kPatientMs;
  }
  if (now_ms_ >= patient_until_ms_) patience_ = 1;
  // Entries stay in memory until they are written.
  const int64_t patience = bytes_behind_write_ <= options_.max_bytes_under_way ? patience_ : 1;
  const bool hangs = waited_ms >= (disk_race_.is_lost_after(waited_ms) ? patience : kLongestWrite) * election_ms;
  if (!core_.is_leader() || !several_voters_ || !hangs) return giving_up_since_ms_.reset();
  if (!giving_up_since_ms_) giving_up_since_ms_ = now_ms_;
  giving_up_term_ = core_.term();
  // A transfer moves leadership at once. Stepping down moves it when the others have missed it for long enough.
  const raft::CoreStatus status = core_.status();
  const raft::NodeId to = status.successor([](raft::NodeId) { return false; });
  const bool hand_over = to && now_ms_ - *giving_up_since_ms_ < election_ms;
  if (hand_over && status.transferee) return;
  log_warning("the disk does not respond: giving up leadership",
              {{"waited_ms", waited_ms}, {"to", hand_over ? hex_id(to.value()) : "the next election"}});
  hand_over ? core_.transfer_leadership(to) : core_.step_down();
}

// As the leader, at each tick.
void Replica::look_for_lost_entries() {
  if (!core_.is_leader()) return told_losses_.clear();
  for (const raft::PeerStatus& peer : core_.status().peers) {
    if (std::exchange(told_losses_[peer.id], peer.losses) < peer.losses) {
      log_error(
          "a member has lost entries that it had acknowledged, and gets them again. Was its disk replaced by an older "
          "copy, or does it lose synced writes?",
          {{"member", hex_id(peer.id.value())}});
    }
  }
}

void Replica::ask_again() {
  if (const auto id = reads_.ask_again()) core_.read_index(*id);
}

// ---- snapshots ----
//
// An installation (snapshot_files.h): the fetched state already has its place on disk. First the log is made to begin
// after it. When all entries that were handed out are applied, the state is replaced. Then raft is told.

void Replica::fetched(Result<raft::SnapshotMeta>&& state) {
  if (failed_) return;
  if (!state.ok()) {
    if (state.status().code() != Code::kUnavailable) return fail(state.status());
    log_warning("failed to fetch a snapshot", {{"error", state.status().text()}});
    return core_.snapshot_failed();
  }
  fetched_ = *std::move(state);
  LogWrite write;
  write.begin_after = *fetched_;
  driver_.write(std::move(write));
}

void Replica::log_begun(Index index) {
  truncation_.began_after(index);
  truncating_ = false;
  if (fetched_ && index == fetched_->index) driver_.install(*fetched_);
}

void Replica::installed(Index index) {
  if (failed_) return;
  applied_ = index;
  const raft::SnapshotMeta meta = *std::exchange(fetched_, std::nullopt);
  core_.snapshot_installed(meta);
  end_calls(proposals_.state_replaced(meta.term), errors::state_replaced());
  configurations_.assign(1, {meta.index, meta.configuration});
  note_voters(meta.configuration);
  show();
  driver_.state_replaced(meta);
  proposals_.forget_answered(now_ms_);
  reads_.serve(applied_);
}

// At each tick.
void Replica::truncate_log() {
  const Index first = log_.first_index();
  if (failed_ || truncating_ || fetched_ || !truncation_.due(first, applied_)) return;
  durable_ = driver_.durable_index();
  const LogTruncation::Place place{first, applied_, durable_, needed_after()};
  if (truncation_.wants_flush(place)) driver_.flush_state();
  const std::optional<Index> index = truncation_.cut(place);
  if (!index) return;
  // The configuration as of that entry. Configurations from before this start are not known, and soon not needed.
  while (configurations_.size() > 1 && configurations_[1].first <= *index) configurations_.pop_front();
  const std::optional<raft::Term> term = log_.term(*index);
  if (configurations_.front().first > *index || !term) return;
  const raft::SnapshotMeta meta{*index, *term, configurations_.front().second};
  truncating_ = true;
  core_.log_compacted(meta);
  LogWrite write;
  write.begin_after = meta;
  driver_.write(std::move(write));
}

// What the slowest of the followers being served has: it needs what comes after.
std::optional<Index> Replica::needed_after() const {
  std::optional<Index> lowest = driver_.needed_after();
  if (!core_.is_leader()) return lowest;
  for (const raft::PeerStatus& peer : core_.status().peers) {
    if (!peer.recently_active || peer.state == raft::ProgressState::kSnapshot) continue;
    lowest = lowest ? std::min(*lowest, peer.match) : peer.match;
  }
  return lowest;
}

}  // namespace kv::server
