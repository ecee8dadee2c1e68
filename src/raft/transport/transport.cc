#include "raft/transport/transport.h"

#include <sys/random.h>

#include <algorithm>
#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/post.hpp>
#include <chrono>
#include <limits>
#include <list>
#include <map>
#include <mutex>
#include <set>
#include <thread>
#include <tuple>
#include <utility>

#include "accept/acceptor.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "base/pace.h"
#include "base/random.h"
#include "base/system/file_limit.h"
#include "base/system/thread.h"
#include "raft/transport/transport_inbound.h"
#include "raft/transport/transport_link.h"
#include "raft/transport/transport_lookup.h"
#include "raft/transport/transport_moves.h"
#include "raft/transport/transport_strangers.h"
#include "raft/transport/transport_wire.h"

namespace kv::raft {
namespace asio = boost::asio;
using boost::system::error_code;

namespace {

// Limits for members that we know only by their hello, and for removed members that we remember (kMaxRemoved).
constexpr size_t kMaxLearned = 64;
constexpr size_t kMaxOutsiders = 8;  // the same, while all members are listed
// How much of incomplete frames they may hold together, as a multiple of the longest frame. A buffer may be twice as
// long as its frame, and only the leader sends long ones.
constexpr size_t kLearnedFrames = 4;
constexpr size_t kMaxRemoved = 4096;
constexpr size_t kMaxWaiting = 256;  // connections that wait for their handshake
// A TLS handshake costs the thread that carries the heartbeats up to 0.7 ms, and any host can ask
// for one. Members need few.
constexpr auto kHandshakeInterval = std::chrono::milliseconds(5);
constexpr int kHandshakesAtOnce = 100;
// A member waits in the line of handshakes two or three times, and both sides may give up after a second.
constexpr size_t kManyHostsInHandshake = 3;
constexpr auto kLongestHalt = std::chrono::milliseconds(500);  // about four of the most costly steps

uint64_t draw() {
  uint64_t value = 0;
  KV_CHECK(getrandom(&value, sizeof value, 0) == sizeof value, "no random bytes");
  return value;
}

// One I/O thread owns all sockets, links and connections; the public calls pass their work to it. `mutex_` guards the
// map of links, which senders read.
class AsioTransport final : public Transport, public Inbound::Host {
 public:
  AsioTransport(const Options& options, OnMessages on_messages, OnUnreachable on_unreachable,
                OnStreamLost on_stream_lost, Payloads payloads)
      : options_(options),
        on_messages_(std::move(on_messages)),
        on_unreachable_(std::move(on_unreachable)),
        on_stream_lost_(std::move(on_stream_lost)),
        payloads_(std::move(payloads)),
        random_(draw()),
        tick_timer_(io_),
        lookup_(io_),
        context_{io_,     options_,        draw(),          join_urls(options_.advertise_urls),
                 lookup_, on_unreachable_, on_stream_lost_, payloads_,
                 random_},
        removed_(options_.removed.begin(), options_.removed.end()),
        origins_(options_.origins) {
    context_.incarnations = options_.incarnations;
    for (const NodeId id : removed_) {
      origins_.erase(id);
      if (id != options_.id) context_.incarnations.members.erase(id);
    }
  }

  ~AsioTransport() override {
    KV_CHECK(std::this_thread::get_id() != thread_.get_id(), "a transport can't be destroyed by its own callback");
    asio::post(io_, [this] { stop(); });
    if (thread_.joinable()) thread_.join();
  }

  Status listen() {
    for (const std::string& url : options_.listen_urls) {
      const auto place = parse_peer_url(url);
      if (!place.ok()) return place.status();
      if (place->secure && !options_.tls) {
        return {Code::kInvalidArgument, "peer URL \"" + url + "\": https needs a peer certificate and its key"};
      }
      if (!place->secure && options_.tls) {
        log_warning("serving peers without TLS: the URL is http although a peer certificate is configured",
                    {{"url", url}});
      }
      const auto endpoints = NameLookup::resolve(*place);
      if (endpoints.empty()) return {Code::kInvalidArgument, "peer URL \"" + url + "\": unknown host"};
      Acceptor::Options waiting{
          .max_waiting = kMaxWaiting,
          .max_files = files_for_waiting() / options_.listen_urls.size(),
          .reuse_port = options_.reuse_port,
          .pace = Pace(kHandshakeInterval, kHandshakesAtOnce),
          .is_known = [this](const Origin& origin) { return is_members(origin); },
          .hosts_in_handshake =
              [this](HostClass hosts) { return strangers_.hosts_in_line(hosts == HostClass::kKnown); },
          .many_hosts = kManyHostsInHandshake,
          .longest_halt = kLongestHalt};
      Acceptor& acceptor = acceptors_.emplace_back(
          io_, std::move(waiting),
          [this, secure = place->secure](Accepted accepted) { return take_in(std::move(accepted), secure); });
      if (const error_code error = acceptor.listen(endpoints.front()))
        return {Code::kUnavailable, "can't listen for peers on " + url + ": " + error.message()};
      bound_ports_.push_back(acceptor.port());
    }
    return {};
  }

