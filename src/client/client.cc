#include "client/client.h"

#include <grpc/support/log.h>

#include <chrono>
#include <mutex>
#include <utility>

#include "client/connection/calls.h"
#include "client/connection/fork.h"
#include "client/convert.h"
#include "client/kvdpb/rpc.grpc.pb.h"
#include "client/namespace.h"
#include "client/queue.h"
#include "client/streams.h"

namespace kv::client {

namespace pb = etcdserverpb;

namespace {

template <typename Response>
Response stripped(const Namespace& space, Response response) {
  if (!space.is_all()) space.strip(response);
  return response;
}

Result<AlarmListResponse> change_alarm(Calls& calls, pb::AlarmRequest::AlarmAction action, const Alarm& alarm,
                                       const CallOptions& call) {
  pb::AlarmRequest request;
  request.set_action(action);
  request.set_memberid(alarm.member_id);
  request.set_alarm(static_cast<pb::AlarmType>(alarm.type));
  pb::AlarmResponse response;
  KV_RETURN_IF_ERROR(calls.run("Alarm", Repeat::kUnsafe, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return e.maintenance->Alarm(&context, request, &response);
  }));
  return from_proto(std::move(response));
}

}  // namespace

Result<std::unique_ptr<Client>> Client::create(ClientOptions options) {
  auto calls = Calls::create(std::move(options));
  if (!calls.ok()) return calls.status();
  return std::unique_ptr<Client>(new Client(*std::move(calls), make_for_this_process<Streams>(), {}));
}

Client::Client(std::shared_ptr<Calls> calls, std::shared_ptr<Streams> streams, std::string prefix)
    : calls_(std::move(calls)),
      streams_(std::move(streams)),
      space_(std::make_unique<const Namespace>(std::move(prefix))) {}

Client::~Client() = default;

void Client::close() {
  if (forked()) return;
  calls_->under_way().close();
  streams_->close();
}

std::unique_ptr<Client> Client::in_namespace(std::string_view prefix) const {
  return std::unique_ptr<Client>(new Client(calls_, streams_, space_->key(prefix)));
}

const std::string& Client::namespace_prefix() const { return space_->prefix(); }

std::vector<std::string> Client::endpoints() const { return calls_->endpoint_names(); }

Status Client::set_endpoints(std::vector<std::string> endpoints) { return calls_->use_endpoints(std::move(endpoints)); }

Status Client::sync_endpoints(const CallOptions& call) {
  const auto list = member_list({}, call);
  if (!list.ok()) return list.status();
  std::vector<std::string> urls;
  for (const Member& member : list->members) {
    if (!member.is_learner) urls.insert(urls.end(), member.client_urls.begin(), member.client_urls.end());
  }
  if (urls.empty()) return Status(Code::kFailedPrecondition, "no member of the cluster advertises a client URL");
  return set_endpoints(std::move(urls));
}

Status Client::wait_ready(const Wait& wait) {
  const Status status = patiently(wait, [&](const CallOptions& call) { return get(unbounded(), call); }).status();
  // A user without permissions is served too.
  return status.code() == Code::kPermissionDenied ? Status() : status;
}

Watcher Client::watch(std::string_view key, WatchOptions options, WatchCallbacks callbacks) {
  // As on the server, the empty key stands for the smallest key.
  const std::string smallest = space_->is_all() || !key.empty() ? std::string(key) : unbounded();
  options.range_end = space_->range_end(options.range_end);
  return Watcher(streams_->get(streams_->watches, calls_),
                 std::make_shared<WatchState>(space_->key(smallest), std::move(options), std::move(callbacks),
                                              space_->prefix().size()));
}

void Client::request_progress(std::function<void()> answered) {
  streams_->get(streams_->watches, calls_)->request_progress(std::move(answered));
}

KeepAlive Client::keep_alive(int64_t lease, KeepAliveOptions options) {
  return KeepAlive(streams_->get(streams_->keep_alives, calls_),
                   std::make_shared<KeptLease>(lease, std::move(options)));
}

Result<GetResponse> Client::get(std::string_view key, const GetOptions& options, const CallOptions& call) {
  KV_RETURN_IF_ERROR(space_->check(key));
  auto request = to_proto(key, options);
  space_->widen(request);
  pb::RangeResponse response;
  KV_RETURN_IF_ERROR(calls_->run("Range", Repeat::kSafe, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return e.kv->Range(&context, request, &response);
  }));
  return stripped(*space_, from_proto(std::move(response)));
}

