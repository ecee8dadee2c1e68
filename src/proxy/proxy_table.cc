#include "proxy/proxy_table.h"

#include <google/protobuf/descriptor.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <functional>
#include <optional>
#include <span>
#include <stop_token>
#include <string_view>
#include <utility>

#include "api/net/server.h"
#include "api/net/wire/grpc_wire.h"
#include "base/clock.h"
#include "base/free_memory.h"
#include "base/metrics.h"
#include "client/registry.h"
#include "etcdserverpb/rpc.pb.h"
#include "proxy/answer_turns.h"
#include "proxy/callers.h"
#include "proxy/drop_limit.h"
#include "proxy/key_prefix.h"
#include "proxy/large_message.h"
#include "proxy/proxy_list.h"
#include "proxy/range_cache.h"
#include "proxy/shared_watches.h"
#include "proxy/tls_relay.h"
#include "proxy/tunnel.h"
#include "proxy/upstream/upstream.h"
#include "server/call/errors.h"
#include "server/reads/shared_reads.h"
#include "v3electionpb/v3election.pb.h"
#include "v3lockpb/v3lock.pb.h"

namespace kv::proxy {
namespace {

using api::MessagePtr;
using api::Row;
using api::UnaryDone;
using google::protobuf::Message;
using google::protobuf::MessageFactory;
using google::protobuf::MethodDescriptor;

// They may be sent again to another member.
constexpr auto kReads =
    std::to_array<std::string_view>({"Range", "MemberList", "Status", "Hash", "HashKV", "UserGet", "UserList",
                                     "RoleGet", "RoleList", "AuthStatus", "LeaseTimeToLive", "LeaseLeases", "Leader"});

template <typename T>
const T& as(const Message& message) {
  return static_cast<const T&>(message);
}

// The services of etcd's three packages, which these messages belong to.
std::vector<const MethodDescriptor*> all_methods() {
  std::vector<const MethodDescriptor*> methods;
  for (const auto* const file :
       {etcdserverpb::RangeRequest::descriptor()->file(), v3lockpb::LockRequest::descriptor()->file(),
        v3electionpb::CampaignRequest::descriptor()->file()}) {
    for (int s = 0; s < file->service_count(); ++s)
      for (int m = 0; m < file->service(s)->method_count(); ++m) methods.push_back(file->service(s)->method(m));
  }
  return methods;
}

const Message& prototype(const google::protobuf::Descriptor* type) {
  return *MessageFactory::generated_factory()->GetPrototype(type);
}

// A value has about a megabyte at most, and calls wait in several lines.
constexpr size_t kBudgetPerLongAnswer = 8 << 20;
constexpr size_t kLeastLongAnswers = 8;

// A longer answer is drawn from the budget, and is converted on a thread of its own.
constexpr size_t kLongAnswerBytes = Exchange::kShortBytes;
constexpr size_t kParsedFieldBytes = 24;  // besides its bytes; a short key with its five fields takes some 130

// A unary call that waits for a member.
struct Pending {
  explicit Pending(const CallContext& call) : budget(call.memory), client(call.client) {}

  // Holds `bytes` for the answer from now on. A connection that holds little is never refused. While memory is short,
  // its answers that wait together may take its share of the budget, and a single one may take all that is left.
  Status hold(size_t bytes) {
    release();
    if (budget == nullptr) return {};
    const size_t others = client ? client->drawn_bytes.load() : 0;
    if (may_be_refused && others + bytes > MemoryBudget::kLeastShare) {
      DrawnMemory trial(budget, client, DrawnMemory::Use::kPassing);
      const bool hoards = budget->is_short_for(client.get()) && others > budget->share(SIZE_MAX, client.get());
      const Status room = hoards ? no_room_for_message() : draw_for_message(budget, trial, bytes);
      // Clients repeat calls after Unavailable, and this one was done.
      if (!room.ok()) return {Code::kResourceExhausted, room.text()};
    }
    answer_memory.emplace(*budget).add(static_cast<ptrdiff_t>(bytes));
    if (client) client->drawn_bytes += bytes;
    return {};
  }
  // Must be called while the call keeps the budget alive.
  void release() {
    if (answer_memory && client) client->drawn_bytes -= static_cast<size_t>(answer_memory->held());
    answer_memory.reset();
  }

