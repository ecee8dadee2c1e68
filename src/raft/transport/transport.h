// Raft messages between members over TCP, on Boost.Asio. One stream per direction and peer: this member dials
// every peer and sends on the stream it dialled; it receives on the streams that peers dialled.
//
// Raft needs no delivery guarantee, so the transport gives none: a message to a peer that is away, or whose queue is
// full, is dropped and counted, and the core is told (on_unreachable). What it does guarantee: what arrives is complete
// (length limit, checksum), comes from a member of this cluster that speaks our protocol version (hello; by certificate
// as well, with TLS), and is in the order in which it was sent per stream. Only payloads, heartbeats and their answers
// pass a backlog. Invalid bytes from a stranger close its connection and have no other effect.
// Frame format: docs/formats.md.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "accept/origin.h"
#include "base/status.h"
#include "raft/transport/incarnations.h"
#include "raft/transport/member_urls.h"
#include "raft/types.h"

namespace kv::tls {
class Context;
}

namespace kv::raft {

// The messages' bytes (docs/formats.md). decode: nullopt when they are not a valid message.
void encode(const Message& message, std::string& out);  // appends
std::optional<Message> decode_message(std::string_view bytes);

// The longest frame between members, and the longest log entry: it must fit into a frame with its message around it, or
// it could never be replicated.
inline constexpr size_t kMaxFrameBytes = 64 << 20;
inline constexpr size_t kMaxEntryBytes = kMaxFrameBytes - (64 << 10);

struct PeerAddress {
  NodeId id;
  std::vector<std::string> urls;  // "http://host:port", or https; tried in turn
  std::string name{};             // for the log; empty until the member has started once
};

// Of the pings on all successive streams to a peer.
struct RoundTrips {
  uint64_t count = 0;
  double sum_seconds = 0;
  double sum_of_squares = 0;
  double shortest_seconds = 0;
  double longest_seconds = 0;
};

struct PeerStats {
  NodeId id;
  bool connected = false;
  bool has_history = false;           // its open stream shows that this cluster has had a leader
  bool knows_this_log = false;        // its open stream has told this member's own incarnation
  bool has_other_history = false;     // see incarnations.h; it does not count as connected then
  bool silent = false;                // it is connected, but has not answered a ping for two seconds
  bool reads_state_format_2 = false;  // known only while it is connected
  int64_t unacknowledged_ms = 0;      // for this long its host has acknowledged nothing, though TCP keeps trying
  uint64_t sent_bytes = 0;
  uint64_t received_bytes = 0;
  uint64_t sent_appends = 0;  // AppendEntries
  uint64_t received_appends = 0;
  uint64_t dropped_messages = 0;
  uint64_t lost_streams = 0;      // that this member had dialled
  uint64_t failed_receives = 0;   // streams from the peer that it did not end on purpose: damage, silence, a reset
  double round_trip_seconds = 0;  // of the last ping on the stream; 0: none yet
  RoundTrips round_trips;
};

// The host from which each member last said hello. Behind NAT, or with several interfaces, it is not that of its URL.
using PeerOrigins = std::map<NodeId, Origin>;

// A hello that was meant for this member, or for one that it may have been before.
struct Greeting {
  NodeId by;
  bool is_of_this_cluster = false;
  bool is_for_earlier_member = false;  // the sender is not new, and knows other ids or incarnations in this place
};

class Transport {
 public:
  struct Options {
    uint64_t cluster_id = 0;
    NodeId id;
    std::vector<std::string> listen_urls;  // "http://0.0.0.0:2380", or https; port 0: any (see bound_ports)
    bool reuse_port = false;               // as in Acceptor::Options
    // For every https URL, ours and the peers'. A peer that we dial must have a certificate for the URL's host. When
    // dialling peers are asked for a certificate, it must be valid for a host of the sender's own URLs, unless it names
    // no host at all: one member's certificate does not let its holder speak as another member.
    std::shared_ptr<tls::Context> tls;
    bool check_dialler_names = true;  // --peer-skip-client-san-verification turns that last one off
    // A sender that add_peer() has not named needs a certificate that may be a server's, or one for the host of a peer
    // or of one of these URLs. They are for a member that joins: it learns of its peers only from its leader.
    // Their hosts also pass a flood of strangers.
    std::vector<std::string> expected_urls;
    // Sent to every peer in the hello, so that a peer that does not know this member yet (it lags behind the change
    // that added it) can answer. Empty: such a peer receives from this member but can't answer.
    std::vector<std::string> advertise_urls;
    size_t max_frame_bytes = kMaxFrameBytes;
    size_t max_queued_bytes = 64 << 20;  // per peer; beyond it messages are dropped
    // Payloads have their own queue per peer, and each payload has a size limit.
    size_t max_queued_payload_bytes = 16 << 20;
    size_t max_payload_bytes = 4 << 20;
    int64_t hello_timeout_ms = 5000;
    int64_t reconnect_min_ms = 50;  // doubles up to the maximum, with jitter; at a closed port only twice
    int64_t reconnect_max_ms = 2000;
    int64_t idle_timeout_ms = 10000;  // pings keep a healthy stream from idling
    size_t max_strangers = 64;        // without a hello yet; beyond it the host that has most loses its oldest one
    // Answers a stranger's `GET path` in HTTP/1.1 on the peer port with a complete response; then the connection is
    // closed. A member that has no id yet, or a person, can ask for the list of members this way. Must not block. Null:
    // such a stranger is refused.
    std::function<std::string(std::string_view path)> answer_http;
    bool answers_only_http = false;  // a member's hello is closed without an answer, so that member dials again
    // Whether add_peer() has named every member now, which only a lone member can know. Other senders may then only
    // tell their incarnations, and get little memory. On the transport's thread. Null: never.
    std::function<bool()> lists_all_members;
    std::vector<NodeId> removed;  // as after remove_peer() of each
    PeerOrigins origins;          // of an earlier run; these hosts pass a flood of strangers, and get no other right
    // Of an earlier run, with this member's own. The messages and payloads of a peer that knows others are dropped.
    Incarnations incarnations;
    // They have changed, and should be stored. On the transport's thread.
    std::function<void(const Incarnations&)> on_incarnations;
    // That peer refused this member's hello because this member was removed from the cluster.
    // Called again at every attempt.
    std::function<void(NodeId by)> on_removed;
    bool is_new = false;  // a first member without data; its hellos say so until it has had a leader
    // Another member of this cluster has said hello, perhaps to an id that is not ours. Or one of another cluster has,
    // to our id or at our URL, and it is not new itself. Also called when a sender that is not listed disagrees about
    // a member's incarnation. On the transport's thread.
    std::function<void(const Greeting&)> on_greeted;
    // A frame from that peer takes long, and more of it has arrived. Called on the transport's thread, at most once in
    // each interval. The calls end when the frame is older than `idle_timeout_ms`: such a link is as good as broken.
    std::function<void(NodeId from)> on_receiving;
    int64_t receiving_interval_ms = 100;
    // Told to each peer: how many bytes of entries a leader may send this member ahead of its answers. 0: no wish.
    size_t window_bytes = 0;
    // A peer has told its own, before the first message of a stream. On the transport's thread.
    std::function<void(NodeId peer, size_t bytes)> on_window;
  };

