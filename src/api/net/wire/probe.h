// Recognises a health check by its bytes, before it is parsed.
//
// On a busy I/O thread connections take turns by network, and a stranger may have thousands of networks. A probe that
// waits its turn there fails, and gets a sound member restarted. It costs little more than a place in that line, so it
// is served at once. That must give no other request a way past the line.
#pragma once

#include <absl/strings/ascii.h>

#include <cstddef>
#include <string>
#include <string_view>

namespace kv::api {

inline constexpr size_t kMaxProbeBytes = 1 << 10;

// Whether `bytes` are exactly one whole request of HTTP/1 for /health, /livez or /readyz, without a body.
inline bool is_probe(std::string_view bytes) {
  if (bytes.size() > kMaxProbeBytes || !(bytes.starts_with("GET /") || bytes.starts_with("HEAD /"))) return false;
  const std::string_view path = bytes.substr(bytes.find('/') + 1);
  const std::string_view name = path.substr(0, path.find_first_of("/? "));
  if (name != "health" && name != "livez" && name != "readyz") return false;
  const std::string head = absl::AsciiStrToLower({bytes.data(), bytes.size()});
  for (const char* sign_of_more : {"\ncontent-length", "\ntransfer-encoding", "\n\n"})
    if (head.find(sign_of_more) != head.npos) return false;
  return head.ends_with("\r\n\r\n") && head.find("\n\r") == head.size() - 3;
}

}  // namespace kv::api
