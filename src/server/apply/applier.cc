#include "server/apply/applier.h"

#include <google/protobuf/arena.h>
#include <google/protobuf/io/coded_stream.h>

#include <algorithm>
#include <cinttypes>
#include <cstdio>
#include <deque>

#include "base/log.h"
#include "base/stopwatch.h"
#include "base/system/urgent_work.h"
#include "base/system/waker.h"
#include "kvdpb/command.pb.h"
#include "kvdpb/peer.pb.h"
#include "server/apply/commands.h"
#include "server/call/errors.h"
#include "server/members/membership.h"

namespace kv::server {
namespace {

using google::protobuf::Arena;
using google::protobuf::Message;
using kvdpb::Command;

// How many bytes of entries of one apply() may share a store batch. A follower that catches up then works in large
// steps and still in bounded memory.
constexpr size_t kMaxBatchBytes = 4 << 20;
// The same with a pipeline, whose threads can only work on different batches.
constexpr size_t kMaxPipelinedBytes = 256 << 10;
// The changes and stored values of a batch that is handed over to it.
constexpr size_t kMaxHandedOverBytes = 2 << 20;
// The stored data in the answers of apply_briefly(). One megabyte can take 10 ms to encode as JSON.
constexpr size_t kMaxBriefAnswerBytes = 1 << 20;
// About what short puts take when they are parsed.
constexpr size_t kParsedBytesPerByte = 8;
// Answers, a flush and a stop wait for the end of a batch.
constexpr int64_t kLongestBatchMs = 1000;
// A crash loses up to twice as much work.
constexpr int64_t kFlushPeriodMs = 3000;

std::vector<std::string_view> keys_of_puts(const kvdpb::Batch& batch) {
  std::vector<std::string_view> keys;
  for (const Command& command : batch.commands())
    if (command.has_put()) keys.push_back(command.put().key());
  return keys;
}

// Returns what the change carries besides raft's own part.
kvdpb::MemberChange apply_configuration(const CommittedEntry& e, MemberRecords& members) {
  members.set_configuration(*e.configuration);
  const auto change = raft::decode_config_change(*e.entry.data);
  kvdpb::MemberChange context;
  if (!change || !context.ParseFromString(change->context)) return {};
  for (const raft::SingleChange& single : change->changes) {
    if (single.type == raft::ChangeType::kRemove) {
      members.remove(single.node.value());
    } else if (context.member().id() == single.node.value()) {
      members.put(context.member());
    }
  }
  return context;
}

// The answers of a batch that hold values. They are made only where a caller waits for them, which is on one member at
// most, and they share one limit. Each has its own arena, so an answer that is not sent frees its memory.
class ValueAnswers {
 public:
  ValueAnswers(store::ApplyBatch& batch, const PendingCalls& calls, size_t max_bytes)
      : batch_(batch), calls_(calls), most_each_(max_bytes / 4), left_(max_bytes) {}

  // Call before a command is applied. Returns where to make its answer. `call`: its number, if it is this member's.
  Arena& begin(std::optional<uint64_t> call) {
    const size_t room_bytes = call ? calls_.answer_room_bytes(*call) : 0;
    has_caller_ = room_bytes > 0;
    if (has_caller_) least_room_ = std::min(least_room_, room_bytes);
    // 0 would mean that no caller waits. An answer without values needs no space.
    const size_t max_bytes = std::min(room_bytes, std::max<size_t>(std::min(left_, most_each_), 1));
    // All writes wait while values are read from a slow disk. That must not outlast the call.
    batch_.limit_answer(max_bytes, [this, number = call.value_or(0)] {
      has_caller_ = has_caller_ && calls_.wanted(number);
      return has_caller_;
    });
    return arenas_.emplace_back();
  }
  // The batch should end here: the next answer might find too little space, or the budget for clients has to see these
  // answers before it can judge the next.
  bool is_crowded() const { return left_ < most_each_ || used_ > least_room_; }
  size_t used() const { return used_; }
  // Call after the command is applied. `own`: this member has proposed it.
  void end(bool own, Status* status, Message** response) {
    const store::AnswerRoom& room = batch_.answer_room();
    left_ -= std::min(left_, room.used());
    used_ += room.used();
    if (status->ok() && !room.full()) return;
    if (status->ok() && own && !has_caller_) {
      // The command took effect, but its client has left. Code that cleans up after the client, and gives up a lock for
      // example, needs the response; the status tells it that this is no answer.
      *status = errors::canceled();
      return;
    }
    if (status->ok() && own) *status = errors::answer_too_large(batch_.revision());
    *response = nullptr;
    arenas_.pop_back();
  }

