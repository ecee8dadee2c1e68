#include "api/dns/dns_server.h"

#include <netinet/in.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/ip/udp.hpp>
#include <boost/asio/ip/v6_only.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/read.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/write.hpp>
#include <chrono>
#include <concepts>
#include <cstring>
#include <functional>
#include <optional>
#include <thread>
#include <utility>
#include <vector>

#include "accept/by_origin.h"
#include "accept/socket_guard.h"
#include "api/dns/lookup.h"
#include "base/keyed_hash.h"
#include "base/log.h"
#include "base/memory_budget.h"
#include "base/metrics.h"
#include "base/system/thread.h"
#include "base/url.h"

namespace kv::api::dns {
namespace {

namespace asio = boost::asio;
using asio::ip::tcp;
using asio::ip::udp;
using boost::system::error_code;

constexpr size_t kPlainUdpBytes = 512;  // that a client without EDNS can take
constexpr size_t kMaxUdpBytes = 1232;   // larger ones are split on their way, or lost
constexpr size_t kMaxTcpBytes = UINT16_MAX;
constexpr size_t kMaxQuestionBytes = 4096;  // they are parsed before their turn
constexpr size_t kMaxConnections = 64;
constexpr size_t kMaxReadBytes = 8 << 20;  // that all questions together may hold
constexpr size_t kMaxUnderWay = 16;        // questions with long reads
constexpr size_t kSparePlaces = 4;         // of these, for hosts that have none
constexpr size_t kMaxWaiting = 256;        // questions; as many again wait for one of those places
constexpr size_t kMaxWaitingForDisk = 256;  // further questions, whose reads are short; a network gets half
constexpr auto kSlice = std::chrono::milliseconds(1);  // of answering; a socket is read for three times as long
constexpr auto kLongestWaitForPlace = std::chrono::seconds(2);  // a resolver has asked again by then
constexpr auto kAcceptPause = std::chrono::milliseconds(100);
constexpr auto kPatience = std::chrono::seconds(10);

using Reply = std::function<void(std::string)>;

struct Question {
  Query query;
  Origin asker;
  bool by_udp;
  Reply reply;

  void answer(const Answer& found) const {
    const size_t max_bytes =
        by_udp ? std::clamp<size_t>(query.edns_bytes.value_or(0), kPlainUdpBytes, kMaxUdpBytes) : kMaxTcpBytes;
    reply(encode(query, found, max_bytes));
  }
  void fail() const { answer({.outcome = Outcome::kServerFailure}); }
  // A client whose packet is dropped asks again.
  void turn_away() const {
    if (!by_udp) fail();
  }
};

// A question whose keys are being read.
struct OpenQuestion {
  server::Member& member;
  std::shared_ptr<const std::vector<Zone>> zones;
  Question question;
  std::shared_ptr<MemoryBudget> memory;
  std::function<void(Question)> needs_place;  // any thread
  bool has_place = false;                     // one of kMaxUnderWay; without one, only short reads are made
  bool may_wait = false;                      // it has that, or one of kMaxWaitingForDisk
  Lookup lookup{*zones, question.query};
};

// Reads on until the lookup is over, and then replies.
void pursue(const std::shared_ptr<OpenQuestion>& open) {
  if (open->member.replays_log()) return open->question.fail();  // resolvers would keep an NXDOMAIN
  auto request = open->lookup.next();
  if (!request) return open->question.answer(open->lookup.answer());
  // For long reads, all questions count as one caller that has a connection for each host.
  const auto call = OwnCall::of_member();
  call->memory = open->memory.get();
  call->connection = keyed_hash(open->question.asker.network, open->question.asker.host) | uint64_t{1} << 63;
  call->only_short = !open->has_place;
  // A cancelled call is still answered if its read is short and in memory, but it joins no line.
  if (!open->may_wait) call->cancel();
  open->member.txn(call, std::make_unique<etcdserverpb::TxnRequest>(*std::move(request)),
                   [open](const Status& status, etcdserverpb::TxnResponse&& response) {
                     if (!status.ok())
                       return open->has_place ? open->question.fail() : open->needs_place(open->question);
                     open->lookup.take(response);
                     response = {};  // the next read may be answered within this call
                     pursue(open);
                   });
}

// Finds the answers, on the listeners' thread. A question may take milliseconds. So those of all listeners wait here,
// where their hosts take turns, and not in the sockets.
class Answers {
 public:
  Answers(asio::io_context& context, server::Member& member, std::vector<Zone> zones)
      : context_(context),
        next_look_(context),
        member_(member),
        zones_(std::make_shared<const std::vector<Zone>>(std::move(zones))),
        queries_(Metrics::global().counter("kvd_dns_queries_total", "Questions that the DNS listener has answered.")) {}