Result<PutResponse> Client::put(std::string_view key, std::string_view value, const PutOptions& options,
                                const CallOptions& call) {
  KV_RETURN_IF_ERROR(space_->check(key));
  auto request = to_proto(key, value, options);
  space_->widen(request);
  pb::PutResponse response;
  KV_RETURN_IF_ERROR(calls_->run("Put", Repeat::kUnsafe, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return e.kv->Put(&context, request, &response);
  }));
  return stripped(*space_, from_proto(std::move(response)));
}

Result<RemoveResponse> Client::remove(std::string_view key, const RemoveOptions& options, const CallOptions& call) {
  KV_RETURN_IF_ERROR(space_->check(key));
  auto request = to_proto(key, options);
  space_->widen(request);
  pb::DeleteRangeResponse response;
  KV_RETURN_IF_ERROR(calls_->run("DeleteRange", Repeat::kUnsafe, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return e.kv->DeleteRange(&context, request, &response);
  }));
  return stripped(*space_, from_proto(std::move(response)));
}

Result<TxnResponse> Client::commit(const Txn& txn, const CallOptions& call) {
  KV_RETURN_IF_ERROR(space_->check(txn));
  const auto request = to_proto(space_->is_all() ? txn : space_->txn(txn));
  const Repeat repeat = txn.read_only() ? Repeat::kSafe : Repeat::kUnsafe;
  pb::TxnResponse response;
  KV_RETURN_IF_ERROR(calls_->run("Txn", repeat, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return e.kv->Txn(&context, request, &response);
  }));
  return stripped(*space_, from_proto(std::move(response)));
}

Result<ChangesResponse> Client::changes(std::string_view key, const ChangesOptions& options, const CallOptions& call) {
  KV_RETURN_IF_ERROR(space_->check(key));
  kvdpb::ChangesRequest request;
  request.set_key(space_->key(key));
  request.set_range_end(space_->range_end(options.range_end));
  request.set_before_revision(options.before_revision);
  request.set_before_sub(options.before_sub);
  request.set_since_ms(options.since.time_since_epoch().count());
  request.set_limit(options.limit);
  request.set_keys_only(options.keys_only);
  kvdpb::ChangesResponse response;
  KV_RETURN_IF_ERROR(calls_->run("Changes", Repeat::kSafe, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return kvdpb::History::NewStub(e.channel)->Changes(&context, request, &response);
  }));
  return stripped(*space_, from_proto(std::move(response)));
}

Result<CompactResponse> Client::compact(int64_t revision, const CompactOptions& options, const CallOptions& call) {
  pb::CompactionRequest request;
  request.set_revision(revision);
  request.set_physical(options.physical);
  pb::CompactionResponse response;
  KV_RETURN_IF_ERROR(calls_->run("Compact", Repeat::kUnsafe, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return e.kv->Compact(&context, request, &response);
  }));
  return from_proto(std::move(response));
}

Result<MemberListResponse> Client::member_list(const MemberListOptions& options, const CallOptions& call) {
  pb::MemberListRequest request;
  request.set_linearizable(!options.serializable);
  pb::MemberListResponse response;
  KV_RETURN_IF_ERROR(calls_->run("MemberList", Repeat::kSafe, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return e.cluster->MemberList(&context, request, &response);
  }));
  return from_proto(std::move(response));
}

Result<MemberAddResponse> Client::member_add(const std::vector<std::string>& peer_urls, bool learner,
                                             const CallOptions& call) {
  pb::MemberAddRequest request;
  for (const std::string& url : peer_urls) request.add_peerurls(url);
  request.set_islearner(learner);
  pb::MemberAddResponse response;
  KV_RETURN_IF_ERROR(calls_->run("MemberAdd", Repeat::kUnsafe, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return e.cluster->MemberAdd(&context, request, &response);
  }));
  return from_proto(std::move(response));
}

Result<MemberListResponse> Client::member_remove(uint64_t id, const CallOptions& call) {
  pb::MemberRemoveRequest request;
  request.set_id(id);
  pb::MemberRemoveResponse response;
  KV_RETURN_IF_ERROR(calls_->run("MemberRemove", Repeat::kUnsafe, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return e.cluster->MemberRemove(&context, request, &response);
  }));
  return from_proto(std::move(response));
}

