#include "server/data/backup_checkpoint.h"

#include <filesystem>

#include "base/clock.h"
#include "server/call/versions.h"
#include "store/files/table_check.h"

namespace kv::server {
namespace {

// A compaction may pass the checkpoint before its keys are counted, but not three times in a row.
constexpr int kTries = 3;

Result<uint64_t> count_keys(const store::Store& state, int64_t revision) {
  etcdserverpb::RangeRequest everything;
  everything.set_key(std::string(1, '\0'));
  everything.set_range_end(std::string(1, '\0'));
  everything.set_count_only(true);
  everything.set_revision(revision);
  etcdserverpb::RangeResponse counted;
  KV_RETURN_IF_ERROR(state.range(everything, &counted));
  return static_cast<uint64_t>(counted.count());
}

}  // namespace

Result<store::BackupInfo> checkpoint_for_backup(store::Store& state, const std::string& path, uint64_t cluster_id,
                                                uint64_t member_id) {
  for (int left = kTries;; --left) {
    const auto made = state.checkpoint(path);
    if (!made.ok()) return made.status();
    const auto keys = count_keys(state, made->revision);
    if (keys.ok()) {
      return store::BackupInfo{.cluster_id = cluster_id,
                               .member_id = member_id,
                               .applied_index = made->applied_index,
                               .applied_term = made->applied_term,
                               .revision = made->revision,
                               .compact_revision = made->compact_revision,
                               .keys = *keys,
                               .created_ms = Clock::system().wall_ms(),
                               .storage_version = std::string(kClusterVersion)};
    }
    std::error_code ignored;
    std::filesystem::remove_all(path, ignored);
    if (left == 1 || keys.status().code() != Code::kOutOfRange) return keys.status();
  }
}

Result<std::unique_ptr<store::BackupEncoder>> encode_backup(const std::string& checkpoint,
                                                            const store::BackupInfo& info,
                                                            const std::string& shared_tables) {
  // Each table is checked right before it is copied, so the copy comes from the page cache.
  const auto check = [](const std::string& path) {
    return store::is_table(path) ? store::verify_table(path) : Status();
  };
  const auto locate = [shared_tables](const std::string& path) { return store::locate_table(path, shared_tables); };
  return store::BackupEncoder::open(checkpoint, info, check, locate);
}

Status verify_tables(const store::BackupFile& backup, const std::string& name) {
  for (const store::BackupEntry& file : backup.files()) {
    if (!store::is_table(file.name)) continue;
    const auto read = [&](uint64_t offset, size_t bytes, std::string* out) {
      return backup.read_part(file, offset, bytes, out);
    };
    KV_RETURN_IF_ERROR(store::verify_table(name + ": " + file.name, file.bytes, read));
  }
  return {};
}

}  // namespace kv::server
