#include "archive/web_client.h"

#include <boost/asio/connect.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/read_until.hpp>
#include <boost/asio/ssl.hpp>
#include <boost/beast/core.hpp>
#include <boost/beast/http.hpp>
#include <boost/beast/ssl.hpp>

#include <algorithm>
#include <array>
#include <cctype>
#include <stdexcept>
#include <utility>

#include "tls/system_cas.h"

namespace kv::archive {
namespace {

namespace asio = boost::asio;
namespace beast = boost::beast;
namespace http = beast::http;
using boost::system::error_code;
using Clock = std::chrono::steady_clock;
using Tcp = beast::tcp_stream;
using Tls = beast::ssl_stream<beast::tcp_stream>;

constexpr size_t kPieceBytes = 256 << 10;
constexpr size_t kMaxKeptBodyBytes = 8 << 20;  // a page of an S3 listing has less than 2 MiB
constexpr size_t kMaxHeadBytes = 32 << 10;
constexpr size_t kMaxUnparsedBytes = 1 << 20;  // Beast limits neither the header of a chunk nor the trailer

// Beast's time limits work only for asynchronous steps, so each step is one, and is waited for.
class Steps {
 public:
  Steps(const WebRequest& request, std::chrono::seconds patience, const std::atomic<bool>* cancel)
      : patience_(patience),
        deadline_(request.deadline),
        least_bytes_per_s_(request.least_bytes_per_s),
        cancel_(cancel) {}

  asio::io_context& context() { return context_; }
  template <typename Start>
  error_code run(Tcp& stream, Start start, Clock::time_point latest = Clock::time_point::max()) {
    if (behind_ >= patience_) return beast::error::timeout;
    const auto begun = Clock::now();
    stream.expires_at(std::min({begun + patience_ - behind_, deadline_, latest}));
    error_code result;
    bool done = false;
    start([&](const error_code& error, auto&&...) {
      result = error;
      done = true;
    });
    constexpr auto kLook = std::chrono::milliseconds(100);
    context_.restart();
    while (!done) {
      if (cancel_ != nullptr && *cancel_) stream.cancel();
      context_.run_one_for(kLook);
    }
    if (least_bytes_per_s_ > 0) behind_ += Clock::now() - begun;
    return result;
  }

  void count_progress(size_t bytes) {
    if (least_bytes_per_s_ == 0) return;
    const std::chrono::microseconds earned(uint64_t{bytes} * 1'000'000 / least_bytes_per_s_);
    behind_ -= std::min<Clock::duration>(behind_, earned);
  }

 private:
  asio::io_context context_;
  const std::chrono::seconds patience_;
  const Clock::time_point deadline_;
  const size_t least_bytes_per_s_;
  const std::atomic<bool>* const cancel_;
  Clock::duration behind_{};  // how far behind the least rate; the caller's time between steps does not count
};

// The certificate must be for this name or address. As in Go, a CN is not a host name. False for an invalid name.
bool expect_host(SSL* ssl, const std::string& host) {
  if (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), host.c_str()) == 1) return true;
  ERR_clear_error();
  SSL_set_hostflags(ssl, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
  return !host.empty() && SSL_set1_host(ssl, host.c_str()) == 1;
}

class Exchange {
 public:
  Exchange(const Url& server, const WebRequest& request, const TakeBody* take, std::chrono::seconds patience,
           const std::atomic<bool>* cancel)
      : server_(server), request_(request), take_(take), steps_(request, patience, cancel) {}

  Result<WebAnswer> run() {
    asio::ip::tcp::resolver resolver(steps_.context());
    error_code error;
    const auto addresses = resolver.resolve(server_.host, std::to_string(server_.port), error);
    if (error) return failed(error);
    if (!server_.secure()) {
      Tcp stream(steps_.context());
      error = connect(stream, addresses);
      return error ? failed(error) : talk(stream, stream);
    }
    asio::ssl::context tls(asio::ssl::context::tls_client);
    if (!kv::tls::trust_system_cas(tls.native_handle())) return failed(asio::error::no_memory);
    tls.set_verify_mode(asio::ssl::verify_peer);
    Tls stream(steps_.context(), tls);
    if (!expect_host(stream.native_handle(), server_.host)) return failed(asio::error::host_not_found);
    SSL_set_tlsext_host_name(stream.native_handle(), server_.host.c_str());
    Tcp& lowest = beast::get_lowest_layer(stream);
    error = connect(lowest, addresses);
    if (!error) {
      error = steps_.run(lowest,
                         [&](auto done) { stream.async_handshake(asio::ssl::stream_base::client, std::move(done)); });
    }
    return error ? failed(error) : talk(stream, lowest);
  }

 private:
  // An address that drops packets must leave time for the others.
  error_code connect(Tcp& stream, const asio::ip::tcp::resolver::results_type& addresses) {
    constexpr std::chrono::seconds kEach{2};
    error_code error = asio::error::host_not_found;
    for (auto next = addresses.begin(); next != addresses.end() && error && error != asio::error::operation_aborted;) {
      const asio::ip::tcp::endpoint address = *next++;
      stream.close();
      error = steps_.run(
          stream, [&](auto done) { stream.async_connect(address, std::move(done)); },
          next == addresses.end() ? Clock::time_point::max() : Clock::now() + kEach);
    }
    return error;
  }