  MemoryBudget* const budget;
  const std::shared_ptr<ClientRecord> client;
  bool may_be_refused = true;
  std::stop_source stop;
  std::optional<MemoryAccount> answer_memory;
  std::string answer;
};

class ClusterProxy final : public Proxy {
 public:
  ClusterProxy(std::shared_ptr<Upstream> upstream, std::unique_ptr<TlsRelay> relay, std::unique_ptr<Client> client,
               std::unique_ptr<Client> heavy_client, const Options& options,
               std::unique_ptr<client::Registration> registration)
      : relay_(std::move(relay)),
        client_(std::move(client)),
        heavy_client_(std::move(heavy_client)),
        self_(this_proxy(options.advertise_client_url)),
        key_prefix_(options.key_prefix),
        registration_(std::move(registration)),
        proxies_(options.key_prefix + options.resolver_prefix),
        cache_({.bytes = options.cache_bytes}),
        turns_(std::max(kLeastLongAnswers, options.budget_bytes / kBudgetPerLongAnswer)),
        intake_(options.budget_bytes / 16),
        watches_(
            *client_, *heavy_client_, key_prefix_,
            [this](const CallPtr& call, const auto& watch, auto stop, auto then) { ask(call, watch, stop, then); },
            [this](auto then) { probe_cluster(then); }),
        upstream_(std::move(upstream)) {
    for (const MethodDescriptor* method : all_methods()) table_.add(below_prefix(row_of(*method), options.key_prefix));
    api::add_health(table_, [] { return true; });
    api::add_reflection(table_);
  }

  // The upstream answers what is under way, for which it needs all other members.
  ~ClusterProxy() override { upstream_->stop(); }

  const api::CallTable& table() const override { return table_; }
  void stop() override { watches_.stop(); }
  void check_health(std::stop_token stop, std::function<void(Status)> done) override {
    health_reads_.add(std::move(done), std::move(stop));
  }

 private:
  void read_for_health(std::function<void(Status)> done) {
    etcdserverpb::RangeRequest request;
    request.set_key("health");
    Upstream& upstream = *upstream_;
    upstream.call(probe("/etcdserverpb.KV/Range", request.SerializeAsString()),
                  [&upstream, done = std::move(done)](const Status& read, const std::string&) {
                    if (!is_refusal(read)) return done(read);
                    // A member refuses a read without asking a quorum. For this call it asks one.
                    upstream.call(probe("/etcdserverpb.Auth/AuthStatus", ""),
                                  [done](const Status& asked, const std::string&) {
                                    done(is_refusal(asked) ? Status() : asked);
                                  });
                  });
  }
  static Upstream::Request probe(std::string path, std::string bytes) {
    return {.path = std::move(path), .bytes = std::move(bytes), .timeout = std::chrono::seconds(5), .reads_only = true};
  }
  static bool is_refusal(const Status& status) {
    return status.code() == Code::kPermissionDenied || status.code() == Code::kInvalidArgument;
  }

  using Then = std::function<void(const Status&, const Message*)>;

  Row row_of(const MethodDescriptor& method) {
    const bool client_streams = method.client_streaming(), server_streams = method.server_streaming();
    Row row{.path = "/" + method.service()->full_name() + "/" + method.name(),
            .kind = client_streams && server_streams ? api::Kind::kBidi
                    : server_streams                 ? api::Kind::kServerStream
                    : client_streams                 ? api::Kind::kClientStream
                                                     : api::Kind::kUnary,
            .right = Right::kOpen,  // the cluster decides
            .reads_only = std::ranges::count(kReads, method.name()) > 0};
    row.request_prototype = &prototype(method.input_type());
    row.response_prototype = &prototype(method.output_type());
    if (row.kind == api::Kind::kUnary) {
      row.unary = unary_handler(row.path, *row.response_prototype, row.reads_only);
    } else {
      row.converts_apart = true;  // all joined watches share one thread
      row.short_queue = method.name() == "LeaseKeepAlive";
      row.stream = [this, row](std::shared_ptr<api::ServerStream> stream) {
        // What a user may see is not for others: only watches without one are joined.
        const CallContext& call = *stream->call();
        const bool has_user = !call.token.empty() || !call.basic.empty() || call.certificate_user.has_value();
        // Compressing an event for each of a stream's watches would hold up the thread that all joined watches share.
        if (row.path == "/etcdserverpb.Watch/Watch" && !has_user && !stream->compresses())
          return watches_.serve(std::move(stream));
        open_tunnel(upstream_, drops_, callers_, intake_, long_messages_, row, std::move(stream));
      };
    }
    return row;
  }

