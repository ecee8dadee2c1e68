// The way of every client's write to the engine: its checks, and its turn.
#include <algorithm>

#include "server/apply/long_commands.h"
#include "server/call/author.h"
#include "server/call/compared_values.h"
#include "server/call/read_weight.h"
#include "server/local_member.h"
#include "store/mvcc/txn.h"

namespace kv::server {
namespace {

using Window = CallTurns::Window;

void resume_parsed(const std::string& bytes, absl::AnyInvocable<void(Status, kvdpb::Command*)>& then) {
  kvdpb::Command command;
  // JSON can be nested more deeply than protobuf parses.
  command.ParseFromString(bytes) ? then(Status(), &command) : then(errors::too_large(), nullptr);
}

}  // namespace

void LocalMember::admit(const CallPtr& client, kvdpb::Command& command, Completion completion, bool permitted) {
  const CallContext& call = *client;
  const auto refuse = [&completion](Status why) { completion(std::move(why), nullptr); };
  const auto admit_later = [&](bool is_permitted) {
    return [this, client, completion = std::move(completion), is_permitted](Status status,
                                                                            kvdpb::Command* same) mutable {
      status.ok() ? admit(client, *same, std::move(completion), is_permitted) : completion(std::move(status), nullptr);
    };
  };
  command.set_at_revision(call.at_revision);
  if (is_disowned_) return refuse(errors::stopped());
  if (Status refused = require_leader(call); !refused.ok()) return refuse(std::move(refused));
  const size_t bytes = command.ByteSizeLong();
  if (bytes > std::min(options_.max_request_bytes, raft::kMaxEntryBytes)) return refuse(errors::too_large());
  if (Status refused = check_long_keys(command, bytes); !refused.ok()) return refuse(std::move(refused));
  if (Status refused = alarms_.refuses(command); !refused.ok()) return refuse(std::move(refused));
  // A login must work, or the data could not be saved.
  if (has_lost_log_ && !has_other_voters_ && !call.by_member && !command.has_auth_token())
    return refuse(errors::deleted_log());
  if (!is_ready_ && !call.by_member) return wait_until_ready(client, command, admit_later(/*is_permitted=*/false));
  if (auto denial = permitted ? std::nullopt : find_denial(call, command))
    return confirm_denial(client, command, *std::move(denial), admit_later(/*is_permitted=*/true));
  const size_t cost = space_cost(command);
  // A short deletion, or one alone, must always be possible: it is how space is freed.
  constexpr size_t kShortBytes = 1 << 10;
  if (cost == 0 && bytes > kShortBytes && !space_.admit_to_log(bytes) && calls_.size() > 0)
    return refuse(errors::too_many_requests());
  if (const auto room = ask_for_space(cost); room != SpaceGuard::Verdict::kRoom)
    return raise_no_space(room, [done = std::move(completion)]() mutable { done(errors::no_space(), nullptr); });
  propose_admitted(client, command, bytes, std::move(completion));
}

void LocalMember::propose_admitted(const CallPtr& client, kvdpb::Command& command, size_t bytes,
                                   Completion completion) {
  const CallContext& call = *client;
  const size_t most_copied = std::min(copied_values(command) * options_.max_request_bytes, store::kMaxCopiedBytes);
  const auto turn = make_turn(call, command, most_copied, completion);
  const int64_t began_ms = now_ms();
  const auto number = calls_.add(bytes, began_ms + request_timeout_ms(), completion, client);
  if (!number.ok()) return completion(number.status(), nullptr);
  command.set_origin(id_);
  command.set_call(*number);
  // The user in whose name it is applied.
  if (!call.identity.nobody()) {
    command.set_user(call.identity.user);
    command.set_auth_revision(call.identity.revision);
  }
  if (call.by_member) command.set_by_member(true);
  if (options_.record_authors) sign(call, began_ms, &command);
  if (command.at_revision() != 0) {
    kvdpb::Command outer;
    outer.mutable_repeated_change()->Swap(&command);
    command.Swap(&outer);
  }
  if (turn) return submit_in_turn(turn, most_copied, call, command.SerializeAsString(), *number);
  // NOSPACE must not refuse the writes for which there was room when they arrived.
  const bool raises_no_space =
      call.by_member && command.has_alarm() && command.alarm().alarm() == etcdserverpb::NOSPACE;
  submit(command.SerializeAsString(), *number, call.deadline_ms, raises_no_space ? Order::kLast : Order::kAny);
}

void LocalMember::wait_until_ready(CallPtr call, const kvdpb::Command& command, Resume then) {
  CallContext& context = *call;
  read_for(context, [this, call = std::move(call), bytes = command.SerializeAsString(),
                     then = std::move(then)](const Status& ready) mutable {
    if (!ready.ok()) return then(ready, nullptr);
    become_ready();
    constexpr size_t kShortBytes = 4 << 10;
    if (bytes.size() > kShortBytes) return parse_on_worker(std::move(call), std::move(bytes), std::move(then));
    resume_parsed(bytes, then);
  });
}

void LocalMember::parse_on_worker(CallPtr call, std::string bytes, Resume then) {
  long_reads_.add(call, [call, bytes = std::move(bytes), then = std::move(then)](const Status& turn) mutable {
    if (!turn.ok() || call->cancelled()) return then(turn.ok() ? errors::canceled() : turn, nullptr);
    resume_parsed(bytes, then);
  });
}

void LocalMember::sign(const CallContext& call, int64_t monotonic_ms, kvdpb::Command* command) {
  // Each thread reads the wall clock once in a millisecond.
  thread_local int64_t read_at_ms = -1, wall_ms = 0;
  if (std::exchange(read_at_ms, monotonic_ms) != monotonic_ms) wall_ms = Clock::system().wall_ms();
  command->set_time_ms(wall_ms);
  // `user` names the author already.
  if (command->user().empty()) command->set_author(author_of(call));
}

std::optional<LocalMember::Denial> LocalMember::find_denial(const CallContext& call,
                                                            const kvdpb::Command& command) const {
  if (call.by_member || !store_->auth_enabled()) return std::nullopt;
  auto state = store_->auth();
  Status status = permit_in_advance(command, *state, call.identity, options_.max_user_key_bytes);
  if (!status.ok()) return Denial{std::move(status), std::move(state)};
  if (command.has_txn() && may_compare_many_values(command.txn()) && !state->permit_root(call.identity).ok())
    return Denial{errors::too_large(), nullptr};
  return std::nullopt;
}

Status LocalMember::judge_again(const CallContext& call, const kvdpb::Command& command) const {
  const auto denial = find_denial(call, command);
  if (!denial || denial->by != nullptr) return denial ? denial->status : Status();
  return check_compared_values(command.txn(), [&](const Compare& compare) -> Result<int64_t> {
    if (call.cancelled()) return errors::canceled();
    RangeRequest range;
    range.set_key(compare.key());
    range.set_range_end(compare.range_end());
    range.set_count_only(true);
    RangeResponse counted;
    KV_RETURN_IF_ERROR(store_->range(range, &counted));
    return counted.count();
  });
}

void LocalMember::confirm_denial(CallPtr call, const kvdpb::Command& command, Denial denial, Resume then) {
  CallContext& context = *call;
  // It waits as bytes, because a parsed transaction may be twenty times as large.
  read_for(context, [this, call = std::move(call), bytes = command.SerializeAsString(), denial = std::move(denial),
                     then = std::move(then)](const Status& ready) mutable {
    if (!ready.ok()) return then(ready, nullptr);
    if (store_->auth() == denial.by) return then(std::move(denial.status), nullptr);
    parse_on_worker(call, std::move(bytes),
                    [this, call, then = std::move(then)](Status parsed, kvdpb::Command* same) mutable {
                      then(parsed.ok() ? judge_again(*call, *same) : std::move(parsed), same);
                    });
  });
}

void LocalMember::submit(std::string command, uint64_t number, int64_t deadline_ms, Order order) {
  if (!engine_->propose(std::move(command), number, deadline_ms, order)) end_call(number, errors::stopped());
}

void LocalMember::end_call(uint64_t number, const Status& why) {
  for (Completion& taken : calls_.take({number}))
    if (taken) taken(why, nullptr);
}

size_t LocalMember::weight_by_parts(const kvdpb::Command& command) {
  const size_t parts = command.has_txn() ? store::count_parts(command.txn()) : 0;
  return parts >= kLongWriteParts || command_may_take_long(command.SerializeAsString()) ? kLongWriteParts : parts;
}

CallTurns::TurnPtr LocalMember::make_turn(const CallContext& call, const kvdpb::Command& command, size_t most_copied,
                                          Completion& completion) {
  const auto lacks_root = [&] { return store_->auth_enabled() && !store_->auth()->permit_root(call.identity).ok(); };
  size_t weight = most_copied;
  if (most_copied == 0) {
    // A migration's changes must keep their order. What the member does for a client's connection takes a turn.
    if ((call.by_member && call.connection == 0) || call.at_revision != 0) return nullptr;
    if (command.has_put()) {
      // The check of its rights looks at the keys on that lease, and may have to step over deleted ones.
      constexpr size_t kLeaseCheckParts = 4;
      if (command.put().lease() == 0 || !lacks_root()) return nullptr;
      weight = kLeaseCheckParts;
    } else {
      weight = weight_by_parts(command);
    }
    if (weight == 0) return nullptr;
  }
  Window window = Window::kNone;
  // The member's own clean-up after a contender has a turn that all users share (recipes/turn.cc).
  const bool is_plain_user = !call.identity.nobody() && lacks_root() && dynamic_cast<const OwnCall*>(&call) == nullptr;
  if (is_plain_user) window = weight < kLongWriteParts ? Window::kShortWrites : Window::kLongWrites;
  const auto count = [&](const store::KeyRange& range) {
    // A plain user may choose the worst case: each key has kilobytes beside it, and the count misses the range's ends.
    constexpr size_t kWorstFactor = 8, kMissedKeys = 512;
    const size_t keys = store_->rough_count(range);
    return is_plain_user ? kWorstFactor * (keys + kMissedKeys) : keys;
  };
  size_t reads = command.has_txn() ? read_weight(command.txn(), count, kMaxHeavyReads) : 0;
  if (is_plain_user && command.has_txn()) {
    reads += weight_of_compared_values(command.txn(), kMaxHeavyReads - reads);
    reads = std::max(reads, hidden_weight(command.txn(), kMaxHeavyReads));
  }
  const bool is_heavy = reads > kMaxLightReads;
  // All copies are in one line, because the check of the disk allows for one from each member.
  if (is_heavy) weight = most_copied > 0 ? store::kMaxCopiedBytes : reads;
  CallTurns& turns = most_copied > 0 ? copy_turns_ : is_heavy ? heavy_turns_ : long_turns_;
  CallTurns::TurnPtr turn = turns.make(weight, window);
  completion = [this, &turns, turn, weight, complete = std::move(completion)](
                   Status status, google::protobuf::Message* response) mutable {
    if (status.code() == Code::kUnavailable) turns.keep_until(turn, engine_->commit_index());
    // Whatever the status, it may be in the log. A transaction that copies a value may compare ranges as well.
    if (!stopped_ && turns.has_begun(*turn)) shared_pace_.add(turn, &turns == &long_turns_ ? weight : kLongWriteParts);
    turn.reset();
    complete(std::move(status), response);
  };
  return turn;
}

void LocalMember::submit_in_turn(const CallTurns::TurnPtr& turn, size_t most_bytes, const CallContext& call,
                                 std::string command, uint64_t number) {
  // One caller must not take the places of all writes.
  constexpr size_t kMostWaitingOfCaller = 32 << 10;
  // Nor all their bytes.
  constexpr size_t kShortBytes = 1 << 10, kMostWaitingWhenScarce = 8;
  const size_t most_waiting =
      command.size() > kShortBytes && calls_.has_few_bytes_left() ? kMostWaitingWhenScarce : kMostWaitingOfCaller;
  if (calls_.size() > most_waiting &&
      copy_turns_.waiting_of(call) + long_turns_.waiting_of(call) + heavy_turns_.waiting_of(call) >= most_waiting)
    return end_call(number, errors::too_many_requests());
  // Connections are closed to free memory, but their calls stay until they are dropped. So that must keep pace with
  // new calls. Each of these pays for a look at a fixed number of waiting ones.
  constexpr size_t kLooksPerCall = 16;
  if (spares_memory_ && ++calls_since_drop_ > calls_.size() / kLooksPerCall) {
    calls_since_drop_ = 0;
    drop_unwanted_turns();
  }
  CallTurns::of(*turn).line_up(
      call, turn,
      [this, most_bytes, command = std::move(command), number, deadline_ms = call.deadline_ms]() mutable {
        if (!calls_.wanted(number)) return end_call(number, errors::canceled());
        if (most_bytes == 0) return submit(std::move(command), number, deadline_ms);
        // Those before it may have used up the space.
        if (!space_.has_disk_for_copy(most_bytes, member_count_)) return end_call(number, errors::no_space());
        const auto room = ask_for_space(1);
        if (room == SpaceGuard::Verdict::kRoom) return submit(std::move(command), number, deadline_ms);
        raise_no_space(room, [this, number] { end_call(number, errors::no_space()); });
      },
      number);
}

void LocalMember::charge(const kvdpb::Command& command, WriteWindow::Duration time) {
  if (weight_by_parts(command) < kLongWriteParts) return long_turns_.charge(command.user(), Window::kShortWrites, time);
  for (CallTurns* const turns : {&copy_turns_, &long_turns_, &heavy_turns_})
    turns->charge(command.user(), Window::kLongWrites, time);
}

size_t LocalMember::room_for_copies(size_t copied_bytes) {
  // With a small budget copies are applied slowly, and all other writes wait behind them.
  constexpr size_t kCopiedPerSentByte = 8;
  return stopped_ ? 0
                  : std::min(space_.room_for_copies(copied_bytes), kCopiedPerSentByte * options_.max_bytes_under_way);
}

void LocalMember::drop_unwanted_turns() {
  for (CallTurns* const turns : {&copy_turns_, &long_turns_, &heavy_turns_}) {
    for (const uint64_t number : turns->take_unwanted([this](uint64_t call) { return calls_.wanted(call); }))
      end_call(number, errors::canceled());
  }
}

void LocalMember::look_after_turns() {
  const int64_t now = now_ms();
  const std::chrono::milliseconds passed(now - std::exchange(looked_after_turns_ms_, now));
  drop_unwanted_turns();
  for (CallTurns* const turns : {&copy_turns_, &long_turns_, &heavy_turns_}) {
    turns->applied(engine_->applied_index());
    turns->pass(passed);
  }
  clean_up_turns_.applied(engine_->applied_index());
  shared_pace_.ask_again();
}

void LocalMember::ask_others_to_catch_up(bool through_leader, const std::function<void(bool)>& then) {
  if (stopped_) return then(false);
  const std::set<uint64_t> connected = connected_peers();
  if (connected.empty()) return then(true);
  size_t voters = 0;
  std::vector<uint64_t> asked;
  for (const etcdserverpb::Member& member : members(*store_)) {
    voters += member.islearner() ? 0 : 1;
    if (!member.islearner() && connected.contains(member.id())) asked.push_back(member.id());
  }
  if (asked.empty()) return then(true);
  const uint64_t leader_id = leader();
  kvdpb::PeerRequest request;
  request.mutable_catch_up();
  // A cluster works while followers can't reach each other. Only the leader is sure to reach a quorum.
  if (through_leader && voters / 2 > 1 && std::ranges::count(asked, leader_id) > 0) {
    asked = {leader_id};
    request.mutable_catch_up()->set_for_quorum(true);
  }
  const auto poll = std::make_shared<CatchUpPoll>(asked, std::min(voters / 2, asked.size()), leader_id);
  for (const uint64_t member : asked) {
    peer_calls_.call(raft::NodeId(member), request, now_ms() + 5 * options_.election_timeout_ms,
                     [poll, member, then](const Status& way, kvdpb::PeerResponse&& answer) {
                       // An earlier version can't be asked.
                       const auto code = static_cast<Code>(answer.code());
                       const bool keeps_up = way.ok() && (code == Code::kOk || code == Code::kUnimplemented);
                       if (const std::optional<bool> result = poll->count(member, keeps_up)) then(*result);
                     });
  }
}

void LocalMember::answer_when_caught_up(raft::NodeId asker, bool for_quorum, PeerCalls::Reply reply) {
  const auto tell = [reply = std::make_shared<PeerCalls::Reply>(std::move(reply))](const Status& status) {
    kvdpb::PeerResponse response;
    response.set_code(static_cast<int32_t>(status.code()));
    response.set_text(status.text());
    (*reply)(std::move(response));
  };
  Engine::ReadReady answer = [this, for_quorum, tell](const Status& read) {
    if (!read.ok() || !for_quorum) return tell(read);
    ask_others_to_catch_up(/*through_leader=*/false,
                           [tell](bool keep_up) { tell(keep_up ? Status() : errors::timed_out()); });
  };
  if (const Status refused = engine_->read(answer, Caller::elsewhere(asker.value())); !refused.ok()) answer(refused);
}

}  // namespace kv::server