Result<MemberListResponse> Client::member_update(uint64_t id, const std::vector<std::string>& peer_urls,
                                                 const CallOptions& call) {
  pb::MemberUpdateRequest request;
  request.set_id(id);
  for (const std::string& url : peer_urls) request.add_peerurls(url);
  pb::MemberUpdateResponse response;
  KV_RETURN_IF_ERROR(calls_->run("MemberUpdate", Repeat::kUnsafe, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return e.cluster->MemberUpdate(&context, request, &response);
  }));
  return from_proto(std::move(response));
}

Result<MemberListResponse> Client::member_promote(uint64_t id, const CallOptions& call) {
  pb::MemberPromoteRequest request;
  request.set_id(id);
  pb::MemberPromoteResponse response;
  KV_RETURN_IF_ERROR(
      calls_->run("MemberPromote", Repeat::kUnsafe, call, [&](Endpoint& e, grpc::ClientContext& context) {
        return e.cluster->MemberPromote(&context, request, &response);
      }));
  return from_proto(std::move(response));
}

Result<AlarmListResponse> Client::alarm_list(const CallOptions& call) {
  pb::AlarmRequest request;
  request.set_action(pb::AlarmRequest::GET);
  pb::AlarmResponse response;
  KV_RETURN_IF_ERROR(calls_->run("Alarm", Repeat::kSafe, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return e.maintenance->Alarm(&context, request, &response);
  }));
  return from_proto(std::move(response));
}

Result<AlarmListResponse> Client::alarm_disarm(const Alarm& alarm, const CallOptions& call) {
  if (alarm.member_id == 0 && alarm.type == AlarmType::kNone) {
    auto listed = alarm_list(call);
    if (!listed.ok()) return listed.status();
    AlarmListResponse all;
    for (const Alarm& one : listed->alarms) {
      if (one.member_id == 0 && one.type == AlarmType::kNone) continue;
      auto ended = alarm_disarm(one, call);
      if (!ended.ok()) return ended.status();
      all.alarms.insert(all.alarms.end(), ended->alarms.begin(), ended->alarms.end());
    }
    return all;
  }
  return change_alarm(*calls_, pb::AlarmRequest::DEACTIVATE, alarm, call);
}

Result<AlarmListResponse> Client::alarm_activate(const Alarm& alarm, const CallOptions& call) {
  return change_alarm(*calls_, pb::AlarmRequest::ACTIVATE, alarm, call);
}

Result<MoveLeaderResponse> Client::move_leader(uint64_t member, const CallOptions& call) {
  pb::MoveLeaderRequest request;
  request.set_targetid(member);
  pb::MoveLeaderResponse response;
  KV_RETURN_IF_ERROR(calls_->run("MoveLeader", Repeat::kUnsafe, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return e.maintenance->MoveLeader(&context, request, &response);
  }));
  return MoveLeaderResponse{from_proto(response.header())};
}

Result<DowngradeResponse> Client::downgrade(DowngradeAction action, std::string_view version, const CallOptions& call) {
  pb::DowngradeRequest request;
  request.set_action(static_cast<pb::DowngradeRequest::DowngradeAction>(action));
  request.set_version(std::string(version));
  pb::DowngradeResponse response;
  KV_RETURN_IF_ERROR(calls_->run("Downgrade", Repeat::kUnsafe, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return e.maintenance->Downgrade(&context, request, &response);
  }));
  return DowngradeResponse{from_proto(response.header()), response.version()};
}

Result<MemberStatus> Client::status(std::string_view endpoint, const CallOptions& call) {
  pb::StatusResponse response;
  KV_RETURN_IF_ERROR(calls_->run_on("Status", endpoint, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return e.maintenance->Status(&context, {}, &response);
  }));
  return from_proto(std::move(response));
}

Result<HashKvResponse> Client::hash_kv(std::string_view endpoint, int64_t revision, const CallOptions& call) {
  pb::HashKVRequest request;
  request.set_revision(revision);
  pb::HashKVResponse response;
  KV_RETURN_IF_ERROR(calls_->run_on("HashKV", endpoint, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return e.maintenance->HashKV(&context, request, &response);
  }));
  return from_proto(std::move(response));
}

Result<LeaseGrantResponse> Client::lease_grant(std::chrono::seconds ttl, int64_t id, const CallOptions& call) {
  pb::LeaseGrantRequest request;
  request.set_ttl(ttl.count());
  request.set_id(id);
  pb::LeaseGrantResponse response;
  const Repeat repeat = id == 0 ? Repeat::kSafe : Repeat::kUnsafe;
  KV_RETURN_IF_ERROR(calls_->run("LeaseGrant", repeat, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return e.lease->LeaseGrant(&context, request, &response);
  }));
  return from_proto(std::move(response));
}

