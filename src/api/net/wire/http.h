// Plain HTTP as its handlers see it, in any version of the protocol: a request and its answer, each whole or in pieces.
#pragma once

#include <absl/functional/any_invocable.h>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "accept/origin.h"
#include "base/memory_budget.h"

namespace kv::api {

using HttpFields = std::vector<std::pair<std::string, std::string>>;

class HttpExchange;

struct HttpRequest {
  std::string method;
  std::string path;    // without the query, still percent-encoded
  std::string query;   // without the '?'
  HttpFields headers;  // names in lower case
  std::string body;    // complete for an HttpHandler; empty for an HttpStreamHandler, which gets it in pieces
  std::string peer;
  Origin origin;
  uint64_t connection = 0;  // see CallContext, also for the next two
  std::shared_ptr<ClientRecord> client;
  MemoryBudget* memory = nullptr;
  bool secure = false;           // it arrived over TLS
  bool has_certificate = false;  // its connection has shown a trusted one
  // The request's exchange, for an HttpHandler that wants to know when its client is gone: it must set on_cancel before
  // it returns. Null for requests that did not arrive over the network.
  std::shared_ptr<HttpExchange> exchange;

  // A call keeps up to this many copies of a header: in the parser, in requests, as metadata and as its token.
  static constexpr ptrdiff_t kCopiesOfHead = 7;

  // The first value of a header, named in lower case; empty when there is none.
  std::string_view header(std::string_view name) const;
};

struct HttpResponse {
  int status = 200;
  std::string content_type = "text/plain; charset=utf-8";
  HttpFields headers;
  std::string body;
};

// An error as a line of text, such as "404 page not found".
inline HttpResponse plain_error(int status, std::string_view text) {
  return {.status = status, .headers = {{"x-content-type-options", "nosniff"}}, .body = std::string(text) + '\n'};
}

// One request and its answer, both in pieces. Bound to one request; both sides keep it alive while they use it. The
// handler answers from any thread; the front end calls the callbacks on its I/O thread, one at a time, and drops them
// when the exchange is over.
class HttpExchange {
 public:
  virtual ~HttpExchange() = default;
  virtual const HttpRequest& request() const = 0;

  // ---- input: set by the handler before it returns from starting ----
  std::function<void(std::string_view piece)> on_body;  // valid during the call
  std::function<void()> on_body_end;
  // Nothing more arrives, and what is written is not sent: the client is gone, was too slow, or the server stops. Not
  // called once the handler has ended the answer.
  std::function<void()> on_cancel;
  // The server stops now. The handler may end the answer with a last piece; otherwise the connection just ends.
  std::function<void()> on_server_stop;
  // The exchange is over, however it ended: the last call.
  std::function<void()> on_closed;

  // Backpressure on the client: no further on_body until resume_reading(). Any thread.
  virtual void pause_reading() = 0;
  virtual void resume_reading() = 0;
  // Counts what the handler keeps of the body (negative: no longer keeps) against the connection's
  // max_queued_bytes. False: that is too much, refuse. On the I/O thread.
  [[nodiscard]] virtual bool hold_body(ptrdiff_t bytes) = 0;

  // ---- output: any thread. Either respond(), or start(), write()... and finish() or break_off() ----
  // The whole answer, with its length in the head. Ignored if there is an answer already.
  virtual void respond(HttpResponse response) = 0;
  // The head of an answer whose length is not known; `head.body` is its first piece. False when the exchange is over.
  // With status 101 the connection changes its protocol (HTTP/1.1 alone can do that): what the client sends from here
  // on goes to on_body as it is, and the pieces go to the client. The handler must do this before it returns from
  // starting.
  virtual bool start(HttpResponse head) = 0;
  // Never blocks; a handler that produces faster than the client reads must watch queued_bytes() and continue at
  // on_drained(), or its connection is closed at max_queued_bytes. False when the exchange is over.
  virtual bool write(std::string piece) = 0;
  virtual void finish() = 0;
  // Ends the answer so that the client sees that it is not complete.
  virtual void break_off() = 0;
  virtual size_t queued_bytes() const = 0;
  // `ready` is called once, when less than `below_bytes` are queued (at once if so already) or the exchange is over.
  virtual void on_drained(size_t below_bytes, absl::AnyInvocable<void()> ready) = 0;
  // The two above no longer wait for what other streams of the connection have queued (stream_room.h). For a handler
  // that keeps its queue very short. It must call this before it uses them.
  virtual void ignore_other_streams() {}

  // Runs `work` soon on the I/O thread that owns this exchange. Any thread.
  virtual void post(absl::AnyInvocable<void()> work) = 0;
  // Whether that thread has time for more work of this exchange. Otherwise the work must be posted. On that thread.
  virtual bool has_time() const = 0;
  // Runs `work`, which parses a large message, on the parse thread (parse_thread.h), in the order of the calls. Drops
  // it when the server stops, and may do so when the exchange is over. Any thread.
  virtual void read_apart(absl::AnyInvocable<void()> work) = 0;
  // Calls `due` once in `ms`, unless the exchange is over by then or this is called again. On the I/O thread.
  virtual void call_after(int64_t ms, absl::AnyInvocable<void()> due) = 0;
};

// A token that is stopped when the request is cancelled. It takes the exchange's on_cancel.
inline std::stop_token stop_on_cancel(const HttpRequest& request) {
  std::stop_source source;
  if (request.exchange) request.exchange->on_cancel = [source]() mutable { source.request_stop(); };
  return source.get_token();
}

// Both handlers are called on an I/O thread and must not block. This one gets the complete request, whose body is
// bounded by max_request_bytes (413) and body_timeout_ms (408). `reply` is called exactly once, from any thread.
using HttpHandler = std::function<void(std::shared_ptr<HttpRequest>, absl::AnyInvocable<void(HttpResponse)> reply)>;
// Called when the head has arrived. The body has no limit except one that the handler sets; body_timeout_ms ends a
// request whose body is not complete and which has no answer yet.
using HttpStreamHandler = std::function<void(std::shared_ptr<HttpExchange>)>;

struct Route {
  std::string method;  // "GET"; "" means all
  std::string path;    // exact, or a prefix when it ends in '*'
  HttpHandler handler = {};
  HttpStreamHandler stream = {};  // instead of `handler`
  // Formats the errors of the server itself, such as a timeout or a lack of memory. Some clients parse every error.
  HttpResponse (*format_refusal)(int status, std::string_view text) = plain_error;
};

}  // namespace kv::api