  void run() override {
    for (Acceptor& acceptor : acceptors_) acceptor.start();
    find_expected_hosts();
    schedule_tick();
    thread_ = std::thread([this] {
      name_this_thread("kvd-peers");
      io_.run();
    });
  }

  void add_peer(const PeerAddress& peer) override {
    if (!peer.id) return;
    if (peer.id == options_.id) return advertise(peer.urls);
    std::vector<HostPort> addresses;
    for (const std::string& url : peer.urls) {
      const auto place = parse_peer_url(url);
      if (place.ok()) {
        addresses.push_back(*place);
      } else {
        log_error("ignoring an invalid peer URL",
                  {{"name", peer.name}, {"peer", hex_id(peer.id.value())}, {"error", place.status().text()}});
      }
    }
    asio::post(io_, [this, link = find_or_make(peer.id, /*is_listed=*/true), name = peer.name,
                     addresses = std::move(addresses)]() mutable {
      if (stopped_) return;
      removed_.erase(link->id());
      const bool was_learned = std::exchange(link->learned, false);
      link->name = std::move(name);
      link->set_addresses(std::move(addresses));
      if (const auto stream = streams_.find(link->id()); stream != streams_.end())
        set_origin(link->id(), stream->second->origin());
      if (was_learned) link->tell_incarnations();
      compare_all_incarnations();
    });
  }

  void set_member_urls(MemberUrls list) override {
    asio::post(io_, [this, list = std::move(list)]() mutable {
      if (stopped_) return;
      context_.member_urls = std::move(list);
      follow_newest_member_urls();
      for (const auto& link : all_links()) link->tell_member_urls();
    });
  }

  void remove_peer(NodeId id) override {
    std::shared_ptr<PeerLink> link;
    {
      const std::lock_guard lock(mutex_);
      if (const auto found = links_.find(id); found != links_.end()) {
        link = std::move(found->second);
        links_.erase(found);
      }
    }
    asio::post(io_, [this, id, link] {
      if (stopped_) return;
      if (link) link->close();
      forget_unless_listed(id);  // its hello may have been accepted meanwhile
      if (payloads_.broken) payloads_.broken(id);
      set_origin(id, std::nullopt);
      context_.dialled.erase(id);
      if (removed_.size() >= kMaxRemoved) removed_.erase(removed_.begin());
      removed_.insert(id);
      if (const auto stream = streams_.find(id); stream != streams_.end()) {
        stream->second->close();
        streams_.erase(stream);
      }
      if (id != options_.id && context_.incarnations.members.erase(id) > 0) incarnations_changed();
    });
  }

  void follow(NodeId leader, Term term) override {
    asio::post(io_, [this, leader, term] {
      if (stopped_) return;
      leader_ = leader;
      const bool was_settled = std::exchange(context_.is_settled, true);
      if (leader == options_.id && context_.incarnations.add_terms({{term, draw()}})) return incarnations_changed();
      compare_all_incarnations();
      if (!was_settled) tell_all_incarnations();
    });
  }

  void send(std::vector<Message> messages) override {
    std::vector<std::shared_ptr<PeerLink>> to_write;
    {
      const std::lock_guard lock(mutex_);
      for (Message& message : messages) {
        if (const auto found = links_.find(message.to); found != links_.end()) {
          if (found->second->push(std::move(message))) to_write.push_back(found->second);
        }
      }
    }
    bool flush = false;
    for (const auto& link : to_write) flush |= !link->write_at_once();
    // One post covers everything that is sent before the I/O thread runs it.
    if (flush && !flush_posted_.exchange(true)) asio::post(io_, [this] { flush_links(); });
  }

