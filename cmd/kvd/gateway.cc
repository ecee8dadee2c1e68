#include "gateway.h"

#include <netinet/tcp.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <array>
#include <boost/asio/as_tuple.hpp>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/connect.hpp>
#include <boost/asio/detached.hpp>
#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/experimental/awaitable_operators.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/read_until.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <boost/asio/write.hpp>
#include <cctype>
#include <chrono>
#include <csignal>
#include <deque>
#include <list>
#include <memory>
#include <sstream>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "accept/acceptor.h"
#include "accept/by_origin.h"
#include "accept/proxy_header.h"
#include "base/free_memory.h"
#include "base/log.h"
#include "base/system/dns_service.h"
#include "base/system/file_limit.h"
#include "base/system/socket_buffers.h"
#include "base/system/tcp_keepalive.h"
#include "base/url.h"
#include "gateway_turns.h"
#include "kvd/settings/durations.h"
#include "kvd/settings/lists.h"
#include "kvd/subcommand.h"
#include "service_manager.h"
#include "socket_limits.h"

namespace kvd {
namespace {

namespace asio = boost::asio;
using asio::awaitable;
using asio::ip::tcp;
using boost::system::error_code;
using kv::Result;
using kv::Status;
using std::chrono::steady_clock;
using namespace asio::experimental::awaitable_operators;

constexpr auto kAwait = asio::as_tuple(asio::use_awaitable);  // errors come as values
constexpr std::chrono::seconds kDialTimeout{5};
constexpr std::chrono::seconds kAddressesKept{1};
constexpr std::chrono::seconds kHeadTimeout{30};
constexpr std::chrono::seconds kLinger{2};
constexpr unsigned kUnreadMs = 120'000;  // a client that reads nothing for this long is closed
constexpr size_t kFilesKept = 32;
constexpr size_t kPieceBytes = 16 << 10;
constexpr ptrdiff_t kMostHeadLines = 256;  // as at a member

struct Member {
  std::string host;
  std::string port;
  uint16_t priority = 0;
  steady_clock::time_point down_until{};    // not dialled before, unless all are down
  bool is_gateway = false;                  // this process: never dialled again
  tcp::resolver::results_type addresses{};  // as last resolved
  tcp::endpoint last_reached{};
  steady_clock::time_point resolve_at{};
  bool was_looked_up = false;
};

// "host:port", "http://host:port" or "https://host:port".
Result<Member> parse_member(const std::string& text) {
  const bool has_scheme = text.find("://") != std::string::npos;
  const auto url = kv::parse_url(has_scheme ? text : "http://" + text);
  if (!url.ok()) return kv::invalid_argument("--endpoints: " + url.status().text());
  return Member{.host = url->host, .port = std::to_string(url->port)};
}

std::string name_of(const Member& member) {
  const bool ipv6 = member.host.find(':') != std::string::npos;
  return (ipv6 ? "[" + member.host + "]" : member.host) + ":" + member.port;
}

// The request that a read-only proxy sends for `head`; empty if that is no GET. Only known headers pass, because a GET
// that becomes a WebSocket can write.
std::string plain_get(const std::string& head) {
  if (!head.starts_with("GET ")) return "";
  std::string out;
  std::istringstream lines(head);
  for (std::string line; std::getline(lines, line);) {
    std::erase(line, '\r');
    std::string name = line.substr(0, line.find(':'));
    for (char& c : name) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
    if (out.empty() || name == "host" || name == "authorization" || name == "accept" || name == "origin" ||
        name == "last-event-id")
      out += line + "\r\n";
  }
  return out + "Connection: close\r\n\r\n";
}

// A connection has two files.
size_t connections_within_files() {
  const size_t files = kv::raise_file_limit();
  return (std::max(files - kv::files_for_closed(), 2 * kFilesKept) - kFilesKept) / 2;
}

// Everything runs on the thread of `io`.
class Gateway {
 public:
  Gateway(asio::io_context& io, const GatewaySetup& setup)
      : io_(io),
        turns_(io),
        retry_delay_(setup.retry_delay_ms),
        only_get_(setup.only_get),
        names_clients_(setup.names_clients),
        most_(std::min(setup.max_connections, connections_within_files())) {}

  void set_members(const std::vector<Member>& members) { members_ = std::make_shared<std::vector<Member>>(members); }

