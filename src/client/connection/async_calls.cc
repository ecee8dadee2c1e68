#include "client/connection/async_calls.h"

#include <algorithm>
#include <chrono>
#include <utility>

namespace kv::client {

using std::chrono::steady_clock;

// One gRPC operation at one endpoint, from start to end.
struct AsyncCalls::Exchange {
  explicit Exchange(Endpoint& at) : endpoint(at) {}

  Endpoint& endpoint;
  const SteadyTime begin = steady_clock::now();
  grpc::ClientContext context{};
  grpc::Status status{};
  Status outcome{};                        // what that means
  std::optional<UnderWay::Entry> entry{};  // while it is under way
  Poller::Done done{};
  // Both are set while gRPC uses this object. The owner holds what gRPC writes to.
  std::shared_ptr<void> owner{};
  std::shared_ptr<Exchange> self{};
};

struct AsyncCalls::LoginCall {
  explicit LoginCall(Endpoint& at) : exchange(std::make_shared<Exchange>(at)) {}

  const std::shared_ptr<Exchange> exchange;
  etcdserverpb::AuthenticateRequest request{};
  etcdserverpb::AuthenticateResponse response{};
  std::unique_ptr<grpc::ClientAsyncResponseReader<etcdserverpb::AuthenticateResponse>> reader{};
};

struct AsyncCalls::Call {
  const char* method;
  Start start;
  Finish finish;
  std::shared_ptr<void> slot;
  Calls::Begun begun;
  SteadyTime deadline;
  bool wait_for_ready;
  Calls::History history;
  size_t attempts = 0;
  SteadyTime waits_until{};  // for an endpoint
  std::unique_ptr<std::stop_callback<std::function<void()>>> on_stop{};

