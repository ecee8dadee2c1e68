// Requests over HTTP/1.1, one connection for each. Blocks; every step has a time limit.
#pragma once

#include <absl/functional/function_ref.h>

#include <atomic>
#include <chrono>
#include <map>
#include <string>
#include <string_view>

#include "base/status.h"
#include "base/url.h"

namespace kv::archive {

struct WebRequest {
  std::string method{};
  std::string target{};
  std::map<std::string, std::string> headers{};  // besides Host and Content-Length
  std::string_view body{};
  // Asks for the answer's body from here on. If the server ignores that (RFC 9110, 14.2), the beginning is skipped.
  uint64_t from_byte = 0;
  bool wants_body = true;  // false: the exchange ends with the answer's headers
  std::chrono::steady_clock::time_point deadline = std::chrono::steady_clock::time_point::max();  // for all of it
  // The exchange fails when the bodies have fallen behind this rate by the caller's patience. 0: any rate will do.
  size_t least_bytes_per_s = 0;
};

struct WebAnswer {
  int status = 0;
  std::map<std::string, std::string> headers{};  // names in lower case
  std::string body{};                            // without what `take` got
};

// The header Host for requests to this server.
std::string host_header(const Url& server);

// For https, the certificate must be valid for the host, and be signed by one of the system's CAs, or by those in the
// file that SSL_CERT_FILE names. Gives the body of an answer with status 200 or 206 to `take`, if there is one.
// Unavailable when the server can't be reached or is silent for `patience`, and soon after `cancel` became true; it may
// be null.
using TakeBody = absl::FunctionRef<Status(std::string_view)>;
Result<WebAnswer> ask_web(const Url& server, const WebRequest& request, const TakeBody* take = nullptr,
                          std::chrono::seconds patience = std::chrono::seconds(30),
                          const std::atomic<bool>* cancel = nullptr);

}  // namespace kv::archive