  // Clients wait until start().
  Status listen_at(const std::string& address) {
    const auto own = parse_member(address);
    if (!own.ok()) return own.status();
    error_code error;
    const auto found = tcp::resolver(io_).resolve(own->host, own->port, tcp::resolver::passive, error);
    // IPv4 comes first, as in etcd: clients expect "localhost" at 127.0.0.1.
    auto at =
        std::find_if(found.begin(), found.end(), [](const auto& one) { return one.endpoint().address().is_v4(); });
    if (at == found.end()) at = found.begin();
    if (!error) {
      const tcp::endpoint endpoint = own_.emplace_back(unmapped(at->endpoint()));
      const auto admit_one = [this, protocol = endpoint.protocol()](kv::Accepted accepted) {
        admit(std::move(accepted), protocol);
        return false;
      };
      // None waits there, since none is paced.
      kv::Acceptor::Options options{.pace = kv::Pace(std::chrono::nanoseconds(0), 1)};
      error = acceptors_.emplace_back(io_, std::move(options), admit_one).listen(endpoint);
      own_.back().port(acceptors_.back().port());
    }
    if (error) return Status(kv::Code::kUnavailable, "can't listen on " + address + ": " + error.message());
    return {};
  }

  void start() {
    if (std::exchange(started_, true)) return;
    for (kv::Acceptor& acceptor : acceptors_) acceptor.start();
  }

 private:
  struct Connection {
    explicit Connection(asio::io_context& io)
        : client(io), member(io), client_ended(io, steady_clock::time_point::max()) {}
    ~Connection() { close(); }

    // Ends whatever waits for the two sockets.
    void close() {
      client_ticket.end();
      member_ticket.drop();
      error_code ignored;
      client.close(ignored);
      member.close(ignored);
    }

    tcp::socket client;
    tcp::socket member;
    kv::IpAddress client_address{};
    kv::Origin origin{};
    kv::SocketGuard::Ticket client_ticket{};
    kv::SocketGuard::Ticket member_ticket{};  // what the member sends waits there while the client does not read
    asio::steady_timer client_ended;  // is due when the client has sent everything
    bool member_ended = false;
    std::optional<kv::ByOrigin<Connection*>::Place> place{};  // empty: it has given way
  };

  // When all places are taken, the host that has most of them gives up its newest. It can't get another one.
  void admit(kv::Accepted accepted, const tcp& protocol) {
    const kv::Origin origin = accepted.origin();
    if (!names_clients_ && !origin.is_loopback() && !std::exchange(has_warned_, true))
      kv::log_warning("all clients share the members' limits for one address: use kvd gateway --proxy-protocol");
    if (places_.size() >= most_) {
      const std::optional<Connection*> other = places_.take_from_busier_than(origin);
      if (!other) return;
      (*other)->place.reset();
      (*other)->close();
    }
    auto connection = std::make_unique<Connection>(io_);
    error_code error;
    if (connection->client.assign(protocol, accepted.socket(), error)) return;
    connection->client_address = *accepted.client();
    connection->origin = origin;
    connection->client_ticket = std::move(accepted).release();
    connection->place = places_.add(origin, connection.get());
    asio::co_spawn(io_, serve(std::move(connection)), asio::detached);
  }

  awaitable<void> serve(std::unique_ptr<Connection> connection) {
    tcp::socket& client = connection->client;
    tcp::socket& member = connection->member;
    error_code ignored;
    kv::keep_tcp_alive(client.native_handle());
    kv::limit_stall(client.native_handle(), kUnreadMs);
    if (!turns_.try_take()) co_await turns_.async_wait(connection->origin, asio::use_awaitable);
    if (only_get_) {
      co_await serve_one_get(*connection);
    } else if (co_await dial_any(*connection)) {
      client.set_option(tcp::no_delay(true), ignored);
      member.set_option(tcp::no_delay(true), ignored);
      kv::keep_tcp_alive(member.native_handle());
      if (!names_clients_ || name_client(client, member))
        co_await (pass_requests(*connection) && pass_answers(*connection));
    }
    if (connection->place) places_.remove(*connection->place);
  }

  // If this fails, the client's bytes must not follow: they could pass for the header. It never blocks a new socket.
  static bool name_client(const tcp::socket& client, tcp::socket& member) {
    error_code error;
    const tcp::endpoint from = client.remote_endpoint(error);
    const tcp::endpoint to = error ? tcp::endpoint() : client.local_endpoint(error);
    if (error) return false;
    const std::string header = kv::ProxyHeader::write(*kv::IpAddress::of(*from.data()), *kv::IpAddress::of(*to.data()));
    asio::write(member, asio::buffer(header), error);
    return !error;
  }

