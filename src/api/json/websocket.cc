#include "api/json/websocket.h"

#include <openssl/sha.h>

#include <algorithm>
#include <string>
#include <string_view>
#include <utility>

#include "api/json/base64.h"
#include "api/json/http_call.h"
#include "api/json/websocket_frames.h"
#include "server/call/errors.h"

namespace kv::api {
namespace {

// Status codes of a close frame (RFC 6455, 7.4.1).
constexpr std::string_view kNormal = "\x03\xe8";         // 1000
constexpr std::string_view kProtocolError = "\x03\xea";  // 1002
constexpr size_t kMaxUnsentPongs = 64 << 10;             // bytes: a client that does not read gets no more

bool same_word(std::string_view a, std::string_view b) {
  const auto lower = [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c + 'a' - 'A') : c; };
  return std::equal(a.begin(), a.end(), b.begin(), b.end(), [&](char x, char y) { return lower(x) == lower(y); });
}

// Whether a list like "keep-alive, Upgrade" has that word.
bool has_word(std::string_view list, std::string_view word) {
  while (!list.empty()) {
    std::string_view item = list.substr(0, list.find(','));
    list.remove_prefix(std::min(list.size(), item.size() + 1));
    while (!item.empty() && (item.front() == ' ' || item.front() == '\t')) item.remove_prefix(1);
    while (!item.empty() && (item.back() == ' ' || item.back() == '\t')) item.remove_suffix(1);
    if (same_word(item, word)) return true;
  }
  return false;
}

std::string accept_key(std::string_view key) {
  const std::string text = std::string(key) + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
  unsigned char digest[SHA_DIGEST_LENGTH];
  SHA1(reinterpret_cast<const unsigned char*>(text.data()), text.size(), digest);
  std::string quoted;
  append_base64({reinterpret_cast<const char*>(digest), sizeof digest}, quoted);
  return quoted.substr(1, quoted.size() - 2);
}

// Web pages can't set headers of a WebSocket, so etcd takes their token from its protocols: "Bearer, TOKEN".
constexpr std::string_view kBearer = "Bearer";

HttpRequest as_post(const HttpRequest& from) {
  HttpRequest request = from;
  request.method = "POST";
  std::string_view protocols = from.header("sec-websocket-protocol");
  if (!protocols.starts_with(kBearer)) return request;
  protocols.remove_prefix(std::min(protocols.find(',') + 1, protocols.size()));
  protocols.remove_prefix(std::min(protocols.find_first_not_of(' '), protocols.size()));
  std::erase_if(request.headers, [](const auto& field) { return field.first == "authorization"; });
  request.headers.emplace_back("authorization", std::string(kBearer) + " " + std::string(protocols));
  return request;
}

class WebSocket final : public HttpExchange, public std::enable_shared_from_this<WebSocket> {
 public:
  WebSocket(std::shared_ptr<HttpExchange> exchange, bool one_message)
      : exchange_(std::move(exchange)), request_(as_post(exchange_->request())), one_message_(one_message) {}

  void open() {
    const auto self = shared_from_this();
    exchange_->on_body = [self](std::string_view bytes) { self->receive(bytes); };
    exchange_->on_cancel = [self] { self->cancel(); };
    exchange_->on_server_stop = [self] {
      if (const auto tell = std::exchange(self->on_server_stop, nullptr)) return tell();
      self->respond(json_error(server::errors::stopped()));
      self->cancel();
    };
    exchange_->on_closed = [self] { self->close(); };
  }

  const HttpRequest& request() const override { return request_; }
  void pause_reading() override { exchange_->pause_reading(); }
  void resume_reading() override { exchange_->resume_reading(); }
  bool hold_body(ptrdiff_t bytes) override { return exchange_->hold_body(bytes); }

  // The head is sent already, so an error's status can't be told. Its text can.
  void respond(HttpResponse response) override {
    (void)write(std::move(response.body));
    finish();
  }
  bool start(HttpResponse head) override { return write(std::move(head.body)); }
  bool write(std::string piece) override {
    if (piece.ends_with('\n')) piece.pop_back();
    return exchange_->write(piece.empty() ? "" : websocket_frame(Opcode::kText, std::move(piece)));
  }
  void finish() override { end(kNormal); }
  void break_off() override { exchange_->break_off(); }
  size_t queued_bytes() const override { return exchange_->queued_bytes(); }
  void on_drained(size_t below_bytes, absl::AnyInvocable<void()> ready) override {
    exchange_->on_drained(below_bytes, std::move(ready));
  }

