#include "fuzz/peer_targets.h"

#include <array>
#include <optional>

#include "base/check.h"
#include "fuzz/scratch.h"
#include "fuzz/unix_client.h"
#include "raft/transport/transport.h"
#include "raft/transport/transport_wire.h"

namespace kv::fuzz {
namespace {

using namespace raft;

constexpr size_t kMaxBodyBytes = 1 << 16;

std::string bytes_of(const Message& message) {
  std::string out;
  encode(message, out);
  return out;
}

// A message that decodes is encoded as the same bytes again (raft/transport/codec.h).
void read_message(std::string_view body) {
  const std::optional<Message> message = decode_message(body);
  if (message) KV_CHECK(bytes_of(*message) == body, "a message has one encoding");
}

void read_stream(std::string_view rest) {
  (void)decode_hello_reply(rest);
  const HelloRead hello = read_hello(rest);
  if (hello.state != HelloRead::State::kWhole) return;
  // The bytes after these are reserved for later versions, and ignored.
  constexpr size_t kKnownBytes = 48;
  const std::string again = encode(hello.hello);
  KV_CHECK(again.size() == hello.size && again.starts_with(rest.substr(0, kKnownBytes)), "a hello has one encoding");
  rest.remove_prefix(hello.size);
  for (uint64_t frames = 0;; ++frames) {
    const FrameRead frame = read_frame(rest, frames, kMaxBodyBytes);
    if (frame.state != FrameRead::State::kWhole) return;
    if (frame.kind == FrameKind::kMessage) read_message(frame.body);
    if (frame.kind == FrameKind::kPing) (void)read_small_body(frame.body);
    if (frame.kind == FrameKind::kIncarnations) (void)decode_told(frame.body);
    if (frame.kind == FrameKind::kMemberUrls) (void)decode_member_urls(frame.body);
    rest.remove_prefix(frame.size);
  }
}

// ---- streams to a real transport ----

constexpr uint64_t kCluster = 7;

// Member 1, whose peers are the members 2 and 3. Member 4 was removed.
std::unique_ptr<Transport> start_transport() {
  Transport::Options options;
  options.cluster_id = kCluster;
  options.id = NodeId(1);
  options.listen_urls = {"unix://" + scratch("peer").string()};
  options.max_frame_bytes = options.max_payload_bytes = kMaxBodyBytes;
  options.removed = {NodeId(4)};
  options.incarnations.members = {{NodeId(1), 1}};
  options.answer_http = [](std::string_view path) { return "HTTP/1.1 200 OK\r\n\r\n" + std::string(path); };
  const auto take = [](std::vector<Message>&& messages) {
    for (const Message& message : messages)
      KV_CHECK(message.to == NodeId(1) && message.from != NodeId(4), "only a member's messages for this one arrive");
  };
  const auto payload = [](NodeId, std::string_view bytes) { return !bytes.empty(); };
  auto transport = Transport::start(
                       options, take, [](NodeId) {}, [](NodeId) {}, {payload, [](NodeId) {}})
                       .value();
  for (const uint64_t id : {2, 3}) transport->add_peer({NodeId(id), {"unix://" + scratch("nowhere").string()}});
  transport->follow(NodeId(2), Term(1));
  return transport;
}

std::string hello_of(Choices& choices) {
  Hello hello;
  const size_t odd = choices.byte();
  hello.cluster_id = odd == 1 ? 8 : kCluster;
  hello.receiver = NodeId(odd == 2 ? 2 : 1);
  if (odd == 3) hello.oldest_protocol = static_cast<uint16_t>(choices.byte());
  if (odd <= 4) hello.newest_protocol = static_cast<uint16_t>(choices.byte());
  hello.sender = NodeId(choices.byte());
  hello.instance = choices.byte();
  // The transport dials these URLs, so they name no host.
  if (odd >= 128) hello.urls = "unix://" + scratch("nowhere").string() + std::string(odd % 4, ',');
  return encode(hello);
}

std::string message_frame(std::string_view body, uint64_t number) {
  const std::optional<Message> message = decode_message(body);
  if (!message) return "";
  Gather frame;
  append_message_frame(*message, number, frame);
  std::vector<Gather::Piece> pieces;
  frame.pieces(pieces);
  std::string out;
  for (const Gather::Piece& piece : pieces) out.append(piece.data, piece.size);
  return out;
}

// Few members and numbers, so that some agree and some don't.
ToldIncarnations told_by(Choices& choices) {
  ToldIncarnations told{.known = {}, .may_keep = choices.byte() % 2 == 0};
  for (size_t rows = choices.byte() % 4; rows > 0; --rows) {
    const size_t row = choices.byte();
    (row & 64 ? told.known.terms[Term(row % 8)] : told.known.members[NodeId(row % 8)]) = row / 128 + 1;
  }
  return told;
}

std::string frame_of(FrameKind kind, Choices& choices, uint64_t number) {
  if (kind == FrameKind::kIncarnations) return incarnations_frame(told_by(choices), number);
  if (kind != FrameKind::kMemberUrls) return small_frame(kind, 7, number);
  MemberUrls list{.index = Index(choices.byte())};
  list.urls[NodeId(choices.byte() % 8)] = {"unix://" + scratch("elsewhere").string()};
  return member_urls_frame(list, number);
}

// Hellos, frames with right checksums, and other bytes, on a few connections at once.
void talk_to_transport(Choices& choices) {
  struct Stream {
    UnixClient socket{scratch("peer")};
    uint64_t frames = 0;
  };
  const auto transport = start_transport();
  std::array<std::optional<Stream>, 4> streams;
  while (!choices.empty()) {
    const size_t step = choices.byte();
    std::optional<Stream>& stream = streams[step / 8 % streams.size()];
    if (!stream) stream.emplace();
    const auto text = [&] { return choices.bytes(choices.byte()); };
    switch (step % 8) {
      case 0: stream->socket.send(hello_of(choices)); break;
      case 1: stream->socket.send(message_frame(text(), stream->frames++)); break;
      case 2: stream->socket.send(payload_frame(text(), stream->frames++)); break;
      case 3: {
        const auto kind = FrameKind(choices.byte() % 7);
        stream->socket.send(frame_of(kind, choices, stream->frames++));
        break;
      }
      case 4: stream->socket.send(text()); break;
      case 5: transport->remove_peer(NodeId(2 + step / 128)); break;
      case 6:
        transport->set_member_urls({.index = Index(step)});
        transport->send({{NodeId(1), NodeId(choices.byte()), Term(1), Heartbeat{}}});
        break;
      default: stream->socket.finish(); stream.reset();
    }
  }
  for (auto& stream : streams)
    if (stream) stream->socket.finish();
}

void run_peer(std::string_view input) {
  Choices choices(input);
  switch (choices.byte() % 3) {
    case 0: return read_stream(choices.rest());
    case 1: return read_message(choices.rest());
    default: return talk_to_transport(choices);
  }
}

Entry entry_of(uint64_t index, std::string data) {
  return {Index(index), Term(3), EntryType::kCommand, std::make_shared<const std::string>(std::move(data))};
}

}  // namespace

Target peer_target() {
  Target target{
      .name = "peer", .run = run_peer, .seeds = {}, .words = {}, .has_passing_threads = true, .max_bytes = 4096};
  const auto add = [&](MessageBody body) {
    target.seeds.push_back('\x01' + bytes_of({NodeId(1), NodeId(2), Term(3), std::move(body)}));
  };
  AppendRequest append;
  append.previous_index = Index(4);
  append.previous_term = Term(3);
  append.entries = {entry_of(5, "data"), entry_of(6, std::string(3000, 'x'))};
  add(std::move(append));
  add(AppendReply{});
  add(VoteRequest{});
  add(VoteReply{});
  add(Heartbeat{});
  add(Forward{.data = std::make_shared<const std::string>("command")});
  Hello hello;
  hello.urls = "http://127.0.0.1:2380";
  target.seeds.push_back('\0' + encode(hello) + small_frame(FrameKind::kPing, 7, 0) + payload_frame("payload", 1));
  const std::string heartbeat = bytes_of({NodeId(2), NodeId(1), Term(3), Heartbeat{}});
  target.seeds.push_back(std::string{2, /*hello*/ 0, 9, 2, 1, /*ping*/ 3, 2, /*payload*/ 2, 1, 'p', /*message*/ 1} +
                         static_cast<char>(heartbeat.size()) + heartbeat);
  target.seeds.push_back("\2\4\x20GET /members HTTP/1.1\r\nA: bc\r\n\r\n");
  return target;
}

}  // namespace kv::fuzz
