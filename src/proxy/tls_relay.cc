#include "proxy/tls_relay.h"

#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <boost/asio/io_context.hpp>
#include <boost/asio/local/stream_protocol.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/steady_timer.hpp>
#include <deque>
#include <thread>
#include <utility>

#include "api/net/io/socket.h"
#include "base/log.h"
#include "base/system/thread.h"
#include "base/system/unix_socket.h"
#include "client/connection/address.h"
#include "proxy/upstream/dialler.h"

namespace kv::proxy {
namespace {

namespace asio = boost::asio;
using boost::system::error_code;
using Local = asio::local::stream_protocol;
using State = api::Transfer::State;

// One member's socket.
struct Entrance {
  // The library tries again and again, so a failure is logged only when it is new.
  void report(const std::string& failure) {
    if (std::exchange(last_failure, failure) == failure || failure.empty()) return;
    log_warning("can't connect to a member for joined watches", {{"member", member.name}, {"error", failure}});
  }

  MemberAddress member;
  Local::acceptor acceptor;
  std::string last_failure{};
};

// One connection. It lives until either side ends. Once the member has answered, the library has the timeouts.
class Pipe : public std::enable_shared_from_this<Pipe> {
 public:
  Pipe(asio::io_context& io, Entrance& entrance, std::unique_ptr<api::Socket> library,
       std::unique_ptr<api::Socket> member)
      : io_(io), entrance_(entrance), library_(std::move(library)), member_(std::move(member)) {}

  // While the handshake hangs, the library's socket is not read, and so its end is not seen.
  void start() {
    timer_.async_wait([self = shared_from_this()](const error_code&) {
      if (self->was_answered_ || self->is_over_) return;
      self->entrance_.report("no answer");
      self->close();
    });
    work();
  }

 private:
  // Both directions each time: TLS may need either for the other.
  void work() {
    pass(answers_);
    pass(requests_);
  }

  struct Direction {
    api::Socket& from;
    api::Socket& to;
    std::array<char, 32 << 10> buffer{};
    std::string_view unsent{};
    bool waits_to_read = false;
    bool waits_to_write = false;
    bool waits_for_turn = false;
  };

  void pass(Direction& way) {
    constexpr int kChunksInTurn = 8;
    for (int chunks = 0; chunks < kChunksInTurn && !is_over_; ++chunks) {
      if (way.unsent.empty()) {
        const api::Transfer got = way.from.read(way.buffer.data(), way.buffer.size());
        if (got.state == State::kWouldBlock) {
          if (!std::exchange(way.waits_to_read, true)) way.from.wait_readable(resumer(way.waits_to_read));
          return;
        }
        if (got.state != State::kOk) return close();
        way.unsent = {way.buffer.data(), got.bytes};
        if (&way == &answers_ && !std::exchange(was_answered_, true)) entrance_.report("");
      }
      const api::Transfer put = way.to.write(way.unsent.data(), way.unsent.size());
      if (put.state == State::kWouldBlock) {
        if (!std::exchange(way.waits_to_write, true)) way.to.wait_writable(resumer(way.waits_to_write));
        return;
      }
      if (put.state != State::kOk) return close();
      way.unsent.remove_prefix(put.bytes);
    }
    if (!is_over_ && !std::exchange(way.waits_for_turn, true)) asio::post(io_, resumer(way.waits_for_turn));
  }

  api::Socket::Ready resumer(bool& waits) {
    return [self = shared_from_this(), &waits] {
      waits = false;
      self->work();
    };
  }

  void close() {
    is_over_ = true;
    timer_.cancel();
    if (!was_answered_ && !member_->failure().empty()) entrance_.report("TLS: " + member_->failure());
    library_->close();
    member_->close();
  }

  asio::io_context& io_;
  Entrance& entrance_;
  const std::unique_ptr<api::Socket> library_, member_;
  Direction requests_{*library_, *member_};
  Direction answers_{*member_, *library_};
  asio::steady_timer timer_{io_, std::chrono::seconds(10)};
  bool was_answered_ = false;
  bool is_over_ = false;
};

// Any local user can reach an abstract socket, and must not get to use the proxy's certificate.
bool is_of_this_process(Local::socket& socket) {
  ucred peer{};
  socklen_t size = sizeof peer;
  return ::getsockopt(socket.native_handle(), SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 && peer.pid == ::getpid();
}

class ThreadRelay final : public TlsRelay {
 public:
  explicit ThreadRelay(client::ClientOptions cluster) : options_(std::move(cluster)) {
    options_.endpoints.clear();
    options_.tls = {};
  }
  ~ThreadRelay() override {
    io_.stop();
    if (thread_.joinable()) thread_.join();
  }

  const client::ClientOptions& options() const override { return options_; }

  Status add(MemberAddress member) {
    if (!member.tls) {
      options_.endpoints.push_back(member.name);
      return {};
    }
    Entrance& entrance = entrances_.emplace_back(Entrance{std::move(member), Local::acceptor(io_)});
    error_code error;
    entrance.acceptor.open(Local(), error);
    if (!error) refuse_descriptors(entrance.acceptor.native_handle());
    if (!error) entrance.acceptor.bind(Local::endpoint(), error);  // Linux chooses a free abstract name
    if (!error) entrance.acceptor.listen(asio::socket_base::max_listen_connections, error);
    const std::string name = error ? "" : entrance.acceptor.local_endpoint(error).path();
    if (error) return {Code::kInternal, "can't make a socket for joined watches: " + error.message()};
    options_.endpoints.push_back(std::string(client::kRelayScheme) + name.substr(1) + "/" + entrance.member.authority);
    accept(entrance);
    return {};
  }

  void start() {
    if (entrances_.empty()) return;
    thread_ = std::thread([this] {
      name_this_thread("kvd-proxy-tls");
      io_.run();
    });
  }

 private:
  void accept(Entrance& entrance) {
    entrance.acceptor.async_accept([this, &entrance](const error_code& error, Local::socket socket) {
      if (error) return accept_later(entrance);  // for want of files, probably
      if (is_of_this_process(socket)) relay(entrance, api::make_plain_socket({std::move(socket)}, {}));
      accept(entrance);
    });
  }

  void accept_later(Entrance& entrance) {
    const auto timer = std::make_shared<asio::steady_timer>(io_, std::chrono::milliseconds(100));
    timer->async_wait([this, &entrance, timer](const error_code&) { accept(entrance); });
  }

  void relay(Entrance& entrance, std::unique_ptr<api::Socket> library) {
    connect_to(io_, entrance.member,
               [this, &entrance, library = std::move(library)](Result<std::unique_ptr<api::Socket>> member) mutable {
                 if (!member.ok()) return entrance.report(member.status().text());
                 std::make_shared<Pipe>(io_, entrance, std::move(library), *std::move(member))->start();
               });
  }

  client::ClientOptions options_;
  asio::io_context io_{1};
  std::deque<Entrance> entrances_;
  std::thread thread_;
};

}  // namespace

Result<std::unique_ptr<TlsRelay>> TlsRelay::create(const client::ClientOptions& cluster) {
  auto members = addresses_of(cluster);
  if (!members.ok()) return members.status();
  auto relay = std::make_unique<ThreadRelay>(cluster);
  for (MemberAddress& member : *members) KV_RETURN_IF_ERROR(relay->add(std::move(member)));
  relay->start();
  return std::unique_ptr<TlsRelay>(std::move(relay));
}

}  // namespace kv::proxy
