#include "fuzz/peer_targets.h"

#include "base/check.h"
#include "raft/log/log_store_record.h"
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

void run_peer(std::string_view input) {
  Choices choices(input);
  // Checksums reject nearly all changed frames, so most inputs are only a message body.
  if (choices.byte() % 4 != 0) return read_message(choices.rest());
  std::string_view rest = choices.rest();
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
    rest.remove_prefix(frame.size);
  }
}

void run_log(std::string_view input) {
  Choices choices(input);
  const Index index(choices.byte());
  const std::string_view record = choices.rest();
  (void)index_of_entry_key(record);
  if (const auto entry = decode_entry(index, record))
    KV_CHECK(entry_header(*entry) + (entry->data ? *entry->data : "") == record, "an entry has one encoding");
  if (const auto log_head = decode_head(record)) KV_CHECK(encode(*log_head) == record, "a head has one encoding");
  if (const auto snapshot = decode_snapshot(record))
    KV_CHECK(encode_snapshot(*snapshot) == record, "a snapshot's record has one encoding");
  (void)decode_meta("name", record);
  (void)decode_config_change(record);
  (void)decode_configuration(record);
}

Entry entry_of(uint64_t index, std::string data) {
  return {Index(index), Term(3), EntryType::kCommand, std::make_shared<const std::string>(std::move(data))};
}

}  // namespace

Target peer_target() {
  Target target{.name = "peer", .run = run_peer, .seeds = {}, .words = {}};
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
  return target;
}

Target log_target() {
  Target target{.name = "log", .run = run_log, .seeds = {}, .words = {}};
  const Entry entry = entry_of(5, "data");
  target.seeds.push_back('\x05' + entry_header(entry) + *entry.data);
  target.seeds.push_back('\0' + encode(LogHead{}));
  SnapshotMeta meta;
  meta.configuration.voters = {NodeId(1), NodeId(2), NodeId(3)};
  target.seeds.push_back('\0' + encode_snapshot(meta));
  target.seeds.push_back('\0' + encode_meta("name", "value"));
  target.seeds.push_back('\0' + encode(ConfigChange{.changes = {{ChangeType::kAddVoter, NodeId(4)}}}));
  return target;
}

}  // namespace kv::fuzz