Result<LeaseRevokeResponse> Client::lease_revoke(int64_t id, const CallOptions& call) {
  pb::LeaseRevokeRequest request;
  request.set_id(id);
  pb::LeaseRevokeResponse response;
  KV_RETURN_IF_ERROR(calls_->run("LeaseRevoke", Repeat::kSafe, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return e.lease->LeaseRevoke(&context, request, &response);
  }));
  return from_proto(std::move(response));
}

Result<LeaseKeepAliveResponse> Client::lease_keep_alive_once(int64_t id, const CallOptions& call) {
  pb::LeaseKeepAliveRequest request;
  request.set_id(id);
  pb::LeaseKeepAliveResponse response;
  KV_RETURN_IF_ERROR(calls_->run("LeaseKeepAlive", Repeat::kSafe, call, [&](Endpoint& e, grpc::ClientContext& context) {
    const auto stream = e.lease->LeaseKeepAlive(&context);
    const bool answered = stream->Write(request) && stream->Read(&response);
    if (answered) {
      // One answer is enough: don't wait for the rest of the stream.
      context.TryCancel();
      (void)stream->Finish();
      return grpc::Status::OK;
    }
    const grpc::Status status = stream->Finish();
    return status.ok() ? grpc::Status(grpc::StatusCode::UNAVAILABLE, "the server has ended the stream") : status;
  }));
  if (response.ttl() <= 0) return Status(Code::kNotFound, "etcdserver: requested lease not found");
  return from_proto(std::move(response));
}

Result<LeaseTimeToLiveResponse> Client::lease_time_to_live(int64_t id, bool keys, const CallOptions& call) {
  pb::LeaseTimeToLiveRequest request;
  request.set_id(id);
  request.set_keys(keys);
  pb::LeaseTimeToLiveResponse response;
  KV_RETURN_IF_ERROR(
      calls_->run("LeaseTimeToLive", Repeat::kSafe, call, [&](Endpoint& e, grpc::ClientContext& context) {
        return e.lease->LeaseTimeToLive(&context, request, &response);
      }));
  return stripped(*space_, from_proto(std::move(response)));
}

Result<LeaseListResponse> Client::lease_list(const CallOptions& call) {
  pb::LeaseLeasesResponse response;
  KV_RETURN_IF_ERROR(calls_->run("LeaseLeases", Repeat::kSafe, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return e.lease->LeaseLeases(&context, {}, &response);
  }));
  return from_proto(std::move(response));
}

void set_grpc_log(std::function<void(LogSeverity, std::string_view)> log) {
  static std::mutex mutex;  // guards the next
  static auto* const current =
      new std::function<void(LogSeverity, std::string_view)>();  // for threads that outlive main()
  {
    const std::lock_guard lock(mutex);
    *current = std::move(log);
  }
  gpr_log_verbosity_init();  // else nothing is logged before the first client
  gpr_set_log_function([](gpr_log_func_args* line) {
    const std::lock_guard lock(mutex);
    if (*current) (*current)(static_cast<LogSeverity>(line->severity), line->message);
  });
}

// ---- what an operator asks of one member ----

namespace {

namespace pb = etcdserverpb;

// Asks a member for a backup in kvd's own format. Other servers, and older members, send their usual format.
constexpr std::pair<const char*, const char*> kOwnFormat = {"kvd-backup-format", "1"};

// In effect no timeout: a backup may take any amount of time.
constexpr auto kPatience = std::chrono::hours(24 * 365);

AnsweredCall answered_call(kvdpb::Call&& from) {
  return {.method = std::move(*from.mutable_method()),
          .time = WallTime(std::chrono::milliseconds(from.time_ms())),
          .took = std::chrono::microseconds(from.took_us()),
          .author = std::move(*from.mutable_author()),
          .address = std::move(*from.mutable_address()),
          .key = std::move(*from.mutable_key()),
          .range_end = std::move(*from.mutable_range_end()),
          .code = static_cast<Code>(from.code())};
}

}  // namespace

Result<SlowCallsResponse> Client::slow_calls(std::string_view endpoint, int64_t limit, const CallOptions& call) {
  kvdpb::SlowCallsRequest request;
  request.set_limit(limit);
  kvdpb::SlowCallsResponse response;
  KV_RETURN_IF_ERROR(calls_->run_on("SlowCalls", endpoint, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return kvdpb::Activity::NewStub(e.channel)->SlowCalls(&context, request, &response);
  }));
  SlowCallsResponse slow{.header = from_proto(response.header()),
                         .calls = {},
                         .threshold = std::chrono::milliseconds(response.threshold_ms())};
  for (kvdpb::Call& one : *response.mutable_calls()) slow.calls.push_back(answered_call(std::move(one)));
  return slow;
}