  // Replies later, from any thread. Drops `reply` if the bytes are not valid, or its host has too many waiting.
  template <std::convertible_to<Reply> Function>  // in a flood, most are dropped before they allocate
  void ask(std::string_view bytes, const Origin& asker, bool by_udp, Function reply) {
    if (waiting_.size() >= kMaxWaiting && !waiting_.take_from_busier_than(asker)) return;
    auto query = parse_query(bytes);
    if (!query) return;
    if (waiting_.empty()) give_turn_soon();
    waiting_.add(asker, {*std::move(query), asker, by_udp, std::move(reply)});
  }

 private:
  struct Placeless {
    Question question;
    std::chrono::steady_clock::time_point until;
  };
  struct Place {
    Origin asker;
    std::weak_ptr<OpenQuestion> question;
  };

  void give_turn_soon() {
    asio::post(context_, [this] { give_turn(); });
  }

  // A turn lasts as long as the slowest of the recent questions. So hosts get equal time, not equally many answers.
  // It goes on in slices, and the sockets are emptied between them: the kernel would drop questions of any host.
  void give_turn() {
    constexpr std::chrono::milliseconds kLongestTurn{20};
    std::optional<Question> next = left_of_turn_.count() > 0 ? waiting_.take_more_of(has_turn_) : std::nullopt;
    if (!next) {
      next = waiting_.take_next();
      has_turn_ = next->asker;
      left_of_turn_ = turn_ -= turn_ / 16;
    }
    auto now = std::chrono::steady_clock::now();
    const auto end = now + std::min<std::chrono::nanoseconds>(left_of_turn_, kSlice);
    for (; next; next = waiting_.take_more_of(has_turn_)) {
      answer(*next);
      const auto began = std::exchange(now, std::chrono::steady_clock::now());
      turn_ = std::clamp<std::chrono::nanoseconds>(now - began, turn_, kLongestTurn);
      left_of_turn_ -= now - began;
      if (now >= end) break;
    }
    if (!next) left_of_turn_ = {};
    if (!waiting_.empty()) give_turn_soon();
  }

  void answer(const Question& question) {
    const Query& query = question.query;
    queries_.add();
    if (query.problem != Outcome::kOk) return question.answer({.outcome = query.problem});
    if (zone_of(*zones_, query.name) == nullptr) return question.answer({.outcome = Outcome::kRefused});
    const auto open = make_open(question);
    if (has_place_for(question.asker, open->lookup.is_wide())) return pursue_with_place(open);
    if (open->lookup.is_wide()) return wait_for_place(question);
    open->may_wait = may_wait_for_disk(question.asker);
    if (open->may_wait) waiting_for_disk_.push_back({question.asker, open});
    pursue(open);
  }

  std::shared_ptr<OpenQuestion> make_open(Question question) {
    const auto needs_place = [this, &context = context_](Question same) {
      asio::post(context, [this, same = std::move(same)]() mutable { wait_for_place(std::move(same)); });
    };
    return std::make_shared<OpenQuestion>(OpenQuestion{member_, zones_, std::move(question), memory_, needs_place});
  }

  void pursue_with_place(const std::shared_ptr<OpenQuestion>& open) {
    open->has_place = open->may_wait = true;
    places_.push_back({open->question.asker, open});
    pursue(open);
  }

  // Otherwise a free place would go to the next packet, and so to a flood.
  void wait_for_place(Question question) {
    const Origin asker = question.asker;
    if (waiting_for_place_.size() >= kMaxWaiting) {
      const std::optional<Placeless> other = waiting_for_place_.take_from_busier_than(asker);
      if (!other) return question.turn_away();
      other->question.turn_away();
    }
    if (waiting_for_place_.empty()) give_places_soon();
    waiting_for_place_.add(asker, {std::move(question), std::chrono::steady_clock::now() + kLongestWaitForPlace});
  }

  void give_places_soon() {
    next_look_.expires_after(kSlice);
    next_look_.async_wait([this](error_code cancelled) {
      if (!cancelled) give_places();
    });
  }

  // The reads of one host take turns, so they all end late if it has many. Others would find no free place meanwhile.
  void give_places() {
    const auto has_share_left = [this](uint64_t network) {
      constexpr ptrdiff_t kPlacesPerNetwork = 3;
      const auto own = std::ranges::count(places_, network, [](const Place& one) { return one.asker.network; });
      return own < kPlacesPerNetwork && places_.size() < kMaxUnderWay - (own > 0 ? kSparePlaces : 0);
    };
    const auto now = std::chrono::steady_clock::now();
    while (std::chrono::steady_clock::now() < now + kSlice) {
      forget_free_places();
      std::optional<Placeless> next = waiting_for_place_.take_next_if(has_share_left);
      if (!next) break;
      next->until < now ? next->question.turn_away() : pursue_with_place(make_open(std::move(next->question)));
    }
    if (!waiting_for_place_.empty()) give_places_soon();
  }

