#include "api/rest/node_json.h"

#include <algorithm>
#include <array>
#include <cstdint>
#include <cstdio>
#include <ctime>
#include <utility>

#include "api/json/http_call.h"
#include "api/json/json_writer.h"
#include "api/net/router.h"
#include "base/log.h"
#include "base/utf8.h"
#include "store/auth/auth_errors.h"

namespace kv::api {

using kvdpb::Node;

namespace {

struct Escape {
  static constexpr size_t kLongest = 6;

  static constexpr Escape by_letter(char letter) { return {{'\\', letter}, 2}; }
  static constexpr Escape by_number(char32_t code) {
    const auto digit = [code](int shift) { return "0123456789abcdef"[code >> shift & 15]; };
    return {{'\\', 'u', digit(12), digit(8), digit(4), digit(0)}, kLongest};
  }

  std::array<char, kLongest> text{};
  uint8_t size = 0;  // 0: the character stays as it is
};

// How Go's encoder writes each byte that is no part of a longer character.
constexpr auto kEscapes = [] {
  std::array<Escape, 256> all{};
  for (char32_t c = 0; c < all.size(); ++c) {
    if (c < ' ' || c == '<' || c == '>' || c == '&') all[c] = Escape::by_number(c);
    if (c >= 0x80) all[c] = Escape::by_number(kReplacementCharacter);
  }
  for (const auto& [c, letter] : {std::pair{'"', '"'}, {'\\', '\\'}, {'\n', 'n'}, {'\r', 'r'}, {'\t', 't'}})
    all[static_cast<uint8_t>(c)] = Escape::by_letter(letter);
  return all;
}();

// Calls `found(at, length, escape)` for each character that Go's encoder does not write as it is. A client can store a
// value that has only such characters, and an I/O thread writes it. So this must be quick for them, too.
template <typename Found>
void find_escapes(std::string_view text, Found found) {
  for (size_t at = 0, length; at < text.size(); at += length) {
    const auto byte = static_cast<uint8_t>(text[at]);
    length = 1;
    if (kEscapes[byte].size == 0) continue;
    const CodePoint c = byte < 0xc2 ? CodePoint() : decode_utf8(text.substr(at));
    length = std::max<size_t>(c.length, 1);
    if (length == 1) found(at, length, kEscapes[byte]);
    if (c.value == 0x2028 || c.value == 0x2029) found(at, length, Escape::by_number(c.value));
  }
}

size_t go_string_bytes(std::string_view text) {
  size_t bytes = text.size() + 2;
  find_escapes(text, [&](size_t, size_t length, const Escape& escape) { bytes += escape.size - length; });
  return bytes;
}

}  // namespace

std::string utc_time(int64_t unix_ms) {
  const time_t seconds = unix_ms / 1000;
  std::tm utc{};
  gmtime_r(&seconds, &utc);
  char text[64];
  const size_t size = strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%S", &utc);
  char fraction[16];
  (void)std::snprintf(fraction, sizeof fraction, ".%03dZ", static_cast<int>(unix_ms % 1000));
  return std::string(text, size) + fraction;
}

HttpResponse message_response(int status, std::string_view text) {
  HttpResponse response;
  response.status = status;
  response.content_type = "application/json";
  response.body = "{\"message\":";
  append_json_string(text, response.body);
  response.body += '}';
  return response;
}

HttpResponse message_response(const Status& status) {
  if (!is_unauthorized(status)) return message_response(http_status(status.code()), status.text());
  HttpResponse response = message_response(401, status.text());
  ask_for_password(status, &response);
  return response;
}

bool is_unauthorized(const Status& status) {
  return status.code() == Code::kPermissionDenied || status.code() == Code::kUnauthenticated ||
         status == store::user_empty_error() || status == store::old_auth_revision_error();
}

void ask_for_password(const Status& status, HttpResponse* response) {
  if (status.code() != Code::kPermissionDenied)
    response->headers.emplace_back("WWW-Authenticate", "Basic realm=\"kvd\"");
}

std::string_view node_error_text(int code) {
  switch (code) {
    case 100: return "Key not found";
    case 101: return "Compare failed";
    case 102: return "Not a file";
    case 104: return "Not a directory";
    case 105: return "Key already exists";
    case 107: return "Root is read only";
    case 108: return "Directory not empty";
    case 110: return "The request requires user authentication";
    case 201: return "PrevValue is Required in POST form";
    case 202: return "The given TTL in POST form is not a number";
    case 203: return "The given index in POST form is not a number";
    case 209: return "Invalid field";
    case 210: return "Invalid POST form";
    case 211: return "Value provided on refresh";
    case 212: return "A TTL must be provided on refresh";
    case 301: return "During Leader Election";
    case 400: return "watcher is cleared due to etcd recovery";
    case 401: return "The event in requested index is outdated and cleared";
    default: return "Raft Internal Error";
  }
}

int node_error_http_status(int code) {
  switch (code) {
    case 100: return 404;
    case 102:
    case 108: return 403;
    case 101:
    case 105: return 412;
    case 110: return 401;
    case 300:
    case 301: return 500;
    default: return 400;
  }
}

void append_go_string(std::string_view text, std::string& out) {
  // Escapes that follow each other are collected here, because appending each takes four times as long.
  std::array<char, 512> run;
  size_t run_bytes = 0, written = 0;
  const auto write_up_to = [&](size_t end) {
    out.append(run.data(), std::exchange(run_bytes, 0)).append(text.substr(written, end - written));
  };
  out += '"';
  find_escapes(text, [&](size_t at, size_t length, const Escape& escape) {
    if (at > written || run_bytes + Escape::kLongest > run.size()) write_up_to(at);
    std::ranges::copy(escape.text, run.begin() + run_bytes);
    run_bytes += escape.size;
    written = at + length;
  });
  write_up_to(text.size());
  out += '"';
}

// At most kMaxNodeDepth deep, or as deep as keys that were written through another front end.
void append_node(const Node& node, std::string& out) {
  char before = '{';
  const auto field = [&](std::string_view name) {
    out += before;
    before = ',';
    out.append("\"").append(name).append("\":");
  };
  if (!node.key().empty()) {
    field("key");
    append_go_string(node.key(), out);
  }
  if (node.dir()) {
    field("dir");
    out += "true";
  } else if (node.has_value()) {
    field("value");
    append_go_string(node.value(), out);
  }
  if (node.has_expires_at_ms()) {
    field("expiration");
    append_go_string(utc_time(node.expires_at_ms()), out);
  }
  if (node.has_ttl_s() && node.ttl_s() != 0) {
    field("ttl");
    out += std::to_string(node.ttl_s());
  }
  if (!node.nodes().empty()) {
    field("nodes");
    char separator = '[';
    for (const Node& child : node.nodes()) {
      out += separator;
      separator = ',';
      append_node(child, out);
    }
    out += ']';
  }
  if (node.modified_index() != 0) {
    field("modifiedIndex");
    out += std::to_string(node.modified_index());
    field("createdIndex");
    out += std::to_string(node.created_index());
  }
  out += before == '{' ? "{}" : "}";
}

size_t node_bytes_at_most(const Node& node) {
  constexpr size_t kNamesAndNumbersBytes = 192;
  size_t bytes = kNamesAndNumbersBytes + go_string_bytes(node.key()) + go_string_bytes(node.value());
  for (const Node& child : node.nodes()) bytes += node_bytes_at_most(child);
  return bytes;
}

std::string node_answer(const kvdpb::NodeResponse& response, bool without_nodes, size_t expected_bytes) {
  std::string out = "{\"action\":\"" + response.action() + "\"";
  out.reserve(expected_bytes);
  if (without_nodes) return out + "}\n";
  out += ",\"node\":";
  append_node(response.node(), out);
  if (response.has_prev_node()) {
    out += ",\"prevNode\":";
    append_node(response.prev_node(), out);
  }
  out += "}\n";
  return out;
}

void add_node_headers(HttpResponse* response, uint64_t cluster_id, int64_t index) {
  response->headers.emplace_back("X-Etcd-Cluster-Id", hex_id(cluster_id));
  response->headers.emplace_back("X-Etcd-Index", std::to_string(index));
}

void add_raft_headers(HttpResponse* response, uint64_t index, uint64_t term) {
  response->headers.emplace_back("X-Raft-Index", std::to_string(index));
  response->headers.emplace_back("X-Raft-Term", std::to_string(term));
}

HttpResponse node_error_response(const NodeError& error, uint64_t cluster_id, int64_t index) {
  if (error.code == NodeError::kBadTarget) return {.status = 400, .body = "400 Bad Request"};
  if (error.code == NodeError::kNoSuchPage) return plain_error(404, "404 page not found");
  HttpResponse response;
  response.status = node_error_http_status(error.code);
  response.content_type = "application/json";
  add_node_headers(&response, cluster_id, index);
  response.body = "{\"errorCode\":" + std::to_string(error.code) + ",\"message\":";
  append_go_string(node_error_text(error.code), response.body);
  if (!error.cause.empty()) {
    response.body += ",\"cause\":";
    append_go_string(error.cause, response.body);
  }
  response.body += ",\"index\":" + std::to_string(index) + "}\n";
  return response;
}

}  // namespace kv::api
