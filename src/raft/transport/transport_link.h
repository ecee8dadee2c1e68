// The stream this member dials to one peer: its queue, the dialling with back-off, the hello, writing, pings.
// Internal to the transport.
#pragma once

#include <array>
#include <atomic>
#include <boost/asio/buffer.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/steady_timer.hpp>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "accept/origin.h"
#include "base/random.h"
#include "raft/transport/codec.h"
#include "raft/transport/transport.h"
#include "raft/transport/transport_lookup.h"
#include "raft/transport/transport_socket.h"
#include "raft/transport/transport_wire.h"

namespace kv {
class Histogram;
}

namespace kv::raft {

class PeerLink : public std::enable_shared_from_this<PeerLink> {
 public:
  // Everything that the links of one transport share; outlives them. Owned by the transport's thread.
  struct Context {
    boost::asio::io_context& io;
    const Transport::Options& options;
    uint64_t instance;
    std::string hello_urls;
    NameLookup& lookup;
    Transport::OnUnreachable& on_unreachable;
    Transport::OnStreamLost& on_stream_lost;  // may be empty
    Transport::Payloads& payloads;            // both may be empty
    Random& random;
    std::map<NodeId, std::vector<Origin>> dialled{};  // the latest addresses of the listed members' URLs
    Incarnations incarnations{};
    MemberUrls member_urls{};
    bool is_settled = false;  // Transport::follow() was called
  };

  PeerLink(Context& context, NodeId id);

  // Any thread. Queues or drops; true when the transport's thread should flush().
  bool push(Message&& message);
  // Any thread. Writes a few short messages that wait on an idle stream without TLS, which saves waking the transport's
  // thread. Never blocks. False: that thread must still flush().
  bool write_at_once();
  enum class Queued : uint8_t { kRefused, kYes, kFlush };
  Queued push_payload(std::string&& payload);
  void add_received(uint64_t bytes, uint64_t appends) {
    received_bytes_.fetch_add(bytes, std::memory_order_relaxed);
    received_appends_.fetch_add(appends, std::memory_order_relaxed);
  }
  void add_failed_receive() { failed_receives_.fetch_add(1, std::memory_order_relaxed); }
  PeerStats stats() const;
  uint16_t protocol() const { return protocol_.load(std::memory_order_relaxed); }  // of the stream; 0: there is none
  NodeId id() const { return id_; }

  // The transport's thread only.
  void set_addresses(std::vector<HostPort> addresses);  // dials if it has not yet; otherwise the next dial uses them
  // Those of a peer's newer member list, which replace the others. Empty: there is no such list.
  void set_newer_addresses(std::vector<HostPort> addresses);
  const std::vector<HostPort>& listed_addresses() const { return addresses_; }
  const std::vector<HostPort>& addresses() const { return newer_addresses_.empty() ? addresses_ : newer_addresses_; }
  void dial_now();  // the peer is back: don't wait for the next attempt
  void flush();
  void tell_incarnations();  // those of the context, again
  void tell_member_urls();   // likewise
  void tick(int64_t now_ms);
  // The peer's stream to us has begun, has ended, or has told its incarnations.
  void set_told(const ToldIncarnations& told, const Conflict& conflict);
  void close();  // for good; no callback after it

  // The peer is known only from its own hello, and is forgotten when its stream to us ends.
  bool learned = false;
  // add_peer() has named it, so it is kept even before `learned` is cleared. Guarded by the transport's mutex.
  bool is_listed = false;
  std::string name;  // as in PeerAddress
  // Its stream to us has a conflict (Inbound::conflict), so it ignores ours too. Any thread may read it.
  std::atomic<bool> has_other_history{false};
  std::atomic<bool> has_history{false};  // this and the next: as in PeerStats
  std::atomic<bool> knows_this_log{false};

 private:
  using tcp = boost::asio::ip::tcp;
  enum class State : uint8_t { kIdle, kConnecting, kConnected, kWaiting, kClosed };