  Status failed(const error_code& error) const {
    return {Code::kUnavailable, server_.scheme + "://" + server_.authority() + ": " + error.message()};
  }
  Status too_long() const { return {Code::kResourceExhausted, server_.authority() + ": the answer is too long"}; }

  template <typename Stream>
  Result<WebAnswer> talk(Stream& stream, Tcp& lowest) {
    http::request<http::span_body<const char>> message(http::string_to_verb(request_.method), request_.target, 11);
    message.set(http::field::host, host_header(server_));
    message.set(http::field::connection, "close");
    for (const auto& [name, value] : request_.headers) message.set(name, value);
    if (request_.from_byte > 0) message.set(http::field::range, "bytes=" + std::to_string(request_.from_byte) + "-");
    message.body() = {request_.body.data(), request_.body.size()};
    message.prepare_payload();
    // In pieces, because a time limit is for one step.
    http::request_serializer<http::span_body<const char>> out(message);
    out.limit(kPieceBytes);
    while (!out.is_done()) {
      const error_code error =
          steps_.run(lowest, [&](auto done) { http::async_write_some(stream, out, std::move(done)); });
      if (error) return failed(error);
      steps_.count_progress(kPieceBytes);  // It may have been less. The body is finite, so that is close enough.
    }
    return receive(stream, lowest);
  }

  template <typename Stream>
  Result<WebAnswer> receive(Stream& stream, Tcp& lowest) {
    beast::flat_buffer buffer(kMaxUnparsedBytes);
    buffer.reserve(kPieceBytes);  // or Beast reads 512 bytes at a time
    http::response_parser<http::buffer_body> parser;
    parser.body_limit(boost::none);
    if (request_.method == "HEAD") parser.skip(true);
    // Beast's limit holds for each piece of a head that it is given, so it gets the head in one piece.
    std::string head;
    error_code error = steps_.run(lowest, [&](auto done) {
      asio::async_read_until(stream, asio::dynamic_buffer(head, kMaxHeadBytes), "\r\n\r\n", std::move(done));
    });
    if (error == asio::error::not_found) return too_long();
    if (error) return failed(error);
    buffer.commit(asio::buffer_copy(buffer.prepare(head.size()), asio::buffer(head)));
    error = steps_.run(lowest, [&](auto done) { http::async_read_header(stream, buffer, parser, std::move(done)); });
    if (error) return failed(error);
    WebAnswer answer;
    answer.status = static_cast<int>(parser.get().result_int());
    for (const auto& field : parser.get()) {
      std::string name(field.name_string());
      std::ranges::transform(name, name.begin(), [](unsigned char c) { return static_cast<char>(std::tolower(c)); });
      answer.headers[name] = std::string(field.value());
    }
    if (!request_.wants_body) return answer;
    const bool taken = take_ != nullptr && (answer.status == 200 || answer.status == 206);
    uint64_t unwanted = taken && answer.status == 200 ? request_.from_byte : 0;
    std::string piece(kPieceBytes, '\0');
    while (!parser.is_done()) {
      parser.get().body().data = piece.data();
      parser.get().body().size = piece.size();
      error = steps_.run(lowest, [&](auto done) { http::async_read_some(stream, buffer, parser, std::move(done)); });
      if (error == http::error::buffer_overflow) return too_long();
      if (error && error != http::error::need_buffer) return failed(error);
      const std::string_view got(piece.data(), piece.size() - parser.get().body().size);
      steps_.count_progress(got.size());
      if (taken) {
        const size_t skipped = std::min<uint64_t>(unwanted, got.size());
        unwanted -= skipped;
        KV_RETURN_IF_ERROR((*take_)(got.substr(skipped)));
      } else if ((answer.body += got).size() > kMaxKeptBodyBytes) {
        return too_long();
      }
    }
    return answer;
  }

  const Url& server_;
  const WebRequest& request_;
  const TakeBody* const take_;
  Steps steps_;
};

}  // namespace

std::string host_header(const Url& server) {
  const bool usual = server.port == (server.secure() ? 443 : 80);
  const std::string all = server.authority();
  return usual ? all.substr(0, all.rfind(':')) : all;
}

Result<WebAnswer> ask_web(const Url& server, const WebRequest& request, const TakeBody* take,
                          std::chrono::seconds patience, const std::atomic<bool>* cancel) {
  try {
    return Exchange(server, request, take, patience, cancel).run();
  } catch (const std::length_error&) {  // Beast throws for a trailer field of 64 KiB
    return Status(Code::kResourceExhausted, server.authority() + ": the answer is too long");
  } catch (const boost::system::system_error& error) {  // Asio throws when it gets no file descriptor
    return Status(Code::kUnavailable, server.authority() + ": " + error.code().message());
  }
}

}  // namespace kv::archive
