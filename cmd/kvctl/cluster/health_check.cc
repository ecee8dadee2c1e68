#include "kvctl/cluster/health_check.h"

#include <netdb.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <memory>

#include "archive/web_client.h"
#include "base/url.h"
#include "kvctl/session/child_process.h"
#include "kvctl/text/go_format.h"

namespace kv::kvctl {

std::variant<HealthCheck, Exit> HealthCheck::parse(const std::string& what, const std::string& address,
                                                   std::chrono::seconds timeout) {
  HealthCheck check;
  check.timeout_ = timeout;
  check.what_ = what;
  if (what == "tcp" || what.starts_with("tcp://")) {
    check.kind_ = Kind::kTcp;
    check.what_ = what == "tcp" ? address : what.substr(6);
    if (const auto url = parse_url("http://" + check.what_); !url.ok()) {
      return bad_args("--check: " + go_quote(check.what_) + " is not HOST:PORT");
    }
  } else if (what.starts_with("http://") || what.starts_with("https://")) {
    check.kind_ = Kind::kHttp;
    const size_t host = what.find("://") + 3;
    const size_t path = std::min(what.find('/', host), what.size());
    check.target_ = path == what.size() ? "/" : what.substr(path);
    check.what_ = what.substr(0, path);
    const bool has_port = !check.what_.ends_with(']') && check.what_.find(':', host) != what.npos;
    if (!has_port) check.what_ += what.starts_with("https") ? ":443" : ":80";
    if (const auto url = parse_url(check.what_); !url.ok()) return bad_args("--check: " + url.status().text());
  }
  return check;
}

Status HealthCheck::run() const {
  switch (kind_) {
    case Kind::kTcp: return connect();
    case Kind::kHttp: return ask();
    case Kind::kCommand: return execute();
  }
  return {};
}

Status HealthCheck::connect() const {
  const auto url = parse_url("http://" + what_);
  if (!url.ok()) return url.status();
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if (const int error = ::getaddrinfo(url->host.c_str(), std::to_string(url->port).c_str(), &hints, &found)) {
    return {Code::kUnavailable, what_ + ": " + ::gai_strerror(error)};
  }
  const std::unique_ptr<addrinfo, decltype(&freeaddrinfo)> owner(found, freeaddrinfo);
  int error = 0;
  for (const addrinfo* at = found; at != nullptr; at = at->ai_next) {
    const int fd = ::socket(at->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) continue;
    error = ::connect(fd, at->ai_addr, at->ai_addrlen) == 0 ? 0 : errno;
    if (error == EINPROGRESS) {
      pollfd ready{.fd = fd, .events = POLLOUT, .revents = 0};
      socklen_t size = sizeof error;
      const auto ms = std::chrono::duration_cast<std::chrono::milliseconds>(timeout_).count();
      if (::poll(&ready, 1, static_cast<int>(ms)) <= 0 || ::getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &size) != 0) {
        error = ETIMEDOUT;
      }
    }
    ::close(fd);
    if (error == 0) return {};
  }
  return {Code::kUnavailable, what_ + ": " + std::strerror(error)};
}

Status HealthCheck::ask() const {
  const auto url = parse_url(what_);
  if (!url.ok()) return url.status();
  const archive::WebRequest request{
      .method = "GET", .target = target_, .wants_body = false, .deadline = std::chrono::steady_clock::now() + timeout_};
  const auto answer = archive::ask_web(*url, request, nullptr, timeout_);
  if (!answer.ok()) return answer.status();
  if (answer->status < 400) return {};
  return {Code::kUnavailable, what_ + target_ + " answers " + std::to_string(answer->status)};
}

Status HealthCheck::execute() const {
  const ChildExit ended =
      run_child({"timeout", "-k", "1", std::to_string(timeout_.count()), "sh", "-c", "exec >/dev/null; " + what_}, {});
  if (ended.error.empty()) return {};
  constexpr int kTimedOut = 124;  // of timeout(1)
  return {Code::kUnavailable, go_quote(what_) + ": " + (ended.code == kTimedOut ? "timed out" : ended.error)};
}

}  // namespace kv::kvctl