 private:
  store::ApplyBatch& batch_;
  const PendingCalls& calls_;
  const size_t most_each_;
  size_t left_;
  size_t used_ = 0;
  size_t least_room_ = SIZE_MAX;
  bool has_caller_ = false;
  std::deque<Arena> arenas_;
};

// Finds the slow commands of a batch, without a system call for each quick one. One thread.
class CommandTimer {
 public:
  void begin() {
    began_ = Clock::now();
    if (began_ - marked_ < kSlow / 4) return;
    marked_ = began_;
    mark_ = thread_cpu_time();
  }
  // The CPU time since begin(), or a little more. nullopt: it was quick.
  std::optional<std::chrono::microseconds> end() const {
    if (Clock::now() - began_ < kSlow) return std::nullopt;
    const auto time = std::chrono::floor<std::chrono::microseconds>(thread_cpu_time() - mark_);
    return time < kSlow ? std::nullopt : std::optional(time);
  }

 private:
  using Clock = std::chrono::steady_clock;
  static constexpr std::chrono::microseconds kSlow{1000};

  Clock::time_point began_;
  Clock::time_point marked_;
  std::chrono::nanoseconds mark_{};
};

bool is_plain_put(const Command& command) {
  return command.has_put() && command.put().lease() == 0 && !command.put().ignore_value();
}

}  // namespace

// Front ends accept messages nested as deeply as protobuf parses by default (100). Here they are nested in two more, so
// the deepest ones need a higher limit. Without it a transaction of 49 levels would stop every member.
bool parse_batch(const std::string& bytes, kvdpb::Batch* out) {
  if (out->ParseFromString(bytes)) return true;
  google::protobuf::io::CodedInputStream in(reinterpret_cast<const uint8_t*>(bytes.data()),
                                            static_cast<int>(bytes.size()));
  in.SetRecursionLimit(110);
  return out->ParseFromCodedStream(&in) && in.ConsumedEntireMessage();
}

struct Applier::Batch {
  struct Answer {
    Status status;
    Message* response;
  };

  Batch(store::ApplyBatch& changes, const PendingCalls& pending, size_t max_answer_bytes, size_t max_written)
      : max_written_bytes(max_written), values(changes, pending, max_answer_bytes) {}

  void add_answer(uint64_t call, Status status, Message* response) {
    calls.push_back(call);
    answers.push_back({std::move(status), response});
  }
  bool is_full(const store::ApplyBatch& changes) const {
    return is_late || takes_long || !changes.takes_more() || changes.bytes() >= max_written_bytes ||
           values.is_crowded();
  }
  // Several batches are in a pipeline at once, and the budget for clients sees their answers late: they must be small.
  bool suits_pipeline(const store::ApplyBatch& changes) const {
    return commands >= kLeastHandedOver && !takes_long && changes.changes_only_keys() && !values.is_crowded() &&
           changes.bytes() + values.used() <= kMaxHandedOverBytes;
  }

