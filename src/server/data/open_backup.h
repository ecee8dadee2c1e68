// A backup file that the operator has named, in kvd's format or in etcd's.
//
// Only its head has been read. The rest is read by its descriptor, so a child of run_as() needs no right to the file.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "base/privilege/pinned_directory.h"
#include "base/status.h"
#include "store/backup/backup_file.h"
#include "store/backup/bolt_file.h"

namespace kv::server {

struct OpenBackup {
  // The errors are those of PinnedPath, and of BackupFile or BoltFile.
  static Result<OpenBackup> open(const std::string& path);

  // The user as whom root should read it. nullopt also if root can't change its user, as in a restricted container.
  // Root's own copy of another user's bytes is read as the user nobody.
  std::optional<Owner> reader(bool is_copy = false) const;
  // Puts the file's own name into an error of reading it.
  Status with_name(const Status& status) const { return pinned->with_name(status); }

  std::unique_ptr<PinnedPath> pinned;
  std::unique_ptr<store::BackupFile> ours;  // one of these two is null
  std::unique_ptr<store::BoltFile> etcds;
};

}  // namespace kv::server