  std::function<void(CallPtr, MessagePtr, UnaryDone)> unary_handler(const std::string& path, const Message& response,
                                                                    bool reads_only) {
    const auto plain = [this, path, &response, reads_only](const CallPtr& call, const Message& request, Then then) {
      forward(path, response, reads_only, call, request, std::move(then));
    };
    // An answer is passed on once.
    const auto once = [](UnaryDone done) -> Then {
      auto shared = std::make_shared<UnaryDone>(std::move(done));
      return [shared](const Status& status, const Message* answer) { (*shared)(status, answer); };
    };
    if (path == "/etcdserverpb.KV/Range") {
      return [this, plain, once](const CallPtr& call, const MessagePtr& request, UnaryDone done) {
        range(plain, call, as<etcdserverpb::RangeRequest>(*request), once(std::move(done)));
      };
    }
    if (path == "/etcdserverpb.Cluster/MemberList" && !self_.address.empty()) {
      return [this, once](const CallPtr&, const MessagePtr&, UnaryDone done) { list_proxies(once(std::move(done))); };
    }
    return [this, plain, once, path](const CallPtr& call, const MessagePtr& request, UnaryDone done) {
      const auto forget = forgetter(path, *request);
      forget();
      plain(call, *request, [forget, then = once(std::move(done))](const Status& status, const Message* answer) {
        forget();  // an answer from before the write may have arrived meanwhile
        then(status, answer);
      });
    };
  }

  void list_proxies(Then then) {
    const auto answer = [this, then = std::move(then)](const std::vector<ListedProxy>& proxies) {
      etcdserverpb::MemberListResponse list;
      for (const ListedProxy& proxy : proxies.empty() ? std::span(&self_, 1) : std::span(proxies)) {
        etcdserverpb::Member& member = *list.add_members();
        member.set_name(proxy.name);
        member.add_clienturls(proxy.address);
      }
      then({}, &list);
    };
    registration_ ? proxies_.get(*upstream_, answer) : answer({});
  }

  void forward(const std::string& path, const Message& response, bool reads_only, const CallPtr& call,
               const Message& request, Then then) {
    Upstream::Request sent{.path = path,
                           .bytes = request.SerializeAsString(),
                           .reads_only = reads_only,
                           .waits = path == "/v3lockpb.Lock/Lock" || path == "/v3electionpb.Election/Campaign"};
    // The front end counts a request once. The upstream, the cache and the call's subject each keep a copy until the
    // answer.
    constexpr size_t kMoreCopies = 3;
    const bool large = sent.bytes.size() > MemoryBudget::kSmallRequestBytes;
    const auto memory = large ? std::make_shared<DrawnMemory>(call->memory, call->client) : nullptr;
    if (memory && !memory->resize(kMoreCopies * sent.bytes.size()))
      return then(server::errors::too_many_requests(), nullptr);
    // A stranger can make its logins wait, and a timeout would turn the calls of all clients to another member.
    if (call->deadline_ms != CallContext::kNoDeadline && path != "/etcdserverpb.Auth/Authenticate") {
      const int64_t left_ms = call->deadline_ms - Clock::system().monotonic_ms();
      // A timeout turns the calls of all clients to another member. A shorter one only cancels its own call.
      constexpr int64_t kLeastTimeoutMs = 1000;
      // gRPC allows 11,000 years, but a clock in nanoseconds overflows after 292.
      constexpr int64_t kLongestTimeoutMs = std::chrono::milliseconds(std::chrono::years(100)).count();
      sent.timeout = std::chrono::milliseconds(std::clamp(left_ms, kLeastTimeoutMs, kLongestTimeoutMs));
      sent.outlasts_outage = true;
    }
    const auto pending = std::make_shared<Pending>(*call);
    call->on_cancel([pending] { pending->stop.request_stop(); });
    sent.stop = pending->stop.get_token();
    sent.room_for_answer = [pending, reads_only](size_t bytes) {
      pending->may_be_refused = reads_only || bytes > kHugeAnswerBytes;
      return pending->hold(2 * bytes);  // its bytes, and parsed
    };
    const bool prefixed = !key_prefix_.empty() && is_prefixed(path);
    AnswerTurns::Line* const line = turns_.line_of(path, request);
    sent.may_be_long = turns_.is_for_ranges(line) || (line != nullptr && path == "/etcdserverpb.KV/Txn");
    call_for(call, std::move(sent), line,
             [this, call, &response, prefixed, pending, memory, then = std::move(then)](const Status& status,
                                                                                        std::string bytes, Turn turn) {
               if (memory) (void)memory->resize(0);  // now, while the call keeps the budget alive
               if (!status.ok() || bytes.size() <= kLongAnswerBytes) pending->release();
               if (!status.ok()) return then(status, nullptr);
               if (!pending->answer_memory) return pass_on(response, std::move(bytes), prefixed, then);
               pending->answer = std::move(bytes);
               pass_on_long(call, response, prefixed, pending, std::move(turn), then);
             });
  }

