// Calls of the key space: reads, writes, compaction.
#include <algorithm>

#include "base/log.h"
#include "base/metrics.h"
#include "base/stopwatch.h"
#include "server/apply/long_commands.h"
#include "server/call/author.h"
#include "server/call/compared_values.h"
#include "server/call/read_weight.h"
#include "server/local_member.h"
#include "server/reads/long_answer.h"
#include "server/streams/range_stream.h"
#include "store/files/read_limit.h"
#include "store/mvcc/txn.h"

namespace kv::server {
namespace {

using Window = CallTurns::Window;

// A read in the past may take many steps, also of a single key.
bool may_take_many_steps(const RangeRequest& request) { return request.revision() > 0; }

bool may_take_many_steps(const TxnRequest& request) {
  const auto any = [](const auto& ops) {
    return std::any_of(ops.begin(), ops.end(),
                       [](const RequestOp& op) { return may_take_many_steps(op.request_range()); });
  };
  // Compares are not limited by an answer's room, and each may read megabytes.
  constexpr int kFewCostlyCompares = 4;
  const auto is_costly = [](const Compare& one) { return !one.range_end().empty() || one.target() == Compare::VALUE; };
  return any(request.success()) || any(request.failure()) || store::has_nested(request) ||
         std::ranges::count_if(request.compare(), is_costly) > kFewCostlyCompares;
}

// A single value is usually answered at once, however large. While memory is short, a large one waits like a long
// answer: thousands of clients may be asking for it without reading.
bool large_values_wait(const CallContext& call) {
  return call.memory != nullptr && (call.memory->is_short() || MemoryBrake::global().is_past_mark());
}

bool is_single(const RangeRequest& request) { return request.range_end().empty(); }
bool is_single(const TxnRequest&) { return false; }

bool returns_few_keys(const RangeRequest& request) {
  constexpr int64_t kFewKeys = 4;
  return is_single(request) || request.count_only() || (request.limit() > 0 && request.limit() <= kFewKeys);
}
bool returns_few_keys(const TxnRequest&) { return false; }

Status read(const store::Store& state, const RangeRequest& request, RangeResponse* response, store::AnswerRoom* room) {
  static const auto series = [](const char* success) {
    return &Metrics::global().histogram("etcd_server_range_duration_seconds",
                                        "How long the store took to read a range.",
                                        Histogram::exponential(0.0001, 2, 20), {{"success", success}});
  };
  static Histogram* const seconds[] = {series("false"), series("true")};
  const Stopwatch reading;
  Status status = state.range(request, response, room);
  if (!store::ReadLimit::has_missed()) seconds[status.ok()]->observe(reading.seconds());
  return status;
}
Status read(const store::Store& state, const TxnRequest& request, TxnResponse* response, store::AnswerRoom* room) {
  return state.txn(request, response, room);
}

}  // namespace

template <typename Request, typename Response>
void LocalMember::serve_read(CallPtr call, std::unique_ptr<Request> request, Done<Response> done) {
  auto brief = store::AnswerRoom::brief();
  const std::optional<Effort> needed =
      may_take_many_steps(*request) ? Effort::kAny : try_read(*call, *request, &brief, Effort::kMemory, done);
  if (!needed) return;
  if (call->cancelled()) return done(errors::canceled(), {});  // DNS relies on this when it has no place to wait
  call->returns_few_keys = returns_few_keys(*request);
  auto attempt = [this, call, request = std::move(request)](Effort effort, store::AnswerRoom* room,
                                                            Done<Response>& answer) {
    return try_read(*call, *request, room, effort, answer);
  };
  read_threads_.go_on(*needed, std::move(call), std::move(attempt), std::move(done));
}

template <typename Request, typename Response>
std::optional<Effort> LocalMember::try_read(const CallContext& call, const Request& request, store::AnswerRoom* room,
                                            Effort effort, Done<Response>& done) {
  const int64_t began_ms = slow_calls_.now_ms();
  Response response;
  Status status;
  {
    // The budget sees the answer of a read from the disk only when the front end has it.
    const bool has_limit =
        !is_single(request) || effort == Effort::kDisk || (effort == Effort::kMemory && large_values_wait(call));
    const store::ReadLimit limit(effort);
    status = read_permitted(
        call, [&](const store::Rights& rights) { return rights.permit(request); },
        [&] { return read(*store_, request, &response, has_limit ? room : nullptr); });
    if (limit.needed()) return limit.needed();
    // A compare that has run out of room may choose the wrong branch, whose revision may be out of range.
    if (room->full() && (status.ok() || status.code() == Code::kOutOfRange)) return Effort::kAny;
  }
  if (status.ok()) {
    slow_calls_.read(began_ms, request, response);
    fill(response.mutable_header());
  } else {
    response.Clear();
  }
  done(std::move(status), std::move(response));
  return std::nullopt;
}

void LocalMember::range(CallPtr call, std::unique_ptr<RangeRequest> request, Done<RangeResponse> done) {
  if (Status bad = store::check(*request); !bad.ok()) return done(std::move(bad), {});
  if (Status refused = require_leader(*call); !refused.ok()) return done(std::move(refused), {});
  if (Status refused = check_readable(request->serializable()); !refused.ok()) return done(std::move(refused), {});
  if (request->serializable() && may_read_at_once(*call))
    return serve_read(std::move(call), std::move(request), std::move(done));
  CallContext& context = *call;
  read_for(context, [this, call = std::move(call), request = std::move(request),
                     done = std::move(done)](const Status& status) mutable {
    if (!status.ok()) return done(status, {});
    serve_read(std::move(call), std::move(request), std::move(done));
  });
}

void LocalMember::range_stream(CallPtr call, std::unique_ptr<RangeRequest> request,
                               std::shared_ptr<Sink<RangeStreamResponse>> sink) {
  if (Status bad = store::check_stream(*request); !bad.ok()) return sink->finish(std::move(bad));
  if (Status refused = require_leader(*call); !refused.ok()) return sink->finish(std::move(refused));
  if (Status refused = check_readable(request->serializable()); !refused.ok()) return sink->finish(std::move(refused));
  CallContext& context = *call;
  const bool at_once = request->serializable() && may_read_at_once(context);
  auto serve = [this, call = std::move(call), request = std::move(request),
                sink = std::move(sink)](const Status& ready) mutable {
    if (!ready.ok()) return sink->finish(ready);
    std::unique_ptr<store::RangeCursor> cursor;
    Status opened = read_permitted(
        *call, [&](const store::Rights& rights) { return rights.permit(*request); },
        [&] {
          auto made = store_->open_range(*request);
          if (made.ok()) cursor = *std::move(made);
          return made.status();
        });
    if (!opened.ok()) return sink->finish(std::move(opened));
    run_range_stream(std::move(call), std::move(cursor),
                     {.piece_bytes = options_.max_request_bytes,
                      .fill = [this](ResponseHeader* header) { fill(header); },
                      .run =
                          [this](const CallPtr& reader, absl::AnyInvocable<void()> step, int64_t delay_ms) {
                            // Dropped when the member stops: the stream ends with its client's connection.
                            long_reads_.add(
                                reader,
                                [step = std::move(step)](const Status& turn) mutable {
                                  if (turn.ok()) step();
                                },
                                delay_ms);
                          },
                      .holds_disk = [this](const Stopwatch& reading) { return long_reads_.holds_disk(reading); }},
                     std::move(sink));
  };
  if (at_once) return serve(Status());
  read_for(context, std::move(serve));
}

void LocalMember::list_changes(CallPtr call, std::unique_ptr<kvdpb::ChangesRequest> request,
                               Done<kvdpb::ChangesResponse> done) {
  RangeRequest range;
  range.set_key(request->key());
  range.set_range_end(request->range_end());
  if (Status bad = store::check(range); !bad.ok()) return done(std::move(bad), {});
  if (Status refused = require_leader(*call); !refused.ok()) return done(std::move(refused), {});
  if (Status refused = check_readable(false); !refused.ok()) return done(std::move(refused), {});
  auto answer = [this, call, range = std::move(range), request = std::move(request),
                 done = std::move(done)](const Status& turn) mutable {
    if (!turn.ok() || call->cancelled()) return done(turn.ok() ? errors::canceled() : turn, {});
    kvdpb::ChangesResponse response;
    Status status = read_permitted(
        *call, [&](const store::Rights& rights) { return rights.permit(range); },
        [&] { return store_->list_changes(*request, &response); });
    if (!status.ok()) return done(std::move(status), {});
    fill(response.mutable_header());
    done(Status(), std::move(response));
  };
  CallContext& context = *call;
  read_for(context, [this, call = std::move(call), answer = std::move(answer)](const Status& status) mutable {
    if (!status.ok()) return answer(status);
    long_reads_.add(std::move(call), std::move(answer));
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

void LocalMember::confirm_denial(CallPtr call, const kvdpb::Command& command, Denial denial,
                                 absl::AnyInvocable<void(Status, kvdpb::Command*)> then) {
  CallContext& context = *call;
  // It waits as bytes, because a parsed transaction may be twenty times as large.
  read_for(context, [this, call = std::move(call), bytes = command.SerializeAsString(), denial = std::move(denial),
                     then = std::move(then)](const Status& ready) mutable {
    if (!ready.ok()) return then(ready, nullptr);
    if (store_->auth() == denial.by) return then(std::move(denial.status), nullptr);
    // This thread serves many clients, and the command may be large.
    long_reads_.add(call, [this, call, bytes = std::move(bytes), denial = std::move(denial),
                           then = std::move(then)](const Status& turn) mutable {
      if (!turn.ok() || call->cancelled()) return then(turn.ok() ? errors::canceled() : turn, nullptr);
      kvdpb::Command same;
      if (!same.ParseFromString(bytes)) return then(std::move(denial.status), nullptr);
      then(judge_again(*call, same), &same);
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

void LocalMember::put(CallPtr call, std::unique_ptr<PutRequest> request, Done<PutResponse> done) {
  if (Status bad = store::check(*request); !bad.ok()) return done(std::move(bad), {});
  propose(call, &kvdpb::Command::set_allocated_put, std::move(request), std::move(done));
}

void LocalMember::delete_range(CallPtr call, std::unique_ptr<DeleteRangeRequest> request,
                               Done<DeleteRangeResponse> done) {
  if (Status bad = store::check(*request); !bad.ok()) return done(std::move(bad), {});
  propose(call, &kvdpb::Command::set_allocated_delete_range, std::move(request), std::move(done));
}

void LocalMember::txn(CallPtr call, std::unique_ptr<TxnRequest> request, Done<TxnResponse> done) {
  if (call->at_revision != 0 && !alarms_.following()) return done(errors::not_following(), {});
  // Only root repeats the writes of another cluster, whose limits may be higher.
  const bool repeats =
      call->at_revision != 0 && (!store_->auth_enabled() || store_->auth()->permit_root(call->identity).ok());
  Status bad = repeats ? store::check_repeated(*request) : store::check(*request, options_.max_txn_ops);
  if (!bad.ok()) return done(std::move(bad), {});
  if (store::is_read_only(*request)) return read_txn(std::move(call), std::move(request), std::move(done));
  propose(call, &kvdpb::Command::set_allocated_txn, std::move(request), std::move(done));
}

void LocalMember::compact(CallPtr call, std::unique_ptr<CompactionRequest> request, Done<CompactionResponse> done) {
  const bool physical = request->physical();
  const int64_t revision = request->revision();
  kvdpb::Command command;
  command.set_allocated_compact(request.release());
  if (!physical) return propose(call, command, std::move(done));
  propose<CompactionResponse>(
      call, command, [this, revision, done = std::move(done)](Status status, CompactionResponse&& response) mutable {
        if (!status.ok()) return done(std::move(status), std::move(response));
        auto shared = std::make_shared<std::pair<Done<CompactionResponse>, CompactionResponse>>(std::move(done),
                                                                                                std::move(response));
        store_->wait_compacted(
            revision, [shared](Status compacted) { shared->first(std::move(compacted), std::move(shared->second)); });
      });
}

void LocalMember::read_txn(CallPtr call, std::unique_ptr<TxnRequest> request, Done<TxnResponse> done) {
  if (Status refused = require_leader(*call); !refused.ok()) return done(std::move(refused), {});
  const auto serializable = [](const auto& ops) {
    return std::all_of(ops.begin(), ops.end(), [](const RequestOp& op) { return op.request_range().serializable(); });
  };
  // etcd also answers a transaction without any operation from the member's own state. Its compares can then be stale,
  // although the client did not ask for that. Here the client must have asked for it.
  const bool asked = request->success_size() + request->failure_size() > 0;
  const bool local = asked && serializable(request->success()) && serializable(request->failure());
  if (Status refused = check_readable(local); !refused.ok()) return done(std::move(refused), {});
  CallContext& context = *call;
  // The budget counts a request's bytes, so one with many parts must wait as bytes.
  constexpr size_t kFewParts = 32;
  std::string bytes;
  if (store::count_parts(*request) > kFewParts) bytes = std::exchange(request, nullptr)->SerializeAsString();
  auto serve = [this, call = std::move(call), request = std::move(request), bytes = std::move(bytes),
                done = std::move(done)](const Status& ready) mutable {
    if (!ready.ok()) return done(ready, {});
    if (request) return serve_read(std::move(call), std::move(request), std::move(done));
    auto attempt = [this, call, bytes = std::move(bytes)](store::AnswerRoom* room, Done<TxnResponse>& answer) {
      TxnRequest same;
      if (same.ParseFromString(bytes)) return !try_read(*call, same, room, Effort::kAny, answer);
      answer(errors::too_large(), {});  // JSON can be nested more deeply than protobuf parses
      return true;
    };
    make_long_answer(long_reads_, std::move(call), std::move(attempt), std::move(done));
  };
  if (!local || !may_read_at_once(context)) return read_for(context, std::move(serve));
  // Front ends take a transaction for a write, which waits neither for time nor for room to answer.
  if (context.may_go_on()) return serve(Status());
  context.post([serve = std::move(serve)]() mutable { serve(Status()); });
}

void LocalMember::compact_when_due() {
  if (const CompactionEnd end = compaction_end_.exchange(CompactionEnd::kNone); end != CompactionEnd::kNone)
    auto_compaction_.ended(now_ms(), end == CompactionEnd::kDone);
  const bool leading = engine_->soft_state().role == raft::Role::kLeader;
  const int64_t revision = auto_compaction_.poll(now_ms(), store_->revision().value(), leading);
  if (revision == 0) return;
  auto request = std::make_unique<CompactionRequest>();
  request->set_revision(revision);
  compact(OwnCall::of_member(), std::move(request), [this, revision](Status status, CompactionResponse&&) {
    // If another client has compacted further, that is done as well.
    const bool done = status.ok() || status.code() == Code::kOutOfRange;
    if (done) {
      log_info("automatic compaction finished", {{"revision", revision}});
    } else {
      log_warning("automatic compaction failed, retrying", {{"revision", revision}, {"error", status.text()}});
    }
    compaction_end_ = done ? CompactionEnd::kDone : CompactionEnd::kFailed;
  });
}

}  // namespace kv::server
