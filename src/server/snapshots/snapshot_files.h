// What the snapshot directories hold, and in which order a received state replaces the old one, so that a crash between
// any two steps leaves what the next start can repair.
//
//   <data-dir>/log                      the raft log
//   <data-dir>/state                    the state, or ...
//   <data-dir>/state-<index, 16 hex>    ... a received one that has replaced it: the highest counts
//   <data-dir>/snapshots/outgoing-<id>  a copy that others fetch; of no use after a restart
//   <data-dir>/snapshots/incoming/      what is being fetched: MANIFEST, <file>.sum, state/<file>, state/<file>.part
//
// A received state is installed in these steps. Each is durable before the next begins:
//
//   1  all files are in incoming/state, their checksums match, and the state is that of the manifest
//   2  incoming/state is renamed to state-<index>. From here on it is the member's state, whatever happens: the next
//      start finds it, and does the remaining steps.
//   3  the log is made to begin after <index>
//   4  (a running member) the new state is served, the old one closed and removed when its last reader is done
//   5  (a start) the old state is removed, and state-<index> renamed to state
//
// Before step 2 the old log and state are intact. Between steps 2 and 3 the log still belongs to the old state, and a
// start does step 3 before anything reads the log. After step 3 everything is as if the member had just started there.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "kvdpb/peer.pb.h"
#include "raft/log/log_store.h"
#include "raft/types.h"
#include "store/store.h"

namespace kv::server {

class SnapshotPaths {
 public:
  explicit SnapshotPaths(std::string data_dir) : data_dir_(std::move(data_dir)) {}

  const std::string& data_dir() const { return data_dir_; }
  std::string state() const { return data_dir_ + "/state"; }
  std::string state(raft::Index index) const;  // state-<index>
  std::string snapshots() const { return data_dir_ + "/snapshots"; }
  std::string outgoing(uint64_t id) const;
  std::vector<std::string> all_outgoing() const;  // that exist
  std::string incoming() const { return snapshots() + "/incoming"; }
  std::string incoming_state() const { return incoming() + "/state"; }
  std::string incoming_manifest() const { return incoming() + "/MANIFEST"; }

 private:
  std::string data_dir_;
};

// Steps of an installation and of a start, for tests that end the process at one of them.
enum class SnapshotStep : uint8_t {
  kManifestWritten,
  kPieceWritten,
  kFileChecked,   // and has its own name
  kStateRenamed,  // step 2
  kIncomingRemoved,
  kLogBegun,  // step 3
  kOldStateRemoved,
  kStateInPlace,  // step 5
};
inline constexpr int kSnapshotSteps = 8;
std::string_view step_name(SnapshotStep step);
// Called after each step. Empty: not called.
using SnapshotStepHook = std::function<void(SnapshotStep)>;

// The state's position: its applied index and the configuration as of it. DataLoss when the state does not say.
Result<raft::SnapshotMeta> snapshot_meta(const store::StateInfo& info);

// Whether a manifest may contain that name: one of RocksDB's files, and nothing that leads elsewhere.
bool valid_file_name(std::string_view name);

// The bytes of <incoming>/MANIFEST: the message and, before it, its XXH3. nullopt when they are not valid.
std::string encode_manifest(const kvdpb::SnapshotManifest& manifest);
std::optional<kvdpb::SnapshotManifest> decode_manifest(std::string_view bytes);

// Step 2. Returns the state's new path.
Result<std::string> place_received_state(const SnapshotPaths& paths, raft::Index index, const SnapshotStepHook& hook);

// The state of a member that is not running, for tools that only read it: the received state that the next start would
// put in place, or else the usual one.
std::string current_state(const std::string& data_dir);
// Whether there is a state at that path. True also if that can't be checked.
bool has_state(const std::string& data_dir);

// Call before the state is opened. Finishes an installation that a crash has interrupted (steps 3 and 5), and removes
// leftovers. What is being fetched stays. DataLoss when log and state can't be made to match.
Status recover_snapshots(const SnapshotPaths& paths, raft::LogStore& log, const SnapshotStepHook& hook = {});

}  // namespace kv::server