  // The call keeps its `turn` at the members until then, so answers can't pile up faster than they are converted.
  void pass_on_long(const CallPtr& call, const Message& prototype, bool prefixed,
                    const std::shared_ptr<Pending>& pending, Turn turn, const Then& then) {
    // It runs also when the task is dropped. The call keeps the budget alive, although the server may be gone.
    const auto done = std::shared_ptr<void>(nullptr, [pending, call, turn](void*) { pending->release(); });
    const auto convert = [this, &prototype, prefixed, pending, then, done] {
      std::string answer = std::move(pending->answer);
      if (pending->stop.stop_requested()) return then(server::errors::canceled(), nullptr);
      const std::optional<size_t> fields = api::count_fields(*prototype.GetDescriptor(), answer, SIZE_MAX);
      if (!fields) return then({Code::kInternal, "the member's answer can't be read"}, nullptr);
      if (const Status room = pending->hold(2 * answer.size() + *fields * kParsedFieldBytes); !room.ok())
        return then(room, nullptr);
      pass_on(prototype, std::move(answer), prefixed, then);
    };
    Converter& converter = pending->answer.size() > kHugeAnswerBytes ? huge_answers_ : long_answers_;
    converter.run(*call, pending->stop.get_token(), convert);
  }

  void pass_on(const Message& prototype, std::string bytes, bool prefixed, const Then& then) const {
    const std::unique_ptr<Message> answer(prototype.New());
    if (!answer->ParseFromString(bytes)) return then({Code::kInternal, "the member's answer can't be read"}, nullptr);
    free_memory(bytes);
    if (prefixed) remove_key_prefix(key_prefix_, *answer);
    then({}, answer.get());
  }

  using Answered = std::function<void(const Status&, std::string response, Turn)>;

  // `line`: where the call waits for its turn. May be null.
  void call_for(const CallPtr& call, Upstream::Request request, AnswerTurns::Line* line, Answered answered) {
    const std::stop_token stop = request.stop;
    drops_.admit(*call, stop,
                 [this, call, line, request = std::move(request),
                  answered = std::move(answered)](DropLimit::Ticket ticket) mutable {
                   if (!ticket) return answered(server::errors::canceled(), {}, nullptr);
                   call_admitted(call, std::move(request), line,
                                 [ticket = std::move(ticket), answered = std::move(answered)](
                                     const Status& status, std::string bytes, Turn turn) mutable {
                                   ticket.reset();
                                   answered(status, std::move(bytes), std::move(turn));
                                 });
                 });
  }

