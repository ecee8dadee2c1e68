#include "server/apply/log_search.h"

#include <google/protobuf/arena.h>

#include <algorithm>
#include <vector>

#include "server/apply/applier.h"

namespace kv::server {

raft::Index last_entry_with(const raft::LogStore& log, raft::Index after, raft::Index last,
                            absl::FunctionRef<bool(const kvdpb::Command&)> wanted, bool or_members) {
  constexpr size_t kPieceBytes = 1 << 20;
  const auto counts = [&](const raft::Entry& entry) {
    if (entry.type == raft::EntryType::kConfigChange) return or_members;
    if (entry.type != raft::EntryType::kCommand) return false;
    google::protobuf::Arena arena;
    auto* const batch = google::protobuf::Arena::CreateMessage<kvdpb::Batch>(&arena);
    // The applier will report one that can't be parsed.
    return parse_batch(*entry.data, batch) && std::ranges::any_of(batch->commands(), wanted);
  };
  raft::Index found;
  for (raft::Index next = after + 1; next <= last;) {
    const std::vector<raft::Entry> entries = log.remaining_entries(next, last + 1, kPieceBytes);
    if (entries.empty()) return last;
    for (const raft::Entry& entry : entries)
      if (counts(entry)) found = entry.index;
    next = entries.back().index + 1;
  }
  return found;
}

}  // namespace kv::server
