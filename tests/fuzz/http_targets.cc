#include "fuzz/http_targets.h"

#include <absl/strings/str_split.h>

#include <array>

#include "api/net/wire/grpc_wire.h"
#include "api/websocket_client.h"
#include "etcdserverpb/rpc.pb.h"
#include "fuzz/connection.h"
#include "fuzz/http2_frames.h"

namespace kv::fuzz {
namespace {

constexpr size_t kPausesAtEnd = 2;

// ---- HTTP/1.1: text, cut into pieces ----

// Limits are far beyond the length of an input. So the byte 0xfe repeats what is before it: the next two bytes say how
// much of it, and how often.
std::string inflate(std::string_view input) {
  constexpr size_t kMaxBytes = 300'000;
  std::string text;
  for (Choices choices(input); !choices.empty();) {
    text += static_cast<char>(choices.byte());
    if (text.back() != '\xfe') continue;
    text.pop_back();
    const std::string part = text.substr(text.size() - std::min(text.size(), choices.byte()));
    const size_t root = choices.byte();
    for (size_t left = 2 * root * root; left > 0 && !part.empty() && text.size() < kMaxBytes; --left) text += part;
  }
  return text;
}

void run_http1(std::string_view input) {
  const std::string text = inflate(input);
  Choices choices(text);
  const size_t piece = 1 + choices.byte() * choices.byte() * (text.size() > 65'536 ? 4 : 1) + text.size() / 1000;
  const size_t slowness = choices.byte();
  std::vector<std::string> pieces;
  const int most_cuts = text.size() > 4096 ? 0 : 8;  // for each piece; thousands make an input slow
  // The byte 0xfd ends a piece, too. A parser's faults often need a cut at one place, and whole pieces elsewhere.
  while (!choices.empty())
    for (const absl::string_view part :
         absl::StrSplit(std::string(choices.bytes(piece)), absl::MaxSplits('\xfd', most_cuts)))
      pieces.emplace_back(part);
  pieces.resize(pieces.size() + kPausesAtEnd);
  talk(std::move(pieces), slowness);
}

// ---- HTTP/2: frames that the input chooses ----

std::string head(Choices& choices) {
  static constexpr std::array<std::string_view, 8> kPaths = {"/etcdserverpb.KV/Range",
                                                             "/etcdserverpb.KV/Put",
                                                             "/etcdserverpb.Watch/Watch",
                                                             "/etcdserverpb.KV/Txn",
                                                             "/v3/watch",
                                                             "/echo/x?a=b",
                                                             "/v3/kv/put",
                                                             "/nowhere"};
  static constexpr std::array<std::pair<std::string_view, std::string_view>, 13> kFields = {
      {{"te", "trailers"},
       {"grpc-encoding", "gzip"},
       {"grpc-accept-encoding", "gzip"},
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
      out += field(name, which < 150 ? value : choices.bytes(choices.byte()), indexed);
    } else {
      out += choices.bytes(which - 199);  // arbitrary bytes: indexes, table sizes, Huffman codes
    }
  }
  return out;
}

// A request of one of the calls of connection.h, or any bytes.
std::string message(Choices& choices) {
  const size_t kind = choices.byte();
  const auto answer_bytes = [&] { return static_cast<int64_t>(choices.byte() << choices.byte() % 11); };
  etcdserverpb::RangeRequest range;
  etcdserverpb::WatchRequest watch;
  switch (kind % 8) {
    case 0:
    case 1:
      range.set_limit(answer_bytes());  // a put's lease has the same field number
      // Large requests are parsed on another thread.
      if (kind >= 192) range.set_key(std::string(choices.byte() * 300, 'k'));
      return range.SerializeAsString();
    case 2:
    case 3:
      watch.mutable_create_request()->set_start_revision(answer_bytes());
      watch.mutable_create_request()->set_prev_kv((kind & 8) != 0);
      watch.mutable_create_request()->set_fragment((kind & 16) != 0);
      if (kind >= 224) watch.mutable_cancel_request();
      return watch.SerializeAsString();
    default: return std::string(choices.bytes(choices.byte()));
  }
}

std::string body(Choices& choices) {
  const size_t framing = choices.byte() % 8;
  const std::string bytes = message(choices);
  const auto framed = [](size_t flag, const std::string& text) {
    return number(flag, 1) + number(text.size(), 4) + text;
  };
  switch (framing) {
    case 5: return framed(1, api::gzip(bytes));
    case 6: return bytes;
    case 7: return number(choices.byte() % 3, 1) + number(choices.below(70'000), 4) + bytes;  // a wrong length
    default: return framed(0, bytes);
  }
}

std::string data_frames(bool last, size_t stream, std::string_view bytes) {
  constexpr size_t kMaxFrameBytes = 16384;
  std::string out;
  for (; bytes.size() > kMaxFrameBytes; bytes.remove_prefix(kMaxFrameBytes))
    out += frame(kData, 0, stream, std::string(bytes.substr(0, kMaxFrameBytes)));
  return out + frame(kData, last ? kEndStream : 0, stream, std::string(bytes));
}

void run_http2(std::string_view input) {
  Choices choices(input);
  const size_t slowness = choices.byte();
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
      case 7: next = data_frames(flags % 2 == 0, stream(), body(choices)); break;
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
    if (flags >= 192) pieces.emplace_back();  // a pause
    if (flags >= 128) {
      pieces.push_back(std::move(next));  // as a separate piece
    } else {
      pieces.back() += next;
    }
  }
  pieces.resize(pieces.size() + kPausesAtEnd);
  talk(std::move(pieces), slowness);
}

}  // namespace

Target http1_target() {
  const std::string whole("\xff\xff\0", 3);  // in one piece, by a client that reads at once
  Target target{
      .name = "http1",
      .run = run_http1,
      .seeds = {whole + "GET /echo/a HTTP/1.1\r\nHost: h\r\n\r\n",
                whole + "POST /v3/kv/put HTTP/1.1\r\nHost: h\r\nContent-Length: 20\r\n\r\n{\"key\":\"YQ==\"}      "
                        "GET /echo/b HTTP/1.0\r\n\r\n",
                std::string("\x03\x02\x09") +
                    "POST /v3/kv/range HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n"
                    "3;x=y\r\n{}\n\r\n0\r\nTrailer: t\r\n\r\n",
                whole + "POST /v3/kv/range HTTP/1.1\r\nHost: h\r\nAccept-Encoding: gzip\r\nOrigin: http://h\r\n"
                        "Content-Length: 15\r\n\r\n{\"limit\":99999}OPTIONS /v3/kv/put HTTP/1.1\r\nHost: h\r\n\r\n",
                whole + "POST /v3/watch HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n4a\r\n"
                        R"({"create_request":{"start_revision":99999,"prev_kv":true,"fragment":true}})"
                        "\r\n15\r\n{\"cancel_request\":{}}\r\n0\r\n\r\n",
                whole + "PUT /echo/ HTTP/1.1\r\nHost: h\r\nA: b\r\n\xfe\6\2Transfer-Encoding: chunked\r\n\r\n"
                        "1\r\nx\r\n\xfe\6\x10"
                        "0\r\nTrailer: t\xfe\1\x10\r\n\r\n",
                whole + "PUT /echo/ HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
                whole + "HEAD /echo/x HTTP/1.1\r\nHost: h\r\nConnection: close\r\nExpect: 100-continue\r\n\r\n",
                whole + "GET /v3/watch HTTP/1.1\r\n" + test::kWebSocketHeaders + "\r\n" +
                    test::client_frame(0x81, R"({"create_request":{"key":"YQ=="}})") +
                    test::client_frame(0x89, "ping") + test::client_frame(0x88, "")},
      .words = {"\r\n", "\r\n\r\n", "Transfer-Encoding: chunked\r\n", "Content-Length: ", "0\r\n\r\n", "HTTP/1.1",
                "GET ", "Connection: close\r\n", "Upgrade: websocket\r\n", "Grpc-Timeout: 1m\r\n",
                "Authorization: Basic YTpi\r\n", "ffffffffffffffff", "18446744073709551615", "%00", "/../",
                "{\"key\":", "\xfd", "\xfd\r\xfd"},
      .max_bytes = 1024};
  // Each also byte by byte, which mutations rarely arrive at.
  for (const std::string& seed : std::vector(target.seeds)) target.seeds.push_back('\0' + seed.substr(1));
  return target;
}

Target http2_target() {
  Target target{.name = "http2", .run = run_http2, .seeds = {}, .words = {}, .max_bytes = 1024};
  // Each call with a plain and a compressed request, then some of each frame.
  for (const char call : {0, 1, 2}) {
    for (const char framing : {0, 5}) {
      target.seeds.push_back({0, /*headers*/ 0, 0, 1, call, 1, 1, /*data*/ call == 2, 4, 0, framing, call, 100, 10});
    }
  }
  std::string all(1, '\0');
  for (char kind = 0; kind < 16; ++kind) all += std::string{'\x01', kind} + "abcdefgh\x02\x03";
  target.seeds.push_back(all);
  target.seeds.push_back(all + all + all);
  return target;
}

}  // namespace kv::fuzz
