#include "proxy/upstream.h"

#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/resource_quota.h>

#include <algorithm>
#include <atomic>
#include <charconv>

#include "api/net/wire/announcement.h"
#include "client/connection/async_calls.h"
#include "proxy/bytes.h"
#include "proxy/large_message.h"
#include "server/call/errors.h"

namespace kv::proxy {
namespace {

// For calls without a deadline, such as a lock's.
constexpr std::chrono::hours kForever{24 * 365};
// A member that is late by a few seconds reads two rounds of resets at once. These must still be fewer than its limit.
constexpr size_t kPlaces = 450;
// A member refuses requests when those of one connection have 16 times its largest one.
constexpr size_t kBytesPerConnection = 8 << 20;
constexpr std::chrono::seconds kKeptAfterReset{2};
// The bytes that streams keep at a member are known only there. A connection on which it has refused a call is avoided.
constexpr std::chrono::minutes kAvoidedAfterRefusal{1};
constexpr size_t kCallConnectionsMax = 128;  // of each kind: they have a thread each
// gRPC may hold a window's worth for each stream, outside the budget.
constexpr size_t kBudgetPerWindowByte = 32 << 10;

bool exceeded_quota(const Status& status) {
  return status.code() == Code::kResourceExhausted && status.text().find("Buffers full") != std::string::npos;
}

std::shared_ptr<const grpc::ResourceQuota> quota_of(size_t bytes) {
  constexpr size_t kLeastBytes = 16 << 20;  // connections and calls take some without any message
  const auto quota = std::make_shared<grpc::ResourceQuota>();
  quota->Resize(std::max(bytes, kLeastBytes));
  return quota;
}

}  // namespace

struct Upstream::Connection {
  std::shared_ptr<client::Calls> calls;
  std::shared_ptr<client::AsyncCalls> async;  // null: for streams
  std::atomic<size_t> places_taken{0};
  std::atomic<size_t> request_bytes{0};
  std::atomic<std::chrono::steady_clock::time_point> avoided_until{};

  bool has_room() const { return places_taken.load() < kPlaces && request_bytes.load() < kBytesPerConnection; }
};

// A unary call. Its attempts follow one another.
struct Upstream::Exchange {
  explicit Exchange(Request sent) : request(std::move(sent)) {}

  void start(client::Endpoint& endpoint, grpc::ClientContext* context, grpc::CompletionQueue* queue,
             grpc::Status* status, void* tag) {
    response.Clear();
    last_endpoint = &endpoint;
    reader =
        grpc::GenericStub(endpoint.channel).PrepareUnaryCall(context, request.path, to_buffer(request.bytes), queue);
    reader->StartCall();
    if (!request.may_be_long) return reader->Finish(&response, status, tag);
    headers_read = [this, context, status, tag](bool) {
      if (!has_room(*context)) {
        stop.request_stop();  // first, or the call would be repeated at another member
        context->TryCancel();
      }
      reader->Finish(&response, status, tag);
    };
    // gRPC notes that the headers were asked for only after it has asked. Finish() must not come between the two.
    const std::lock_guard lock(mutex);
    reader->ReadInitialMetadata(client::Poller::tag(headers_read));
  }

  bool has_room(const grpc::ClientContext& context) {
    const auto& headers = context.GetServerInitialMetadata();
    const auto found = headers.find({api::kAnswerBytes.data(), api::kAnswerBytes.size()});
    size_t bytes = 0;
    if (found != headers.end()) std::from_chars(found->second.begin(), found->second.end(), bytes);
    const std::lock_guard lock(mutex);
    if (bytes == 0 || is_over || !request.room_for_answer) return true;
    announced_bytes = std::min<size_t>(bytes, INT32_MAX);
    refusal = request.room_for_answer(announced_bytes);
    return refusal.ok();
  }

