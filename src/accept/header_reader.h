// Waits for the first bytes on the connections of trusted proxies, and takes the header that names the client
// (proxy_header.h). A connection without a header is the proxy's own. So members can be given the flag before their
// proxy is, and programs on a proxy's machine still reach them.
#pragma once

#include <absl/functional/any_invocable.h>

#include <boost/asio/io_context.hpp>
#include <chrono>
#include <cstddef>
#include <memory>

#include "accept/accepted.h"
#include "accept/by_origin.h"
#include "base/log_limit.h"

namespace kv {

// Lives on the thread of its io_context.
class HeaderReader {
 public:
  using Done = absl::AnyInvocable<void(Accepted)>;

  // Beyond `max_waiting` connections, the oldest of the busiest proxy is closed, unless its header has come.
  HeaderReader(boost::asio::io_context& context, size_t max_waiting, std::chrono::milliseconds timeout, Done done);
  ~HeaderReader();

  // Calls `done`, now or later. A connection whose header is invalid or late is closed instead.
  void read(Accepted accepted);
  // Closes all connections that wait.
  void close();

 private:
  struct Waiting;
  using All = ByOrigin<std::shared_ptr<Waiting>>;
  enum class Outcome { kSilent, kPartial, kReady, kFailed };

  Outcome take_header(Accepted& accepted);
  void make_room(const Origin& newcomer);
  void wait(const std::shared_ptr<Waiting>& waiting, Outcome so_far);
  void go_on(const std::shared_ptr<Waiting>& waiting);

  boost::asio::io_context& context_;
  const size_t max_waiting_;
  const std::chrono::milliseconds timeout_;
  Done done_;
  All waiting_;
  LogLimit invalid_log_;
  LogLimit full_log_;
};

}  // namespace kv
