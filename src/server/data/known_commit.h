// How much of a stopped member's log is known to be committed, from that log alone, and whether it fits the state.
#pragma once

#include <string>

#include "base/status.h"
#include "raft/log/log_store.h"
#include "raft/types.h"

namespace kv::server {

// The last index that is: what the member was told is committed, and what its log has from a time when it was the only
// voter, since its own disk was the majority then. `configuration`: the one in force at `applied`, the state's applied
// index; empty when the member had none yet. DataLoss when a membership change can't be read.
Result<raft::Index> known_commit(const raft::LogStore& log, raft::Configuration configuration, raft::Index applied,
                                 raft::NodeId self);

// DataLoss when the state in that directory ends before the log begins. Changes nothing, so call it before the state is
// opened: RocksDB takes a damaged MANIFEST for a shorter one, and deletes the tables that this does not name.
Status check_log_continues_state(const raft::LogStore& log, const std::string& state_path);

}  // namespace kv::server