  void dial();
  void connect(const HostPort& place, NameLookup::Endpoints endpoints);
  void set_deadline();
  void say_hello();
  void read_reply(size_t have);
  void established(uint16_t protocol);
  void make_ping_due();
  int64_t pong_timeout_ms() const;
  bool works_only_inwards();
  void read_pongs();
  void on_pong_bytes();
  void observe_round_trip(double seconds);
  void write();
  void write_rest();
  void fail(std::string_view why);
  bool may_log() const;
  void tell_unreachable();
  void reset_stream();

  Context& context_;
  const NodeId id_;

  // Owned by the transport's thread.
  State state_ = State::kIdle;
  std::vector<HostPort> addresses_;
  std::vector<HostPort> newer_addresses_;
  std::optional<HostPort> dialled_newer_;  // the one of those that the last attempt went to
  size_t next_address_ = 0;
  std::string address_;      // dialled last, for the log
  uint64_t generation_ = 0;  // of the dialling attempt; handlers of an older one do nothing
  unsigned failures_ = 0;    // since the last established stream
  std::string last_failure_;
  PeerSocket socket_;
  std::map<std::string, size_t> timeouts_;  // of attempts, by address_
  boost::asio::steady_timer timer_;  // the attempt's deadline, or the wait for the next
  std::string hello_;
  char read_buffer_[256];
  size_t read_size_ = 0;
  uint64_t frames_sent_ = 0;  // guarded by mutex_ while idle_socket_ is set
  uint64_t frames_read_ = 0;
  bool writing_ = false;
  bool incarnations_due_ = false;
  bool member_urls_due_ = false;
  // One ping at a time: due, then on its way, then answered.
  bool ping_due_ = false;
  bool awaiting_pong_ = false;
  std::atomic<bool> silent_{false};   // any thread may read it
  uint64_t received_at_tick_ = 0;     // received_bytes_ at the last tick
  int64_t flowing_ms_ = 0;            // the last tick at which TCP did not retransmit
  Histogram* round_trips_ = nullptr;  // created with the first ping's answer
  int64_t last_ping_ms_ = 0;          // when the last ping became due
  int64_t last_progress_ms_ = 0;      // when the peer last accepted or sent a byte
  int64_t ping_sent_ms_ = 0;          // when the write with the last ping began
  uint64_t ping_position_ = 0;        // what sent_bytes_ is once the last ping is written
  uint64_t bytes_before_ping_ = 0;    // between it and the one before
  Gather gather_;                     // what is being written
  size_t gather_bytes_ = 0;           // its share of queued_bytes_
  size_t gather_payload_bytes_ = 0;   // ... and of payload_bytes_
  std::vector<Message> batch_;
  std::vector<std::string> payload_batch_;
  std::vector<Gather::Piece> pieces_;
  size_t piece_ = 0;  // the first piece that is not completely written
  // The kernel takes this many pieces in one writev.
  std::array<boost::asio::const_buffer, 64> iov_;

  mutable std::mutex mutex_;  // guards what follows
  int idle_socket_ = -1;      // of a plain stream that the transport's thread is not writing to
  std::string unsent_;        // what the kernel did not take from write_at_once()
  std::vector<Message> waiting_;
  size_t queued_bytes_ = 0;  // waiting and being written
  size_t queue_limit_;
  std::vector<std::string> waiting_payloads_;
  size_t payload_bytes_ = 0;  // waiting and being written
  bool accepting_ = true;     // false while the peer is away
  bool told_ = false;         // on_unreachable was called for the current failure
  bool lost_since_told_ = false;
  bool tell_ = false;  // flush() must call it
  uint64_t sent_appends_ = 0;
  RoundTrips measured_;

  std::atomic<uint16_t> protocol_{0};
  std::atomic<int64_t> unacknowledged_ms_{0};
  std::atomic<uint64_t> sent_bytes_{0};
  std::atomic<uint64_t> received_bytes_{0};
  std::atomic<uint64_t> received_appends_{0};
  std::atomic<uint64_t> dropped_{0};
  std::atomic<uint64_t> lost_streams_{0};
  std::atomic<uint64_t> failed_receives_{0};
  std::atomic<double> round_trip_seconds_{0};
};

}  // namespace kv::raft
