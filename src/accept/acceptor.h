// Accepts connections on one address. Connections that can't be admitted at once wait here and not in the system's
// queue, which is first in, first out: here their networks take turns (waiting_line.h).
#pragma once

#include <absl/functional/any_invocable.h>

#include <boost/asio/basic_socket_acceptor.hpp>
#include <boost/asio/generic/stream_protocol.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/steady_timer.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "accept/accepted.h"
#include "accept/address_list.h"
#include "accept/header_reader.h"
#include "accept/host_class.h"
#include "accept/shedder.h"
#include "accept/trusted_proxies.h"
#include "accept/waiting_line.h"
#include "base/log_limit.h"
#include "base/pace.h"

namespace kv {

// 0 for a Unix socket.
uint16_t port_of(const StreamProtocol::endpoint& endpoint);

// The other end, for logs: "192.0.2.1:51234", "[2001:db8::1]:51234", or "unix:" and a process id. Empty if it has left.
std::string remote_name(StreamProtocol::socket& socket);

// Lives on the thread of its io_context, except for listen() and port().
class Acceptor {
 public:
  struct Options {
    // Beyond this, the newest one of the busiest host is closed.
    size_t max_waiting = 1024;
    // It has up to four lines of that length. They are shorter if they would take more descriptors than this.
    size_t max_files = SIZE_MAX;
    bool reuse_port = false;  // other processes may listen on the same port (SO_REUSEPORT)
    // Of the admissions that cost much.
    Pace pace;
    // These two decide the class of a host (host_class.h). The first may be null.
    std::function<bool(const Origin&)> is_known{};
    AddressList priority_clients{};
    // From how many hosts of a class TLS handshakes wait for a thread. No connection of that class is admitted while
    // these are many. It would push out one that has begun, and under a flood none would ever end. May be null.
    std::function<size_t(HostClass)> hosts_in_handshake{};
    size_t many_hosts = 16;
    // After this time one is admitted all the same, since that many hosts may have a long backlog each. It must be
    // longer than a few costly handshakes.
    std::chrono::milliseconds longest_halt{200};
    // Whether the admitted connections take more descriptors than they may, because their threads have not closed
    // others yet. No connection is admitted meanwhile. May be null.
    std::function<bool()> is_overdrawn{};
    // Their connections take the turns of the client that their header names, and must send its first bytes in time.
    TrustedProxies proxies{};
    std::chrono::milliseconds header_timeout{10'000};
  };
  // Returns whether the connection costs much: a TLS handshake, or the search for another one that gives way.
  using Admit = absl::AnyInvocable<bool(Accepted)>;

  Acceptor(boost::asio::io_context& context, Options options, Admit admit);
  ~Acceptor();
  Acceptor(const Acceptor&) = delete;
  Acceptor& operator=(const Acceptor&) = delete;

  // [::] accepts IPv4 as well, any other IPv6 address does not. The file of a Unix socket is replaced if no process
  // listens there, and close() removes it.
  boost::system::error_code listen(const StreamProtocol::endpoint& endpoint);
  // 0 for a Unix socket.
  uint16_t port() const { return port_; }
  void start();
  // Does what is due without waiting for the context's turn. Call it while thousands of other handlers are ready, or
  // the system's queue overflows, and drops the connections of all hosts alike.
  void catch_up();
  // Closes the connections that wait, too.
  void close();

 private:
  struct Listener {
    explicit Listener(boost::asio::io_context& context) : socket(context), pause(context) {}

    boost::asio::basic_socket_acceptor<StreamProtocol> socket;
    boost::asio::steady_timer pause;
    Shedder shedder;
  };

  boost::system::error_code listen_for_priority_clients();
  void wait(Listener& listener);
  // Returns how long to pause: the process may be short of descriptors or memory, or the line may have no room.
  std::chrono::milliseconds accept_some(Listener& listener);
  // The same for a few connections. nullopt: more may wait.
  std::optional<std::chrono::milliseconds> accept_batch(Listener& listener);
  bool sheds(Listener& listener, const Accepted& accepted);
  HostClass class_of(const Accepted& accepted) const;
  void line_up(Accepted accepted);
  void admit_some();
  // Calls admit_some() later.
  void rest(std::chrono::nanoseconds pause);
  void end_rest();
  bool is_flooded();
  // Null: no connection may be admitted now.
  WaitingLine* next_line();
  bool handshakes_allow(HostClass host_class);
  size_t waiting() const { return waiting_.items(); }

  Options options_;
  Admit admit_;
  Listener listener_;
  Listener priority_listener_;  // see steering.h; open only if that is needed and possible
  boost::asio::steady_timer admit_timer_;
  HeaderReader headers_;
  ByHostClass<WaitingLine> waiting_;
  HostClass turn_ = HostClass::kUnknown;  // the last one
  ByHostClass<std::optional<WaitingLine::Time>> halted_since_;
  bool resting_ = false;
  uint16_t port_ = 0;
  std::string socket_file_;  // while it listens on a Unix socket
  LogLimit failed_log_;
  LogLimit refused_log_;
  LogLimit shed_log_;
};

}  // namespace kv