  // The front end has the same deadline. It cancels the call just before that has passed here.
  bool has_used_its_time() const {
    constexpr std::chrono::milliseconds kEarly{100};
    return request.timeout.count() > 0 && std::chrono::steady_clock::now() - began > request.timeout - kEarly;
  }

  // What the caller is told when the call has ended with `status`.
  Status end(const Status& status) {
    const std::lock_guard lock(mutex);
    is_over = true;
    if (!refusal.ok()) return refusal;
    if (exceeded_quota(status)) return {Code::kResourceExhausted, no_room_for_message().text()};
    if (!status.ok() || !request.room_for_answer || response.Length() == announced_bytes) return status;
    return request.room_for_answer(response.Length());
  }

  const Request request;
  const std::chrono::steady_clock::time_point began = std::chrono::steady_clock::now();
  std::stop_source stop;
  const std::stop_callback<std::function<void()>> on_stop{request.stop, [this] { stop.request_stop(); }};
  const client::Endpoint* last_endpoint = nullptr;
  grpc::ByteBuffer response;
  std::unique_ptr<grpc::GenericClientAsyncResponseReader> reader;
  client::Poller::Done headers_read;

  std::mutex mutex;  // guards all below: a cancelled call ends before gRPC has reported
  bool is_over = false;
  size_t announced_bytes = 0;
  Status refusal;
};

Result<std::unique_ptr<Upstream>> Upstream::create(client::ClientOptions options, size_t budget_bytes) {
  options.async_calls_max = SIZE_MAX;  // the places are the limit
  std::unique_ptr<Upstream> upstream(new Upstream(std::move(options), budget_bytes));
  if (const auto first = upstream->take_place(upstream->for_calls_); !first.ok()) return first.status();
  return upstream;
}

Upstream::Upstream(client::ClientOptions options, size_t budget_bytes)
    : options_(std::move(options)),
      range_quota_(quota_of(budget_bytes / 3)),
      stream_window_bytes_(std::clamp<size_t>(budget_bytes / kBudgetPerWindowByte, 16 << 10, 64 << 10)),
      poller_(std::make_shared<client::Poller>()),
      loop_(std::make_shared<client::Loop>("kvd-proxy")) {}

Upstream::~Upstream() {
  Connections all;
  {
    const std::lock_guard lock(mutex_);
    stopped_ = true;
    all = for_calls_;
    all.insert(all.end(), for_waiting_calls_.begin(), for_waiting_calls_.end());
    all.insert(all.end(), for_ranges_.begin(), for_ranges_.end());
  }
  for (const auto& one : all) one->calls->under_way().close();
  loop_->stop();
  for (const auto& one : all) one->async->stop();
}

Result<std::shared_ptr<Upstream::Connection>> Upstream::take_place(Connections& among, size_t request_bytes) {
  const std::lock_guard lock(mutex_);
  if (stopped_) return Status(Code::kUnavailable, "etcdserver: server stopped");
  const auto now = std::chrono::steady_clock::now();
  const bool may_choose = among.size() < kCallConnectionsMax;
  auto found = std::ranges::find_if(
      among, [&](const auto& one) { return one->has_room() && (!may_choose || one->avoided_until.load() <= now); });
  if (found == among.end()) {
    const bool unary = &among != &for_streams_ && &among != &for_backups_;
    if (unary && among.size() == kCallConnectionsMax) return server::errors::too_many_requests();
    client::ClientOptions options = options_;
    if (&among == &for_streams_) {
      options.read_ahead = false;
      options.stream_window_bytes = stream_window_bytes_;
    }
    if (&among == &for_ranges_) options.shared_quota = range_quota_;
    auto calls = client::Calls::create(options);
    if (!calls.ok()) return calls.status();
    auto made = std::make_shared<Connection>();
    made->calls = *std::move(calls);
    if (unary) made->async = std::make_shared<client::AsyncCalls>(made->calls, poller_, loop_);
    found = among.insert(among.end(), std::move(made));
  }
  ++(*found)->places_taken;
  (*found)->request_bytes += request_bytes;
  return std::shared_ptr<Connection>(found->get(), [taken = *found, request_bytes](Connection*) {
    --taken->places_taken;
    taken->request_bytes -= request_bytes;
  });
}

void Upstream::leave(std::shared_ptr<void> place, const client::Endpoint* endpoint, const Status& status) {
  const bool has_no_quorum = status.text().starts_with(server::errors::no_leader().text()) ||
                             status.text().starts_with(server::errors::timed_out().text());
  if (place && endpoint != nullptr && has_no_quorum)
    static_cast<Connection*>(place.get())->calls->move_on_from(endpoint);
  if (place && status == server::errors::connection_full())
    static_cast<Connection*>(place.get())->avoided_until = std::chrono::steady_clock::now() + kAvoidedAfterRefusal;
  // gRPC resets a call that is cancelled or late. Internal: the member has reset it.
  const Code code = status.code();
  if (code == Code::kCanceled || code == Code::kDeadlineExceeded || code == Code::kInternal || exceeded_quota(status))
    loop_->post_at(std::chrono::steady_clock::now() + kKeptAfterReset, [place = std::move(place)] {});
}

Result<Upstream::ForStream> Upstream::endpoint_for(std::string_view path, std::chrono::steady_clock::time_point since) {
  if (since < failed_at_) return failure_;
  const auto connection = take_place(path == "/etcdserverpb.Maintenance/Snapshot" ? for_backups_ : for_streams_);
  if (!connection.ok()) return connection.status();
  const auto endpoint = (*connection)->calls->pick(client::SteadyTime::max(), {});
  if (!endpoint.ok()) {
    failure_ = endpoint.status();
    failed_at_ = std::chrono::steady_clock::now();
    return failure_;
  }
  return ForStream{*endpoint, *connection};
}

void Upstream::call(Request request, Answered answered) {
  Connections& among = request.waits ? for_waiting_calls_ : request.has_ranges ? for_ranges_ : for_calls_;
  const auto place = take_place(among, request.bytes.size());
  if (!place.ok()) return answered(place.status(), {});
  if (request.may_be_long) request.metadata.emplace_back(api::kAnnounceSizes, "1");
  const auto exchange = std::make_shared<Exchange>(std::move(request));
  client::CallOptions options;
  options.timeout = exchange->request.timeout.count() > 0 ? exchange->request.timeout : kForever;
  options.stop = exchange->stop.get_token();
  options.metadata = exchange->request.metadata;
  const auto repeat = exchange->request.reads_only ? client::Repeat::kSafe : client::Repeat::kUnsafe;
  auto ended = [this, exchange, place = *place, answered = std::move(answered)](const Status& status,
                                                                                const std::shared_ptr<void>&) mutable {
    if (status.code() == Code::kCanceled && exchange->last_endpoint != nullptr && exchange->has_used_its_time())
      place->calls->move_on_from(exchange->last_endpoint);
    leave(std::move(place), exchange->last_endpoint, status);
    if (const Status outcome = exchange->end(status); !outcome.ok()) return answered(outcome, {});
    const bool is_huge = exchange->response.Length() > kHugeAnswerBytes && exchange->request.run_long;
    auto pass_on = [exchange, answered = std::move(answered)] {
      const bool is_wanted = !exchange->request.stop.stop_requested();
      std::string bytes = is_wanted ? to_string(exchange->response) : std::string();
      exchange->response.Clear();
      answered(is_wanted ? Status() : server::errors::canceled(), std::move(bytes));
    };
    is_huge ? exchange->request.run_long(std::move(pass_on)) : pass_on();
  };
  (*place)->async->submit(exchange->request.path.c_str(), repeat, options, std::bind_front(&Exchange::start, exchange),
                          std::move(ended));
}

}  // namespace kv::proxy