  Endpoint* endpoint = nullptr;  // of the attempt that is under way
  std::shared_ptr<Exchange> exchange{};
};

AsyncCalls::AsyncCalls(std::shared_ptr<Calls> calls, std::shared_ptr<Poller> poller, std::shared_ptr<Loop> callbacks)
    : calls_(std::move(calls)), callbacks_(std::move(callbacks)), poller_(std::move(poller)) {}

void AsyncCalls::submit(const char* method, Repeat usual, const CallOptions& options, Start start, Finish finish) {
  if (const Status s = calls_->cancelled({}); !s.ok()) return finish(s, nullptr);
  auto taken = slots_taken_;
  if (taken->fetch_add(1) >= calls_->options().async_calls_max) {
    taken->fetch_sub(1);
    return finish(Status(Code::kResourceExhausted, "too many calls in flight"), nullptr);
  }
  std::shared_ptr<void> slot(nullptr, [taken](void*) { taken->fetch_sub(1); });
  auto begun = calls_->begin(method, options);
  if (!begun.ok()) return finish(begun.status(), nullptr);
  auto call = std::make_shared<Call>(Call{.method = method,
                                          .start = std::move(start),
                                          .finish = std::move(finish),
                                          .slot = std::move(slot),
                                          .begun = *std::move(begun),
                                          .deadline = calls_->deadline_of(options),
                                          .wait_for_ready = options.wait_for_ready,
                                          .history = {.repeat = repeat_of(options.retry, usual)}});
  const bool open = loop_.post(task([this, call, stop = options.stop] {
    all_.insert(call);
    if (stop.stop_possible()) {
      const auto cancel_it = [this, self = weak_from_this(), weak = std::weak_ptr(call)] {
        const auto alive = self.lock();
        if (alive == nullptr) return;
        loop_.post(task([this, weak] {
          if (const CallPtr stopped = weak.lock()) cancel(stopped);
        }));
      };
      call->on_stop = std::make_unique<std::stop_callback<std::function<void()>>>(stop, cancel_it);
    }
    attempt(call);
  }));
  if (open) return;
  call->begun.ended(client_closed());
  call->finish(client_closed(), nullptr);
}

void AsyncCalls::stop() {
  loop_.stop();
  // The thread has ended, so the caller now owns its state.
  waiting_.clear();
  without_token_.clear();
  if (login_ != nullptr) login_->exchange->context.TryCancel();
  for (const auto& call : std::vector<CallPtr>(all_.begin(), all_.end())) {
    if (call->exchange != nullptr) call->exchange->context.TryCancel();
    finish(call, client_closed());
  }
  poller_.reset();
}

void AsyncCalls::attempt(const CallPtr& call) {
  if (!all_.contains(call)) return;  // cancelled meanwhile
  if (Endpoint* const endpoint = calls_->ready()) return begin(call, *endpoint);
  call->waits_until = std::min(call->deadline, steady_clock::now() + calls_->options().dial_timeout);
  waiting_.push_back(call);
  if (connecting_) return;
  connecting_.emplace(calls_->connecting());
  look();
}

// All calls that wait for an endpoint take the first that is connected, or fail with the reason why there is none.
void AsyncCalls::look() {
  Endpoint* const connected = connecting_->step();
  if (connected != nullptr) {
    connecting_.reset();
    calls_->prefer(connected);
    for (const auto& call : std::exchange(waiting_, {})) begin(call, *connected);
    return;
  }
  const SteadyTime now = steady_clock::now();
  const auto over = std::stable_partition(waiting_.begin(), waiting_.end(),
                                          [&](const CallPtr& call) { return now < call->waits_until; });
  const std::vector<CallPtr> given_up(over, waiting_.end());
  waiting_.erase(over, waiting_.end());
  if (Endpoint* const avoided = connecting_->last_resort(); avoided != nullptr && !given_up.empty()) {
    for (const auto& call : given_up) begin(call, *avoided);
  } else if (!given_up.empty()) {
    const Status unreachable = connecting_->unreachable();
    for (const auto& call : given_up) {
      if (call->wait_for_ready && now < call->deadline) {
        attempt(call);
      } else {
        finish(call, Calls::unreachable(call->history, unreachable));
      }
    }
  }
  if (waiting_.empty()) return connecting_.reset();
  loop_.post_at(now + Connecting::kLook, task([this] {
                  if (connecting_) look();
                }));
}

void AsyncCalls::begin(const CallPtr& call, Endpoint& endpoint) {
  ++call->attempts;
  call->endpoint = &endpoint;
  if (const auto token = calls_->login().token()) return send(call, *token);
  without_token_.push_back(call);
  // The login may take longer than this call has.
  loop_.post_at(call->deadline, task([this, waits = std::weak_ptr(call)] {
                  const CallPtr late = waits.lock();
                  if (late != nullptr && std::erase(without_token_, late) > 0) {
                    finish(late, out_of_time(*late->endpoint));
                  }
                }));
  if (login_ == nullptr) log_in(endpoint, call->deadline);
}

void AsyncCalls::send(const CallPtr& call, const std::string& token) {
  call->exchange = std::make_shared<Exchange>(*call->endpoint);
  Exchange& exchange = *call->exchange;
  put_token(exchange.context, token);
  put(exchange.context, call->begun.metadata);
  set_deadline(exchange.context, call->deadline);
  const auto kind = call->history.repeat == Repeat::kSafe ? UnderWay::Kind::kRead : UnderWay::Kind::kWrite;
  void* const tag = open(call->exchange, kind, call, [this, owner = std::weak_ptr(call)] {
    if (const CallPtr done = owner.lock()) ended(done);
  });
  call->start(exchange.endpoint, &exchange.context, poller_->queue(), &exchange.status, tag);
}

void AsyncCalls::ended(const CallPtr& call) {
  const Status status = call->exchange->outcome;
  calls_->report(call->method, *call->endpoint, status, call->exchange->begin);
  if (!all_.contains(call)) return;  // cancelled meanwhile
  if (calls_->try_again(call->history, status, *call->endpoint)) return again(call);
  finish(call, status.ok() ? status : call->history.last);
}

void AsyncCalls::again(const CallPtr& call) {
  const SteadyTime next = steady_clock::now() + calls_->pause(call->attempts);
  if ((call->attempts == kAttemptsMax && !call->wait_for_ready) || next >= call->deadline)
    return finish(call, call->history.last);
  loop_.post_at(next, task([this, call] { attempt(call); }));
}

void AsyncCalls::log_in(Endpoint& endpoint, SteadyTime deadline) {
  auto request = calls_->login().request();
  if (!request.ok()) return go_on(request.status(), endpoint);
  login_ = std::make_shared<LoginCall>(endpoint);
  login_->request = *std::move(request);
  Exchange& exchange = *login_->exchange;
  set_deadline(exchange.context, deadline);
  void* const tag =
      open(login_->exchange, UnderWay::Kind::kRead, login_, [this, at = login_.get()] { logged_in(*at); });
  login_->reader = endpoint.auth->PrepareAsyncAuthenticate(&exchange.context, login_->request, poller_->queue());
  login_->reader->StartCall();
  login_->reader->Finish(&login_->response, &exchange.status, tag);
}

void AsyncCalls::logged_in(LoginCall& login) {
  login_.reset();  // the caller holds `login`
  calls_->report("Authenticate", login.exchange->endpoint, login.exchange->outcome, login.exchange->begin);
  go_on(calls_->login().answered(login.request, login.exchange->outcome, std::move(login.response)),
        login.exchange->endpoint);
}

void AsyncCalls::go_on(const Result<std::string>& token, Endpoint& endpoint) {
  // The deadline that passed may have been another call's.
  const bool too_slow = token.status().code() == Code::kDeadlineExceeded;
  if (too_slow) calls_->move_on_from(&endpoint);
  for (const auto& call : std::exchange(without_token_, {})) {
    if (token.ok()) {
      send(call, *token);
    } else if (calls_->try_login_again(call->history, token.status(), endpoint) || too_slow) {
      again(call);
    } else {
      finish(call, call->history.last);
    }
  }
}

void* AsyncCalls::open(const std::shared_ptr<Exchange>& exchange, UnderWay::Kind kind, std::shared_ptr<void> owner,
                       std::function<void()> then) {
  calls_->ask_if_ready(exchange->endpoint, exchange->context);
  exchange->entry.emplace(calls_->under_way(), exchange->endpoint, exchange->context, kind);
  exchange->owner = std::move(owner);
  exchange->self = exchange;
  exchange->done = [weak = weak_from_this(), at = exchange.get(), poller = poller_.get(),
                    then = std::move(then)](bool) {
    // Both live until the end of this function, which belongs to the exchange. The owner may start
    // another one meanwhile.
    const std::shared_ptr<Exchange> exchange_held = std::move(at->self);
    const std::shared_ptr<void> owner_held = std::move(at->owner);
    at->outcome = Calls::outcome(at->status, at->endpoint, *at->entry);
    at->entry.reset();
    if (const auto self = weak.lock()) self->loop_.post(self->task([owner_held, then] { then(); }));
    poller->stream_ends();
  };
  poller_->stream_begins();
  return Poller::tag(exchange->done);
}

void AsyncCalls::cancel(const CallPtr& call) {
  if (!all_.contains(call)) return;  // answered meanwhile
  std::erase(waiting_, call);
  std::erase(without_token_, call);
  if (call->exchange != nullptr) call->exchange->context.TryCancel();
  finish(call, Status(Code::kCanceled, "context canceled"));
}

void AsyncCalls::finish(const CallPtr& call, const Status& status) {
  all_.erase(call);
  call->begun.ended(status);
  call->finish(status, std::move(call->slot));
}

}  // namespace kv::client
