// The side of a simulated member that faces its disk: log, state and snapshots.
#include "sim_node.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "digest.h"
#include "kvdpb/command.pb.h"

namespace kv::sim {

using raft::Entry;
using raft::Index;
using raft::NodeId;
using raft::SnapshotMeta;
using server::CommittedEntry;
using server::LogWrite;

// ---- disk --------------------------------------------------------------------------------------------------

void SimNode::write(LogWrite&& write) {
  if (write.begin_after) return begin_log_after(*write.begin_after);
  std::optional<uint64_t> written = disk_.written_to();
  if (!write.empty()) written = disk_.write(write.hard_state, write.entries);
  if (!written) {
    world_->checker->fail("log continuity", "n" + to_string(id_) + " writes " + describe(write.entries) +
                                                " to a log of [" + to_string(disk_.written().first_index()) + ", " +
                                                to_string(disk_.written().last_index()) + "]");
    return;
  }
  world_->checker->took_ready(id_, core(), taken_);
  if (broken_ == Break::kPromiseBeforeSync) send(std::exchange(write.then_send, {}));
  outstanding_.push_back({{.number = write.number, .then_send = std::move(write.then_send)}, *written, write.sync});
  acknowledge_disk();
  sync_if_needed();
}

void SimNode::begin_log_after(const SnapshotMeta& meta) {
  const uint64_t written = disk_.begin_after(meta);
  if (!placed_) ++world_->counters->compactions;
  note(mix(54, meta.index.value()), [&] { return "begins its log after " + to_string(meta.index); });
  world_->checker->log_begins(id_);
  outstanding_.push_back({{.begun_after = meta.index}, written, true});
  sync_if_needed();
}

// One sync at a time; it covers all that was written before it began.
void SimNode::sync_if_needed() {
  if (syncing_ || disk_.durable_to() == disk_.written_to()) return;
  const bool wanted = std::any_of(outstanding_.begin(), outstanding_.end(), [this](const Outstanding& write) {
    return write.must_sync && write.written > disk_.durable_to();
  });
  // A write that needs no sync may wait for a sync that comes anyway.
  if (!wanted && !random_.one_in(4)) return;
  syncing_ = true;
  const uint64_t number = disk_.written_to();
  // The disk continues to work while the process is paused; only its answer waits.
  world_->events->after(options_.sync_us.draw(random_) * slowness_, [this, run = run_, number] {
    if (run != run_) return;
    disk_.sync(number);
    world_->checker->synced(id_);
    note(mix(31, number), [&] { return "has synced up to write " + std::to_string(number); });
    input([this] {
      syncing_ = false;
      acknowledge_disk();
      sync_if_needed();
      after_input();
    });
  });
}

bool SimNode::on_disk(const Outstanding& write) const {
  return !write.must_sync || write.written <= disk_.durable_to() || broken_ == Break::kPersistedBeforeSync;
}

void SimNode::acknowledge_disk() {
  while (!outstanding_.empty() && on_disk(outstanding_.front())) {
    Replica::Written done = std::move(outstanding_.front().done);
    outstanding_.pop_front();
    // One answer may cover several, as one sync does (server/replica/log_write.h).
    while (!options_.acknowledge_each && !done.begun_after && !outstanding_.empty() &&
           (on_disk(outstanding_.front()) || broken_ == Break::kAcknowledgeAll) &&
           !outstanding_.front().done.begun_after) {
      Replica::Written& next = outstanding_.front().done;
      done.number = next.number;
      std::move(next.then_send.begin(), next.then_send.end(), std::back_inserter(done.then_send));
      outstanding_.pop_front();
    }
    if (broken_ == Break::kStopPersisted && ++acknowledged_ > 50) return;
    if (!done.then_send.empty()) world_->weak_moment(*this, 500);
    replica_->set_time(now_ms());
    replica_->written(std::move(done));
    world_->checker->stepped(id_, core());
  }
}

// ---- applying ----------------------------------------------------------------------------------------------

void SimNode::apply(std::vector<CommittedEntry>&& entries) {
  for (CommittedEntry& committed : entries) {
    const Index index = committed.entry.index;
    if (index != handed_out_ + 1) {
      world_->checker->fail("committed entries out of order", "n" + to_string(id_) + " was handed " + to_string(index) +
                                                                  " after " + to_string(handed_out_));
    }
    handed_out_ = index;
    // An operator who gets no answer asks again, even if the change was made.
    if (committed.configuration && core().is_leader()) world_->weak_moment(*this, 3);
    if (broken_ != Break::kApplyUnpersisted) to_apply_.push_back(std::move(committed));
  }
  if (broken_ == Break::kApplyUnpersisted) apply_unpersisted();
  if (broken_ == Break::kReadUnapplied) replica_->applied(handed_out_, Status());
  schedule_apply();
}

void SimNode::apply_unpersisted() {
  Index next = (to_apply_.empty() ? state_->applied().index : to_apply_.back().entry.index) + 1;
  for (; next <= std::min(core().commit(), disk_.written().last_index()); ++next) {
    if (next < disk_.written().first_index()) continue;
    const Entry& entry = disk_.written().at(next);
    std::optional<raft::Configuration> configuration;
    if (entry.type == raft::EntryType::kConfigChange) configuration = core().status().configuration;
    to_apply_.push_back({entry, std::move(configuration)});
  }
}

void SimNode::schedule_apply() {
  if (apply_scheduled_ || (to_apply_.empty() && !install_due_)) return;
  apply_scheduled_ = true;
  later(options_.apply_us.draw(random_) * slowness_, [this] {
    apply_scheduled_ = false;
    to_apply_.empty() ? install_fetched() : apply_some();
  });
}

void SimNode::apply_some() {
  const size_t count = 1 + random_.below(std::min(to_apply_.size(), options_.apply_entries_max));
  const bool one_by_one = random_.one_in(4);
  for (size_t i = 0; i < count; ++i) {
    const CommittedEntry committed = std::move(to_apply_.front());
    to_apply_.pop_front();
    const bool ends_batch = one_by_one || i + 1 == count;
    apply_one(committed, ends_batch);
    if (world_->checker->violation()) return;
    if (!ends_batch || broken_ == Break::kReadUnapplied) continue;
    replica_->set_time(now_ms());
    replica_->applied(std::min(committed.entry.index, handed_out_), Status());
  }
  note(mix(41, state_->applied().index.value()),
       [&] { return "has applied up to " + to_string(state_->applied().index); });
  if (chance(random_, options_.flush_ppm)) write_state();
  schedule_apply();
  after_input();
}

void SimNode::apply_one(const CommittedEntry& committed, bool ends_batch) {
  const Entry& entry = committed.entry;
  if (entry.index != state_->applied().index + 1) {
    world_->checker->fail(
        "committed entries out of order",
        "n" + to_string(id_) + " applies " + to_string(entry.index) + " after " + to_string(state_->applied().index));
    return;
  }
  const raft::Configuration configuration =
      committed.configuration ? *committed.configuration : state_->applied().configuration;
  if (committed.configuration) {
    world_->weak_moment(*this, 20);
    note(mix(43, digest(configuration)),
         [&] { return "applies a change at " + to_string(entry.index) + " and is in " + describe(configuration); });
  }
  state_->apply(entry, configuration);
  if (ends_batch) state_->commit();
  ++world_->counters->entries_applied;
  const bool first = world_->checker->applied(id_, entry);
  if (first && entry.type == raft::EntryType::kConfigChange) {
    ++world_->counters->configurations;
    note_change(entry, configuration);
    world_->counters->joint_configurations += configuration.joint();
  }
  if (committed.configuration && entry.data) changes_->applied(entry);
  if (entry.type != raft::EntryType::kCommand || !entry.data) return;
  for (const Command& command : world_->machine->decode_writes(*entry.data)) {
    if (first) world_->history->write_committed(command.id, entry.index);
    const auto write = writes_.find(command.id);
    if (write == writes_.end()) continue;
    const bool waits = static_cast<bool>(calls_->take({write->second.call}).front());
    writes_.erase(write);
    if (waits) world_->history->acknowledged(command.id, entry.index);
  }
}

// For a change that an operator requested by the rules.
void SimNode::note_change(const Entry& entry, const raft::Configuration& configuration) {
  const auto change = entry.data ? raft::decode_config_change(*entry.data) : std::nullopt;
  kvdpb::MemberChange asked;
  if (!change || !asked.ParseFromString(change->context) || asked.origin() == 0) return;
  ++world_->counters->changes_made_by_rules;
  world_->changes->committed({asked.origin(), asked.call()}, entry.index, configuration);
}

Index SimNode::durable_index() const {
  return broken_ == Break::kCompactUnflushed ? state_->applied().index : state_->durable().index;
}

void SimNode::write_state() {
  state_->flush();
  world_->checker->flushed(id_);
  note(mix(42, state_->durable().index.value()), [] { return "has flushed its state"; });
}

void SimNode::flush_state() {
  if (random_.one_in(4)) later(options_.sync_us.draw(random_) * slowness_, [this] { write_state(); });
}

void SimNode::flush() {
  input([this] { write_state(); });
}

// ---- reads -------------------------------------------------------------------------------------------------

void SimNode::read_answered(uint64_t id, uint32_t key, bool ok) {
  if (broken_ == Break::kLoseRead && random_.one_in(20)) return;
  const Index index = ok ? state_->applied().index : Index(0);
  world_->history->read_indexed(id, index);
  if (broken_ == Break::kReadTwice && random_.one_in(20)) world_->history->read_indexed(id, index);
  if (ok) world_->history->read_done(id, state_->read(key));
}

// ---- snapshots ---------------------------------------------------------------------------------------------

std::shared_ptr<const StateImage> SimNode::checkpoint() {
  if (!running()) return nullptr;
  if (random_.one_in(2)) state_->flush();  // as a checkpoint of a RocksDB does
  return state_->checkpoint();
}

void SimNode::fetch(const SnapshotMeta& offered, NodeId from) {
  world_->weak_moment(*this, 10);
  world_->fetch_snapshot(*this, from, offered);
}

void SimNode::snapshot_arrived(uint64_t run, std::shared_ptr<const StateImage> image) {
  if (run != run_) return;
  input([this, image = std::move(image)] {
    replica_->set_time(now_ms());
    if (!image) {
      note(51, [] { return "could not fetch the snapshot"; });
      ++world_->counters->snapshots_failed;
      replica_->fetched(Status(Code::kUnavailable, "the snapshot did not arrive"));
    } else {
      note(mix(52, image->meta().index.value()),
           [&] { return "has fetched the state at " + to_string(image->meta().index); });
      placed_ = image;
      world_->weak_moment(*this, 2);
      replica_->fetched(SnapshotMeta(image->meta()));
    }
    after_input();
  });
}

void SimNode::install(const SnapshotMeta&) {
  install_due_ = true;
  schedule_apply();
}

void SimNode::install_fetched() {
  install_due_ = false;
  const std::shared_ptr<const StateImage> image = std::exchange(placed_, nullptr);
  if (!stale_image_) stale_image_ = image;
  state_->install(broken_ == Break::kInstallStale ? *stale_image_ : *image);
  if (service_) service_->state_replaced();
  world_->checker->installed(id_);
  world_->weak_moment(*this, 4);
  const Index index = state_->applied().index;
  handed_out_ = index;
  replica_->set_time(now_ms());
  replica_->installed(index);
  after_input();
}

void SimNode::state_replaced(const SnapshotMeta& meta) {
  changes_->state_replaced();
  note(mix(53, meta.index.value()), [&] { return "has installed the snapshot at " + to_string(meta.index); });
  ++world_->counters->snapshots_installed;
}

}  // namespace kv::sim