  awaitable<void> pass_requests(Connection& connection) {
    const bool has_ended =
        co_await copy(connection.origin, connection.client, connection.member, connection.member_ticket);
    if (has_ended && (connection.member_ended || may_close_first())) {
      error_code ignored;
      connection.member.shutdown(tcp::socket::shutdown_send, ignored);
    } else {
      connection.close();
    }
    connection.client_ended.expires_at({});
    co_await until_gone(connection.client);
    connection.close();
  }

  // A client that has ended its output may still read, and a member that hangs never closes. Only a probe tells whether
  // the client is gone. Its kernel refuses probes from a minute after the close.
  static awaitable<void> until_gone(tcp::socket& client) {
    constexpr int kProbeEverySeconds = 5;
    for (const int option : {TCP_KEEPIDLE, TCP_KEEPINTVL})
      (void)::setsockopt(client.native_handle(), IPPROTO_TCP, option, &kProbeEverySeconds, sizeof kProbeEverySeconds);
    co_await client.async_wait(tcp::socket::wait_error, kAwait);
  }

  // Who closes first can't use that port for a minute (TIME_WAIT), and a host has 28,000 for each member. So a flood
  // of connections ends by resets instead. A client that has closed only its sending side then gets no answer.
  bool may_close_first() {
    constexpr size_t kPortsPerMinute = 6000;
    const auto now = steady_clock::now();
    while (!closed_first_.empty() && now - closed_first_.front() > std::chrono::minutes(1)) closed_first_.pop_front();
    if (closed_first_.size() >= kPortsPerMinute) return false;
    closed_first_.push_back(now);
    return true;
  }

  // Once the member has closed, a silent client must not keep its two files for ever.
  awaitable<void> pass_answers(Connection& connection) {
    connection.member_ended =
        co_await copy(connection.origin, connection.member, connection.client, connection.client_ticket);
    error_code ignored;
    connection.client.shutdown(tcp::socket::shutdown_send, ignored);
    asio::steady_timer& client_ended = connection.client_ended;
    if (connection.member_ended) {
      client_ended.expires_at(std::min(client_ended.expiry(), steady_clock::now() + kLinger));
      co_await client_ended.async_wait(kAwait);
      co_await until_sent(connection.client);
    }
    connection.close();
  }

  // A slow reader keeps its place, since SocketGuard has only a few for closed sockets. kUnreadMs ends one that stalls.
  static awaitable<void> until_sent(tcp::socket& client) {
    constexpr std::chrono::milliseconds kLongestPause{1000};
    asio::steady_timer timer(client.get_executor());
    for (std::chrono::milliseconds pause{10}; kv::would_keep_output(client.native_handle());
         pause = std::min(2 * pause, kLongestPause)) {
      timer.expires_after(pause);
      co_await timer.async_wait(kAwait);
    }
  }

  awaitable<void> serve_one_get(Connection& connection) {
    tcp::socket& client = connection.client;
    tcp::socket& member = connection.member;
    static constexpr std::string_view kEndOfHead = "\r\n\r\n";
    static constexpr std::string_view kRefusal =
        "HTTP/1.1 501 Not Implemented\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
    static constexpr std::string_view kTooManyLines =
        "HTTP/1.1 431 Request Header Fields Too Large\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
    std::string head;
    asio::steady_timer timer(client.get_executor(), kHeadTimeout);
    co_await (asio::async_read_until(client, asio::dynamic_buffer(head, kPieceBytes), kEndOfHead, kAwait) ||
              timer.async_wait(kAwait));
    const size_t size = head.find(kEndOfHead);
    if (size == std::string::npos) co_return;
    head.resize(size);
    const bool is_short = std::ranges::count(head, '\n') <= kMostHeadLines;
    std::string request = is_short ? plain_get(head) : "";
    kv::free_memory(head);  // a wait lasts long
    if (request.empty()) {
      co_await asio::async_write(client, asio::buffer(is_short ? kRefusal : kTooManyLines), kAwait);
      // Closing with an unread body would reset the connection, and the client might lose the answer.
      error_code ignored;
      client.shutdown(tcp::socket::shutdown_send, ignored);
      co_await (discard(connection) || timer.async_wait(kAwait));
      co_return;
    }
    const bool connected = co_await dial_any(connection);
    if (!connected) co_return;
    co_await asio::async_write(member, asio::buffer(request), kAwait);
    kv::free_memory(request);
    co_await (copy(connection.origin, member, client, connection.client_ticket) || discard(connection));
    error_code ignored;
    client.shutdown(tcp::socket::shutdown_send, ignored);
    co_await (until_sent(client) || discard(connection));
  }

