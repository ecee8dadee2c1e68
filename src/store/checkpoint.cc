#include "store/checkpoint.h"
#include "store/nodes/node_records.h"

#include <sys/stat.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <memory>
#include <set>
#include <utility>

#include "base/system/files.h"
#include "store/files/errors.h"

namespace kv::store {

Result<StateInfo> make_checkpoint(const Database& database, const std::string& path) {
  std::error_code error;
  if (std::filesystem::exists(path, error))
    return Status(Code::kAlreadyExists, "state: checkpoint: " + path + " exists");
  const Result<Applied> before = database.applied();
  if (!before.ok()) return before.status();
  KV_RETURN_IF_ERROR(database.checkpoint(path));
  Result<StateInfo> info = [&]() -> Result<StateInfo> {
    if (::chmod(path.c_str(), 0700) != 0)
      return Status(Code::kInternal, "state: checkpoint " + path + ": " + std::strerror(errno));
    KV_RETURN_IF_ERROR(sync_tree(path));
    const auto made = Database::open_for_reading(path, database.shared_tables());
    if (!made.ok()) return made.status();
    Result<StateInfo> found = read_state_info(**made);
    // The MANIFEST is copied from the disk, and RocksDB takes some damage in it for its end.
    if (found.ok() && found->applied_index < before->index) {
      return Status(Code::kDataLoss, "state: " + database.path() + " is damaged: its files end at index " +
                                         std::to_string(found->applied_index) + ", but it has applied " +
                                         std::to_string(before->index));
    }
    return found;
  }();
  if (!info.ok()) std::filesystem::remove_all(path, error);
  return info;
}

Result<StateInfo> read_state_info(const Database& database) {
  StateInfo info;
  const Result<Applied> applied = database.applied();
  if (!applied.ok()) return applied.status();
  info.applied_index = applied->index;
  info.applied_term = applied->term;
  info.revision = applied->revision;
  std::string bytes;
  const Result<bool> found = database.get_meta(kMetaCompact, &bytes);
  if (!found.ok()) return found.status();
  if (*found && !decode_int64(bytes, &info.compact_revision)) {
    return Status(Code::kDataLoss, "state: " + database.path() + ": meta record \"compact\" is damaged");
  }
  // The directories of /v2/keys are data: there may be as many as keys, and they are not needed here.
  auto records = database.records("", kNodeRecordPrefix);
  if (!records.ok()) return records.status();
  info.records = std::move(*records);
  return info;
}

Result<StateInfo> Store::inspect(const std::string& path) {
  const Result<std::unique_ptr<Database>> database = Database::open_for_reading(path);
  if (!database.ok()) return database.status();
  return read_state_info(**database);
}

Result<std::vector<std::string>> Store::unused_tables(const std::string& path) {
  const Result<std::unique_ptr<Database>> database = Database::open_for_reading(path);
  if (!database.ok()) return database.status();
  std::set<std::string> used;
  for (const std::string& table : (*database)->table_paths()) used.insert(std::filesystem::path(table).filename());
  std::vector<std::string> names, unused;
  KV_RETURN_IF_ERROR(list_directory(path, &names));
  for (const std::string& name : names) {
    const bool is_table = name.ends_with(".sst") && name.find_first_not_of("0123456789") == name.size() - 4;
    if (is_table && !used.contains(name)) unused.push_back(path + "/" + name);
  }
  return unused;
}

}  // namespace kv::store
