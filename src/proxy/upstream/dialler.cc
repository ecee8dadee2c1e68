#include "proxy/upstream/dialler.h"

#include <algorithm>
#include <atomic>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/local/stream_protocol.hpp>
#include <boost/asio/steady_timer.hpp>
#include <random>
#include <thread>
#include <utility>

#include "api/net/io/socket.h"
#include "client/connection/address.h"
#include "tls/context.h"

namespace kv::proxy {

namespace asio = boost::asio;
using boost::system::error_code;
using SocketAddress = asio::generic::stream_protocol::endpoint;

// Each has a thread, which no code waits for. So a silent name server delays neither other members nor a stop.
struct MemberAddress::Lookup {
  static std::shared_ptr<Lookup> begin(const std::string& host, const std::string& port) {
    const auto lookup = std::make_shared<Lookup>();
    std::thread([lookup, host, port] {
      asio::io_context own;
      for (const auto& one :
           asio::ip::tcp::resolver(own).resolve(host, port, asio::ip::tcp::resolver::numeric_service, lookup->error))
        lookup->addresses.emplace_back(one.endpoint());
      lookup->is_done = true;
    }).detach();
    return lookup;
  }

  std::atomic<bool> is_done{false};  // then the next two may be read
  std::vector<SocketAddress> addresses;
  error_code error;
};

namespace {

using std::chrono::milliseconds;
using std::chrono::steady_clock;

constexpr milliseconds kLookAtLookupEvery{5};
constexpr milliseconds kLookAtConnectEvery{100};
constexpr milliseconds kNextAddressAfter{1000};

class Dialler : public std::enable_shared_from_this<Dialler> {
 public:
  using Done = absl::AnyInvocable<void(Result<std::unique_ptr<api::Socket>>)>;

  Dialler(asio::io_context& io, MemberAddress& address, Done done)
      : address_(address), done_(std::move(done)), socket_(io), timer_(io) {}

  void start() {
    error_code is_name;
    const auto ip = asio::ip::make_address(address_.host, is_name);
    if (!address_.unix_path.empty()) {
      untried_.emplace_back(asio::local::stream_protocol::endpoint(address_.unix_path));
    } else if (!is_name) {
      untried_.emplace_back(asio::ip::tcp::endpoint(ip, static_cast<uint16_t>(std::stoi(address_.port))));
    } else {
      if (!address_.lookup || address_.lookup->is_done)
        address_.lookup = MemberAddress::Lookup::begin(address_.host, address_.port);
      lookup_ = address_.lookup;
    }
    look_later();
    if (!lookup_) try_next_address({});
  }

 private:
  void try_next_address(const error_code& failure) {
    if (untried_.empty()) return finish(Status(Code::kUnavailable, failure.message()));
    error_code ignored;
    socket_.close(ignored);
    tried_at_ = steady_clock::now();
    socket_.async_connect(untried_.front(), [self = shared_from_this()](const error_code& error) {
      if (self->done_) error ? self->try_next_address(error) : self->finish(self->connected());
    });
    untried_.erase(untried_.begin());
  }

  std::unique_ptr<api::Socket> connected() {
    // After a close, the kernel would go on sending. A call that was given up could then take effect minutes later.
    error_code ignored;
    socket_.set_option(asio::socket_base::linger(true, 0), ignored);
    if (!address_.tls) return api::make_plain_socket({std::move(socket_)}, address_.name);
    return api::make_dialled_tls_socket(std::move(socket_), address_.name, *address_.tls, address_.host);
  }

  void look_later() {
    timer_.expires_after(lookup_ ? kLookAtLookupEvery : kLookAtConnectEvery);
    timer_.async_wait([self = shared_from_this()](const error_code&) {
      if (self->done_) self->look(steady_clock::now());
    });
  }

  void look(steady_clock::time_point now) {
    if (now - began_ > kConnectWithin) return finish(Status(Code::kUnavailable, "no answer"));
    error_code ignored;
    if (lookup_ && lookup_->is_done) {
      untried_ = lookup_->addresses;
      try_next_address(std::exchange(lookup_, nullptr)->error);
    } else if (!untried_.empty() && now - tried_at_ > kNextAddressAfter) {
      socket_.cancel(ignored);
    }
    look_later();
  }

  void finish(Result<std::unique_ptr<api::Socket>> socket) {
    error_code ignored;
    socket_.close(ignored);
    timer_.cancel();
    std::exchange(done_, nullptr)(std::move(socket));
  }

  MemberAddress& address_;
  Done done_;  // null: it has been called
  const steady_clock::time_point began_ = steady_clock::now();
  std::shared_ptr<const MemberAddress::Lookup> lookup_;  // while it is awaited
  std::vector<SocketAddress> untried_;
  steady_clock::time_point tried_at_;
  api::StreamSocket socket_;
  asio::steady_timer timer_;
};

Result<std::shared_ptr<tls::Context>> tls_context_of(const client::TlsOptions& options) {
  tls::Options wanted;
  wanted.dials_only = true;
  wanted.cert_file = options.cert_file;
  wanted.key_file = options.key_file;
  wanted.trusted_ca_file = options.ca_file;
  wanted.trust_anyone_dialled = options.insecure_skip_verify;
  wanted.protocols = {"h2"};
  return tls::Context::create(wanted, "proxy-to-members");
}

}  // namespace

Result<std::vector<MemberAddress>> addresses_of(const client::ClientOptions& options) {
  if (options.endpoints.empty()) return invalid_argument("a proxy needs at least one endpoint");
  std::vector<MemberAddress> members;
  std::shared_ptr<tls::Context> context;
  const auto names = client::usable_endpoints(options, options.endpoints);
  if (!names.ok()) return names.status();
  for (const std::string& name : *names) {
    const auto address = client::parse_address(name);
    if (!address.ok()) return address.status();
    MemberAddress& member = members.emplace_back();
    member.name = name;
    const bool is_unix = !address->authority.empty();
    member.authority = is_unix ? address->authority : address->target;
    if (is_unix) member.unix_path = address->target.substr(std::string_view("unix:").size());
    if (member.unix_path.size() >= sizeof(sockaddr_un::sun_path))
      return invalid_argument("endpoint \"" + name + "\": the socket's path is too long");
    const size_t colon = member.authority.rfind(':');
    member.host = member.authority.substr(0, colon);
    if (member.host.starts_with('[')) member.host = member.host.substr(1, member.host.size() - 2);
    if (!is_unix) member.port = member.authority.substr(colon + 1);
    if (!client::uses_tls(*address, client::tls_for_endpoints(options))) continue;
    if (!context) {
      auto made = tls_context_of(options.tls);
      if (!made.ok()) return made.status();
      context = *std::move(made);
    }
    member.tls = context;
  }
  if (options.order == client::EndpointOrder::kRandom) std::ranges::shuffle(members, std::random_device());
  return members;
}

void connect_to(asio::io_context& io, MemberAddress& address, Dialler::Done done) {
  std::make_shared<Dialler>(io, address, std::move(done))->start();
}

}  // namespace kv::proxy