  // Until the client ends.
  awaitable<void> discard(Connection& connection) {
    static std::array<char, kPieceBytes> piece;  // nothing reads it
    while (true) {
      const auto [error, size] = co_await connection.client.async_read_some(asio::buffer(piece), kAwait);
      if (error) co_return;
      if (!turns_.try_take()) co_await turns_.async_wait(connection.origin, asio::use_awaitable);
    }
  }

  // By priority. Members with the same one take turns.
  static std::vector<Member*> in_order(std::vector<Member>& members, size_t turn) {
    std::vector<Member*> order;
    for (Member& member : members) order.push_back(&member);
    std::ranges::stable_sort(order, {}, &Member::priority);
    for (auto first = order.begin(); first != order.end();) {
      const auto end = std::ranges::upper_bound(order, (*first)->priority, {}, &Member::priority);
      std::rotate(first, first + static_cast<ptrdiff_t>(turn % static_cast<size_t>(end - first)), end);
      first = end;
    }
    return order;
  }

  awaitable<bool> dial_any(Connection& connection) {
    tcp::socket& socket = connection.member;
    const auto members = members_;  // the list may be replaced while this waits
    const std::vector<Member*> order = in_order(*members, next_++);
    for (const bool also_down : {false, true}) {
      for (Member* const next : order) {
        Member& member = *next;
        const bool down = steady_clock::now() < member.down_until;
        if (down != also_down || member.is_gateway) continue;
        const error_code error = co_await dial(member, connection);
        if (!connection.place) co_return false;
        member.is_gateway = !error && is_this(socket);
        if (!error && !member.is_gateway) {
          if (member.down_until != steady_clock::time_point())
            kv::log_info("member is back", {{"member", name_of(member)}});
          member.down_until = {};
          error_code ignored;
          socket.set_option(asio::socket_base::linger(true, 0), ignored);  // close() resets, see may_close_first()
          connection.member_ticket = {kv::SocketGuard::global(), socket.native_handle(), connection.client_address};
          co_return true;
        }
        const std::string why = error ? error.message() : "this is the gateway itself";
        if (!down) kv::log_warning("member can't be reached", {{"member", name_of(member)}, {"error", why}});
        member.down_until = steady_clock::now() + retry_delay_;
        error_code ignored;
        socket.close(ignored);
      }
    }
    co_return false;
  }

  static awaitable<error_code> dial(Member& member, Connection& connection) {
    tcp::socket& socket = connection.member;
    // Names are resolved one after the other, so a flood of connections must not wait for that.
    if (!member.was_looked_up || steady_clock::now() >= member.resolve_at) {
      member.resolve_at = steady_clock::time_point::max();
      tcp::resolver resolver(socket.get_executor());
      const auto [unknown, found] = co_await resolver.async_resolve(member.host, member.port, kAwait);
      member.resolve_at = steady_clock::now() + kAddressesKept;
      member.was_looked_up = true;
      if (unknown != asio::error::host_not_found_try_again) member.addresses = found;
    }
    // Each address gets its own time, since one may drop packets.
    std::vector<tcp::endpoint> addresses(member.addresses.begin(), member.addresses.end());
    std::stable_partition(addresses.begin(), addresses.end(),
                          [&](const tcp::endpoint& one) { return one == member.last_reached; });
    error_code error = asio::error::host_not_found;
    for (const tcp::endpoint& address : addresses) {
      if (!connection.place) co_return asio::error::operation_aborted;
      socket.close(error);
      asio::steady_timer timer(socket.get_executor(), kDialTimeout);
      const auto first = co_await (socket.async_connect(address, kAwait) || timer.async_wait(kAwait));
      error = first.index() == 0 ? std::get<0>(std::get<0>(first)) : error_code(asio::error::timed_out);
      if (error) continue;
      member.last_reached = address;
      break;
    }
    co_return error;
  }

