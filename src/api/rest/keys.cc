// /v2/keys, all but waiting.
#include <atomic>
#include <memory>
#include <string>
#include <utility>

#include "api/json/http_call.h"
#include "api/net/router.h"
#include "api/rest/form.h"
#include "api/rest/node_json.h"
#include "api/rest/rest.h"
#include "api/rest/stats.h"
#include "api/rest/wait.h"
#include "server/call/call.h"
#include "server/call/errors.h"
#include "server/reads/long_answer.h"

namespace kv::api {
namespace {

using kvdpb::NodeRequest;
using kvdpb::NodeResponse;
using Reply = absl::AnyInvocable<void(HttpResponse)>;

constexpr std::string_view kPrefix = "/v2/keys";

// The path may be a directory, which a TTL ends with all its keys. The answer to a put or a delete has the old value.
CallSubject subject_of(const NodeRequest& request) {
  const NodeRequest::Method method = request.method();
  return {.key = request.path(),
          .also_reads = method == NodeRequest::PUT || method == NodeRequest::DELETE,
          .and_below = method != NodeRequest::PUT || request.dir() || request.has_ttl_s()};
}

// One call; the callbacks that it passes on own it.
class KeysCall : public std::enable_shared_from_this<KeysCall> {
 public:
  KeysCall(server::Member& member, CallReport report, std::string accept, bool bare, Reply reply)
      : member_(member),
        report_(std::move(report)),
        accept_(std::move(accept)),
        bare_(bare),
        reply_(std::move(reply)) {}

  void run(CallPtr call, NodeRequest request) {
    budget_ = call->memory;
    client_ = call->client;
    auto ask = [self = shared_from_this(), call, request = std::move(request)]() mutable {
      self->report_.describe(subject_of(request));
      self->member_.node(std::move(call), std::make_unique<NodeRequest>(std::move(request)),
                         [self](const Status& status, const NodeResponse& response) {
                           if (!status.ok()) return self->fail(status);
                           self->answer_within_budget(response);
                         });
    };
    if (!member_.gate().closed()) return ask();
    member_.gate().admit(std::move(call), Right::kKeys,
                         [self = shared_from_this(), ask = std::move(ask)](const Status& admitted) mutable {
                           admitted.ok() ? ask() : self->fail(admitted);
                         });
  }

 private:
  void fail(const Status& status) {
    report_.end(status.code());
    reply_(node_failure(status, member_.cluster_id()));
  }

  // JSON may be six times as long as its data. A file counts only if escapes make it far longer than a request.
  static size_t counted_bytes(const NodeResponse& response) {
    constexpr size_t kFreeFileBytes = 4 << 20;
    if (!response.node().nodes().empty()) return node_bytes_at_most(response.node());
    if (6 * (response.node().value().size() + response.prev_node().value().size()) <= kFreeFileBytes) return 0;
    const size_t bytes = node_bytes_at_most(response.node()) + node_bytes_at_most(response.prev_node());
    return bytes > kFreeFileBytes ? bytes : 0;
  }

  void answer_within_budget(const NodeResponse& response) {
    const size_t bytes = counted_bytes(response);
    DrawnMemory memory(bytes > MemoryBudget::kLeastShare ? budget_ : nullptr, client_, DrawnMemory::Use::kPassing);
    if (bytes > MemoryBudget::kLeastShare) memory.stretch(bytes + 2 * response.SpaceUsedLong());  // with the listing
    // A listing has waited for room in the process already. A file needs as much again, for the writes that copy it
    // while its JSON is made.
    MemoryBrake::Claim encoding(MemoryBrake::global());
    const size_t claimed = response.node().nodes().empty() ? 2 * bytes : 0;
    if (!memory.resize(bytes) || !server::may_encode(claimed, budget_, memory, encoding, /*has_waited=*/false)) {
      return fail(response.action() == "get" ? server::errors::no_memory_for_answer()
                                             : server::errors::answer_too_large(response.header().revision()));
    }
    report_.end(Code::kOk);
    answer(response, bytes);
  }