  bool send_payload(NodeId to, std::string payload) override {
    PeerLink::Queued queued;
    {
      const std::lock_guard lock(mutex_);
      const auto found = links_.find(to);
      if (found == links_.end()) return false;
      queued = found->second->push_payload(std::move(payload));
    }
    if (queued == PeerLink::Queued::kFlush && !flush_posted_.exchange(true)) asio::post(io_, [this] { flush_links(); });
    return queued != PeerLink::Queued::kRefused;
  }

  Forwards forwards_to(NodeId peer) const override {
    const std::lock_guard lock(mutex_);
    const auto found = links_.find(peer);
    if (found == links_.end() || found->second->protocol() == 0) return Forwards::kLost;
    return found->second->protocol() < kForwardInTermProtocol ? Forwards::kInAnyTerm : Forwards::kInTheirTerm;
  }

  std::vector<PeerStats> stats() const override {
    std::vector<PeerStats> all;
    const std::lock_guard lock(mutex_);
    for (const auto& [id, link] : links_) all.push_back(link->stats());
    return all;
  }

  PeerOrigins origins() const override {
    const std::lock_guard lock(mutex_);
    return origins_;
  }

  std::vector<uint16_t> bound_ports() const override { return bound_ports_; }

 private:
  std::shared_ptr<PeerLink> find_or_make(NodeId id, bool is_listed = false) {
    const std::lock_guard lock(mutex_);
    auto& link = links_[id];
    if (!link) link = std::make_shared<PeerLink>(context_, id);
    link->is_listed = link->is_listed || is_listed;
    return link;
  }

  std::vector<std::shared_ptr<PeerLink>> all_links() const {
    std::vector<std::shared_ptr<PeerLink>> all;
    const std::lock_guard lock(mutex_);
    for (const auto& [id, link] : links_) all.push_back(link);
    return all;
  }

  void flush_links() {
    flush_posted_.store(false);
    if (stopped_) return;
    for (const auto& link : all_links()) link->flush();
  }

  // Closes everything, so that run() ends when the cancelled operations have finished.
  void stop() {
    stopped_ = true;
    work_.reset();
    tick_timer_.cancel();
    for (Acceptor& acceptor : acceptors_) acceptor.close();
    strangers_.close();
    for (const auto& [id, stream] : streams_) stream->close();
    for (const auto& link : all_links()) link->close();
    streams_.clear();
  }

  // ---- incoming connections ----

  // See Acceptor::Admit.
  bool take_in(Accepted accepted, bool secure) {
    const Origin origin = accepted.origin();
    GuardedSocket guarded = std::move(accepted).move_to(io_);
    if (!guarded.socket.is_open()) return false;
    strangers_.add(
        std::make_shared<Inbound>(*this, std::move(guarded), origin, now_ms(), secure ? options_.tls.get() : nullptr));
    return secure;
  }

  // A flood may keep a member from saying hello, so the addresses of its URLs count too.
  bool is_members(const Origin& origin) const {
    const auto has_come_from_there = [&origin](const auto& member) { return member.second == origin; };
    const auto listens_there = [&origin](const auto& member) { return std::ranges::count(member.second, origin) > 0; };
    return std::ranges::any_of(origins_, has_come_from_there) || std::ranges::any_of(context_.dialled, listens_there) ||
           std::ranges::count(expected_hosts_, origin) > 0;
  }

  // A member that joins dials no peer before its leader has connected.
  void find_expected_hosts() {
    for (const std::string& url : options_.expected_urls) {
      const auto place = parse_peer_url(url);
      if (!place.ok()) continue;
      lookup_.start(*place, [this](const NameLookup::Endpoints& found) {
        for (const auto& endpoint : found) expected_hosts_.push_back(origin_of(*endpoint.data()));
      });
    }
  }

  void set_origin(NodeId id, std::optional<Origin> origin) {
    const std::lock_guard lock(mutex_);
    origins_.erase(id);
    if (origin) origins_.emplace(id, *origin);
  }

  const Options& inbound_options() const override { return options_; }

  void line_up(Inbound& connection) override { strangers_.line_up(connection); }

