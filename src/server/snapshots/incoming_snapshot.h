// The copy of another member's state while it is being fetched. It is on disk, so neither a broken stream nor a crash
// loses what is there. Knows files, not members.
//
// A file grows as <name>.part. It gets its own name once it is complete, matches its checksum, and is synced. After a
// crash of the machine a .part may hold anything, which the checksum over the whole file reveals. A complete file may
// be on disk for hours or days before the last one arrives. So its checksum is kept, and it is checked again at the
// end. A .part is removed after any error of the disk.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/status.h"
#include "kvdpb/peer.pb.h"
#include "server/snapshots/snapshot_files.h"

namespace kv::server {

class IncomingSnapshot {
 public:
  static constexpr uint64_t kMaxFiles = 100'000;

  explicit IncomingSnapshot(SnapshotPaths paths, SnapshotStepHook hook = {})
      : paths_(std::move(paths)), hook_(std::move(hook)) {}

  // The copy of which parts are already on disk; 0: none.
  uint64_t begun() const;
  // Continues the copy on disk if it is this one. Otherwise drops it and begins this one. InvalidArgument for a
  // manifest that no honest member sends.
  Status begin(const kvdpb::SnapshotManifest& manifest);

  struct Wanted {
    std::string name;
    uint64_t offset = 0;
  };
  // The first missing piece; nullopt: nothing is missing.
  std::optional<Wanted> next() const;
  // Adds the piece that next() asked for. DataLoss when a checksum does not match: the piece is refused, or the
  // file starts over.
  Status add(const kvdpb::SnapshotPiece& piece);

  uint64_t bytes_missing() const;

  // Call when nothing is missing. The state must match the manifest. It is then put in place (step 2 of an
  // installation), and this object is done. DataLoss: the copy was of no use, and is gone.
  struct Placed {
    std::string path;
    raft::SnapshotMeta meta;
  };
  Result<Placed> finish();

  // Removes everything that is there.
  Status drop();

 private:
  std::string path_of(const std::string& name) const { return paths_.incoming_state() + "/" + name; }
  std::string sum_path_of(const std::string& name) const { return paths_.incoming() + "/" + name + ".sum"; }
  Status sync_and_check(const std::string& part, const std::string& name, uint64_t expected) const;
  Status check_files() const;
  // Checks how much of the file at `file_` is on disk, and of those after it until one is incomplete.
  Status advance();

  const SnapshotPaths paths_;
  const SnapshotStepHook hook_;
  kvdpb::SnapshotManifest manifest_;
  int file_ = 0;             // the first incomplete one
  uint64_t offset_ = 0;      // ... and how much of it is there
  bool is_resumed_ = false;  // ... and whether an earlier attempt wrote a part of it
};

}  // namespace kv::server
