#include "proxy/encoded_events.h"

#include <algorithm>
#include <utility>

#include "base/free_memory.h"
#include "base/system/memory_brake.h"
#include "etcdserverpb/rpc.pb.h"

namespace kv::proxy {
namespace {

void fill(const client::KeyValue& from, std::string_view prefix, mvccpb::KeyValue* to) {
  to->mutable_key()->assign(from.key, from.key.starts_with(prefix) ? prefix.size() : 0);
  to->set_create_revision(from.create_revision);
  to->set_mod_revision(from.mod_revision);
  to->set_version(from.version);
  to->set_value(from.value);
  to->set_lease(from.lease);
}

}  // namespace

size_t EncodedEvents::bytes_of(const std::vector<client::Event>& events) {
  constexpr size_t kNumbersBytes = 64;
  size_t bytes = 0;
  for (const client::Event& event : events) {
    bytes += kNumbersBytes + event.kv.key.size() + event.kv.value.size();
    if (event.prev_kv) bytes += kNumbersBytes + event.prev_kv->key.size() + event.prev_kv->value.size();
  }
  return bytes;
}

// One event at a time, so that they never take twice their memory.
EncodedEvents::EncodedEvents(std::vector<client::Event>& events, std::string_view prefix) {
  std::string bytes;
  bytes.reserve(bytes_of(events));
  constexpr size_t kBytesBetweenLooks = 1 << 20;
  size_t next_look_at = kBytesBetweenLooks;
  // All joined watches wait meanwhile.
  const auto pauses_end = std::chrono::steady_clock::now() + std::chrono::milliseconds(500);
  etcdserverpb::WatchResponse one;
  for (client::Event& event : events) {
    if (revisions_.empty() || revisions_.back().revision != event.kv.mod_revision)
      revisions_.push_back({event.kv.mod_revision, bytes.size()});
    one.Clear();
    mvccpb::Event* const to = one.add_events();
    to->set_type(event.type == client::EventType::kDelete ? mvccpb::Event::DELETE : mvccpb::Event::PUT);
    fill(event.kv, prefix, to->mutable_kv());
    if (event.prev_kv) fill(*event.prev_kv, prefix, to->mutable_prev_kv());
    one.AppendToString(&bytes);
    free_memory(event.kv.key);
    free_memory(event.kv.value);
    event.prev_kv.reset();
    if (bytes.size() < next_look_at || std::chrono::steady_clock::now() > pauses_end) continue;
    MemoryBrake::global().wait();  // until the freed pages are returned
    next_look_at = bytes.size() + kBytesBetweenLooks;
  }
  all_ = std::make_shared<const std::string>(std::move(bytes));
}

EncodedEvents::Bytes EncodedEvents::from(int64_t revision) {
  const auto first = std::ranges::lower_bound(revisions_, revision, {}, &Revision::revision);
  if (first == revisions_.begin()) return all_;
  // Watches ask in the order of their start, so the last one is enough to keep.
  if (!rest_ || rest_->size() != size() - first->offset)
    rest_ = std::make_shared<const std::string>(*all_, first->offset);
  return rest_;
}

}  // namespace kv::proxy