  // A certificate for client use only is a user's, unless it names a member's host.
  bool may_be_member(const Inbound& connection) const override {
    if (connection.may_be_server() || !options_.check_dialler_names) return true;
    if (connection.is_good_for(hosts_in(options_.expected_urls))) return true;
    const auto links = all_links();
    return std::any_of(links.begin(), links.end(),
                       [&](const auto& link) { return connection.is_good_for(listed_hosts(link->id())); });
  }

  // A refused peer dials again several times a second, until its settings are corrected.
  std::optional<uint64_t> may_log_refusal(const Hello& hello, Welcome why) override {
    constexpr int64_t kRepeatMs = 60'000;
    const int64_t now = now_ms();
    std::erase_if(logged_refusals_, [&](const auto& logged) { return now - logged.second >= kRepeatMs; });
    const std::tuple refusal(hello.cluster_id, hello.sender, why);
    if (logged_refusals_.contains(refusal) || !refusal_log_.next(now)) {
      ++unlogged_refusals_;
      return std::nullopt;
    }
    logged_refusals_.emplace(refusal, now);
    return std::exchange(unlogged_refusals_, 0);
  }

  Welcome admit(Inbound& connection, const Hello& hello) override {
    const bool is_of_this_cluster = hello.cluster_id == options_.cluster_id;
    const bool is_for_earlier_member =
        !hello.is_new &&
        (hello.receiver == options_.id ? !is_of_this_cluster : has_dialled_one_of(hello, options_.advertise_urls));
    if (options_.on_greeted && (is_of_this_cluster || is_for_earlier_member) && hello.sender &&
        hello.sender != options_.id && may_speak_as(connection, hello))
      options_.on_greeted({hello.sender, is_of_this_cluster, is_for_earlier_member});
    if (!is_of_this_cluster) return Welcome::kWrongCluster;
    if (hello.receiver != options_.id) return Welcome::kWrongReceiver;
    if (hello.sender == options_.id || !hello.sender) return Welcome::kDuplicateSender;
    if (removed_.contains(hello.sender)) return Welcome::kRemovedSender;
    if (!may_speak_as(connection, hello)) return Welcome::kWrongCertificate;
    if (const auto old = streams_.find(hello.sender); old != streams_.end()) {
      // The same process reconnects: its old stream is dead, whatever our kernel thinks. Another process is a restart,
      // unless the old one is still sending: then two processes claim the same id, and the first one keeps it.
      const bool alive = now_ms() - old->second->last_read_ms() < options_.idle_timeout_ms / 2;
      if (old->second->instance() != hello.instance && alive) return Welcome::kDuplicateSender;
      if (const auto suppressed = log_limit_of(hello.sender).next())
        log_info("a peer reconnected, closing its old connection", {{"name", name_of(hello.sender)},
                                                                    {"peer", hex_id(hello.sender.value())},
                                                                    {"address", connection.address()},
                                                                    {"suppressed", *suppressed}});
      old->second->close();
      streams_.erase(old);
    }
    // Also without an old stream: the peer has dropped its answers while it had none.
    if (payloads_.broken) payloads_.broken(hello.sender);
    if (!knows(hello.sender) && !learn(hello, connection)) return Welcome::kTooMany;
    const auto hosts = listed_hosts(hello.sender);
    connection.is_vouched_for = options_.check_dialler_names && !hosts.empty() && !connection.is_good_for(hosts);
    streams_.emplace(hello.sender, connection.shared_from_this());
    strangers_.remove(connection);
    if (!is_learned(hello.sender)) set_origin(hello.sender, connection.origin());
    const auto link = find_or_make(hello.sender);
    link->set_told({}, {});
    if (options_.on_window) options_.on_window(hello.sender, hello.window_bytes);
    link->dial_now();
    return Welcome::kAccepted;
  }

  bool may_speak_as(const Inbound& connection, const Hello& hello) const {
    if (!options_.check_dialler_names) return true;
    if (const auto hosts = listed_hosts(hello.sender); !hosts.empty())
      return connection.is_good_for(hosts) || is_good_for_newest_hosts(connection, hello.sender);
    // The sender chooses the URLs in its hello, so they alone don't tell a member from a user with a host name.
    return may_be_member(connection) && connection.is_good_for(hosts_in(split_urls(hello.urls)));
  }