  bool may_wait_for_disk(const Origin& asker) {
    std::erase_if(waiting_for_disk_, [](const Place& place) { return place.question.expired(); });
    const auto of_network =
        std::ranges::count(waiting_for_disk_, asker.network, [](const Place& one) { return one.asker.network; });
    return waiting_for_disk_.size() + static_cast<size_t>(of_network) < kMaxWaitingForDisk;
  }

  void forget_free_places() {
    std::erase_if(places_, [](const Place& place) { return place.question.expired(); });
  }

  // Wide searches take longest, and must leave room for others.
  bool has_place_for(const Origin& asker, bool is_wide) {
    if (!waiting_for_place_.empty()) return false;
    forget_free_places();
    const size_t shared = is_wide ? kMaxUnderWay / 2 : kMaxUnderWay - kSparePlaces;
    size_t of_host = 0, of_network = 0;
    for (const Place& place : places_) {
      of_host += place.asker == asker;
      of_network += place.asker.network == asker.network;
    }
    if (of_network >= kMaxUnderWay - kSparePlaces / 2) return false;
    return places_.size() < (of_host > 0 ? shared : kMaxUnderWay);
  }

  asio::io_context& context_;
  asio::steady_timer next_look_;  // at the places; it runs while questions wait for one
  server::Member& member_;
  const std::shared_ptr<const std::vector<Zone>> zones_;
  Counter& queries_;
  const std::shared_ptr<MemoryBudget> memory_ = std::make_shared<MemoryBudget>(kMaxReadBytes);
  std::vector<Place> places_;
  std::vector<Place> waiting_for_disk_;
  ByOrigin<Placeless> waiting_for_place_;
  ByOrigin<Question> waiting_;  // give_turn() is posted while there are any
  std::chrono::nanoseconds turn_{0};
  Origin has_turn_;
  std::chrono::nanoseconds left_of_turn_{0};
};

// Whom a datagram came from, and which of this host's addresses it went to. The answer must come from that one, or the
// client drops it.
struct ReturnPath {
  msghdr header(iovec* data) {
    msghdr header{};
    header.msg_name = &client;
    header.msg_namelen = client_bytes;
    header.msg_iov = data;
    header.msg_iovlen = 1;
    header.msg_control = own.data();
    header.msg_controllen = own_bytes;
    return header;
  }

  // The answer may leave by another interface.
  void take(msghdr& received) {
    client_bytes = received.msg_namelen;
    own_bytes = received.msg_controllen;
    cmsghdr* const info = CMSG_FIRSTHDR(&received);
    if (info == nullptr) return;
    const size_t interface =
        info->cmsg_level == IPPROTO_IP ? offsetof(in_pktinfo, ipi_ifindex) : offsetof(in6_pktinfo, ipi6_ifindex);
    std::memset(CMSG_DATA(info) + interface, 0, sizeof(int));
  }

  Origin origin() const { return origin_of(reinterpret_cast<const sockaddr&>(client)); }

  sockaddr_in6 client{};
  socklen_t client_bytes = sizeof client;
  alignas(cmsghdr) std::array<char, CMSG_SPACE(sizeof(in6_pktinfo))> own{};
  size_t own_bytes = own.size();
};

// [::] takes the addresses of IPv4 too, unless one of them is listed with the same port.
bool has_ipv4_on(uint16_t port, const std::vector<std::string>& addresses) {
  return std::ranges::any_of(addresses, [port](const std::string& text) {
    const auto url = parse_url("http://" + text);
    return url.ok() && url->port == port && url->host.find(':') == std::string::npos;
  });
}

class UdpListener : public std::enable_shared_from_this<UdpListener> {
 public:
  UdpListener(asio::io_context& context, Answers& answers) : socket_(context), answers_(answers) {}

  void listen(const udp::endpoint& address, bool v6_only) {
    socket_.open(address.protocol());
    if (v6_only) socket_.set_option(asio::ip::v6_only(true));
    const int on = 1;
    const bool is_v4 = address.address().is_v4();
    (void)::setsockopt(socket_.native_handle(), is_v4 ? IPPROTO_IP : IPPROTO_IPV6,
                       is_v4 ? IP_PKTINFO : IPV6_RECVPKTINFO, &on, sizeof on);
    socket_.set_option(udp::socket::receive_buffer_size(1 << 20));  // for what arrives during one question
    socket_.bind(address);
    socket_.non_blocking(true);
  }
  uint16_t port() const { return socket_.local_endpoint().port(); }

