#include "fuzz/http_targets.h"

#include <array>

#include "api/websocket_client.h"
#include "fuzz/connection.h"
#include "fuzz/http2_frames.h"

namespace kv::fuzz {
namespace {

// ---- HTTP/1.1: text, cut into pieces ----

void run_http1(std::string_view input) {
  Choices choices(input);
  const size_t piece = 1 + choices.byte() * choices.byte();
  std::vector<std::string> pieces;
  for (std::string_view rest = choices.rest(); !rest.empty(); rest.remove_prefix(std::min(piece, rest.size())))
    pieces.emplace_back(rest.substr(0, piece));
  talk(std::move(pieces));
}

// ---- HTTP/2: frames that the input chooses ----

std::string head(Choices& choices) {
  static constexpr std::array<std::string_view, 8> kPaths = {"/grpc.testing.TestService/EmptyCall",
                                                             "/grpc.testing.TestService/UnaryCall",
                                                             "/grpc.testing.TestService/FullDuplexCall",
                                                             "/grpc.testing.TestService/StreamingInputCall",
                                                             "/etcdserverpb.KV/Txn",
                                                             "/echo/x?a=b",
                                                             "/v3/kv/put",
                                                             "/nowhere"};
  static constexpr std::array<std::pair<std::string_view, std::string_view>, 12> kFields = {
      {{"te", "trailers"},
       {"grpc-encoding", "gzip"},
       {"grpc-timeout", "1m"},
       {"content-length", "5"},
       {"content-type", "text/plain"},
       {"x-bin", "AA,AA"},
       {":path", "/twice"},
       {"connection", "close"},
       {"token", "none"},
       {"UPPER", "case"},
       {"authorization", "Basic YTpi"},
       {"grpc-timeout", "9999999999H"}}};
  const size_t what = choices.byte();
  const bool indexed = what % 2 == 0;
  std::string out = field(":method", what % 7 == 0 ? "GET" : "POST", indexed) + field(":scheme", "http", indexed) +
                    field(":path", kPaths[choices.byte() % kPaths.size()], indexed) + field(":authority", "h", indexed);
  if (what % 5 != 0) out += field("content-type", "application/grpc", indexed);
  for (size_t more = choices.byte() % 4; more > 0; --more) {
    const size_t which = choices.byte();
    if (which < 200) {
      const auto& [name, value] = kFields[which % kFields.size()];
      out += field(name, value, indexed);
    } else {
      out += choices.bytes(which - 199);  // arbitrary bytes: indexes, table sizes, Huffman codes
    }
  }
  return out;
}

std::string body(Choices& choices) {
  const size_t size = choices.below(300);
  const std::string message(choices.bytes(size));
  switch (choices.byte() % 4) {
    case 0: return message;
    case 1: return number(choices.byte() % 3, 1) + number(choices.below(70'000), 4) + message;  // a wrong length
    default: return number(0, 1) + number(message.size(), 4) + message;
  }
}

void run_http2(std::string_view input) {
  Choices choices(input);
  std::vector<std::string> pieces = {std::string(kClientPreface) + frame(kSettings, 0, 0, "")};
  size_t newest = static_cast<size_t>(-1);
  const auto stream = [&] { return newest - 2 * (choices.byte() % 4); };
  while (!choices.empty()) {
    const size_t flags = choices.byte();
    std::string next;
    switch (choices.byte() % 16) {
      case 0:
      case 1:
      case 2:
      case 3: next = frame(kHeaders, kEndHeaders | (flags % 2), newest += 2, head(choices)); break;
      case 4:
      case 5:
      case 6:
      case 7: next = frame(kData, flags % 4 == 0 ? 1 : 0, stream(), body(choices)); break;
      case 8: next = frame(kReset, 0, stream(), number(choices.byte(), 4)); break;
      case 9:
        next =
            frame(kWindow, 0, flags % 2 == 0 ? 0 : stream(), number(choices.below(65'536) << choices.byte() % 16, 4));
        break;
      case 10:
        next = frame(kSettings, flags % 2, 0, number(choices.byte() % 9, 2) + number(choices.below(65'536), 4));
        break;
      case 11: next = frame(kPing, flags % 2, 0, std::string(8, 'p')); break;
      case 12: next = frame(kPriority, 0, stream(), number(choices.byte(), 5)); break;
      case 13:
        newest += 2;
        next = frame(kHeaders, flags, newest, head(choices)) + frame(kContinuation, kEndHeaders, newest, head(choices));
        break;
      case 14: next = frame(kGoaway, 0, 0, number(0, 8)); break;
      default: next = frame(choices.byte(), flags, choices.byte(), std::string(choices.bytes(choices.byte()))); break;
    }
    if (flags >= 128) {
      pieces.push_back(std::move(next));  // as a separate piece
    } else {
      pieces.back() += next;
    }
  }
  talk(std::move(pieces));
}

}  // namespace

Target http1_target() {
  const std::string whole(2, '\xff');  // in one piece
  return {
      .name = "http1",
      .run = run_http1,
      .seeds = {whole + "GET /echo/a HTTP/1.1\r\nHost: h\r\n\r\n",
                whole + "POST /v3/kv/put HTTP/1.1\r\nHost: h\r\nContent-Length: 20\r\n\r\n{\"key\":\"YQ==\"}      "
                        "GET /echo/b HTTP/1.0\r\n\r\n",
                std::string("\x03\x02") + "POST /v3/kv/range HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n"
                                          "3;x=y\r\n{}\n\r\n0\r\nTrailer: t\r\n\r\n",
                whole + "HEAD /echo/x HTTP/1.1\r\nHost: h\r\nConnection: close\r\nExpect: 100-continue\r\n\r\n",
                whole + "GET /v3/watch HTTP/1.1\r\n" + test::kWebSocketHeaders + "\r\n" +
                    test::client_frame(0x81, R"({"create_request":{"key":"YQ=="}})") +
                    test::client_frame(0x89, "ping") + test::client_frame(0x88, "")},
      .words = {"\r\n", "\r\n\r\n", "Transfer-Encoding: chunked\r\n", "Content-Length: ", "0\r\n\r\n", "HTTP/1.1",
                "GET ", "Connection: close\r\n", "Upgrade: websocket\r\n", "Grpc-Timeout: 1m\r\n",
                "Authorization: Basic YTpi\r\n", "ffffffffffffffff", "18446744073709551615", "%00", "/../",
                "{\"key\":"}};
}

Target http2_target() {
  Target target{.name = "http2", .run = run_http2, .seeds = {}, .words = {}};
  // A unary call, then some of each frame.
  target.seeds.push_back(std::string("\x00\x00\x01\x00\x00\x04\x04\x00\x00\x00\x05hello\x02", 17));
  std::string all;
  for (char kind = 0; kind < 16; ++kind) all += std::string{'\x01', kind} + "abcdefgh\x02\x03";
  target.seeds.push_back(all);
  target.seeds.push_back(all + all + all);
  return target;
}

}  // namespace kv::fuzz
