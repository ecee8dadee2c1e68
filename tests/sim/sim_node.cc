#include "sim_node.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "digest.h"
#include "kvdpb/command.pb.h"

namespace kv::sim {

using raft::Entry;
using raft::Index;
using raft::Message;
using raft::NodeId;
using raft::Ready;
using raft::SnapshotMeta;
using server::CommittedEntry;
using server::LogWrite;
using server::Replica;

SimNode::SimNode(NodeId id, Surroundings* world, const LogImage& log, std::unique_ptr<StateMachine> state)
    : id_(id),
      world_(world),
      random_(seed_for(world->options->seed, 1000 + id.value())),
      options_(world->options->node),
      broken_(world->options->broken),
      disk_(options_.visibility, broken_, log),
      state_(std::move(state)),
      clock_stands_in_pauses_(seed_for(world->options->seed, 2000 + id.value()) % 2 == 0),
      tick_us_(world->options->tick_us),
      without_data_(world->options->nemesis.empty_disk_us != 0) {
  set_tick_us(tick_us_);
}

void SimNode::set_tick_us(uint64_t tick_us) {
  tick_us_ = tick_us;
  const bool stands = paused_ && clock_stands_in_pauses_;
  clock_.set_rate(world_->events->now_us(), world_->options->tick_us, stands ? 0 : tick_us);
}

// ---- the process -------------------------------------------------------------------------------------------

void SimNode::start() {
  KV_CHECK(!running(), "it runs already");
  if (refused_ || asks()) return;
  if (!without_data_ || broken_ == Break::kVoteWithoutDisk) return run();
  ++run_;
  std::vector<NodeId> others;
  for (uint32_t i = 1; i <= world_->options->voters; ++i)
    if (NodeId(i) != id_) others.emplace_back(i);
  const int64_t tick_ms = static_cast<int64_t>(std::max<uint64_t>(1, world_->options->tick_us / 1000));
  first_start_.emplace(std::move(others), now_ms(), 3 * tick_ms * world_->options->core.election_ticks);
  if (has_seen_cluster_) first_start_->saw_cluster();
  ask_others();
}

// As server/cluster/first_start_inquiry.h does it, with the same rule.
void SimNode::ask_others() {
  for (uint32_t i = 1; i <= world_->options->voters; ++i) {
    const NodeId other(i);
    if (other == id_) continue;
    if (const auto testimony = world_->ask_about(*this, other)) first_start_->answered(other, *testimony);
  }
  has_seen_cluster_ = first_start_->has_seen_cluster();
  const auto verdict = first_start_->verdict(now_ms());
  if (verdict == raft::FirstStart::Verdict::kWait) {
    world_->events->after(1 + random_.below(tick_us_), [this, run = run_] {
      if (run == run_ && asks()) ask_others();
    });
    return;
  }
  first_start_.reset();
  if (verdict == raft::FirstStart::Verdict::kBegin) {
    without_data_ = false;
    return this->run();
  }
  refused_ = true;
  ++world_->counters->refused_to_return;
  note(15, [] { return "has no data and took part before: it stays away"; });
}

raft::FirstStart::Testimony SimNode::testimony_about(NodeId id) const {
  if (!running()) return {.has_seen_cluster = has_seen_cluster_};  // it asks itself
  return {.listed = true,
          .took_part = state_->read(kIntroduction + static_cast<uint32_t>(id.value())) != 0,
          .last_index = disk_.written().last_index(),
          .applied_index = state_->applied().index,
          .has_seen_cluster = has_seen_cluster_};
}

void SimNode::introduce_itself() {
  const uint32_t key = kIntroduction + static_cast<uint32_t>(id_.value());
  if (world_->options->nemesis.empty_disk_us == 0 || !core().leader() || state_->read(key) != 0) return;
  if (random_.one_in(8)) write(key, 0);
}

void SimNode::lose_disk() {
  KV_CHECK(!running(), "the process holds its disk");
  without_data_ = true;
  has_seen_cluster_ = false;
  ++world_->counters->disks_emptied;
  note(16, [] { return "has lost its disk"; });
  if (broken_ != Break::kVoteWithoutDisk) return;
  const SnapshotMeta& origin = *world_->origin;
  LogImage log;
  log.start = origin;
  disk_ = SimDisk(options_.visibility, broken_, log);
  lost_states_.push_back(std::exchange(state_, world_->machine->make_state(id_, origin)));
  placed_.reset();
}

void SimNode::run() {
  ++run_;
  make_log_follow_state();
  server::ReplicaOptions options;
  options.core = world_->options->core;
  options.core.id = id_;
  options.core.seed = random_.next();
  options.tick_ms = static_cast<int64_t>(std::max<uint64_t>(1, world_->options->tick_us / 1000));
  options.max_entry_bytes = options_.max_entry_bytes;
  // In some runs commands wait for those that are under way.
  if (options.max_entry_bytes % 8 == 2) options.max_bytes_under_way = options.max_entry_bytes / 8 + 1;
  if (options.max_entry_bytes % 8 == 3) options.min_bytes_under_way = options.max_entry_bytes / 8;
  options.request_timeout_ms = options_.request_timeout_ms;
  options.truncation = options_.truncation;
  const SnapshotMeta& applied = state_->applied();
  const raft::HardState& hard_state = disk_.durable().hard_state;
  options.initial = {.hard_state = hard_state, .configuration = applied.configuration, .applied = applied.index};
  note(mix(11, run_), [&] {
    return "starts with " + describe(hard_state) + ", log [" + to_string(disk_.durable().first_index()) + ", " +
           to_string(disk_.durable().last_index()) + "], applied " + to_string(applied.index) + " " +
           describe(applied.configuration);
  });
  if (world_->checker->violation()) return;
  calls_ = std::make_unique<server::PendingCalls>(1 << 20, 1 << 30, random_.next() >> 1);
  make_peer_calls();
  changes_ = std::make_unique<ChangeService>(this, world_, calls_.get(), peers_.get());
  replica_ = std::make_unique<Replica>(options, disk_, *calls_, static_cast<Replica::Driver&>(*this));
  handed_out_ = applied.index;
  last_commit_ = core().commit();
  world_->checker->started(id_, core(), disk_, *state_);
  later(random_.below(tick_us_), [this] { schedule_tick(); });
  if (service_) service_->started();
  after_input();
}

// A fetched state is in place before the log begins after it (server/snapshots/snapshot_files.h). A crash between the
// two steps is repaired here, as a daemon does when it starts.
void SimNode::make_log_follow_state() {
  const bool fetched = placed_ != nullptr;
  if (fetched) {
    state_->install(*placed_);
    world_->checker->installed(id_);
    placed_.reset();
  }
  const SnapshotMeta& applied = state_->applied();
  const LogImage& log = disk_.durable();
  if (applied.index < log.start.index) {
    world_->checker->fail("log truncated beyond the state", "n" + to_string(id_) + "'s log begins after " +
                                                                to_string(log.start.index) + ", its state is at " +
                                                                to_string(applied.index));
  } else if (log.term(applied.index) != applied.term) {
    if (!fetched) {
      world_->checker->fail("state ahead of its log", "n" + to_string(id_) + " has applied " +
                                                          to_string(applied.index) + " and its log ends at " +
                                                          to_string(log.last_index()));
    }
    disk_.sync(disk_.begin_after(applied));
  }
}

void SimNode::crash() {
  if (!running()) return;
  const size_t lost = disk_.crash(random_, chance(random_, world_->options->nemesis.torn_ppm));
  note(mix(12, lost), [&] { return "crashes and loses " + std::to_string(lost) + " writes"; });
  ++run_;
  if (service_) service_->crashed();
  replica_.reset();
  changes_.reset();
  peers_.reset();
  calls_.reset();
  state_->crash();
  if (broken_ == Break::kLogBeforeState) placed_.reset();
  const bool was_paused = paused_;
  alone_ = paused_ = advance_scheduled_ = syncing_ = apply_scheduled_ = install_due_ = false;
  leader_news_.reset();
  inbox_.clear();
  outstanding_.clear();
  to_apply_.clear();
  to_complete_.clear();
  writes_.clear();
  ++world_->counters->crashes;
  world_->counters->writes_lost += lost;
  if (placed_) ++world_->counters->installs_interrupted;
  if (was_paused) set_tick_us(tick_us_);
  world_->history->node_crashed(id_);
  world_->checker->crashed(id_);
}

void SimNode::pause() {
  if (!running() || paused_) return;
  paused_ = true;
  paused_at_us_ = world_->events->now_us();
  set_tick_us(tick_us_);
  ++world_->counters->pauses;
  note(13, [] { return "is paused"; });
}

void SimNode::resume() {
  if (!running() || !paused_) return;
  paused_ = false;
  set_tick_us(tick_us_);
  note(14, [&] { return "wakes up, " + std::to_string(inbox_.size()) + " inputs wait"; });
  // Clients may reach it before the messages that the network has kept for it.
  if (random_.one_in(3)) {
    for (size_t i = inbox_.size(); i > 1; --i) std::swap(inbox_[i - 1], inbox_[random_.below(i)]);
  }
  // Its timer may make up for the ticks it missed.
  if (random_.one_in(3)) {
    const uint64_t missed = std::min<uint64_t>((world_->events->now_us() - paused_at_us_) / tick_us_, 40);
    replica_->set_time(now_ms());
    for (uint64_t i = 0; i < missed; ++i) replica_->tick();
    after_input();
  }
  while (running() && !paused_ && !inbox_.empty()) {
    EventQueue::Action action = std::move(inbox_.front());
    inbox_.pop_front();
    action();
  }
}

void SimNode::calm() {
  slowness_ = 1;
  options_.sync_us = {50, 200};
  options_.apply_us = {10, 50};
  options_.drain_us = {0, 0};
}

void SimNode::later(uint64_t delay_us, EventQueue::Action action) {
  world_->events->after(delay_us, [this, run = run_, action = std::move(action)]() mutable {
    if (run != run_ || !running()) return;
    input(std::move(action));
  });
}

void SimNode::input(EventQueue::Action action) {
  if (!running()) return;
  if (paused_) {
    inbox_.push_back(std::move(action));
  } else {
    action();
  }
}

void SimNode::after_input() {
  world_->checker->stepped(id_, core());
  if (!disk_.misread().empty()) world_->checker->fail("log read out of bounds", disk_.misread());
  if (options_.drain_us.max == 0) {
    advance();
  } else if (!advance_scheduled_) {
    advance_scheduled_ = true;
    later(options_.drain_us.draw(random_), [this] {
      advance_scheduled_ = false;
      advance();
    });
  }
}

void SimNode::advance() {
  if (!running() || world_->checker->violation()) return;
  replica_->set_time(now_ms());
  replica_->advance();
  world_->checker->stepped(id_, core());
  tell_who_leads();
}

// The server tells other threads, which hear of it once the replica has gone on.
void SimNode::tell_who_leads() {
  while (const auto news = std::exchange(leader_news_, std::nullopt)) {
    if (service_) service_->soft_state_changed(news->first, news->second);
    changes_->soft_state_changed(news->first, news->second);
    peers_->leader_is(news->first.leader);
  }
}

void SimNode::schedule_tick() {
  replica_->set_time(now_ms());
  replica_->tick();
  peers_->expire();
  if (service_) service_->ticked();
  changes_->ticked();
  introduce_itself();
  if (!running()) return;
  later(tick_us_, [this] { schedule_tick(); });
  after_input();
}

// ---- inputs ------------------------------------------------------------------------------------------------

void SimNode::receive(Message message) {
  input([this, message = std::move(message)] {
    note(digest(message), [&] { return "receives " + describe(message); });
    replica_->set_time(now_ms());
    Message taken = message;
    if (broken_ == Break::kForwardOfAnyTerm && std::holds_alternative<raft::Forward>(taken.body))
      taken.term = core().term();
    replica_->step(std::move(taken));
    after_input();
  });
}

uint64_t SimNode::write(uint32_t key, size_t padding_bytes) {
  const uint64_t id = world_->history->begin_write(id_, key);
  input([this, id, key, padding_bytes] {
    const std::string command = world_->machine->encode_write({.id = id, .key = key, .value = id}, padding_bytes);
    // Answered by apply_one(); this is for a call that has timed out with an unknown outcome.
    server::Completion expired = [this, id](const Status&, google::protobuf::Message*) {
      ++world_->counters->writes_expired;
      writes_.erase(id);
    };
    const int64_t expires_ms = now_ms() + options_.request_timeout_ms;
    const auto call = calls_->add(command.size(), expires_ms, expired);
    KV_CHECK(call.ok(), "there is room for all simulated calls");
    note(mix(21, id), [&] { return "is asked to write, call " + std::to_string(id); });
    writes_[id] = {*call, command};
    replica_->set_time(now_ms());
    replica_->propose(std::string(command), *call, expires_ms);
    after_input();
  });
  return id;
}

void SimNode::read(uint32_t key) {
  const uint64_t id = world_->history->begin_read(id_, key);
  if (!running()) world_->history->node_crashed(id_);
  input([this, id, key] {
    note(mix(22, id), [&] { return "is asked to read, call " + std::to_string(id); });
    if (broken_ == Break::kStaleRead) return read_answered(id, key, true);
    // As the server does it (LocalMember::range).
    if (alone_ && random_.one_in(2)) {
      world_->history->read_unasked(id, state_->applied().index);
      return world_->history->read_done(id, state_->read(key));
    }
    std::vector<server::ReadQueue::Read> reads;
    reads.emplace_back([this, id, key](const Status& status) { read_answered(id, key, status.ok()); });
    replica_->set_time(now_ms());
    replica_->read(std::move(reads));
    after_input();
  });
}

void SimNode::ask(EventQueue::Action action) {
  input([this, action = std::move(action)] {
    action();
    if (running()) after_input();
  });
}

Result<Index> SimNode::propose(std::string data) {
  KV_CHECK(running() && !paused_, "a member that does not run can't propose");
  return replica_->core().propose(std::make_shared<const std::string>(std::move(data)));
}

void SimNode::confirm(std::function<void(const Status&)> done) {
  KV_CHECK(running() && !paused_, "a member that does not run can't ask");
  std::vector<server::ReadQueue::Read> reads;
  reads.emplace_back([done = std::move(done)](const Status& status) { done(status); });
  replica_->read(std::move(reads));
}

// A busy daemon leaves them to another thread, which may be late.
void SimNode::complete(size_t count, absl::AnyInvocable<void(size_t)> each) {
  auto all = [count, each = std::move(each)]() mutable {
    for (size_t i = 0; i < count; ++i) each(i);
  };
  if (to_complete_.empty()) {
    if (!random_.one_in(50)) return all();
    later(random_.below(3 * tick_us_), [this] { complete_what_waits(); });
  }
  to_complete_.emplace_back(std::move(all));
}

void SimNode::complete_what_waits() {
  replica_->set_time(now_ms());
  for (auto& all : std::exchange(to_complete_, {})) all();
  after_input();
}

void SimNode::hand_over(NodeId to) { replica_->core().transfer_leadership(to); }

Result<Index> SimNode::propose_change(const server::MemberChanges::Proposal& change) {
  Result<Index> result = change.make(replica_->core());
  note(mix(28, result.ok() ? result.value().value() : UINT64_MAX), [&] {
    return "proposes " + change.request.ShortDebugString() + ": " +
           (result.ok() ? "index " + to_string(result.value()) : result.status().to_string());
  });
  return result;
}

// ---- questions from member to member ---------------------------------------------------------------------------

void SimNode::make_peer_calls() {
  server::PeerCalls::Ports ports;
  ports.send = [this](NodeId to, std::string payload) {
    world_->send_payload(id_, to, std::move(payload));
    return true;
  };
  ports.serve = [this](NodeId, kvdpb::PeerRequest&& request, int64_t expires_ms, server::PeerCalls::Reply reply) {
    if (request.has_membership())
      return changes_->serve(std::move(*request.mutable_membership()), expires_ms, std::move(reply));
    service_->serve(std::move(request), expires_ms, std::move(reply));
  };
  ports.clock = &own_clock_;
  peers_ = std::make_unique<server::PeerCalls>(std::move(ports), random_.next());
}

void SimNode::receive_payload(NodeId from, std::string payload) {
  ask([this, from, payload = std::move(payload)] { KV_CHECK(peers_->receive(from, payload), "not a valid payload"); });
}

void SimNode::transfer(NodeId to) {
  input([this, to] {
    note(mix(23, to.value()), [&] { return "is told to hand its leadership to n" + to_string(to); });
    replica_->core().transfer_leadership(to);
    after_input();
  });
}

void SimNode::campaign() {
  input([this] {
    note(24, [] { return "is told to stand for election"; });
    replica_->core().campaign();
    after_input();
  });
}

void SimNode::step_down() {
  input([this] {
    note(25, [] { return "is told to step down"; });
    replica_->core().step_down();
    after_input();
  });
}

void SimNode::unreachable(NodeId peer) {
  input([this, peer] {
    note(mix(26, peer.value()), [&] { return "is told that n" + to_string(peer) + " is unreachable"; });
    replica_->core().unreachable(peer);
    after_input();
  });
}

Result<Index> SimNode::propose_change(const raft::ConfigChange& change) {
  KV_CHECK(running() && !paused_, "a member that does not run can't answer");
  Result<Index> result = replica_->core().propose_change(change);
  note(mix(27, result.ok() ? result.value().value() : UINT64_MAX), [&] {
    return "proposes " + describe(change) + ": " +
           (result.ok() ? "index " + to_string(result.value()) : result.status().to_string());
  });
  after_input();
  return result;
}

// ---- what the replica wants --------------------------------------------------------------------------------

void SimNode::took(const Ready& ready) {
  ++world_->counters->readys;
  world_->checker->stepped(id_, core());
  if (ready.contradiction) {
    world_->checker->fail("committed entries contradicted",
                          "n" + to_string(id_) + " has committed " + to_string(ready.contradiction->index) + ", and n" +
                              to_string(ready.contradiction->leader) + " leads with another entry there");
    return;
  }
  note(digest(ready), [&] { return describe(ready); });
  if (ready.hard_state && ready.hard_state->commit > last_commit_) {
    last_commit_ = ready.hard_state->commit;
    if (core().is_leader()) world_->weak_moment(*this, 100);
  }
  note_departures(ready);
  taken_ = ready;
}

void SimNode::note_departures(const Ready& ready) {
  const auto leaves = [this](const raft::Payload& data, std::optional<Index> accepted) {
    if (!data) return;
    for (const Command& command : world_->machine->decode_writes(*data)) {
      const auto write = writes_.find(command.id);
      if (write == writes_.end()) continue;
      world_->counters->writes_proposed_again += std::exchange(write->second.left, true);
      if (accepted && broken_ == Break::kAckAtPropose) world_->history->acknowledged(command.id, *accepted);
    }
  };
  if (core().is_leader())
    for (const Entry& entry : ready.entries)
      if (entry.type == raft::EntryType::kCommand) leaves(entry.data, entry.index);
  for (const Message& message : ready.messages)
    if (const auto* forward = std::get_if<raft::Forward>(&message.body);
        forward && forward->type == raft::EntryType::kCommand)
      leaves(forward->data, std::nullopt);
}

void SimNode::send(std::vector<Message>&& messages) {
  for (Message& message : messages) {
    world_->checker->sends(id_, message);
    world_->send(std::move(message));
  }
}

// Sometimes there is no stream.
raft::Forwards SimNode::forwards_to(NodeId) {
  return random_.one_in(50) ? raft::Forwards::kLost : raft::Forwards::kInTheirTerm;
}

void SimNode::show(const server::ReplicaView& view) {
  alone_ = view.leads_alone || (alone_ && broken_ == Break::kAloneForGood);
}

void SimNode::soft_state_changed(const raft::SoftState& soft, raft::Term term) {
  leader_news_ = {soft, term};
  if (soft.role != raft::Role::kFollower) world_->weak_moment(*this, 8);
  if (broken_ != Break::kProposeAgainEarly || !soft.leader) return;
  for (const auto& [id, write] : writes_)
    if (write.left) replica_->propose(std::string(write.command), write.call, INT64_MAX);
}

void SimNode::failed(const Status& status) { world_->checker->fail("a member gives up", status.to_string()); }

}  // namespace kv::sim
