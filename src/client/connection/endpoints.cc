#include "client/connection/endpoints.h"

#include <grpcpp/resource_quota.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "client/connection/address.h"

namespace kv::client {
namespace {

using std::chrono::milliseconds;

// While one endpoint doesn't answer at all, the next is tried in parallel after this long.
constexpr milliseconds kHeadStart{200};
// By then gRPC's pings have closed the connection to a server that is silent.
constexpr std::chrono::seconds kAvoid{20};
// A connection is idle after this long without an answer.
constexpr std::chrono::microseconds kIdle{200};
// Go's gRPC accepts no shorter keep-alive time, and servers are set up for that.
constexpr milliseconds kKeepaliveTimeMin{10'000};
constexpr int kWindowWithoutReadAhead = 64 << 10;

grpc::ChannelArguments channel_arguments(const ClientOptions& options) {
  const auto ms = [](milliseconds d) { return static_cast<int>(std::clamp<int64_t>(d.count(), 1, INT32_MAX)); };
  const auto bytes = [](size_t n) { return static_cast<int>(std::min<size_t>(n, INT32_MAX)); };
  grpc::ChannelArguments args;
  args.SetInt(GRPC_ARG_MAX_SEND_MESSAGE_LENGTH, bytes(options.send_bytes_max));
  args.SetInt(GRPC_ARG_MAX_RECEIVE_MESSAGE_LENGTH, bytes(options.receive_bytes_max));
  // gRPC inflates an answer before it checks its size, so the limit would not hold. Servers of etcd's API compress only
  // for a client that does.
  args.SetInt(GRPC_ARG_ENABLE_PER_MESSAGE_DECOMPRESSION, 0);
  if (!options.read_ahead) {
    args.SetInt(GRPC_ARG_HTTP2_BDP_PROBE, 0);
    args.SetInt(GRPC_ARG_HTTP2_STREAM_LOOKAHEAD_BYTES, kWindowWithoutReadAhead);
  }
  if (options.connection_bytes_max != 0)
    args.SetResourceQuota(grpc::ResourceQuota().Resize(options.connection_bytes_max));
  if (options.keepalive_time.count() > 0) {
    const milliseconds time = std::max(options.keepalive_time, kKeepaliveTimeMin);
    args.SetInt(GRPC_ARG_KEEPALIVE_TIME_MS, ms(time));
    args.SetInt(GRPC_ARG_KEEPALIVE_TIMEOUT_MS, ms(options.keepalive_timeout));
    // Without these two, gRPC's core holds back the pings of a silent connection for five minutes.
    args.SetInt(GRPC_ARG_HTTP2_MAX_PINGS_WITHOUT_DATA, 0);
    args.SetInt(GRPC_ARG_HTTP2_MIN_SENT_PING_INTERVAL_WITHOUT_DATA_MS, ms(time));
  }
  // An endpoint that comes back must be found soon, and one that is down must not be flooded with attempts.
  args.SetInt(GRPC_ARG_INITIAL_RECONNECT_BACKOFF_MS, 100);
  args.SetInt(GRPC_ARG_MAX_RECONNECT_BACKOFF_MS, 2000);
  args.SetInt(GRPC_ARG_MIN_RECONNECT_BACKOFF_MS, ms(std::max(options.dial_timeout, milliseconds(1000))));
  // Two clients in one process share no connection and so no failure. Endpoints are dialled directly, not through an
  // HTTP proxy that the environment may name.
  args.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
  args.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
  args.SetInt(GRPC_ARG_SERVICE_CONFIG_DISABLE_RESOLUTION, 1);
  return args;
}

// Why `endpoint` can't be reached, from a call that fails at once because there is no connection. The call is a read,
// in case there is a connection by now.
std::string unreachable_because(Endpoint& endpoint) {
  if (endpoint.channel->GetState(false) != GRPC_CHANNEL_TRANSIENT_FAILURE) return "no answer";
  grpc::ClientContext context;
  context.set_deadline(std::chrono::system_clock::now() + milliseconds(100));
  etcdserverpb::StatusResponse response;
  std::string text = endpoint.maintenance->Status(&context, {}, &response).error_message();
  // What a server says that speaks TLS only.
  if (!endpoint.tls && text.ends_with("Socket closed"))
    text += "; if the server uses TLS, begin the endpoint with https://";
  for (const std::string_view lead : {"Failed to connect to remote host: ", "last error: UNKNOWN: ", "last error: "}) {
    if (const size_t at = text.rfind(lead); at != text.npos) return text.substr(at + lead.size());
  }
  return text.empty() ? "no answer" : text;
}

Status unreachable(std::span<Endpoint* const> endpoints, milliseconds waited) {
  std::string text = endpoints.size() == 1 ? "endpoint " : "no endpoint can be reached: ";
  for (size_t i = 0; i < endpoints.size(); ++i) {
    if (i > 0) text += ", ";
    text += endpoints[i]->name;
    if (endpoints.size() == 1) text += " can't be reached";
    text += " (" + unreachable_because(*endpoints[i]) + ")";
  }
  return Status(Code::kUnavailable, text + ", tried for " + std::to_string(waited.count()) + " ms");
}

}  // namespace

void Endpoint::heard() {
  heard_at.store(std::chrono::steady_clock::now(), std::memory_order_relaxed);
  if (avoided_until.load(std::memory_order_relaxed) != SteadyTime()) avoided_until = SteadyTime();
}

void Endpoint::avoid() { avoided_until = std::chrono::steady_clock::now() + kAvoid; }

Result<Dialer> Dialer::create(const ClientOptions& options) {
  Dialer dialer(options);
  dialer.options_.tls = tls_for_endpoints(options);
  auto certificates = read_certificates(options.tls);
  if (!certificates.ok()) return certificates.status();
  dialer.certificates_ = *std::move(certificates);
  return dialer;
}

Result<std::vector<std::string>> Dialer::usable(std::vector<std::string> names) const {
  return usable_endpoints(options_, std::move(names));
}

Result<std::unique_ptr<Endpoint>> Dialer::dial(std::string_view name) const {
  auto address = parse_address(name);
  if (!address.ok()) return address.status();

  const bool tls = uses_tls(*address, options_.tls);
  const auto credentials = tls ? tls_credentials(options_.tls, certificates_) : grpc::InsecureChannelCredentials();
  grpc::ChannelArguments args = channel_arguments(options_);
  if (!address->authority.empty()) args.SetString(GRPC_ARG_DEFAULT_AUTHORITY, address->authority);
  if (tls && !options_.tls.server_name.empty()) args.SetSslTargetNameOverride(options_.tls.server_name);

  auto endpoint = std::make_unique<Endpoint>();
  endpoint->name = std::string(name);
  endpoint->tls = tls;
  endpoint->channel = grpc::CreateCustomChannel(address->target, credentials, args);
  endpoint->kv = etcdserverpb::KV::NewStub(endpoint->channel);
  endpoint->watch = etcdserverpb::Watch::NewStub(endpoint->channel);
  endpoint->lease = etcdserverpb::Lease::NewStub(endpoint->channel);
  endpoint->cluster = etcdserverpb::Cluster::NewStub(endpoint->channel);
  endpoint->maintenance = etcdserverpb::Maintenance::NewStub(endpoint->channel);
  endpoint->auth = etcdserverpb::Auth::NewStub(endpoint->channel);
  return endpoint;
}

EndpointSet::EndpointSet(std::vector<std::unique_ptr<Endpoint>> endpoints, milliseconds dial_timeout)
    : dial_timeout_(dial_timeout), all_(std::move(endpoints)), size_(all_.size()) {
  KV_CHECK(!all_.empty(), "a client needs an endpoint");
  for (const auto& endpoint : all_) order_.push_back(endpoint.get());
  preferred_ = order_.front();
}

Endpoint* EndpointSet::ready() const {
  // The usual case costs one check, no lock and no allocation.
  Endpoint* const preferred = preferred_;
  return preferred->channel->GetState(true) == GRPC_CHANNEL_READY ? preferred : nullptr;
}

void EndpointSet::notice_closed_connections() const {
  // A connection that is in use is read anyway.
  if (std::chrono::steady_clock::now() - preferred_.load()->heard_at.load() < kIdle) return;
  // Any completion queue polls all connections of the process, and takes one event each time.
  grpc::CompletionQueue queue;
  void* tag = nullptr;
  bool ok = false;
  for (size_t n = 0; n <= size_; ++n) (void)queue.AsyncNext(&tag, &ok, gpr_inf_past(GPR_CLOCK_MONOTONIC));
}

Connecting EndpointSet::connecting() const {
  const std::lock_guard lock(mutex_);
  std::vector<Endpoint*> order = order_;
  const auto first = std::find(order.begin(), order.end(), preferred_.load());
  if (first != order.end()) std::rotate(order.begin(), first, order.end());
  return Connecting(std::move(order));
}

void EndpointSet::prefer(const Endpoint* endpoint) {
  const std::lock_guard lock(mutex_);
  const auto at = std::find(order_.begin(), order_.end(), endpoint);
  if (at != order_.end()) preferred_ = *at;
}

Status EndpointSet::use(const std::vector<std::string>& names, const Dialer& dialer) {
  const auto usable = dialer.usable(names);
  if (!usable.ok()) return usable.status();
  std::vector<Endpoint*> order;
  std::vector<std::unique_ptr<Endpoint>> fresh;
  for (const std::string& name : *usable) {
    Endpoint* known = find(name);
    if (known == nullptr) {
      auto dialled = dialer.dial(name);
      if (!dialled.ok()) return dialled.status();
      known = fresh.emplace_back(*std::move(dialled)).get();
    }
    order.push_back(known);
  }
  const std::lock_guard lock(mutex_);
  std::move(fresh.begin(), fresh.end(), std::back_inserter(all_));
  order_ = std::move(order);
  size_ = order_.size();
  if (std::find(order_.begin(), order_.end(), preferred_.load()) == order_.end()) preferred_ = order_.front();
  return {};
}

std::vector<std::string> EndpointSet::names() const {
  const std::lock_guard lock(mutex_);
  std::vector<std::string> names;
  for (const Endpoint* const endpoint : order_) names.push_back(endpoint->name);
  return names;
}

bool EndpointSet::has_other_than(const Endpoint* endpoint) const {
  const std::lock_guard lock(mutex_);
  return std::any_of(order_.begin(), order_.end(), [&](const Endpoint* other) { return other != endpoint; });
}

Result<Endpoint*> EndpointSet::pick(SteadyTime deadline, std::stop_token stop) {
  if (Endpoint* const preferred = ready()) return preferred;
  auto picked = first_connected(connecting(), deadline, std::move(stop));
  if (picked.ok()) prefer(*picked);
  return picked;
}

void EndpointSet::move_on_from(const Endpoint* endpoint) {
  // Only the first of many calls that fail on one endpoint changes the preferred endpoint; the others find it changed.
  const std::lock_guard lock(mutex_);
  if (preferred_ != endpoint) return;
  const auto at = std::find(order_.begin(), order_.end(), endpoint);
  preferred_ = at == order_.end() || at + 1 == order_.end() ? order_.front() : at[1];
}

Endpoint* EndpointSet::find(std::string_view name) const {
  const std::lock_guard lock(mutex_);
  for (const auto& endpoint : all_) {
    if (endpoint->name == name) return endpoint.get();
  }
  return nullptr;
}

Status EndpointSet::connect(Endpoint* endpoint, SteadyTime deadline, std::stop_token stop) const {
  return first_connected(Connecting({endpoint}), deadline, std::move(stop)).status();
}

Result<Endpoint*> EndpointSet::first_connected(Connecting connecting, SteadyTime deadline, std::stop_token stop) const {
  const SteadyTime give_up = std::min(deadline, std::chrono::steady_clock::now() + dial_timeout_);
  for (;;) {
    if (Endpoint* const connected = connecting.step()) return connected;
    const SteadyTime now = std::chrono::steady_clock::now();
    if (stop.stop_requested() || closed_) return connecting.unreachable();
    if (now >= give_up) {
      if (Endpoint* const connected = connecting.last_resort()) return connected;
      return connecting.unreachable();
    }
    // gRPC can't wait for any one of several channels.
    const auto look = std::min<std::chrono::nanoseconds>(Connecting::kLook, give_up - now);
    connecting.waiting_for()->channel->WaitForStateChange(
        connecting.seen(),
        std::chrono::system_clock::now() + std::chrono::duration_cast<std::chrono::microseconds>(look));
  }
}

Connecting::Connecting(std::vector<Endpoint*> order)
    : order_(std::move(order)), begin_(std::chrono::steady_clock::now()), next_start_(begin_ + kHeadStart) {}

Endpoint* Connecting::step() {
  for (;;) {
    waiting_for_ = last_resort_ = nullptr;
    bool hopeless = true;
    const SteadyTime now = std::chrono::steady_clock::now();
    for (size_t i = 0; i < started_; ++i) {
      Endpoint* const endpoint = order_[i];
      const auto state = endpoint->channel->GetState(true);
      if (state == GRPC_CHANNEL_READY) {
        if (endpoint->avoided_until.load() <= now) return endpoint;
        if (last_resort_ == nullptr) last_resort_ = endpoint;
      }
      const bool failed = state == GRPC_CHANNEL_TRANSIENT_FAILURE || state == GRPC_CHANNEL_READY;
      hopeless = hopeless && failed;
      if (failed && i + 1 == started_ && started_ < order_.size()) {
        ++started_;
        next_start_ = now + kHeadStart;
      }
      if (waiting_for_ == nullptr || !failed) {
        waiting_for_ = endpoint;
        seen_ = state;
      }
    }
    if (started_ == order_.size()) return hopeless ? last_resort_ : nullptr;
    if (now < next_start_) return nullptr;
    ++started_;
    next_start_ = now + kHeadStart;
  }
}

Status Connecting::unreachable() const {
  const auto waited = std::chrono::steady_clock::now() - begin_;
  return kv::client::unreachable(order_, std::chrono::duration_cast<milliseconds>(waited));
}

}  // namespace kv::client