  void call_admitted(const CallPtr& call, Upstream::Request request, AnswerTurns::Line* line, Answered answered) {
    const std::stop_token stop = request.stop;
    request.caller = origin_of(*call);
    // The upstream answers a login while it stops, too.
    Upstream& upstream = *upstream_;
    auto introduced = [this, &upstream, call, stop, line, request = std::move(request),
                       answered = std::move(answered)](Result<client::Metadata> metadata) mutable {
      if (!metadata.ok()) return answered(metadata.status(), {}, nullptr);
      request.metadata = *std::move(metadata);
      if (line == nullptr) return send(upstream, *call, std::move(request), nullptr, std::move(answered));
      turns_.wait(
          *line, call, stop,
          [this, &upstream, call, request = std::move(request), answered = std::move(answered)](Turn turn) mutable {
            if (!turn) return answered(server::errors::canceled(), {}, nullptr);
            send(upstream, *call, std::move(request), std::move(turn), std::move(answered));
          });
    };
    callers_.introduce(upstream, *call, stop, std::move(introduced));
  }

  void send(Upstream& upstream, const CallContext& call, Upstream::Request request, Turn turn, Answered answered) {
    auto vouched = answer_proves_login(request.path, request.metadata) ? call.client : nullptr;
    upstream.call(std::move(request),
                  [this, connection = call.connection, vouched = std::move(vouched), turn = std::move(turn),
                   answered = std::move(answered)](const Status& status, std::string bytes) mutable {
                    if (vouched && status.ok()) vouched->is_vouched = true;
                    callers_.answered(connection, status);
                    answered(status, std::move(bytes), std::move(turn));
                  });
  }

  template <typename Plain>
  void range(const Plain& plain, const CallPtr& call, const etcdserverpb::RangeRequest& request, Then then) {
    static Counter& hits = Metrics::global().counter("etcd_grpc_proxy_cache_hits_total", "Total number of cache hits");
    static Counter& misses =
        Metrics::global().counter("etcd_grpc_proxy_cache_misses_total", "Total number of cache misses");
    // A hit must not tell a caller that it has guessed a password, also on a connection that it shares with the user.
    const bool may_guess = call->token.empty() && !call->basic.empty() && !callers_.knows_password(*call);
    const std::string token =
        call->token + '\0' +
        (call->basic.empty() ? "" : std::to_string(call->connection) + ' ' + call->peer + ' ' + call->basic);
    const auto asked = std::chrono::steady_clock::now();
    if (request.serializable()) {
      const auto known = may_guess ? nullptr : cache_.find(request, token, asked);
      (known ? hits : misses).add();
      if (known) return then({}, known.get());
    }
    plain(call, request,
          [this, request, token, asked, writes = cache_.writes(), then = std::move(then)](const Status& status,
                                                                                          const Message* answer) {
            if (status.ok() && answer->ByteSizeLong() <= cache_.max_answer_bytes()) {
              auto kept = std::make_shared<const etcdserverpb::RangeResponse>(as<etcdserverpb::RangeResponse>(*answer));
              cache_.add(request, token, std::move(kept), asked, writes);
            }
            then(status, answer);
          });
  }

  // Removes from the cache what the request may change. It does not keep the request, which may be large when parsed.
  std::function<void()> forgetter(std::string_view path, const Message& request) {
    if (path == "/etcdserverpb.KV/Put")
      return [this, key = as<etcdserverpb::PutRequest>(request).key()] { cache_.forget(key, {}); };
    if (path == "/etcdserverpb.KV/DeleteRange") {
      const auto& range = as<etcdserverpb::DeleteRangeRequest>(request);
      return [this, key = range.key(), end = range.range_end()] { cache_.forget(key, end); };
    }
    // A transaction, a lease, a compaction, a lock or an election may change anything.
    if (path == "/etcdserverpb.KV/Txn" || path == "/etcdserverpb.KV/Compact" ||
        path == "/etcdserverpb.Lease/LeaseRevoke" || path.starts_with("/v3lockpb.") ||
        (path.starts_with("/v3electionpb.") && !path.ends_with("/Leader")))
      return [this] { cache_.forget_all(); };
    return [] {};
  }