  const size_t max_written_bytes;
  Arena arena;
  ValueAnswers values;
  CommandTimer command_timer;
  size_t commands = 0;
  std::vector<uint64_t> calls;                         // of this member
  std::vector<Answer> answers;                         // one for each
  std::vector<Completion> completions;                 // likewise, once the first is answered
  size_t answered = 0;
  std::vector<kvdpb::MembershipResponse*> membership;  // answers that still need the member list
  LeaseNews news;
  bool members_changed = false;
  bool is_late = false;  // for apply_briefly()
  bool takes_long = false;
  // For the ApplyTimer.
  int64_t began_ms = 0;
  const CommittedEntry* first = nullptr;
  const CommittedEntry* last = nullptr;
};

void Applier::DeleteBatch::operator()(Batch* batch) const { delete batch; }

Applier::Applier(store::Store& store, PendingCalls& calls, uint64_t member_id, uint64_t cluster_id,
                 const std::atomic<uint64_t>& term, LeaseObserver* leases, TokenObserver* tokens, Alarms* alarms,
                 MembershipObserver* members)
    : store_(store),
      calls_(calls),
      member_id_(member_id),
      cluster_id_(cluster_id),
      term_(term),
      leases_(leases),
      tokens_(tokens),
      alarms_(alarms),
      members_(members) {
  load_part();
}

void Applier::load_part() {
  part_ = {};
  const std::optional<std::string> bytes = store_.record(kPartRecord);
  if (!bytes) return;
  KV_CHECK(std::sscanf(bytes->c_str(), "%" SCNu64 " %d", &part_.index, &part_.commands) == 2,
           "the record " + std::string(kPartRecord) + " is damaged");
}

void Applier::install(std::unique_ptr<store::NextState> next) {
  store_.install(std::move(next));
  load_part();
  if (alarms_ != nullptr) alarms_->load(store_, member_id_);
  if (leases_ != nullptr) leases_->installed();
}

Status Applier::apply(const std::vector<CommittedEntry>& entries, Pipeline* pipeline) {
  answer_what_is_left();
  const CommittedEntry* next = entries.data();
  const CommittedEntry* const end = next + entries.size();
  while (next != end && next->entry.index.value() <= applied_index()) ++next;
  while (next != end && !stopped_) {
    KV_RETURN_IF_ERROR(apply_batch(&next, end, pipeline));
    if (unanswered_ || (next != end && is_late())) break;
  }
  return {};
}

Result<bool> Applier::apply_briefly(const std::vector<CommittedEntry>& entries, std::chrono::nanoseconds time) {
  time_ends_ = std::chrono::steady_clock::now() + time;
  const Status status = apply(entries);
  time_ends_.reset();
  if (status.ok()) return !unanswered_ && applied_index() >= entries.back().entry.index.value();
  answer_what_is_left();
  return status;
}

Status Applier::apply_batch(const CommittedEntry** next, const CommittedEntry* end, Pipeline* pipeline) {
  const CommittedEntry* const first = *next;
  KV_CHECK(
      first->entry.index.value() == applied_index() + 1,
      "entry " + to_string(first->entry.index) + " does not follow applied index " + std::to_string(applied_index()));
  std::unique_ptr<store::ApplyBatch> changes = store_.begin();
  BatchPtr batch(new Batch(*changes, calls_, max_answer_bytes_, max_written_bytes_));
  batch->began_ms = timer_ != nullptr ? timer_->now_ms() : 0;
  Round round{*changes,   MemberRecords(store_, *changes),      alarms_, cluster_id_,
              member_id_, term_.load(std::memory_order_relaxed)};
  LeaseNews& news = round.lease_news;
  const size_t max_bytes = pipeline != nullptr ? kMaxPipelinedBytes : kMaxBatchBytes;
  Part part;  // of the entry after the last fully applied one
  const CommittedEntry* e = first;
  for (size_t log_bytes = 0; e != end && log_bytes < max_bytes && !batch->is_full(*changes); ++e) {
    log_bytes += e->entry.bytes();
    // Numbers count within a term.
    if (e->entry.term != news.term) news.resolved = 0;
    news.term = e->entry.term;
    if (e->configuration) {
      const kvdpb::MemberChange change = apply_configuration(*e, round.members);
      if (change.origin() == member_id_) {
        batch->membership.push_back(Arena::CreateMessage<kvdpb::MembershipResponse>(&batch->arena));
        *batch->membership.back()->mutable_member() = change.member();
        batch->add_answer(change.call(), Status(), batch->membership.back());
      }
      // A membership change ends its batch, because what follows reads the member list from the store.
      ++e;
      break;
    }
    if (e->entry.type == raft::EntryType::kCommand) KV_RETURN_IF_ERROR(apply_commands(e->entry, round, *batch, &part));
    if (part.index != 0) break;
    // A transaction of many parts is thirty times as large when it is parsed, and so is its answer.
    log_bytes = std::max<size_t>(log_bytes, batch->arena.SpaceAllocated() / kParsedBytesPerByte);
  }
  if (part.index != 0) {
    changes->put_record(kPartRecord, std::to_string(part.index) + " " + std::to_string(part.commands));
  } else if (part_.index != 0) {
    changes->delete_record(kPartRecord);
  }
  // The observer hears of tokens before the state shows them.
  if (tokens_ != nullptr)
    for (auto& [token, identity] : round.tokens) tokens_->assigned(token, std::move(identity));
  batch->news = std::move(news);
  batch->members_changed = round.members.changed();
  batch->first = first;
  batch->last = part.index != 0 ? e + 1 : e;
  const int64_t ended_ms = timer_ != nullptr ? timer_->now_ms() : 0, took_ms = ended_ms - batch->began_ms;

  if (pipeline != nullptr && batch->suits_pipeline(*changes)) {
    const raft::Entry& last = (e - 1)->entry;
    KV_RETURN_IF_ERROR(store_.queue(std::move(changes), last.index.value(), last.term.value()));
    handed_over_index_ = last.index.value();
    KV_RETURN_IF_ERROR(pipeline->hand_over(std::move(batch)));
  } else {
    if (pipeline != nullptr) pipeline->drain();
    KV_RETURN_IF_ERROR(e == first ? changes->commit(store_.applied_index(), store_.applied_term())
                                  : changes->commit((e - 1)->entry.index.value(), (e - 1)->entry.term.value()));
    announce(*batch);
    const bool is_large = time_ends_ && batch->values.used() > kMaxBriefAnswerBytes;
    if (is_large || !answer_until(*batch, time_ends_)) unanswered_ = std::move(batch);
  }
  part_ = part;
  *next = e;
  bound_replay(took_ms);
  return ended_ms > gives_up_ms_ ? errors::stopped() : Status();
}

void Applier::give_up_long_work() {
  if (timer_ != nullptr) gives_up_ms_ = timer_->now_ms() + kLongestBatchMs;
}

// A busy member flushes by itself, when its memtables are full.
void Applier::bound_replay(int64_t took_ms) {
  period_took_ms_ += took_ms;
  if (!flush_soon_ || period_took_ms_ < kFlushPeriodMs) return;
  if (store_.durable_index() <= period_began_at_) flush_soon_();
  period_took_ms_ = 0;
  period_began_at_ = applied_index();
}

Status Applier::apply_commands(const raft::Entry& entry, Round& round, Batch& batch, Part* part) {
  auto* commands = Arena::CreateMessage<kvdpb::Batch>(&batch.arena);
  if (!parse_batch(*entry.data, commands))
    return {Code::kDataLoss, "log entry " + to_string(entry.index) + " does not contain a valid batch of commands"};
  round.batch.prefetch(keys_of_puts(*commands));
  round.entry = &entry;
  for (int i = part_.index == entry.index.value() ? part_.commands : 0; i < commands->commands_size(); ++i) {
    if (batch.is_full(round.batch)) {
      *part = {entry.index.value(), i};
      return {};
    }
    const Command& outer = commands->commands(i);
    const Command& command = outer.has_repeated_change() ? outer.repeated_change() : outer;
    const CommandRow* const row = row_of(command);
    // Skipping it would make members differ.
    if (row == nullptr)
      return {Code::kUnimplemented,
              "log entry " + to_string(entry.index) + " contains a command of a newer version: upgrade this member"};
    if (stop_before_ && stop_before_(command, round.batch.revision())) {
      stopped_ = true;
      *part = {entry.index.value(), i};
      return {};
    }
    const bool with_values = row->returns_values != nullptr && row->returns_values(command);
    const bool own = command.origin() == member_id_;
    round.arena = with_values ? &batch.values.begin(own ? std::optional(command.call()) : std::nullopt) : &batch.arena;
    round.batch.sign(command.author().empty() ? command.user() : command.author(), command.time_ms());
    const bool is_timed = !command.user().empty() && charge_ && !is_plain_put(command);
    if (is_timed) batch.command_timer.begin();
    Status status = apply_command(*row, command, round);
    if (const auto time = is_timed ? batch.command_timer.end() : std::nullopt) charge_(command, *time);
    ++batch.commands;
    Message* response = round.response;
    if (with_values) batch.values.end(own, &status, &response);
    constexpr size_t kQuickCommands = 16;  // a put is too short to read the precise clock for each
    if (with_values || batch.commands % kQuickCommands == 0) batch.is_late = is_late();
    batch.takes_long = timer_ != nullptr && timer_->now_ms() - batch.began_ms > kLongestBatchMs;
    if (!own) continue;
    if (command.has_member_update() && status.ok())
      batch.membership.push_back(static_cast<kvdpb::MembershipResponse*>(response));
    batch.add_answer(command.call(), std::move(status), response);
  }
  return {};
}

Status Applier::commit(const Batch& batch) {
  KV_RETURN_IF_ERROR(store_.write_queued());
  announce(batch);
  return {};
}

void Applier::announce(const Batch& batch) {
  if (leases_ != nullptr) leases_->applied(batch.news);
  if (members_ != nullptr && batch.members_changed) members_->members_changed();
  for (kvdpb::MembershipResponse* response : batch.membership)
    for (etcdserverpb::Member& member : members(store_)) *response->add_members() = std::move(member);
  if (timer_ != nullptr) timer_->applied(batch.began_ms, batch.first, batch.last);
}

bool Applier::answer_until(Batch& batch, Deadline deadline) {
  const UrgentWork urgent;
  const Waker::Burst burst;
  if (batch.completions.empty()) batch.completions = calls_.take(batch.calls);
  for (; batch.answered < batch.calls.size(); ++batch.answered) {
    if (!batch.completions[batch.answered]) continue;
    if (deadline && std::chrono::steady_clock::now() >= *deadline) return false;
    Batch::Answer& a = batch.answers[batch.answered];
    Message* const response = a.status.ok() || a.status == errors::canceled() ? a.response : nullptr;
    std::exchange(batch.completions[batch.answered], nullptr)(std::move(a.status), response);
  }
  return true;
}

void Applier::answer_what_is_left() {
  if (const BatchPtr batch = std::move(unanswered_)) answer(*batch);
}

}  // namespace kv::server
