#include "server/data/open_backup.h"

#include <unistd.h>

#include <filesystem>

namespace kv::server {

Result<OpenBackup> OpenBackup::open(const std::string& path) {
  auto pinned = PinnedPath::open(path);
  if (!pinned.ok()) return pinned.status();
  OpenBackup backup{.pinned = *std::move(pinned)};
  const std::string& found = backup.pinned->path();
  // Opening a pipe waits, and opening a device may start it.
  if (std::error_code ignored; std::filesystem::is_other(found, ignored))
    return invalid_argument(path + " is not a file");
  if (store::BoltFile::is_one(found)) {
    auto file = store::BoltFile::open(found);
    if (!file.ok()) return backup.with_name(file.status());
    backup.etcds = *std::move(file);
  } else {
    auto file = store::BackupFile::open(found);
    if (!file.ok()) return backup.with_name(file.status());
    backup.ours = *std::move(file);
  }
  return backup;
}

std::optional<Owner> OpenBackup::reader(bool is_copy) const {
  constexpr Owner kNobody{.user = 65534, .group = 65534};
  const auto owner = is_copy && ::geteuid() == 0 ? kNobody : pinned->other_owner();
  return owner && can_run_as(*owner) ? owner : std::nullopt;
}

}  // namespace kv::server