  // ::ffff:10.0.0.1 is 10.0.0.1.
  static tcp::endpoint unmapped(tcp::endpoint endpoint) {
    if (const auto address = endpoint.address(); address.is_v6() && address.to_v6().is_v4_mapped())
      endpoint.address(asio::ip::make_address_v4(asio::ip::v4_mapped, address.to_v6()));
    return endpoint;
  }

  // A gateway that forwards to itself would use up all files at its first client (CVE-2020-15114).
  bool is_this(const tcp::socket& socket) const {
    error_code error;
    const tcp::endpoint there = unmapped(socket.remote_endpoint(error));
    // A connection to any address of 127/8 comes from 127.0.0.1.
    const bool on_this_machine =
        there.address().is_loopback() || there.address() == unmapped(socket.local_endpoint(error)).address();
    return std::ranges::any_of(own_, [&](const tcp::endpoint& own) {
      return there.port() == own.port() &&
             (own.address().is_unspecified() ? on_this_machine : own.address() == there.address());
    });
  }

  // Until `from` ends. False: one of the two has failed.
  awaitable<bool> copy(kv::Origin client, tcp::socket& from, tcp::socket& to, const kv::SocketGuard::Ticket& of_to) {
    std::array<char, kPieceBytes> piece;
    while (true) {
      const auto [read_error, size] = co_await from.async_read_some(asio::buffer(piece), kAwait);
      if (read_error) co_return read_error == asio::error::eof;
      const auto [write_error, written] = co_await asio::async_write(to, asio::buffer(piece, size), kAwait);
      if (write_error) co_return false;
      of_to.wrote(written);
      if (!turns_.try_take()) co_await turns_.async_wait(client, asio::use_awaitable);
    }
  }