  void receive() {
    socket_.async_wait(udp::socket::wait_read, [self = shared_from_this()](error_code error) {
      if (error != asio::error::operation_aborted) self->serve();
    });
  }

 private:
  static constexpr size_t kBatch = 32;  // datagrams in one system call

  void serve() {
    const auto end = std::chrono::steady_clock::now() + 3 * kSlice;
    while (take_in() && std::chrono::steady_clock::now() < end) continue;
    receive();
  }

  // False: the socket has no further datagram.
  bool take_in() {
    std::array<ReturnPath, kBatch> paths;
    std::array<iovec, kBatch> data;
    std::array<mmsghdr, kBatch> messages;
    for (size_t i = 0; i < kBatch; ++i) {
      data[i] = {buffers_[i].data(), buffers_[i].size()};
      messages[i].msg_hdr = paths[i].header(&data[i]);
    }
    const int count = ::recvmmsg(socket_.native_handle(), messages.data(), kBatch, 0, nullptr);
    for (size_t i = 0; std::cmp_less(i, count); ++i) {
      paths[i].take(messages[i].msg_hdr);
      answers_.ask(
          {buffers_[i].data(), messages[i].msg_len}, paths[i].origin(), /*by_udp=*/true,
          [self = shared_from_this(), path = paths[i]](std::string bytes) { self->send(std::move(bytes), path); });
    }
    return std::cmp_equal(count, kBatch);
  }

  // Any thread. A full buffer loses the answer, and the client asks again.
  void send(std::string bytes, ReturnPath path) {
    asio::post(socket_.get_executor(), [self = shared_from_this(), bytes = std::move(bytes), path]() mutable {
      iovec data{bytes.data(), bytes.size()};
      const msghdr header = path.header(&data);
      (void)::sendmsg(self->socket_.native_handle(), &header, 0);
    });
  }

  udp::socket socket_;
  Answers& answers_;
  std::array<std::array<char, kMaxQuestionBytes>, kBatch> buffers_;
};

// One question after the other, each with its length in front.
class TcpConnection : public std::enable_shared_from_this<TcpConnection> {
 public:
  TcpConnection(tcp::socket socket, SocketGuard::Ticket ticket, const Origin& origin, Answers& answers)
      : socket_(std::move(socket)),
        ticket_(std::move(ticket)),
        origin_(origin),
        timer_(socket_.get_executor()),
        answers_(answers) {}

  void close() {
    ticket_.end();
    error_code ignored;
    socket_.close(ignored);
  }

  void read() {
    timer_.expires_after(kPatience);
    timer_.async_wait([weak = weak_from_this()](error_code error) {
      const auto self = weak.lock();
      if (!error && self) self->close();
    });
    buffer_.resize(2);
    asio::async_read(socket_, asio::buffer(buffer_), [self = shared_from_this()](error_code error, size_t) {
      if (error) return self->end();
      const auto high = static_cast<uint8_t>(self->buffer_[0]), low = static_cast<uint8_t>(self->buffer_[1]);
      const auto size = static_cast<size_t>(high << 8 | low);
      if (size > kMaxQuestionBytes) return self->end();
      self->buffer_.resize(size);
      asio::async_read(self->socket_, asio::buffer(self->buffer_), [self](error_code failed, size_t) {
        if (failed) return self->end();
        self->answers_.ask(std::exchange(self->buffer_, {}), self->origin_, /*by_udp=*/false,
                           [self](std::string bytes) {
                             asio::post(self->socket_.get_executor(),
                                        [self, bytes = std::move(bytes)]() mutable { self->write(std::move(bytes)); });
                           });
      });
    });
  }

 private:
  void write(std::string bytes) {
    buffer_ = {static_cast<char>(bytes.size() >> 8), static_cast<char>(bytes.size())};
    buffer_ += bytes;
    ticket_.wrote(buffer_.size());
    asio::async_write(socket_, asio::buffer(buffer_),
                      [self = shared_from_this()](error_code error, size_t) { error ? self->end() : self->read(); });
  }
  void end() { timer_.cancel(); }

  tcp::socket socket_;
  SocketGuard::Ticket ticket_;  // ends before the socket
  const Origin origin_;
  asio::steady_timer timer_;
  Answers& answers_;
  std::string buffer_;
};

class TcpListener : public std::enable_shared_from_this<TcpListener> {
 public:
  TcpListener(asio::io_context& context, Answers& answers) : acceptor_(context), pause_(context), answers_(answers) {}

