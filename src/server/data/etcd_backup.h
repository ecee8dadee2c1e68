// Backups as etcd's clients expect them: a database that `etcdutl snapshot status` and `restore` accept. Keys have
// their history, revisions, versions and leases, and users their passwords. Members are left out, since a restore names
// new ones. What only kvd has, the directories of /v2/keys, is in a separate bucket, which etcd ignores.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "base/status.h"
#include "store/backup/backup_bytes.h"

namespace kv::server {

inline constexpr const char* kOwnBucket = "kvd";
// Whether the state's record belongs there.
inline bool is_in_own_bucket(std::string_view record) { return record.starts_with("rest/"); }

// A backup of the state in `directory`. No member may serve that state, and it must not change until the last byte has
// been read. Reads all of it. This call and later reads fail with Canceled once `is_cancelled`, if set, returns true.
Result<std::unique_ptr<store::BackupBytes>> open_etcd_backup(const std::string& directory,
                                                             std::function<bool()> is_cancelled = {});

}  // namespace kv::server