  // The hosts of a member's peer URLs in the member list. Empty: it is not in the list.
  std::vector<std::string> listed_hosts(NodeId id) const {
    const std::lock_guard lock(mutex_);
    const auto found = links_.find(id);
    if (found == links_.end() || found->second->learned) return {};
    return hosts_of(found->second->listed_addresses());
  }

  bool is_good_for_newest_hosts(const Inbound& connection, NodeId id) const {
    const std::lock_guard lock(mutex_);
    const auto found = links_.find(id);
    return found != links_.end() && connection.is_good_for(hosts_of(found->second->addresses()));
  }

  void advertise(std::vector<std::string> urls) {
    std::erase_if(urls, [](const std::string& url) { return !parse_peer_url(url).ok(); });
    for (const std::string& url : options_.advertise_urls)
      if (std::ranges::find(urls, url) == urls.end()) urls.push_back(url);
    if (std::string joined = join_urls(urls); joined.size() <= kMaxHelloUrlsBytes)
      asio::post(io_, [this, joined = std::move(joined)] { context_.hello_urls = joined; });
  }

  LogLimit& log_limit_of(NodeId id) { return is_learned(id) ? learned_log_ : member_log_; }

  bool knows(NodeId id) const {
    const std::lock_guard lock(mutex_);
    return links_.contains(id);
  }

  // A member that this one does not know yet: accepted, and answered at the URLs in its hello.
  bool learn(const Hello& hello, const Inbound& connection) {
    size_t learned = 0;
    for (const auto& link : all_links()) learned += link->learned ? 1 : 0;
    if (learned >= (lists_all_members() ? kMaxOutsiders : kMaxLearned)) return false;
    if (const auto suppressed = learned_log_.next())
      log_info("a member that is not in the member list yet has connected",
               {{"peer", hex_id(hello.sender.value())}, {"urls", hello.urls}, {"suppressed", *suppressed}});
    const auto link = find_or_make(hello.sender);
    link->learned = true;
    std::vector<HostPort> places = parse_peer_urls(split_urls(hello.urls));
    std::erase_if(places, [&](const HostPort& place) { return !connection.may_name(place); });
    link->set_addresses(std::move(places));
    return true;
  }

  void follow_newest_member_urls() {
    InboundStreams listed = streams_;
    std::erase_if(listed, [this](const auto& stream) { return is_learned(stream.first); });
    for (const auto& link : all_links()) follow_newest_list(*link, context_.member_urls, listed);
    for (const auto& [id, stream] : listed) {
      if (!stream->is_vouched_for) continue;
      stream->is_vouched_for = !stream->is_good_for(listed_hosts(id));
      if (stream->is_vouched_for && !is_good_for_newest_hosts(*stream, id))
        stream->fail("no member list has its host any more");
    }
  }

  std::string name_of(NodeId id) const {
    const std::lock_guard lock(mutex_);
    const auto found = links_.find(id);
    return found != links_.end() ? found->second->name : "";
  }

  bool is_learned(NodeId id) const {
    const std::lock_guard lock(mutex_);
    const auto found = links_.find(id);
    return found != links_.end() && found->second->learned;
  }

  bool lists_all_members() const { return options_.lists_all_members && options_.lists_all_members(); }

  bool is_outsider(const Inbound& connection) const override {
    return lists_all_members() && is_learned(connection.peer());
  }

  // Without TLS any host that reaches the port can send a member's hello. The connection that
  // holds most is closed first.
  bool may_keep(Inbound& connection, size_t bytes) override {
    if (!is_learned(connection.peer())) return true;
    if (lists_all_members()) return false;
    for (;;) {
      size_t total = bytes;
      std::shared_ptr<Inbound> largest;
      for (const auto& [id, stream] : streams_) {
        if (stream.get() == &connection || !is_learned(id)) continue;
        total += stream->kept_bytes();
        if (largest == nullptr || stream->kept_bytes() > largest->kept_bytes()) largest = stream;
      }
      if (total <= kLearnedFrames * options_.max_frame_bytes) return true;
      if (largest == nullptr || largest->kept_bytes() < bytes) return false;
      largest->fail("messages of unknown members use too much memory");
    }
  }

  void deliver(Inbound& connection, std::vector<Message>&& messages, uint64_t bytes) override {
    const auto appends = std::count_if(messages.begin(), messages.end(), [](const Message& message) {
      return std::holds_alternative<AppendRequest>(message.body);
    });
    {
      const std::lock_guard lock(mutex_);
      if (const auto found = links_.find(connection.peer()); found != links_.end())
        found->second->add_received(bytes, static_cast<uint64_t>(appends));
    }
    if (!messages.empty()) on_messages_(std::move(messages));
  }

