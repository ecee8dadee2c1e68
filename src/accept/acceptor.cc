#include "accept/acceptor.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <boost/asio/ip/v6_only.hpp>
#include <cerrno>
#include <cstring>
#include <utility>

#include <sys/stat.h>
#include <sys/un.h>
#include "accept/steering.h"
#include "base/log.h"
#include "base/system/unix_socket.h"

namespace kv {
namespace {

using boost::system::error_code;

constexpr int kBacklog = 4096;   // Linux's usual limit; a client that finds the queue full waits a second
constexpr uint32_t kFlood = 64;  // more connections than this wait in the system's queue or here: there is a flood
// A flood of new connections must not slow down the existing ones.
constexpr int kAcceptedAtOnce = 64;
constexpr int kGivenUpAtOnce = 256;
constexpr auto kNoPause = std::chrono::milliseconds(0);
constexpr auto kAdmissionPause = std::chrono::milliseconds(2);
constexpr auto kAcceptPause = std::chrono::milliseconds(100);  // when there are no file descriptors left

const sockaddr& address_of(const StreamProtocol::endpoint& endpoint) {
  return *reinterpret_cast<const sockaddr*>(endpoint.data());
}

bool is_certain_ipv6(const StreamProtocol::endpoint& endpoint) {
  const sockaddr& address = address_of(endpoint);
  if (address.sa_family != AF_INET6) return false;
  const in6_addr* const ip = &reinterpret_cast<const sockaddr_in6&>(address).sin6_addr;
  return !IN6_IS_ADDR_UNSPECIFIED(ip) && !IN6_IS_ADDR_V4MAPPED(ip);
}

// Empty unless it is a Unix socket.
std::string file_of(const StreamProtocol::endpoint& endpoint) {
  const sockaddr& address = address_of(endpoint);
  return address.sa_family == AF_UNIX ? reinterpret_cast<const sockaddr_un&>(address).sun_path : "";
}

// A Unix socket's file stays when its process is killed, and then nothing can listen there.
bool is_abandoned(const StreamProtocol::endpoint& endpoint) {
  struct stat found {};
  if (::lstat(file_of(endpoint).c_str(), &found) != 0 || !S_ISSOCK(found.st_mode)) return false;
  const int fd = ::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (fd < 0) return false;
  const bool refused =
      ::connect(fd, endpoint.data(), static_cast<socklen_t>(endpoint.size())) != 0 && errno == ECONNREFUSED;
  ::close(fd);
  return refused;
}

Acceptor::Options within_max_files(Acceptor::Options options) {
  const size_t lines = 2 + size_t{!options.proxies.empty()} + size_t{!options.priority_clients.empty()};
  options.max_waiting = std::max<size_t>(1, std::min(options.max_waiting, options.max_files / lines));
  return options;
}

error_code last_error() { return {errno, boost::system::system_category()}; }

bool share_port(int socket) {
  const int on = 1;
  return ::setsockopt(socket, SOL_SOCKET, SO_REUSEPORT, &on, sizeof on) == 0;
}

error_code open_and_bind(boost::asio::basic_socket_acceptor<StreamProtocol>& socket,
                         const StreamProtocol::endpoint& endpoint, bool reuse_port) {
  error_code error;
  if (socket.open(endpoint.protocol(), error)) return error;
  if (socket.non_blocking(true, error)) return error;
  if (socket.set_option(boost::asio::socket_base::reuse_address(true), error)) return error;
  if (reuse_port && !share_port(socket.native_handle())) return last_error();
  if (address_of(endpoint).sa_family == AF_UNIX) refuse_descriptors(socket.native_handle());
  const bool is_ipv6 = address_of(endpoint).sa_family == AF_INET6;
  if (is_ipv6 && socket.set_option(boost::asio::ip::v6_only(is_certain_ipv6(endpoint)), error)) return error;
  return socket.bind(endpoint, error);
}

// As in Go, 0.0.0.0 stands for the addresses of IPv6 too, if the system has it. Setups of etcd rely on that.
error_code bind_like_go(boost::asio::basic_socket_acceptor<StreamProtocol>& socket,
                        const StreamProtocol::endpoint& endpoint, bool reuse_port) {
  using boost::asio::ip::tcp;
  const sockaddr& address = address_of(endpoint);
  if (address.sa_family == AF_INET && reinterpret_cast<const sockaddr_in&>(address).sin_addr.s_addr == INADDR_ANY) {
    error_code error = open_and_bind(socket, tcp::endpoint(tcp::v6(), port_of(endpoint)), reuse_port);
    if (!error || error == boost::asio::error::address_in_use) return error;
    socket.close(error);
  }
  return open_and_bind(socket, endpoint, reuse_port);
}

// That of a Unix socket seems empty.
ListenQueue queue_of(int listener) {
  tcp_info info{};
  socklen_t size = sizeof info;
  if (::getsockopt(listener, IPPROTO_TCP, TCP_INFO, &info, &size) != 0) return {};
  // These fields have that meaning for a socket that listens.
  return {.length = info.tcpi_unacked, .room = info.tcpi_sacked};
}

bool has_long_queue(int listener) { return queue_of(listener).length > kFlood; }

bool is_shortage(int error) { return error == EMFILE || error == ENFILE || error == ENOBUFS || error == ENOMEM; }

}  // namespace

uint16_t port_of(const StreamProtocol::endpoint& endpoint) {
  const sockaddr& address = address_of(endpoint);
  if (address.sa_family == AF_INET) return ntohs(reinterpret_cast<const sockaddr_in&>(address).sin_port);
  if (address.sa_family == AF_INET6) return ntohs(reinterpret_cast<const sockaddr_in6&>(address).sin6_port);
  return 0;
}

std::string remote_name(StreamProtocol::socket& socket) {
  error_code error;
  const auto peer = socket.remote_endpoint(error);
  if (error) return {};
  if (peer.protocol().family() == AF_UNIX) {
    ucred process{};
    socklen_t size = sizeof process;
    (void)::getsockopt(socket.native_handle(), SOL_SOCKET, SO_PEERCRED, &process, &size);
    return "unix:" + std::to_string(process.pid);
  }
  boost::asio::ip::tcp::endpoint tcp;
  std::memcpy(tcp.data(), peer.data(), std::min(peer.size(), tcp.capacity()));
  const std::string port = std::to_string(tcp.port());
  if (tcp.address().is_v4()) return tcp.address().to_string() + ":" + port;
  const auto v6 = tcp.address().to_v6();
  if (v6.is_v4_mapped())
    return boost::asio::ip::make_address_v4(boost::asio::ip::v4_mapped, v6).to_string() + ":" + port;
  return "[" + v6.to_string() + "]:" + port;
}

Acceptor::Acceptor(boost::asio::io_context& context, Options options, Admit admit)
    : options_(within_max_files(std::move(options))),
      admit_(std::move(admit)),
      listener_(context),
      priority_listener_(context),
      admit_timer_(context),
      headers_(context, options_.max_waiting, options_.header_timeout,
               [this](Accepted accepted) { line_up(std::move(accepted)); }),
      waiting_{
          {WaitingLine(options_.max_waiting), WaitingLine(options_.max_waiting), WaitingLine(options_.max_waiting)}} {}

Acceptor::~Acceptor() = default;

error_code Acceptor::listen(const StreamProtocol::endpoint& endpoint) {
  const std::string file = file_of(endpoint);
  if (!file.empty() && is_abandoned(endpoint)) ::unlink(file.c_str());
  error_code error = bind_like_go(listener_.socket, endpoint, options_.reuse_port && file.empty());
  if (error) return error;
  socket_file_ = file;
  // Shared only after the bind, which must fail if another process has the port.
  const bool steers = !options_.priority_clients.empty() && file.empty() && !options_.reuse_port &&
                      share_port(listener_.socket.native_handle());
  if (listener_.socket.listen(kBacklog, error)) return error;
  port_ = port_of(listener_.socket.local_endpoint(error));
  if (error_code failed = steers ? listen_for_priority_clients() : error_code()) {
    log_warning("priority clients share the system's queue of connections with all others: is their list too long?",
                {{"port", port_}, {"error", failed.message()}});
    priority_listener_.socket.close(failed);
  }
  return error;
}

error_code Acceptor::listen_for_priority_clients() {
  if (!steer_to_second_socket(listener_.socket.native_handle(), options_.priority_clients)) return last_error();
  error_code error;
  const StreamProtocol::endpoint same = listener_.socket.local_endpoint(error);
  if (!error) error = open_and_bind(priority_listener_.socket, same, /*reuse_port=*/true);
  return error ? error : priority_listener_.socket.listen(kBacklog, error);
}

void Acceptor::start() {
  wait(listener_);
  wait(priority_listener_);
}

void Acceptor::close() {
  error_code ignored;
  // Once: by the next time, another process may listen there.
  if (!socket_file_.empty()) ::unlink(std::exchange(socket_file_, {}).c_str());
  for (Listener* const listener : {&listener_, &priority_listener_}) {
    listener->socket.close(ignored);
    listener->pause.cancel();
  }
  admit_timer_.cancel();
  headers_.close();
  for (WaitingLine& line : waiting_.all) line = WaitingLine(options_.max_waiting);
}

void Acceptor::wait(Listener& listener) {
  if (!listener.socket.is_open()) return;
  listener.socket.async_wait(boost::asio::socket_base::wait_read, [this, &listener](const error_code& error) {
    if (error == boost::asio::error::operation_aborted || !listener.socket.is_open()) return;
    const auto pause = accept_some(listener);
    if (pause.count() == 0) return wait(listener);
    listener.pause.expires_after(pause);
    listener.pause.async_wait([this, &listener](const error_code& cancelled) {
      if (!cancelled) wait(listener);
    });
  });
}

void Acceptor::catch_up() {
  if (!listener_.socket.is_open()) return;
  if (resting_ && std::chrono::steady_clock::now() >= admit_timer_.expiry()) end_rest();
  if (priority_listener_.socket.is_open()) (void)accept_some(priority_listener_);
  (void)accept_some(listener_);
}

std::chrono::milliseconds Acceptor::accept_some(Listener& listener) {
  listener.shedder.begin_round(std::chrono::steady_clock::now());
  std::optional<std::chrono::milliseconds> pause = accept_batch(listener);
  while (!pause &&
         listener.shedder.goes_on(queue_of(listener.socket.native_handle()), std::chrono::steady_clock::now()))
    pause = accept_batch(listener);
  if (pause) listener.shedder.interrupt();
  return pause.value_or(kNoPause);
}

std::optional<std::chrono::milliseconds> Acceptor::accept_batch(Listener& listener) {
  for (int accepted = 0, given_up = 0; accepted < kAcceptedAtOnce && given_up < kGivenUpAtOnce;) {
    // A full line would close a part of their burst. But many must not wait in a queue where hosts take no turns.
    if (&listener == &priority_listener_ && waiting_[HostClass::kPriority].size() > options_.max_waiting / 2 &&
        !has_long_queue(listener.socket.native_handle()))
      return kAdmissionPause;
    sockaddr_storage address{};
    socklen_t size = sizeof address;
    auto* const from = reinterpret_cast<sockaddr*>(&address);
    const int socket = ::accept4(listener.socket.native_handle(), from, &size, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (socket >= 0) {
      Accepted next(socket, *from);
      const bool is_proxy = next.client() && options_.proxies.contains(*next.client());
      if (!is_proxy && sheds(listener, next)) {
        ++given_up;
        continue;
      }
      // Clients that send a request and disconnect at once, over and over, fill the queue with requests whose answers
      // have no reader. A client that only ends its sending side early, as `nc -N` does, is dropped during a flood,
      // too.
      if (next.has_given_up() && is_flooded()) {
        ++given_up;
        continue;
      }
      is_proxy ? headers_.read(std::move(next)) : line_up(std::move(next));
    } else if (errno == EAGAIN || errno == EWOULDBLOCK) {
      return kNoPause;
    } else if (is_shortage(errno)) {
      const int why = errno;
      if (const auto suppressed = failed_log_.next())
        log_warning("can't accept connections, retrying",
                    {{"port", port_}, {"error", std::strerror(why)}, {"suppressed", *suppressed}});
      return kAcceptPause;
    }
    ++accepted;  // or lost before we could: errors of the connection are reported here
  }
  return std::nullopt;
}

bool Acceptor::sheds(Listener& listener, const Accepted& accepted) {
  if (!listener.shedder.is_surplus(accepted.origin()) || options_.priority_clients.contains(accepted.client()))
    return false;
  if (const auto suppressed = shed_log_.next())
    log_warning(
        "the system's queue of connections overflows, closing new ones of the busiest hosts",
        {{"port", port_}, {"remote", accepted.client() ? accepted.client()->name() : ""}, {"suppressed", *suppressed}});
  return true;
}

bool Acceptor::is_flooded() { return waiting() > kFlood || has_long_queue(listener_.socket.native_handle()); }

HostClass Acceptor::class_of(const Accepted& accepted) const {
  if (options_.priority_clients.contains(accepted.client())) return HostClass::kPriority;
  return options_.is_known && options_.is_known(accepted.origin()) ? HostClass::kKnown : HostClass::kUnknown;
}

void Acceptor::line_up(Accepted accepted) {
  WaitingLine& line = waiting_[class_of(accepted)];
  if (!line.add(std::move(accepted), std::chrono::steady_clock::now())) {
    if (const auto suppressed = refused_log_.next())
      log_warning("too many connections are waiting, closing one from the network with the most",
                  {{"port", port_}, {"waiting", line.size()}, {"suppressed", *suppressed}});
  }
  admit_some();
}

WaitingLine* Acceptor::next_line() {
  if (options_.is_overdrawn && options_.is_overdrawn()) return nullptr;
  for (size_t i = 0; i < kHostClasses; ++i) {
    turn_ = next_class(turn_);
    if (!waiting_[turn_].empty() && handshakes_allow(turn_)) return &waiting_[turn_];
  }
  return nullptr;
}

bool Acceptor::handshakes_allow(HostClass host_class) {
  auto& halted_since = halted_since_[host_class];
  if (options_.hosts_in_handshake && options_.hosts_in_handshake(host_class) >= options_.many_hosts) {
    const auto now = std::chrono::steady_clock::now();
    if (!halted_since) halted_since = now;
    if (now - *halted_since < options_.longest_halt) return false;
  }
  halted_since.reset();
  return true;
}

void Acceptor::admit_some() {
  while (!resting_ && waiting() > 0) {
    WaitingLine* const line = next_line();
    if (line == nullptr) return rest(kAdmissionPause);
    Accepted next = line->take_next();
    if (next.has_given_up() && is_flooded()) continue;
    if (!admit_(std::move(next))) continue;
    if (const auto pause = options_.pace.done(); pause.count() > 0) rest(pause);
  }
}

void Acceptor::rest(std::chrono::nanoseconds pause) {
  resting_ = true;
  admit_timer_.expires_after(pause);
  admit_timer_.async_wait([this](const error_code& cancelled) {
    // catch_up() may have ended this rest, and begun another.
    if (!cancelled && std::chrono::steady_clock::now() >= admit_timer_.expiry()) end_rest();
  });
}

void Acceptor::end_rest() {
  resting_ = false;
  admit_some();
}

}  // namespace kv
