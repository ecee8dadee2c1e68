// The backups and the log that kvd keeps in the place of --backup-to: what is there, and the restore from it.
#pragma once

#include <string>

#include "kvctl/session/globals.h"
#include "server/data/log_replay.h"
#include "server/data/restore.h"

namespace kv::kvctl {

struct BackupChoice {
  // A directory or s3://BUCKET/PREFIX. A further /NAME names the backup; without a point, no log is applied to it.
  std::string place{};
  // Hexadecimal ids; empty: any. Exactly one timeline must match.
  std::string cluster{};
  std::string timeline{};
  server::RestorePoint point{};
};

// server::restore() of the chosen backup and the log after it. A backup from S3 is fetched into $TMPDIR.
Result<server::Restored> restore_kept(const Context& context, const BackupChoice& choice,
                                      const server::RestoreOptions& options);

// Lists the backups, the newest first, and what the log can restore. `verify`: also reads every file, and fails if one
// is damaged, missing or not what its name says. Backups from S3 are fetched into $TMPDIR, one at a time.
Exit list_backups(const Context& context, const std::string& place, bool verify);

}  // namespace kv::kvctl