  void answer(const NodeResponse& response, size_t expected_bytes) {
    const uint64_t cluster_id = member_.cluster_id();
    const int64_t index = response.header().revision();
    if (response.error_code() != 0) {
      return reply_(node_error_response({response.error_code(), response.cause()}, cluster_id, index));
    }
    HttpResponse out;
    add_node_headers(&out, cluster_id, index);
    add_raft_headers(&out, static_cast<uint64_t>(response.raft_index()), response.header().raft_term());
    const std::string& action = response.action();
    const bool created = action == "create" || (action == "set" && !response.has_prev_node());
    out.status = created ? 201 : 200;
    // Some HTTP libraries list text/plain before other types by default, and their users expect etcd's JSON.
    const bool wants_bare = accept_.starts_with("text/plain") && accept_.find(',') == std::string::npos;
    if (action == "get" && response.node().has_value() && wants_bare) {
      out.body = response.node().value();
    } else {
      out.content_type = "application/json";
      const bool writes = action == "set" || action == "create" || action == "update" || action == "compareAndSwap";
      out.body = node_answer(response, writes && bare_, expected_bytes);
    }
    reply_(std::move(out));
  }

  server::Member& member_;
  CallReport report_;
  const std::string accept_;
  const bool bare_;  // noValueOnSuccess
  Reply reply_;
  MemoryBudget* budget_ = nullptr;
  std::shared_ptr<ClientRecord> client_;
};

// `waits` counts the waits; null where waiting is not possible.
void serve(server::Member& member, Activity* activity, const HttpRequest& http,
           const std::shared_ptr<HttpExchange>& exchange, const std::shared_ptr<std::atomic<int64_t>>& waits,
           Reply reply) {
  const CallPtr call = call_of(exchange);
  NodeCall parsed;
  std::optional<NodeError> bad;
  if (const Status status = fill_context(*call, http, /*timeout_ms=*/nullptr); !status.ok())
    bad = NodeError{210, status.text()};
  if (!bad) bad = read_node_call(http, kPrefix.size(), &parsed);
  if (bad) return reply(node_error_response(*bad, member.cluster_id(), 0));
  // As in etcd: a quorum read ignores `wait`.
  if (parsed.wait && !parsed.node.quorum() && waits)
    return open_wait(member, exchange, call, std::move(parsed), waits, activity);
  const bool reads = parsed.node.method() == NodeRequest::GET;
  CallReport report(activity, reads ? "/v2/keys GET" : "/v2/keys", reads ? Deed::kRead : Deed::kWrite, call);
  std::make_shared<KeysCall>(member, std::move(report), std::string(http.header("accept")), parsed.no_value_on_success,
                             std::move(reply))
      ->run(call, std::move(parsed.node));
}

}  // namespace

HttpResponse node_failure(const Status& status, uint64_t cluster_id) {
  const std::string& text = status.text();
  if (is_unauthorized(status)) {
    HttpResponse response = node_error_response({110, text}, cluster_id, 0);
    ask_for_password(status, &response);
    return response;
  }
  const bool election = text == "etcdserver: no leader" || text == "etcdserver: leader changed";
  HttpResponse response = node_error_response({election ? 301 : 300, text}, cluster_id, 0);
  if (text.starts_with(server::errors::too_large().text())) response.status = 413;
  if (status == server::errors::too_many_requests() || status == server::errors::no_memory_for_answer() ||
      status == server::errors::too_many_leases())
    response.status = 429;
  return response;
}

std::vector<Route> rest_routes(server::Member& member, Activity* activity) {
  const auto waits = std::make_shared<std::atomic<int64_t>>(0);
  const HttpHandler handler = [&member, activity](const std::shared_ptr<HttpRequest>& request, Reply reply) {
    serve(member, activity, *request, request->exchange, nullptr, std::move(reply));
  };
  const HttpStreamHandler reader = [&member, activity, waits](const std::shared_ptr<HttpExchange>& exchange) {
    serve(member, activity, exchange->request(), exchange, waits,
          [exchange](HttpResponse response) { exchange->respond(std::move(response)); });
  };
  const HttpHandler not_allowed = [](const std::shared_ptr<HttpRequest>& request, Reply reply) {
    std::string path;
    if (const auto error = read_node_path(*request, kPrefix.size(), &path))
      return reply(node_error_response(*error, 0, 0));
    HttpResponse response = plain_error(405, "Method Not Allowed");
    response.headers.emplace_back("Allow", "HEAD,GET,PUT,POST,DELETE");
    reply(std::move(response));
  };
  std::vector<Route> routes = stats_routes(member, waits);
  for (const std::string& path : {std::string(kPrefix), std::string(kPrefix) + "/*"}) {
    routes.push_back({.method = "GET", .path = path, .handler = handler, .stream = reader});
    for (const char* method : {"PUT", "POST", "DELETE"})
      routes.push_back({.method = method, .path = path, .handler = handler});
    routes.push_back({.method = "", .path = path, .handler = not_allowed});
  }
  for (Route& route : routes) route.format_refusal = message_response;
  return routes;
}

}  // namespace kv::api