  void post(absl::AnyInvocable<void()> work) override { exchange_->post(std::move(work)); }
  bool has_time() const override { return exchange_->has_time(); }
  void read_apart(absl::AnyInvocable<void()> work) override { exchange_->read_apart(std::move(work)); }
  void call_after(int64_t ms, absl::AnyInvocable<void()> due) override { exchange_->call_after(ms, std::move(due)); }

 private:
  void receive(std::string_view bytes) {
    while (!left_) {
      const WebSocketReader::Event event = reader_.next(bytes);
      switch (event.what) {
        case WebSocketReader::What::kNothing: return;
        case WebSocketReader::What::kData: take(event); break;
        case WebSocketReader::What::kPing:
          if (exchange_->queued_bytes() < kMaxUnsentPongs)
            exchange_->write(websocket_frame(Opcode::kPong, std::string(event.payload)));
          break;
        case WebSocketReader::What::kClose:
          return leave(event.payload.size() == 1 ? kProtocolError : event.payload.substr(0, kNormal.size()));
        case WebSocketReader::What::kWrong: return leave(kProtocolError);
      }
    }
  }

  void take(const WebSocketReader::Event& event) {
    if (body_ended_) return;
    if (on_body && !event.payload.empty()) on_body(event.payload);
    if (!event.ends_message) return;
    if (!one_message_) {
      if (on_body) on_body("\n");  // so that a number or a word ends
      return;
    }
    body_ended_ = true;
    if (on_body_end) on_body_end();
  }

  // The client is gone, or is sent away.
  void leave(std::string_view code) {
    left_ = true;
    end(code);  // before the call says that it was cancelled
    cancel();
  }

  void end(std::string_view code) {
    exchange_->write(websocket_frame(Opcode::kClose, std::string(code)));
    exchange_->finish();
  }

  void cancel() {
    if (const auto tell = std::exchange(on_cancel, nullptr)) tell();
  }

  // The callbacks hold the call, which holds this.
  void close() {
    on_cancel = nullptr;
    on_server_stop = nullptr;
    on_body = nullptr;
    on_body_end = nullptr;
    if (const auto tell = std::exchange(on_closed, nullptr)) tell();
  }

  const std::shared_ptr<HttpExchange> exchange_;
  const HttpRequest request_;
  const bool one_message_;
  WebSocketReader reader_;
  bool body_ended_ = false;
  bool left_ = false;
};

}  // namespace

bool wants_websocket(const HttpRequest& request) {
  return request.method == "GET" && has_word(request.header("upgrade"), "websocket") &&
         has_word(request.header("connection"), "upgrade");
}

std::shared_ptr<HttpExchange> open_websocket(std::shared_ptr<HttpExchange> exchange, bool one_message) {
  const HttpRequest& request = exchange->request();
  const std::string_view key = request.header("sec-websocket-key");
  const auto nonce = decode_base64(key);
  const std::string_view length = request.header("content-length");
  const bool has_body = (!length.empty() && length != "0") || !request.header("transfer-encoding").empty();
  if (request.header("sec-websocket-version") != "13" || !nonce || nonce->size() != 16 || has_body) {
    exchange->respond({.status = 400,
                       .headers = {{"sec-websocket-version", "13"}},
                       .body = "a WebSocket needs Sec-WebSocket-Version: 13, a Sec-WebSocket-Key, and no body\n"});
    return nullptr;
  }
  HttpResponse head{.status = 101, .content_type = ""};
  head.headers = {{"upgrade", "websocket"}, {"connection", "Upgrade"}, {"sec-websocket-accept", accept_key(key)}};
  if (request.header("sec-websocket-protocol").starts_with(kBearer))
    head.headers.emplace_back("sec-websocket-protocol", kBearer);
  const auto socket = std::make_shared<WebSocket>(exchange, one_message);
  socket->open();
  exchange->start(std::move(head));
  return socket;
}

}  // namespace kv::api
