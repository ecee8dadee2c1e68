// What /v2/keys keeps beside the key space, as records of the store (docs/formats.md): the directories that were
// created, and which lease was granted for which node.
#pragma once

#include <absl/functional/function_ref.h>
#include <rocksdb/db.h>

#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"
#include "kvdpb/command.pb.h"
#include "store/files/database.h"
#include "store/files/deleted_ranges.h"
#include "store/files/encoding.h"
#include "store/nodes/node_tree.h"

namespace kv::store {

// Among the store's records, those of the /v2/keys directories and of what leases are for.
inline constexpr std::string_view kNodeRecordPrefix = "rest/";
// The names of the latter.
inline constexpr std::string_view kNodeLeasePrefix = "rest/l";
std::string node_lease_record(int64_t lease);

inline NodeFile node_file(const Record& record) {
  return {std::string(record.value), record.create_revision, record.mod.main, record.lease};
}

// The committed records, and on top of them the changes of one batch. One thread at a time.
class NodeRecords {
 public:
  // By name, without the store's own prefix; nullopt: to be deleted.
  using Changed = std::map<std::string, std::optional<std::string>>;

  // As of `snapshot`, or, with nullptr, as they are when asked. `deleted` as in RowScan. All must outlive it.
  NodeRecords(const Database& database, const rocksdb::Snapshot* snapshot, DeletedRanges* deleted = nullptr)
      : database_(database), snapshot_(snapshot), deleted_(deleted) {}

  Result<std::optional<kvdpb::NodeDirectory>> directory(const std::string& path) const;
  // Those with begin <= path < end, by path.
  Status directories(const std::string& begin, const std::string& end, NodeReader::VisitDirectory visit) const;
  // The node that the lease was granted for.
  Result<std::optional<kvdpb::NodeLease>> node_of(int64_t lease) const;
  // The path of the directory that is removed with the lease.
  Result<std::optional<std::string>> directory_on(int64_t lease) const;

  void put_directory(const std::string& path, const kvdpb::NodeDirectory& directory);
  void remove_directory(const std::string& path);
  void put_lease(int64_t lease, const kvdpb::NodeLease& node);
  void remove_lease(int64_t lease);

  const Changed& changed() const { return changed_; }
  // About the size of changed().
  size_t bytes() const { return bytes_; }
  // The database has the changes now.
  void forget_changes() {
    changed_.clear();
    bytes_ = 0;
  }

 private:
  void change(std::string name, std::optional<std::string> value);
  Result<std::optional<std::string>> get(const std::string& name) const;

  const Database& database_;
  const rocksdb::Snapshot* const snapshot_;
  DeletedRanges* const deleted_;
  Changed changed_;
  size_t bytes_ = 0;
};

// The first directory with a TTL in the state at `path`, which must not be open for writing.
Result<std::optional<std::string>> find_expiring_directory(const std::string& path);

}  // namespace kv::store
