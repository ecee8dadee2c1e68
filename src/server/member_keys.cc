// Calls of the key space: reads, writes, compaction.
#include <algorithm>

#include "base/log.h"
#include "base/metrics.h"
#include "base/stopwatch.h"
#include "server/local_member.h"
#include "server/reads/long_answer.h"
#include "server/streams/range_stream.h"
#include "store/files/read_limit.h"
#include "store/mvcc/txn.h"

namespace kv::server {
namespace {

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