  // Called on the transport's thread, in batches: everything that one read returned. Must not block for long.
  using OnMessages = std::function<void(std::vector<Message>&&)>;
  // Messages to that peer were or will be lost: its stream broke or can't be established, its queue is full, or a
  // stream is back after an interruption in which messages were dropped. Called once per such event, not per message,
  // on the transport's thread.
  using OnUnreachable = std::function<void(NodeId)>;
  // An established stream to that peer has ended: its process is gone, or the network cut it. A stronger and earlier
  // signal than silence. Called on the transport's thread.
  using OnStreamLost = std::function<void(NodeId)>;

  // What members send each other besides Raft messages: bytes that the transport carries on the same streams without
  // interpreting them. Both are called on the transport's thread and must not block.
  struct Payloads {
    // False: the bytes are not valid, and the stream that they arrived on is closed.
    std::function<bool(NodeId from, std::string_view payload)> received;
    // The stream to or from that peer has ended, or a new one from it begins: what was sent may be lost, and so may
    // its answer.
    std::function<void(NodeId peer)> broken;
  };

  // Listens at once; InvalidArgument for an invalid URL, Unavailable when an address can't be bound.
  static Result<std::unique_ptr<Transport>> start(const Options& options, OnMessages on_messages,
                                                  OnUnreachable on_unreachable, OnStreamLost on_stream_lost = {},
                                                  Payloads payloads = {});
  // The same, but no callback runs before run(). So the caller can first store the result where its callbacks use it.
  static Result<std::unique_ptr<Transport>> prepare(const Options& options, OnMessages on_messages,
                                                    OnUnreachable on_unreachable, OnStreamLost on_stream_lost,
                                                    Payloads payloads);
  // Call it once after prepare(). What other methods were asked to do until then has waited.
  virtual void run() = 0;
  // Stops: closes all, joins the thread. No callback runs after it.
  virtual ~Transport() = default;

  // Any thread.
  // Also changes a peer's addresses. An invalid URL is logged and left out. With this member's own id, later hellos
  // name these URLs before Options::advertise_urls.
  virtual void add_peer(const PeerAddress& peer) = 0;
  // Tells the peers this member's list. Call it after add_peer() for that list's members. While a listed peer's stream
  // tells a newer list, the other peers are dialled at its URLs, and may have certificates for those.
  virtual void set_member_urls(MemberUrls list) = 0;
  // Closes the peer's streams. From now on, until add_peer(), its hello is refused as that of a removed member; members
  // that were never added are accepted, because this member may lag behind the change that added them.
  virtual void remove_peer(NodeId id) = 0;
  // This member has a leader, which may be itself, so it belongs to the cluster. From now on it exchanges incarnations,
  // and does not only compare them. It takes those of terms only from this leader, whose log it takes too.
  virtual void follow(NodeId leader, Term term) = 0;
  // Encodes and queues; never blocks. Messages to unknown peers are dropped.
  virtual void send(std::vector<Message> messages) = 0;
  // Queues a payload; never blocks. False, and nothing is sent: the peer is unknown, away, ignored, too old to take
  // payloads, or its queue is full. True does not guarantee delivery.
  [[nodiscard]] virtual bool send_payload(NodeId to, std::string payload) = 0;
  using Forwards = raft::Forwards;
  virtual Forwards forwards_to(NodeId peer) const = 0;
  virtual std::vector<PeerStats> stats() const = 0;
  virtual PeerOrigins origins() const = 0;
  virtual std::vector<uint16_t> bound_ports() const = 0;
};

}  // namespace kv::raft