  bool deliver_payload(Inbound& connection, std::string_view payload) override {
    return payloads_.received && payloads_.received(connection.peer(), payload);
  }

  void closed(Inbound& connection, bool stranger, std::string_view why) override {
    const auto self = connection.shared_from_this();
    if (stranger) {
      strangers_.remove(connection);
      if (why.empty()) return;
      if (const auto suppressed = stranger_log_.next())
        log_warning("closed a connection to the peer port",
                    {{"address", connection.address()}, {"reason", why}, {"suppressed", *suppressed}});
      return;
    }
    if (const auto suppressed = log_limit_of(connection.peer()).next())
      log_info("the connection from a peer has ended", {{"name", name_of(connection.peer())},
                                                        {"peer", hex_id(connection.peer().value())},
                                                        {"address", connection.address()},
                                                        {"reason", why},
                                                        {"suppressed", *suppressed}});
    const auto stream = streams_.find(connection.peer());
    if (stream == streams_.end() || stream->second != self) return;
    streams_.erase(stream);
    if (payloads_.broken) payloads_.broken(connection.peer());
    {
      const std::lock_guard lock(mutex_);
      const auto link = links_.find(connection.peer());
      if (link == links_.end()) return;
      link->second->set_told({}, {});
      if (why != "closed") link->second->add_failed_receive();
    }
    forget_unless_listed(connection.peer());
  }

  void forget_unless_listed(NodeId id) {
    std::shared_ptr<PeerLink> forgotten;
    {
      const std::lock_guard lock(mutex_);
      const auto link = links_.find(id);
      if (link == links_.end() || link->second->is_listed) return;
      forgotten = std::move(link->second);
      links_.erase(link);
    }
    forgotten->close();
  }

  // ---- incarnations ----

  void was_told(Inbound& connection, bool is_first) override {
    // The peer has dropped its answers until now: the answer to its hello may have been late.
    if (is_first && payloads_.broken) payloads_.broken(connection.peer());
    if (compare_incarnations(connection)) incarnations_changed();
  }

  // Also keeps what the peer knows about listed members, and what the leader knows about terms. True: some of that was
  // new.
  bool compare_incarnations(Inbound& connection) {
    const ToldIncarnations& told = connection.told();
    Incarnations& known = context_.incarnations;
    const Conflict conflict = first_conflict(known, told.known);
    find_or_make(connection.peer())->set_told(told, conflict);
    if (std::exchange(connection.conflict, conflict) != conflict && payloads_.broken)
      payloads_.broken(connection.peer());
    if (conflict.member && is_learned(connection.peer()) && options_.on_greeted)
      options_.on_greeted({.by = connection.peer(), .is_of_this_cluster = true, .is_for_earlier_member = true});
    if (connection.conflict || !told.may_keep || !context_.is_settled || is_learned(connection.peer())) return false;
    bool changed = connection.peer() == leader_ && known.add_terms(told.known.terms);
    for (const auto& [member, incarnation] : told.known.members)
      if (knows(member) && !is_learned(member)) changed |= known.members.emplace(member, incarnation).second;
    return changed;
  }

  void compare_all_incarnations() {
    bool changed = false;
    for (const auto& [id, stream] : streams_) changed |= compare_incarnations(*stream);
    if (changed) incarnations_changed();
  }

  void incarnations_changed() {
    if (options_.on_incarnations) options_.on_incarnations(context_.incarnations);
    compare_all_incarnations();
    tell_all_incarnations();
  }

  void tell_all_incarnations() {
    for (const auto& link : all_links()) link->tell_incarnations();
  }

  void log_conflicts(int64_t now) {
    constexpr int64_t kRepeatMs = 60'000;
    if (now < next_conflict_log_ms_) return;
    for (const auto& [id, stream] : streams_) {
      if (!stream->conflict) continue;
      next_conflict_log_ms_ = now + kRepeatMs;
      stream->log_conflict(name_of(id));
    }
  }

  // ---- time ----

  static int64_t now_ms() { return Clock::system().monotonic_ms(); }