  // Whether the caller may watch, and where the cluster is.
  void ask(const CallPtr& call, const etcdserverpb::WatchCreateRequest& watch, std::stop_token stop,
           std::function<void(const Status&, const etcdserverpb::ResponseHeader&)> then) {
    etcdserverpb::RangeRequest request;
    // Callers without a user may read all keys or none, so one says enough.
    request.set_key(watch.key());
    request.set_count_only(true);
    call_for(call,
             {.path = "/etcdserverpb.KV/Range",
              .bytes = request.SerializeAsString(),
              .timeout = std::chrono::seconds(10),
              .stop = std::move(stop),
              .reads_only = true},
             nullptr, [then = std::move(then)](const Status& status, const std::string& bytes, const Turn&) {
               etcdserverpb::RangeResponse response;
               (void)response.ParseFromString(bytes);
               then(status, response.header());
             });
  }

  void probe_cluster(std::function<void(const SharedWatches::Probed&)> then) {
    etcdserverpb::RangeRequest read;
    read.set_key("health");
    read.set_serializable(true);
    read.set_count_only(true);
    Upstream::Request request = probe("/etcdserverpb.KV/Range", read.SerializeAsString());
    request.metadata = {{"hasleader", "true"}};
    request.timeout = std::chrono::seconds(1);  // until then it is repeated at the other members
    upstream_->call(std::move(request), [then = std::move(then)](const Status& status, const std::string& bytes) {
      etcdserverpb::RangeResponse response;
      (void)response.ParseFromString(bytes);
      then({.leaderless = status.text().find(server::errors::no_leader().text()) != std::string::npos,
            .revision = response.header().revision()});
    });
  }

  const std::unique_ptr<TlsRelay> relay_;
  const std::unique_ptr<Client> client_;
  const std::unique_ptr<Client> heavy_client_;  // for the joined watches of heavy clients
  const ListedProxy self_;
  const std::string key_prefix_;
  const std::unique_ptr<client::Registration> registration_;  // null: this proxy is not registered
  ProxyList proxies_;
  RangeCache cache_;
  AnswerTurns turns_;
  DropLimit drops_;
  Intake intake_;
  Callers callers_;
  server::SharedReads health_reads_{[this](auto done) { read_for_health(std::move(done)); }};
  SharedWatches watches_;
  api::CallTable table_{nullptr};
  Converter long_answers_{"kvd-proxy-long"};
  Converter huge_answers_{"kvd-proxy-huge"};
  Converter long_messages_{"kvd-proxy-json"};  // of streams
  const std::shared_ptr<Upstream> upstream_;
};

}  // namespace

Result<std::unique_ptr<Proxy>> Proxy::create(const Options& options) {
  auto upstream = Upstream::create(options.cluster, options.budget_bytes);
  if (!upstream.ok()) return upstream.status();
  auto relay = TlsRelay::create(options.cluster);
  if (!relay.ok()) return relay.status();
  client::ClientOptions for_watches = (*relay)->options();
  // No account has what gRPC's library reads ahead, and that can be tens of megabytes.
  constexpr size_t kAmpleBudgetBytes = 512 << 20;
  for_watches.read_ahead = options.budget_bytes >= kAmpleBudgetBytes;
  // etcd may send a cancelled watch's history in one message of any size. The stream is begun anew instead.
  constexpr size_t kLeastConnectionBytes = 8 << 20;  // an event with two values of the usual largest size must fit
  for_watches.connection_bytes_max = std::max(kLeastConnectionBytes, options.budget_bytes / 4);
  auto client = Client::create(for_watches);
  if (!client.ok()) return client.status();
  auto heavy_client = Client::create(for_watches);
  if (!heavy_client.ok()) return heavy_client.status();
  std::unique_ptr<client::Registration> registration;
  if (!options.resolver_prefix.empty()) {
    auto registered =
        client::Registration::create(**client, options.key_prefix + options.resolver_prefix,
                                     registration_of(this_proxy(options.advertise_client_url)),
                                     {.ttl = std::chrono::seconds(std::max<int64_t>(options.resolver_ttl_s, 1))});
    if (!registered.ok()) return registered.status();
    registration = *std::move(registered);
  }
  return std::unique_ptr<Proxy>(std::make_unique<ClusterProxy>(*std::move(upstream), *std::move(relay),
                                                               *std::move(client), *std::move(heavy_client), options,
                                                               std::move(registration)));
}

}  // namespace kv::proxy