Result<WatchersResponse> Client::watchers(std::string_view endpoint, int64_t limit, const CallOptions& call) {
  kvdpb::WatchersRequest request;
  request.set_limit(limit);
  kvdpb::WatchersResponse response;
  KV_RETURN_IF_ERROR(calls_->run_on("Watchers", endpoint, call, [&](Endpoint& e, grpc::ClientContext& context) {
    return kvdpb::Activity::NewStub(e.channel)->Watchers(&context, request, &response);
  }));
  WatchersResponse served{.header = from_proto(response.header()), .watchers = {}, .count = response.count()};
  for (kvdpb::Watcher& one : *response.mutable_watchers()) {
    served.watchers.push_back({.key = std::move(*one.mutable_key()),
                               .range_end = std::move(*one.mutable_range_end()),
                               .watch_id = one.watch_id(),
                               .author = std::move(*one.mutable_author()),
                               .address = std::move(*one.mutable_address()),
                               .start_revision = one.start_revision(),
                               .revision = one.revision(),
                               .behind = one.behind(),
                               .queued_bytes = one.queued_bytes()});
  }
  return served;
}

Status Client::monitor(std::string_view endpoint, std::string_view key, std::string_view range_end,
                       const std::function<Status(std::vector<AnsweredCall>&&, int64_t)>& take, std::stop_token stop) {
  kvdpb::MonitorRequest request;
  request.set_key(std::string(key));
  request.set_range_end(std::string(range_end));
  Status refused;
  const CallOptions patient{.timeout = kPatience, .stop = stop};
  const Status status = calls_->run_on("Monitor", endpoint, patient, [&](Endpoint& e, grpc::ClientContext& context) {
    const auto reader = kvdpb::Activity::NewStub(e.channel)->Monitor(&context, request);
    kvdpb::MonitorResponse response;
    while (refused.ok() && reader->Read(&response)) {
      std::vector<AnsweredCall> calls;
      for (kvdpb::Call& one : *response.mutable_calls()) calls.push_back(answered_call(std::move(one)));
      refused = take(std::move(calls), response.dropped());
    }
    if (!refused.ok()) context.TryCancel();
    return reader->Finish();
  });
  if (!refused.ok()) return refused;
  return stop.stop_requested() ? Status() : status;
}

Status Client::defragment(std::string_view endpoint, const CallOptions& call) {
  return calls_->run_on("Defragment", endpoint, call, [&](Endpoint& e, grpc::ClientContext& context) {
    pb::DefragmentResponse response;
    return e.maintenance->Defragment(&context, {}, &response);
  });
}

Status Client::snapshot(const std::function<Status(const SnapshotPart&)>& take, const CallOptions& call,
                        std::stop_token stop) {
  CallOptions patient = call;
  if (patient.timeout.count() == 0) patient.timeout = kPatience;
  patient.retry = Retry::kIfSafe;  // `take` must not get a piece twice
  uint64_t received_bytes = 0;
  uint64_t remaining_bytes = 0;
  Status refused;
  Status status = calls_->run("Snapshot", Repeat::kUnsafe, patient, [&](Endpoint& e, grpc::ClientContext& context) {
    const std::stop_callback on_stop(stop, [&context] { context.TryCancel(); });
    const bool chosen =
        std::ranges::any_of(call.metadata, [](const auto& one) { return one.first == kOwnFormat.first; });
    if (!chosen) context.AddMetadata(kOwnFormat.first, kOwnFormat.second);
    const auto reader = e.maintenance->Snapshot(&context, {});
    pb::SnapshotResponse response;
    while (refused.ok() && reader->Read(&response)) {
      received_bytes += response.blob().size();
      remaining_bytes = response.remaining_bytes();
      refused = take({.bytes = response.blob(), .remaining_bytes = remaining_bytes, .version = response.version()});
    }
    if (!refused.ok()) context.TryCancel();
    return reader->Finish();
  });
  if (!refused.ok()) return refused;
  if (stop.stop_requested()) return {Code::kCanceled, "interrupted"};
  if (!status.ok() && received_bytes > 0) {
    return {status.code(), "the stream ended after " + std::to_string(received_bytes) + " bytes, with " +
                               std::to_string(remaining_bytes) + " to come: " + status.text()};
  }
  return status;
}

}  // namespace kv::client