  void schedule_tick() {
    const int64_t shortest = std::min({options_.hello_timeout_ms, options_.idle_timeout_ms, int64_t{4000}});
    tick_timer_.expires_after(std::chrono::milliseconds(std::max<int64_t>(5, shortest / 4)));
    tick_timer_.async_wait([this](const error_code&) {
      if (stopped_) return;
      const int64_t now = now_ms();
      strangers_.fail_accepted_until(now - options_.hello_timeout_ms);
      // fail() takes the connection out of the map.
      for (const auto& [id, stream] : std::map(streams_)) {
        if (now - stream->last_read_ms() >= options_.idle_timeout_ms) stream->fail("no data for too long");
      }
      follow_newest_member_urls();
      for (const auto& link : all_links()) link->tick(now);
      log_conflicts(now);
      schedule_tick();
    });
  }

  const Options options_;
  OnMessages on_messages_;
  OnUnreachable on_unreachable_;
  OnStreamLost on_stream_lost_;
  Payloads payloads_;

  asio::io_context io_{1};
  asio::executor_work_guard<asio::io_context::executor_type> work_{io_.get_executor()};
  std::thread thread_;
  std::atomic<bool> flush_posted_{false};
  std::vector<uint16_t> bound_ports_;  // constant once started

  // Owned by the thread.
  bool stopped_ = false;
  Random random_;
  asio::steady_timer tick_timer_;
  std::list<Acceptor> acceptors_;
  NameLookup lookup_;
  PeerLink::Context context_;
  Strangers strangers_{io_, std::min(options_.max_strangers, files_for_waiting()),
                       [this](const Origin& origin) { return is_members(origin); }};
  InboundStreams streams_;  // the one stream of each peer
  std::vector<Origin> expected_hosts_;
  std::set<NodeId> removed_;
  NodeId leader_;  // the last one
  LogLimit stranger_log_;
  LogLimit learned_log_;
  LogLimit member_log_;
  LogLimit refusal_log_;
  // When each was logged, by cluster, sender and reason. `refusal_log_` bounds their number.
  std::map<std::tuple<uint64_t, NodeId, Welcome>, int64_t> logged_refusals_;
  uint64_t unlogged_refusals_ = 0;
  int64_t next_conflict_log_ms_ = 0;

  mutable std::mutex mutex_;  // guards the next two
  std::map<NodeId, std::shared_ptr<PeerLink>> links_;
  PeerOrigins origins_;  // only the thread changes it, and reads it without the lock
};

Status check(const Transport::Options& options) {
  if (!options.id) return {Code::kInvalidArgument, "a member needs an id other than 0"};
  if (options.max_frame_bytes < 1024 || options.max_frame_bytes > (size_t{1} << 30)) {
    return {Code::kInvalidArgument, "max_frame_bytes must be between 1 KiB and 1 GiB"};
  }
  if (options.hello_timeout_ms <= 0 || options.idle_timeout_ms <= 0) {
    return {Code::kInvalidArgument, "timeouts must be above 0"};
  }
  if (join_urls(options.advertise_urls).size() > kMaxHelloUrlsBytes) {
    return {Code::kInvalidArgument, "the advertised peer URLs are too long"};
  }
  for (const std::string& url : options.advertise_urls) {
    if (const auto place = parse_peer_url(url); !place.ok()) return place.status();
  }
  return {};
}

}  // namespace

Result<std::unique_ptr<Transport>> Transport::prepare(const Options& options, OnMessages on_messages,
                                                      OnUnreachable on_unreachable, OnStreamLost on_stream_lost,
                                                      Payloads payloads) {
  KV_RETURN_IF_ERROR(check(options));
  auto transport = std::make_unique<AsioTransport>(options, std::move(on_messages), std::move(on_unreachable),
                                                   std::move(on_stream_lost), std::move(payloads));
  KV_RETURN_IF_ERROR(transport->listen());
  return std::unique_ptr<Transport>(std::move(transport));
}

Result<std::unique_ptr<Transport>> Transport::start(const Options& options, OnMessages on_messages,
                                                    OnUnreachable on_unreachable, OnStreamLost on_stream_lost,
                                                    Payloads payloads) {
  auto transport = prepare(options, std::move(on_messages), std::move(on_unreachable), std::move(on_stream_lost),
                           std::move(payloads));
  if (transport.ok()) (*transport)->run();
  return transport;
}

}  // namespace kv::raft
