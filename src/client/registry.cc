#include "client/registry.h"

#include <nlohmann/json.hpp>
#include <optional>
#include <utility>

#include "base/system/thread.h"
#include "client/connection/fork.h"
#include "client/connection/retry.h"
#include "client/queue.h"
#include "client/range.h"

namespace kv::client {
namespace {

using Json = nlohmann::ordered_json;

// Deeper than any sensible metadata; untrusted text must not use up the stack.
constexpr int kDepthMax = 64;
// The time to parse can be quadratic in the size.
constexpr size_t kValueBytesMax = 16 << 10;

std::optional<Json> parse(const std::string& text) {
  bool too_deep = false;
  Json json = Json::parse(
      text,
      [&](int depth, Json::parse_event_t, Json&) {
        too_deep = too_deep || depth > kDepthMax;
        return !too_deep;
      },
      false);
  if (too_deep || json.is_discarded()) return std::nullopt;
  return json;
}

std::string prefix_of(std::string_view service) { return std::string(service) + '/'; }

// As etcd's client for Go writes it.
Result<std::string> value_of(const ServiceEndpoint& endpoint) {
  std::optional<Json> metadata = endpoint.metadata.empty() ? Json() : parse(endpoint.metadata);
  if (!metadata) return Status(Code::kInvalidArgument, "the metadata of " + endpoint.address + " is not valid JSON");
  try {
    std::string value = Json{{"Op", 0}, {"Addr", endpoint.address}, {"Metadata", *std::move(metadata)}}.dump();
    if (value.size() > kValueBytesMax)
      return Status(Code::kInvalidArgument, "an address and its metadata must fit in 16 KiB");
    return value;
  } catch (const Json::exception&) {
    return Status(Code::kInvalidArgument, "an address and its metadata must be UTF-8");
  }
}

std::optional<ServiceEndpoint> endpoint_of(const KeyValue& kv, const std::string& prefix) {
  auto endpoint = parse_endpoint(kv.value);
  if (endpoint) endpoint->id = kv.key.substr(prefix.size());
  return endpoint;
}

void add(std::vector<ServiceEndpoint>& to, const KeyValue& kv, const std::string& prefix) {
  if (auto endpoint = endpoint_of(kv, prefix)) to.push_back(*std::move(endpoint));
}

}  // namespace

std::optional<ServiceEndpoint> parse_endpoint(const std::string& value) {
  if (value.size() > kValueBytesMax) return std::nullopt;
  const auto json = parse(value);
  if (!json || !json->is_object()) return std::nullopt;
  const auto address = json->find("Addr");
  if (address == json->end() || !address->is_string()) return std::nullopt;
  ServiceEndpoint endpoint{.address = address->get<std::string>()};
  if (const auto metadata = json->find("Metadata"); metadata != json->end() && !metadata->is_null()) {
    endpoint.metadata = metadata->dump();
  }
  return endpoint;
}

Result<std::vector<ServiceEndpoint>> resolve(Client& client, std::string_view service, const CallOptions& call) {
  const std::string prefix = prefix_of(service);
  std::vector<ServiceEndpoint> all;
  Range range(client, prefix, {.range_end = prefix_end(prefix), .call = call});
  for (const KeyValue& kv : range) add(all, kv, prefix);
  if (!range.status().ok()) return range.status();
  return all;
}

Result<std::unique_ptr<Registration>> Registration::create(const Client& client, std::string_view service,
                                                           ServiceEndpoint endpoint, RegistrationOptions options) {
  if (service.empty()) return Status(Code::kInvalidArgument, "a service needs a name");
  if (endpoint.address.empty()) return Status(Code::kInvalidArgument, "an endpoint needs an address");
  auto value = value_of(endpoint);
  if (!value.ok()) return value.status();
  std::string key = prefix_of(service) + (endpoint.id.empty() ? endpoint.address : endpoint.id);
  std::unique_ptr<Registration> made(new Registration(client, std::move(key), *std::move(value), std::move(options)));
  if (const Status put = made->put(made->options_.call); !put.ok()) return put;
  made->thread_ = std::jthread([at = made.get()](const std::stop_token& stop) {
    name_this_thread("kv-registration");
    at->keep(stop);
  });
  return made;
}

Registration::Registration(const Client& client, std::string key, std::string value, RegistrationOptions options)
    : client_(client.in_namespace({})), key_(std::move(key)), value_(std::move(value)), options_(std::move(options)) {}

Registration::~Registration() { (void)close(); }

Status Registration::close() {
  forget_if_forked(thread_);
  if (thread_.joinable()) {
    thread_.request_stop();
    thread_.join();
  }
  if (alive_ == nullptr) return {};
  const auto alive = std::move(alive_);
  {
    const std::lock_guard lock(mutex_);
    status_ = Status(Code::kCanceled, "the registration is closed");
  }
  if (alive->lost()) return {};
  // If the cluster doesn't answer, the lease expires by itself.
  const Status revoked = clean_up(
      *client_, [&](const Wait& wait) { return client_->lease_revoke(alive->lease(), call_within(wait)).status(); });
  return revoked.code() == Code::kNotFound ? Status() : revoked;
}

int64_t Registration::lease() const {
  const std::lock_guard lock(mutex_);
  return lease_;
}

Status Registration::status() const {
  const std::lock_guard lock(mutex_);
  return status_;
}

// Puts the key, with a new lease if there is none that lives.
Status Registration::put(const CallOptions& call) {
  const bool fresh = alive_ == nullptr || alive_->lost();
  if (fresh) {
    const auto granted = client_->lease_grant(options_.ttl, 0, call);
    if (!granted.ok()) return granted.status();
    alive_ = std::make_unique<KeepAlive>(client_->keep_alive(granted->id, {.ttl = granted->ttl}));
    const std::lock_guard lock(mutex_);
    lease_ = granted->id;
  }
  const auto put = client_->put(key_, value_, {.lease = alive_->lease()}, call);
  if (put.ok()) revision_ = put->header.revision;
  if (fresh || put.status().code() != Code::kNotFound) return put.status();
  // The lease has ended, and its keep-alive doesn't know yet.
  alive_.reset();
  return this->put(call);
}

void Registration::keep(const std::stop_token& stop) {
  const Wait wait{.stop = stop};
  for (Backoff backoff;;) {
    const auto begin = std::chrono::steady_clock::now();
    Status why = wait_gone(stop);
    if (stop.stop_requested()) return;
    // Not after each put: the watch may be refused again at once.
    if (std::chrono::steady_clock::now() - begin > std::chrono::seconds(15)) backoff.reset();
    // Any error may go away, and no other process registers this endpoint.
    do {
      set(why);
      if (why == client_closed() || !backoff.pause(wait).ok()) return;
      why = put({.stop = stop});
    } while (!why.ok());
    set({});
  }
}

// Returns why the endpoint is no longer registered.
Status Registration::wait_gone(const std::stop_token& stop) {
  const HeldKey held(*client_, key_, revision_, alive_->lost_token());
  const EitherStop over(stop, held.lost_token());
  while (pause_within({.stop = over.token()}, kAnyTime).ok()) {
  }
  return alive_->why_lost().value_or(held.why_lost());
}

void Registration::set(const Status& status) {
  {
    const std::lock_guard lock(mutex_);
    if (std::exchange(status_, status) == status) return;
  }
  if (options_.on_status) options_.on_status(status);
}

Result<std::unique_ptr<Resolver>> Resolver::create(const Client& client, std::string_view service,
                                                   ResolverOptions options) {
  std::unique_ptr<Resolver> made(new Resolver(prefix_of(service)));
  CacheOptions cache{.on_status = std::move(options.on_status), .call = std::move(options.call)};
  cache.on_change = [resolver = made.get(), tell = std::move(options.on_change)](const Cache& at,
                                                                                 const std::vector<Event>&) {
    resolver->refresh(at);
    if (tell) tell(resolver->endpoints());
  };
  auto cached = Cache::create(client, made->prefix_, std::move(cache));
  if (!cached.ok()) return cached.status();
  made->cache_ = *std::move(cached);
  made->refresh(*made->cache_);
  return made;
}

void Resolver::refresh(const Cache& cache) {
  const std::lock_guard refreshing(refresh_mutex_);
  std::map<std::string, Parsed> parsed;
  std::vector<ServiceEndpoint> all;
  for (const KeyValue& kv : cache.list()) {
    Parsed one = std::move(parsed_[kv.key]);
    if (one.mod_revision != kv.mod_revision) one = {kv.mod_revision, endpoint_of(kv, prefix_)};
    if (one.endpoint) all.push_back(*one.endpoint);
    parsed.emplace(kv.key, std::move(one));
  }
  parsed_ = std::move(parsed);
  const std::lock_guard lock(mutex_);
  endpoints_.swap(all);
}

std::vector<ServiceEndpoint> Resolver::endpoints() const {
  const std::lock_guard lock(mutex_);
  return endpoints_;
}

}  // namespace kv::client
