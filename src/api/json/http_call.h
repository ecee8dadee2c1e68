// A call that arrives as plain HTTP: what its headers say about the caller, and how its result is reported. The format
// is etcd's: that of grpc-gateway 2, with the names of the older version added.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "api/method.h"
#include "api/net/wire/http.h"
#include "base/status.h"
#include "server/call/call.h"

namespace kv::api {

// A call of the gateway that is being opened.
struct HttpCall {
  std::shared_ptr<HttpExchange> exchange;
  const Method& method;
  size_t max_request_bytes;
  int64_t request_timeout_ms = -1;  // until a call's only request is complete; -1 if the exchange sees to that

  size_t max_body_bytes() const { return 2 * max_request_bytes; }
  // Calls `fail` when the request takes too long, or with DeadlineExceeded after the caller's `timeout_ms` (negative:
  // never). Uses the exchange's timer. `fail` must keep this call and `request_ended` alive. On the I/O thread.
  void limit_time(int64_t timeout_ms, const bool& request_ended, std::function<void(const Status&)> fail) const;
};

// A call whose work is done on its exchange's thread.
class ExchangeCall final : public CallContext {
 public:
  explicit ExchangeCall(std::shared_ptr<HttpExchange> exchange) : exchange_(std::move(exchange)) {}
  void post(absl::AnyInvocable<void()> work) override { exchange_->post(std::move(work)); }

 private:
  const std::shared_ptr<HttpExchange> exchange_;
};

// The call of an HttpHandler's request. It is cancelled when its client is gone. `exchange` may be null.
inline CallPtr call_of(const std::shared_ptr<HttpExchange>& exchange) {
  if (!exchange) return std::make_shared<OwnCall>();
  const CallPtr call = std::make_shared<ExchangeCall>(exchange);
  exchange->on_cancel = [call] { call->cancel(); };
  return call;
}

// Answer the exchange. The calls belong to their exchange, and end with it.
void open_unary_call(const HttpCall& call);
void open_stream_call(const HttpCall& call);

// Fills everything but certificate_user: a client certificate identifies the gateway's client and never the user
// (CVE-2018-16886). Users authenticate by token or by HTTP Basic. `timeout_ms` is what a Grpc-Timeout header asks
// for, else -1.
// A caller that passes `timeout_ms` must cancel the call after that time. Null: the header is ignored, and the call has
// no deadline.
Status fill_context(CallContext& context, const HttpRequest& request, int64_t* timeout_ms);

int http_status(Code code);
// The head of an answer that is not an error, with the call's own headers.
HttpResponse json_head(const CallContext& context);
// {"error":...,"code":...,"message":...}
HttpResponse json_error(const Status& status);
// {"error":{...}} and a newline: the last line of a stream.
std::string stream_error(const Status& status);

// The errors for bodies and messages above the limits.
Status body_too_large(size_t limit);
Status message_too_large(size_t bytes, size_t limit);

}  // namespace kv::api