  void listen(const tcp::endpoint& address, bool v6_only) {
    acceptor_.open(address.protocol());
    if (v6_only) acceptor_.set_option(asio::ip::v6_only(true));
    acceptor_.set_option(tcp::acceptor::reuse_address(true));
    acceptor_.bind(address);
    acceptor_.listen();
  }

  void accept() {
    acceptor_.async_accept([self = shared_from_this()](error_code error, tcp::socket socket) {
      if (error == asio::error::operation_aborted) return;
      if (error) return self->accept_later();
      self->admit(std::move(socket));
      self->accept();
    });
  }

 private:
  struct Admitted {
    Origin origin;
    std::weak_ptr<TcpConnection> connection;
  };

  // Without a free file, each attempt fails at once. Asio itself passes over connections that were aborted.
  void accept_later() {
    pause_.expires_after(kAcceptPause);
    pause_.async_wait([self = shared_from_this()](error_code cancelled) {
      if (!cancelled) self->accept();
    });
  }

  void admit(tcp::socket socket) {
    error_code error;
    const tcp::endpoint client = socket.remote_endpoint(error);
    if (error) return;
    // Also for one that is refused: the kernel may keep it after the close.
    SocketGuard::Ticket ticket(SocketGuard::global(), socket.native_handle(), *IpAddress::of(*client.data()));
    const Origin origin = origin_of(*client.data());
    std::erase_if(admitted_, [](const Admitted& one) { return one.connection.expired(); });
    if (admitted_.size() >= kMaxConnections && !make_room_for(origin)) return;
    const auto connection = std::make_shared<TcpConnection>(std::move(socket), std::move(ticket), origin, answers_);
    admitted_.push_back({origin, connection});
    connection->read();
  }

  // The host with most connections gives up its oldest; among equals, the oldest of all goes. False: the newcomer's own
  // host has most.
  bool make_room_for(const Origin& newcomer) {
    ByOrigin<std::vector<Admitted>::iterator> by_origin;
    for (auto at = admitted_.begin(); at != admitted_.end(); ++at) by_origin.add(at->origin, at);
    const auto* const most = by_origin.busier_than(newcomer);
    if (most == nullptr && by_origin.of(newcomer) != nullptr) return false;
    const auto goes = most != nullptr ? most->front() : admitted_.begin();
    if (const auto connection = goes->connection.lock()) connection->close();
    admitted_.erase(goes);
    return true;
  }

  tcp::acceptor acceptor_;
  asio::steady_timer pause_;
  Answers& answers_;
  std::vector<Admitted> admitted_;  // the oldest first
};

}  // namespace

struct DnsServer::Parts {
  asio::io_context context{1};
  std::optional<Answers> answers;
  uint16_t port = 0;
  std::thread thread;
};

DnsServer::DnsServer(std::unique_ptr<Parts> parts) : parts_(std::move(parts)) {}

DnsServer::~DnsServer() {
  parts_->context.stop();
  if (parts_->thread.joinable()) parts_->thread.join();
}

uint16_t DnsServer::port() const { return parts_->port; }

Result<std::unique_ptr<DnsServer>> DnsServer::start(server::Member& member, const Options& options) {
  auto parts = std::make_unique<Parts>();
  parts->answers.emplace(parts->context, member, options.zones);
  for (const std::string& text : options.listen) {
    const auto url = parse_url("http://" + text);
    if (!url.ok()) return invalid_argument("\"" + text + "\" is not ADDRESS:PORT");
    try {
      const auto address = asio::ip::make_address(url->host);
      const bool v6_only = address.is_v6() && address.is_unspecified() && has_ipv4_on(url->port, options.listen);
      const auto udp_listener = std::make_shared<UdpListener>(parts->context, *parts->answers);
      udp_listener->listen({address, url->port}, v6_only);
      const auto tcp_listener = std::make_shared<TcpListener>(parts->context, *parts->answers);
      tcp_listener->listen({address, udp_listener->port()}, v6_only);
      if (parts->port == 0) parts->port = udp_listener->port();
      udp_listener->receive();
      tcp_listener->accept();
    } catch (const boost::system::system_error& error) {
      return Status(Code::kUnavailable, "can't answer DNS on " + text + ": " + error.code().message());
    }
  }
  parts->thread = std::thread([&context = parts->context] {
    name_this_thread("kvd-dns");
    context.run();
  });
  return std::unique_ptr<DnsServer>(new DnsServer(std::move(parts)));
}

}  // namespace kv::api::dns
