// Looks into the part of the log that is not applied yet.
#pragma once

#include <absl/functional/function_ref.h>

#include "kvdpb/command.pb.h"
#include "raft/log/log_store.h"

namespace kv::server {

// The last entry in (after, last] that has a `wanted` command, or 0. Entries that can't be read may be anything, so the
// result is `last` then. Changes of the configuration count if `or_members`. Reads the disk. Any thread.
raft::Index last_entry_with(const raft::LogStore& log, raft::Index after, raft::Index last,
                            absl::FunctionRef<bool(const kvdpb::Command&)> wanted, bool or_members = false);

}  // namespace kv::server
