// What a peer stream carries besides messages: the hello, its answer, and the frame around everything else. Format:
// docs/formats.md, "Between peers". No I/O here.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "raft/transport/codec.h"
#include "raft/transport/incarnations.h"
#include "raft/transport/member_urls.h"
#include "raft/types.h"

namespace kv::raft {

inline constexpr uint16_t kOldestProtocol = 1;
inline constexpr uint16_t kNewestProtocol = 6;
// From this version on, a stream may carry payload frames.
inline constexpr uint16_t kPayloadProtocol = 2;
// From this version on, a leader accepts a Forward only in its own term. Before, it could keep it and
// pass it to the next leader.
inline constexpr uint16_t kForwardInTermProtocol = 3;
// From this version on, a member reads states of format 2. The frames are those of version 3.
inline constexpr uint16_t kStateFormat2Protocol = 4;
// From this version on, a stream begins with a frame of incarnations (incarnations.h).
inline constexpr uint16_t kIncarnationProtocol = 5;
// From this version on, a stream may carry the URLs of the sender's member list (member_urls.h).
inline constexpr uint16_t kMemberUrlsProtocol = 6;

// What a dialling member sends first.
struct Hello {
  uint16_t oldest_protocol = kOldestProtocol;
  uint16_t newest_protocol = kNewestProtocol;
  uint64_t cluster_id = 0;
  NodeId sender;
  NodeId receiver;        // the member that it means to dial
  uint64_t instance = 0;  // random for each start of a process: tells a reconnect from a second process
  bool is_new = false;    // the sender knows its cluster only from its flags
  size_t window_bytes = 0;  // see Transport::Options; sent in whole KiB, at most 16 GiB
  uint32_t dialled = 0;   // address_checksum() of the receiver's URL in the sender's list; 0: unknown
  std::string urls;       // where the sender listens, joined by commas; may be empty
};

enum class Welcome : uint16_t {
  kAccepted = 0,
  kWrongProtocol = 1,  // no version in common
  kWrongCluster = 2,
  kWrongReceiver = 3,     // the dialled address belongs to another member
  kDuplicateSender = 4,   // another live process already speaks as this member
  kRemovedSender = 5,     // this member was removed from the cluster
  kTooMany = 6,           // the receiver has its maximum of streams from members unknown to it
  kWrongCertificate = 7,  // the certificate is not valid for any host of the sender's URLs
};
inline constexpr uint16_t kLastWelcome = 7;
std::string_view welcome_text(Welcome welcome);

// The dialled member's answer. It always contains that member's own ids, so that the dialler can say what is wrong.
struct HelloReply {
  uint16_t protocol = 0;  // the version both will speak; 0 unless accepted
  Welcome welcome = Welcome::kAccepted;
  uint64_t cluster_id = 0;
  NodeId sender;
};

inline constexpr size_t kHelloFixedBytes = 64;
inline constexpr size_t kMaxHelloUrlsBytes = 1024;
inline constexpr size_t kMaxHelloBytes = kHelloFixedBytes + kMaxHelloUrlsBytes;
inline constexpr size_t kHelloReplyBytes = 40;

std::string encode(const Hello& hello);  // truncates nothing: urls must fit kMaxHelloUrlsBytes
std::string encode(const HelloReply& reply);

// The result of reading the first bytes of a stream.
struct HelloRead {
  enum class State : uint8_t { kIncomplete, kBad, kWhole } state = State::kIncomplete;
  Hello hello;      // when whole
  size_t size = 0;  // bytes it took, when whole
};
// Bad as soon as the bytes can't become a hello: a foreign client is recognised by its first byte.
HelloRead read_hello(std::string_view bytes);
std::optional<HelloReply> decode_hello_reply(std::string_view bytes);

// ---- frames ------------------------------------------------------------------------------------------------

enum class FrameKind : uint8_t { kMessage = 1, kPing = 2, kPong = 3, kPayload = 4, kIncarnations = 5, kMemberUrls = 6 };

inline constexpr size_t kFrameHeaderBytes = 16;

// Appends a frame with that message. `number` counts the frames of a stream and direction from 0: it seeds the
// checksum, so that a lost, repeated or swapped frame is detected like a damaged one. Returns the frame's body size.
size_t append_message_frame(const Message& message, uint64_t number, Gather& out);
// Bytes that the transport carries without interpreting them.
std::string payload_frame(std::string_view payload, uint64_t number);
std::string incarnations_frame(const ToldIncarnations& told, uint64_t number);
std::string member_urls_frame(const MemberUrls& list, uint64_t number);
// A ping or pong; its body is eight bytes that a pong repeats.
std::string small_frame(FrameKind kind, uint64_t value, uint64_t number);

struct FrameRead {
  enum class State : uint8_t { kIncomplete, kBadHeader, kTooLong, kBadChecksum, kWhole };
  State state = State::kIncomplete;
  FrameKind kind = FrameKind::kMessage;  // when whole
  std::string_view body;                 // when whole; within the bytes handed in
  size_t size = 0;                       // of the whole frame, once its header is known; 0 before
};
FrameRead read_frame(std::string_view bytes, uint64_t number, size_t max_body_bytes);
std::optional<uint64_t> read_small_body(std::string_view body);

// ---- addresses ---------------------------------------------------------------------------------------------

struct HostPort {
  std::string host;  // without the brackets of an IPv6 address
  uint16_t port = 0;
  bool secure = false;        // https, unixs
  std::string socket_file{};  // of a Unix socket; its host is "localhost"

  bool operator==(const HostPort&) const = default;
};
// "http://host:port", "https://host:port", "http://[::1]:2380", with or without a slash at the end; or "unix://path",
// "unixs://path". InvalidArgument says what is wrong.
Result<HostPort> parse_peer_url(std::string_view url);
std::vector<HostPort> parse_peer_urls(const std::vector<std::string>& urls);  // leaves invalid ones out
std::vector<std::string> hosts_of(const std::vector<HostPort>& places);
std::vector<std::string> hosts_in(const std::vector<std::string>& urls);
std::string address_of(const HostPort& place);        // "host:port", or the socket file
uint32_t address_checksum(std::string_view address);  // never 0
bool has_dialled_one_of(const Hello& hello, const std::vector<std::string>& urls);
std::vector<std::string> split_urls(std::string_view joined);
std::string join_urls(const std::vector<std::string>& urls);

}  // namespace kv::raft
