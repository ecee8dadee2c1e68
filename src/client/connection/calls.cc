#include "client/connection/calls.h"

#include <dlfcn.h>
#include <grpc/grpc.h>

#include <algorithm>
#include <random>
#include <thread>
#include <utility>

#include "client/connection/fork.h"

namespace kv::client {
namespace {

namespace pb = etcdserverpb;
using std::chrono::steady_clock;

// Explains a status that gRPC itself made, whose text may be just "Socket closed". The server's own texts stay as they
// are: programs compare them.
Status explained(Status status, const Endpoint& endpoint, Repeat repeat) {
  if (status.text().starts_with("etcdserver: ")) return status;
  const bool too_late = status.code() == Code::kDeadlineExceeded;
  if (!too_late && status.code() != Code::kUnavailable) return status;
  std::string text = too_late ? out_of_time(endpoint).text() : endpoint.name + ": " + status.text();
  if (repeat == Repeat::kUnsafe && !is_from_starting_member(status))
    text += "; the request may or may not have been carried out";
  return Status(status.code(), std::move(text));
}

Status check(const Metadata& metadata) {
  for (const auto& [name, value] : metadata) {
    if (!can_be_sent(name, value))
      return Status(Code::kInvalidArgument, "metadata \"" + name + "\" can't be sent as an HTTP/2 header");
  }
  return {};
}

// gRPC's threads may still begin a handshake while the program exits, and crash if OpenSSL has freed its state by then.
// This has no effect if the program has used OpenSSL before. It is looked up, because only gRPC links OpenSSL.
void keep_openssl_at_exit() {
  constexpr uint64_t kNoAtExit = 0x80000;  // OPENSSL_INIT_NO_ATEXIT
  const auto init = reinterpret_cast<int (*)(uint64_t, const void*)>(::dlsym(RTLD_DEFAULT, "OPENSSL_init_crypto"));
  if (init != nullptr) init(kNoAtExit, nullptr);
}

}  // namespace

void set_deadline(grpc::ClientContext& context, SteadyTime deadline) {
  context.set_deadline(std::chrono::system_clock::now() +
                       std::chrono::duration_cast<std::chrono::microseconds>(deadline - steady_clock::now()));
}

void put_token(grpc::ClientContext& context, const std::string& token) {
  if (!token.empty()) context.AddMetadata("token", token);
}

void put(grpc::ClientContext& context, const Metadata& metadata) {
  for (const auto& [name, value] : metadata) context.AddMetadata(name, value);
}

bool can_be_sent(const std::string& name, const std::string& value) {
  const auto slice_of = [](const std::string& text) { return grpc_slice_from_static_buffer(text.data(), text.size()); };
  // gRPC keeps a pointer under the name grpclb_client_stats, and aborts if it has to send that.
  return !name.starts_with("grpclb_") && grpc_header_key_is_legal(slice_of(name)) != 0 &&
         (grpc_is_binary_header(slice_of(name)) != 0 || grpc_header_nonbin_value_is_legal(slice_of(value)) != 0);
}

Status out_of_time(const Endpoint& endpoint) {
  return Status(Code::kDeadlineExceeded, "context deadline exceeded while waiting for " + endpoint.name);
}

Status to_status(const grpc::Status& from) {
  if (from.ok()) return {};
  // gRPC passes on any number that a server sends.
  const auto number = static_cast<unsigned>(from.error_code());
  const bool known = number <= static_cast<unsigned>(Code::kUnauthenticated);
  return Status(known ? static_cast<Code>(number) : Code::kUnknown, from.error_message());
}

Result<std::shared_ptr<Calls>> Calls::create(ClientOptions options) {
  if (forked()) return forked_error();
  watch_for_fork();
  keep_openssl_at_exit();
  if (!can_be_sent("token", options.token))
    return Status(Code::kInvalidArgument, "the token has a line end, or another character that is not printable");
  auto dialer = Dialer::create(options);
  if (!dialer.ok()) return dialer.status();
  const auto names = dialer->usable(options.endpoints);
  if (!names.ok()) return names.status();
  std::vector<std::unique_ptr<Endpoint>> endpoints;
  for (const auto& name : *names) {
    auto endpoint = dialer->dial(name);
    if (!endpoint.ok()) return endpoint.status();
    endpoints.push_back(*std::move(endpoint));
  }
  if (options.order == EndpointOrder::kRandom) std::shuffle(endpoints.begin(), endpoints.end(), std::random_device());
  return make_for_this_process<Calls>(std::move(options), *std::move(dialer), std::move(endpoints));
}

Calls::Calls(ClientOptions options, Dialer dialer, std::vector<std::unique_ptr<Endpoint>> endpoints)
    : options_(std::move(options)),
      dialer_(std::move(dialer)),
      endpoints_(std::move(endpoints), options_.dial_timeout),
      login_(options_),
      random_(std::random_device()()),
      under_way_(endpoints_, login_) {}

SteadyTime Calls::deadline_of(const CallOptions& call) const {
  constexpr std::chrono::milliseconds kCentury = std::chrono::hours(100 * 365 * 24);  // more would overflow the clock
  const auto timeout = std::min(call.timeout.count() > 0 ? call.timeout : options_.call_timeout, kCentury);
  return std::min(call.deadline, steady_clock::now() + timeout);
}

Status Calls::use_endpoints(std::vector<std::string> names) {
  if (options_.order == EndpointOrder::kRandom) std::shuffle(names.begin(), names.end(), std::random_device());
  return endpoints_.use(names, dialer_);
}

Result<Calls::Begun> Calls::begin(const char* method, const CallOptions& call) const {
  CallStart start{.method = method, .metadata = call.metadata};
  Begun begun;
  if (options_.on_call) begun.end = options_.on_call(start);
  const Status status = start.refusal.ok() ? check(start.metadata) : start.refusal;
  if (!status.ok()) {
    begun.ended(status);
    return status;
  }
  begun.metadata = std::move(start.metadata);
  if (call.wait_for_ready) begun.metadata.emplace_back("if-ready", "true");
  return begun;
}

void Calls::ask_if_ready(const Endpoint& endpoint, grpc::ClientContext& context) const {
  if (endpoints_.size() > 1 && endpoint.avoided_until.load() <= steady_clock::now())
    context.AddMetadata("if-ready", "true");
}

// Whatever was too slow there, the next call begins elsewhere: that endpoint may be stopped or cut off.
void Calls::leave_if_slow(const Status& status, Endpoint& endpoint) {
  if (status.code() != Code::kDeadlineExceeded && !is_from_starting_member(status)) return;
  endpoint.avoid();
  endpoints_.move_on_from(&endpoint);
}

bool Calls::try_again(History& history, const Status& status, Endpoint& endpoint, bool elsewhere) {
  if (elsewhere) leave_if_slow(status, endpoint);
  // A retry that the deadline cuts off says less than what a server answered before.
  const bool cut_off = status.code() == Code::kDeadlineExceeded && history.repeat == Repeat::kSafe;
  if (cut_off && history.last.text().starts_with("etcdserver: ")) return false;
  history.last = explained(status, endpoint, history.repeat);
  if (status.ok()) {
    successes.fetch_add(1, std::memory_order_relaxed);
    if (wasted.load().count() != 0) wasted = steady_clock::duration(0);
    return false;
  }
  if (token_refused(status) && login_.can_renew() && !std::exchange(history.logged_in_again, true)) {
    login_.forget_token();
    return true;
  }
  if (!may_retry(status, history.repeat, elsewhere ? endpoints_.size() : 1)) return false;
  endpoints_.move_on_from(&endpoint);
  return true;
}

Status Calls::unreachable(const History& history, const Status& unreachable) {
  if (history.last.ok()) return unreachable;
  // A server's answer to the first attempt says more than the failure to find a server for the second.
  if (history.last.text().starts_with("etcdserver: ")) return history.last;
  // A broken connection is only half of the reason for the failure: the other half is that no new one could be made.
  return Status(unreachable.code(), unreachable.text() + "; before that " + history.last.text());
}

bool Calls::try_login_again(History& history, const Status& status, Endpoint& endpoint, bool elsewhere) {
  if (elsewhere) leave_if_slow(status, endpoint);
  history.last = explained(status, endpoint, Repeat::kSafe);
  if (!may_retry(status, Repeat::kSafe, endpoints_.size())) return false;
  endpoints_.move_on_from(&endpoint);
  return true;
}

Status Calls::run(const char* method, Repeat usual, const CallOptions& call, const Attempt& attempt, Endpoint* only) {
  const auto begun = begin(method, call);
  if (!begun.ok()) return begun.status();
  Status answer = attempt_all(method, repeat_of(call.retry, usual), call, begun->metadata, attempt, only);
  begun->ended(answer);
  return answer;
}

Status Calls::attempt_all(const char* method, Repeat repeat, const CallOptions& call, const Metadata& metadata,
                          const Attempt& attempt, Endpoint* only) {
  const SteadyTime deadline = deadline_of(call);
  const auto kind = only != nullptr           ? UnderWay::Kind::kPinned
                    : repeat == Repeat::kSafe ? UnderWay::Kind::kRead
                                              : UnderWay::Kind::kWrite;
  History history{.repeat = repeat};
  for (size_t n = 0; n < kAttemptsMax || call.wait_for_ready; ++n) {
    KV_RETURN_IF_ERROR(cancelled(call.stop));
    if (!pause_before(n, deadline)) break;
    if (repeat == Repeat::kUnsafe) endpoints_.notice_closed_connections();
    auto endpoint = choose(only, deadline, call.stop);
    while (!endpoint.ok() && call.wait_for_ready && steady_clock::now() < deadline && cancelled(call.stop).ok())
      endpoint = choose(only, deadline, call.stop);
    if (!endpoint.ok()) {
      history.last = unreachable(history, endpoint.status());
      break;
    }
    grpc::ClientContext context;
    const auto login_kind = only != nullptr ? kind : UnderWay::Kind::kRead;  // a login may be repeated
    if (const Status s = authorise(**endpoint, context, deadline, call.stop, login_kind); !s.ok()) {
      if (!try_login_again(history, s, **endpoint, only == nullptr)) break;
      continue;
    }
    put(context, metadata);
    set_deadline(context, deadline);
    const Status status = send(method, **endpoint, context, kind, call.stop, attempt);
    if (status.code() == Code::kCanceled) KV_RETURN_IF_ERROR(cancelled(call.stop));
    if (!try_again(history, status, **endpoint, only == nullptr)) break;
  }
  const Code code = history.last.code();
  if (code == Code::kCanceled || code == Code::kUnavailable) KV_RETURN_IF_ERROR(cancelled(call.stop));
  return history.last;
}

Status Calls::send(const char* method, Endpoint& endpoint, grpc::ClientContext& context, UnderWay::Kind kind,
                   const std::stop_token& stop, const Attempt& attempt) {
  const SteadyTime begin = steady_clock::now();
  if (kind != UnderWay::Kind::kPinned) ask_if_ready(endpoint, context);
  const UnderWay::Entry request(under_way_, endpoint, context, kind);
  const std::stop_callback cancel(stop, [&] { context.TryCancel(); });
  Status status = outcome(attempt(endpoint, context), endpoint, request);
  report(method, endpoint, status, begin);
  return status;
}

void Calls::report(const char* method, const Endpoint& endpoint, const Status& status, SteadyTime begin) const {
  if (!options_.on_request) return;
  options_.on_request({method, endpoint.name, status, steady_clock::now() - begin});
}

Status Calls::outcome(const grpc::Status& status, Endpoint& endpoint, const UnderWay::Entry& request) {
  if (status.error_code() == grpc::StatusCode::CANCELLED && request.abandoned()) {
    return Status(Code::kUnavailable, "no sign of life from the server");
  }
  // Any other error can only come from the server.
  if (status.error_code() != grpc::StatusCode::CANCELLED && status.error_code() != grpc::StatusCode::UNAVAILABLE &&
      status.error_code() != grpc::StatusCode::DEADLINE_EXCEEDED) {
    endpoint.heard();
  }
  return to_status(status);
}

Status Calls::cancelled(const std::stop_token& stop) const {
  if (forked()) return forked_error();
  if (under_way_.closed()) return client_closed();
  if (stop.stop_requested()) return Status(Code::kCanceled, "context canceled");
  return {};
}

Status Calls::run_on(const char* method, std::string_view name, const CallOptions& call, const Attempt& attempt) {
  if (Endpoint* known = endpoints_.find(name)) return run(method, Repeat::kSafe, call, attempt, known);
  auto stranger = dialer_.dial(name);
  if (!stranger.ok()) return stranger.status();
  return run(method, Repeat::kSafe, call, attempt, stranger->get());
}

std::chrono::microseconds Calls::pause(size_t attempt) {
  const std::lock_guard lock(random_mutex_);
  return retry_pause(attempt, endpoints_.size(), random_);
}

// False when the deadline comes first.
bool Calls::pause_before(size_t attempt, SteadyTime deadline) {
  const std::chrono::microseconds wait = pause(attempt);
  if (wait.count() == 0) return true;
  if (steady_clock::now() + wait >= deadline) return false;
  std::this_thread::sleep_for(wait);
  return true;
}

Result<Endpoint*> Calls::choose(Endpoint* only, SteadyTime deadline, const std::stop_token& stop) {
  if (only == nullptr) return endpoints_.pick(deadline, stop);
  KV_RETURN_IF_ERROR(endpoints_.connect(only, deadline, stop));
  return only;
}

Result<std::string> Calls::log_in(Endpoint& endpoint, SteadyTime deadline, const std::stop_token& stop,
                                  UnderWay::Kind kind) {
  const auto request = login_.request();
  if (!request.ok()) return request.status();
  pb::AuthenticateResponse response;
  grpc::ClientContext context;
  set_deadline(context, deadline);
  const Status status = send("Authenticate", endpoint, context, kind, stop, [&](Endpoint& e, grpc::ClientContext& c) {
    return e.auth->Authenticate(&c, *request, &response);
  });
  return login_.answered(*request, status, std::move(response));
}

Status Calls::authorise(Endpoint& endpoint, grpc::ClientContext& context, SteadyTime deadline,
                        const std::stop_token& stop, UnderWay::Kind kind) {
  auto known = login_.token();
  if (!known) {
    auto got = login_.share(endpoint.name, deadline, stop, [&] { return log_in(endpoint, deadline, stop, kind); });
    if (!got.ok()) return got.status();
    known = *std::move(got);
  }
  put_token(context, *known);
  return {};
}

}  // namespace kv::client
