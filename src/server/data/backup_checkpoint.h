// What a backup is made of: a checkpoint of the state, and what the backup's header says of it.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "base/status.h"
#include "store/backup/backup_file.h"
#include "store/store.h"

namespace kv::server {

// Makes the checkpoint at `path` (Store::checkpoint). `cluster_id` and `member_id`: whose state it is. Any thread.
Result<store::BackupInfo> checkpoint_for_backup(store::Store& state, const std::string& path, uint64_t cluster_id,
                                                uint64_t member_id);

// The bytes of that checkpoint's backup. Reading them fails with DataLoss at a table that is damaged.
// `shared_tables`: as in the options of its state.
Result<std::unique_ptr<store::BackupEncoder>> encode_backup(const std::string& checkpoint,
                                                            const store::BackupInfo& info,
                                                            const std::string& shared_tables = {});

// DataLoss if a table was already damaged when the backup was made, which BackupFile::verify() can't see. Reads the
// whole backup, and writes nothing. `name` is for errors.
Status verify_tables(const store::BackupFile& backup, const std::string& name);

}  // namespace kv::server
