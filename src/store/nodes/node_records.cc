#include "store/nodes/node_records.h"

#include "store/files/errors.h"
#include "store/files/row_iterator.h"

namespace kv::store {
namespace {

constexpr std::string_view kDirectoryPrefix = "rest/d";

std::string directory_record(std::string_view path) { return std::string(kDirectoryPrefix).append(path); }

Result<kvdpb::NodeDirectory> parse_directory(std::string_view path, std::string_view bytes) {
  kvdpb::NodeDirectory directory;
  if (!directory.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())))
    return Status(Code::kDataLoss, "state: the record of directory " + std::string(path) + " can't be read");
  return directory;
}

}  // namespace

std::string node_lease_record(int64_t lease) {
  std::string name(kNodeLeasePrefix);
  for (int shift = 60; shift >= 0; shift -= 4)
    name += "0123456789abcdef"[(static_cast<uint64_t>(lease) >> shift) & 0xf];
  return name;
}

Result<std::optional<std::string>> NodeRecords::get(const std::string& name) const {
  if (const auto changed = changed_.find(name); changed != changed_.end()) return changed->second;
  rocksdb::PinnableSlice value;
  const std::string key = std::string(kMetaRecordPrefix).append(name);
  const rocksdb::Status s = database_.get(database_.meta(), key, &value, snapshot_);
  if (s.IsNotFound()) return std::optional<std::string>();
  if (!s.ok()) return from_rocksdb(s, "state: reading meta");
  return std::optional<std::string>(value.ToString());
}

Result<std::optional<kvdpb::NodeDirectory>> NodeRecords::directory(const std::string& path) const {
  const auto bytes = get(directory_record(path));
  if (!bytes.ok()) return bytes.status();
  if (!*bytes) return std::optional<kvdpb::NodeDirectory>();
  auto directory = parse_directory(path, **bytes);
  if (!directory.ok()) return directory.status();
  return std::optional<kvdpb::NodeDirectory>(*std::move(directory));
}

Status NodeRecords::directories(const std::string& begin, const std::string& end,
                                NodeReader::VisitDirectory visit) const {
  const std::string from = directory_record(begin), until = directory_record(end);
  const std::string prefix(kMetaRecordPrefix);
  RowScan stored(database_, database_.meta(), {prefix + from, prefix + until}, {.snapshot = snapshot_}, false,
                 deleted_);
  auto changed = changed_.lower_bound(from);
  for (;;) {
    // At once: the visitor may stop at a changed directory, and take those before it for complete.
    if (!stored.valid()) KV_RETURN_IF_ERROR(stored.status("state: reading meta"));
    std::optional<std::string> name;
    if (stored.valid()) name = stored.key().substr(prefix.size());
    const bool in_changes = changed != changed_.end() && changed->first < until;
    if (!name && !in_changes) return {};
    std::string path;
    std::optional<std::string> bytes;
    if (in_changes && (!name || changed->first <= *name)) {
      path = changed->first.substr(kDirectoryPrefix.size());
      bytes = changed->second;
      if (name && changed->first == *name) stored.next();
      ++changed;
    } else {
      path = name->substr(kDirectoryPrefix.size());
      bytes = stored.value();
      stored.next();
    }
    if (!bytes) continue;
    const auto directory = parse_directory(path, *bytes);
    if (!directory.ok()) return directory.status();
    if (!visit(path, *directory)) return {};
  }
}

Result<std::optional<kvdpb::NodeLease>> NodeRecords::node_of(int64_t lease) const {
  const auto bytes = get(node_lease_record(lease));
  if (!bytes.ok()) return bytes.status();
  std::optional<kvdpb::NodeLease> node;
  if (!*bytes) return node;
  if (!node.emplace().ParseFromString(**bytes))
    return Status(Code::kDataLoss,
                  "state: the record of the node of lease " + std::to_string(lease) + " can't be read");
  return node;
}

Result<std::optional<std::string>> NodeRecords::directory_on(int64_t lease) const {
  const auto node = node_of(lease);
  if (!node.ok()) return node.status();
  std::optional<std::string> path;
  if (!*node) return path;
  const auto found = directory((*node)->path());
  if (!found.ok()) return found.status();
  // The node may be a file, whose key is attached to the lease, or have another lease by now.
  if (*found && (*found)->lease() == lease) path = (*node)->path();
  return path;
}

void NodeRecords::change(std::string name, std::optional<std::string> value) {
  constexpr size_t kAroundChange = 64;
  bytes_ += name.size() + (value ? value->size() : 0) + kAroundChange;
  changed_[std::move(name)] = std::move(value);
}

void NodeRecords::put_directory(const std::string& path, const kvdpb::NodeDirectory& directory) {
  change(directory_record(path), directory.SerializeAsString());
}
void NodeRecords::remove_directory(const std::string& path) { change(directory_record(path), std::nullopt); }
void NodeRecords::put_lease(int64_t lease, const kvdpb::NodeLease& node) {
  change(node_lease_record(lease), node.SerializeAsString());
}
void NodeRecords::remove_lease(int64_t lease) { change(node_lease_record(lease), std::nullopt); }

Result<std::optional<std::string>> find_expiring_directory(const std::string& path) {
  const auto database = Database::open_for_reading(path);
  if (!database.ok()) return database.status();
  std::optional<std::string> found;
  const auto look = [&](const std::string& name, const kvdpb::NodeDirectory& directory) {
    if (directory.lease() != 0) found = name;
    return !found;
  };
  KV_RETURN_IF_ERROR(NodeRecords(**database, nullptr).directories("", "\xff", look));
  return found;
}

}  // namespace kv::store