  asio::io_context& io_;
  GatewayTurns turns_;
  std::list<kv::Acceptor> acceptors_;
  bool started_ = false;
  bool has_warned_ = false;
  std::shared_ptr<std::vector<Member>> members_;
  const std::chrono::milliseconds retry_delay_;
  const bool only_get_;
  const bool names_clients_;
  const size_t most_;  // places
  std::vector<tcp::endpoint> own_;
  size_t next_ = 0;
  kv::ByOrigin<Connection*> places_;
  std::deque<steady_clock::time_point> closed_first_;  // see may_close_first()
};

struct GatewayFlags {
  std::string endpoints = "127.0.0.1:2379";
  std::string listen_addr = "127.0.0.1:23790";
  std::string retry_delay = "1m0s";
  size_t max_connections = default_gateway_connections();
  std::string discovery_srv;
  std::string discovery_srv_name;
  std::string trusted_ca_file;
  bool insecure_discovery = false;
  bool proxy_protocol = false;
};

Result<std::vector<Member>> members_of(const GatewayFlags& flags) {
  std::vector<Member> members;
  if (!flags.discovery_srv.empty()) {
    const std::string service = flags.discovery_srv_name.empty() ? "" : "-" + flags.discovery_srv_name;
    for (const std::string kind : {"_etcd-client-ssl", "_etcd-client"}) {
      // DNS is not authenticated. Only with TLS can clients tell a false member.
      if (!kind.ends_with("-ssl") && !flags.insecure_discovery) continue;
      for (const kv::SrvRecord& record : kv::look_up_srv(kind + service + "._tcp." + flags.discovery_srv))
        members.push_back({.host = record.host, .port = std::to_string(record.port), .priority = record.priority});
    }
    if (!members.empty()) return members;
    if (flags.endpoints == GatewayFlags().endpoints)
      return Status(kv::Code::kUnavailable,
                    std::string("--discovery-srv: DNS has no SRV records for clients there") +
                        (flags.insecure_discovery ? "" : " that use TLS; see --insecure-discovery"));
  }
  for (const std::string& endpoint : comma_list(flags.endpoints)) {
    auto member = parse_member(endpoint);
    if (!member.ok()) return member.status();
    members.push_back(*std::move(member));
  }
  if (members.empty()) return kv::invalid_argument("--endpoints names no member");
  return members;
}

Status serve(const GatewayFlags& flags) {
  if (!flags.trusted_ca_file.empty())
    kv::log_warning("--trusted-ca-file has no effect in kvd: the clients check the members' certificates");
  auto members = members_of(flags);
  if (!members.ok()) return members.status();
  const auto delay_ms = parse_duration_ms("retry-delay", flags.retry_delay);
  if (!delay_ms.ok()) return delay_ms.status();
  const auto own = parse_member(flags.listen_addr);
  if (!own.ok()) return kv::invalid_argument("--listen-addr must be an address and a port, as in 127.0.0.1:23790");

  std::vector<std::string> endpoints;
  std::map<std::string, uint16_t> priorities;
  for (const Member& member : *members) priorities.emplace(endpoints.emplace_back(name_of(member)), member.priority);
  // Blocked before any thread is made, so that only this one receives them.
  sigset_t stops;
  sigemptyset(&stops);
  sigaddset(&stops, SIGTERM);
  sigaddset(&stops, SIGINT);
  pthread_sigmask(SIG_BLOCK, &stops, nullptr);
  const GatewaySetup setup{.listen = {flags.listen_addr},
                           .retry_delay_ms = *delay_ms,
                           .names_clients = flags.proxy_protocol,
                           .max_connections = flags.max_connections,
                           .priorities = std::move(priorities)};
  return run_gateway_during(setup, [&](const SetEndpoints& set_endpoints) {
    set_endpoints(endpoints);
    be_ready_until(stops);
  });
}

}  // namespace

size_t default_gateway_connections() {
  constexpr size_t kMost = 15'000;                          // a member takes 16,384
  return std::min(kMost, kv::connections_within_memory() / 2);  // each has two sockets, and takes up to 60 KiB
}

Status run_gateway_during(const GatewaySetup& setup, const std::function<void(const SetEndpoints&)>& work) {
  asio::io_context io;
  Gateway gateway(io, setup);
  const std::jthread socket_guard = guard_sockets(/*budget_bytes=*/0);
  std::string addresses;
  for (const std::string& address : setup.listen) {
    KV_RETURN_IF_ERROR(gateway.listen_at(address));
    addresses += (addresses.empty() ? "" : ",") + address;
  }
  const auto busy = asio::make_work_guard(io);
  std::thread thread([&io] { io.run(); });
  work([&](const std::vector<std::string>& endpoints) {
    std::vector<Member> members;
    std::string names;
    for (const std::string& endpoint : endpoints) {
      const auto member = parse_member(endpoint);
      if (!member.ok()) continue;
      members.push_back(*member);
      if (setup.priorities.contains(endpoint)) members.back().priority = setup.priorities.at(endpoint);
      names += (names.empty() ? "" : ",") + name_of(*member);
    }
    asio::post(io, [&gateway, members] {
      gateway.set_members(members);
      gateway.start();
    });
    kv::log_info("ready to proxy client requests", {{"listen_addr", addresses}, {"endpoints", names}});
  });
  io.stop();
  thread.join();
  return {};
}

int run_gateway(int argc, const char* const* argv) {
  GatewayFlags flags;
  CLI::App app("A TCP proxy to the members of a cluster, for programs that know one address only", "kvd gateway");
  app.require_subcommand(1);
  CLI::App& start = *app.add_subcommand("start", "start the proxy");
  start.option_defaults()->take_last();
  start.add_option("--endpoints", flags.endpoints, "members as host:port, separated by commas")
      ->capture_default_str()
      ->join(',');
  start.add_option("--listen-addr", flags.listen_addr, "where to listen for clients")->capture_default_str();
  start.add_option("--retry-delay", flags.retry_delay, "how long a member that could not be reached is left out")
      ->capture_default_str();
  start
      .add_option("--max-connections", flags.max_connections,
                  "connections of all clients; keep it below the members' limit")
      ->check(CLI::PositiveNumber)
      ->capture_default_str();
  start.add_flag("--proxy-protocol", flags.proxy_protocol,
                 "tell the members each client's address; they must list this host in --trusted-proxies");
  start.add_option("--discovery-srv", flags.discovery_srv, "domain whose SRV records name the members, instead");
  start.add_option("--discovery-srv-name", flags.discovery_srv_name, "the service name in these records");
  start.add_flag("--insecure-discovery", flags.insecure_discovery, "also use SRV records of members without TLS");
  // For etcd's command lines. Clients check the members' certificates themselves.
  start.add_option("--trusted-ca-file", flags.trusted_ca_file)->group("");
  return run_start(app, start, argc, argv, [&flags] { return serve(flags); });
}

}  // namespace kvd
