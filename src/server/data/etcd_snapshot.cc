#include "server/data/etcd_snapshot.h"

#include <algorithm>
#include <limits>
#include <memory>
#include <optional>
#include <set>
#include <string_view>
#include <unordered_set>

#include "authpb/auth.pb.h"
#include "base/crc32c.h"
#include "base/keyed_hash.h"
#include "kvdpb/etcd_log.pb.h"
#include "mvccpb/kv.pb.h"
#include "server/data/etcd_backup.h"
#include "server/data/etcd_numbers.h"
#include "store/auth/auth_changes.h"
#include "store/backup/backup_file.h"
#include "store/backup/bolt_file.h"
#include "store/files/encoding.h"
#include "store/nodes/node_records.h"
#include "store/state_builder.h"

namespace kv::server {
namespace {

using store::BoltFile;
using store::Rev;
using store::StateBuilder;

constexpr size_t kRevisionBytes = 17;  // main, '_', sub
constexpr size_t kHashBytes = store::kBackupSumBytes;
constexpr uint64_t kMaxRevision = uint64_t{1} << 62;  // a cluster that began later could run out of numbers

Status damaged(const std::string& path, const std::string& what) { return {Code::kDataLoss, path + ": " + what}; }

std::optional<Rev> revision_of(std::string_view bytes) {
  if (bytes.size() < kRevisionBytes || bytes[8] != '_') return std::nullopt;
  const uint64_t main = from_big_endian(bytes.substr(0, 8)), sub = from_big_endian(bytes.substr(9, 8));
  if (main > kMaxRevision || sub > std::numeric_limits<uint32_t>::max()) return std::nullopt;
  return Rev{static_cast<int64_t>(main), static_cast<uint32_t>(sub)};
}

// The database is a whole number of pages.
bool ends_with_hash(uint64_t file_bytes) { return file_bytes % 512 == kHashBytes; }

Status check_hash(const std::string& path, const BoltFile& file) {
  const uint64_t size = file.size_bytes();
  if (!ends_with_hash(size))
    return damaged(path,
                   "snapshot missing hash but --skip-hash-check=false: it is a copy of etcd's database, or incomplete");
  constexpr uint64_t kPieceBytes = 1 << 20;
  const uint64_t end = size - kHashBytes;
  store::Sha256 sha;
  std::string piece, sum;
  for (uint64_t at = 0; at < end; at += piece.size()) {
    KV_RETURN_IF_ERROR(file.read(at, static_cast<size_t>(std::min(end - at, kPieceBytes)), &piece));
    sha.add(piece);
  }
  KV_RETURN_IF_ERROR(file.read(end, kHashBytes, &sum));
  return sum == sha.sum() ? Status() : damaged(path, "the SHA-256 does not match: the file is damaged");
}

bool is_deletion(std::string_view revision) { return revision.size() == kRevisionBytes + 1 && revision.back() == 't'; }

Result<uint64_t> count_keys(const std::string& path, const BoltFile& file) {
  std::unordered_set<std::string, KeyedHash> keys;
  mvccpb::KeyValue kv;
  KV_RETURN_IF_ERROR(file.each("key", [&](std::string_view key, std::string_view value) {
    if (value.empty()) return Status();
    if (!kv.ParseFromArray(value.data(), static_cast<int>(value.size())))
      return damaged(path, "a change can't be read");
    is_deletion(key) ? (void)keys.erase(kv.key()) : (void)keys.insert(kv.key());
    return Status();
  }));
  return keys.size();
}

// As etcdutl computes it.
Result<uint32_t> hash_of(const BoltFile& file) {
  uint32_t crc = 0;
  KV_RETURN_IF_ERROR(file.each_bucket([&](std::string_view bucket) {
    crc = crc32c(crc, bucket);
    return file.each(bucket, [&](std::string_view key, std::string_view value) {
      crc = crc32c(crc32c(crc, key), value);
      return Status();
    });
  }));
  return crc;
}

// A bucket that is missing counts as empty, so a damaged name would drop all keys, or turn authentication off.
Status check_bucket_names(const std::string& path, std::set<std::string, std::less<>> names) {
  if (!names.contains("key")) return damaged(path, "it has no bucket \"key\"");
  std::string missing;
  for (const char* name :
       {"alarm", "auth", "authRoles", "authUsers", "cluster", "key", "lease", "members", "members_removed", "meta"})
    if (names.erase(name) == 0) missing = name;
  names.erase(std::string(kOwnBucket));
  if (missing.empty() || names.empty()) return {};
  return damaged(path, "it has no bucket \"" + missing + "\", and one of an unknown name");
}

// etcd has every change after its compact revision. Pages have no checksums, so a gap is the only sign of a lost one.
Status check_no_gap(const std::string& path, const BoltFile& file, int64_t compact_revision) {
  const int64_t from = std::max<int64_t>(compact_revision, 1);
  Rev last{from, 0};
  return file.each("key", [&](std::string_view key, std::string_view) -> Status {
    const Rev rev = revision_of(key).value_or(Rev());
    if (rev.main <= from) return {};
    const bool follows = rev.main == last.main ? rev.sub == last.sub + 1 : rev.main - 1 == last.main && rev.sub == 0;
    if (!follows) {
      return damaged(path, "changes are missing between the revisions " + std::to_string(last.main) + " and " +
                               std::to_string(rev.main));
    }
    last = rev;
    return {};
  });
}

// What the bucket `meta` holds, and the newest revision.
Result<EtcdSnapshot> look(const std::string& path, const BoltFile& file) {
  EtcdSnapshot found;
  found.size_bytes = file.database_bytes();
  std::set<std::string, std::less<>> buckets;
  KV_RETURN_IF_ERROR(file.each_bucket([&](std::string_view bucket) {
    buckets.emplace(bucket);
    return file.each(bucket, [&](std::string_view key, std::string_view value) -> Status {
      if (bucket == "key") {
        const auto rev = revision_of(key);
        if (!rev) return damaged(path, "a change has no revision");
        found.revision = std::max(found.revision, rev->main);
      } else if (bucket == "meta") {
        if (key == "consistent_index" && value.size() == 8) found.applied_index = from_big_endian(value);
        if (key == "term" && value.size() == 8) found.applied_term = from_big_endian(value);
        if (key == "storageVersion") found.version = value;
        if (key == "scheduledCompactRev" || key == "finishedCompactRev") {
          const auto rev = revision_of(value);
          if (!rev) return damaged(path, "its compact revision is not valid");
          found.compact_revision = std::max(found.compact_revision, rev->main);
        }
      }
      return {};
    });
  }));
  KV_RETURN_IF_ERROR(check_bucket_names(path, buckets));
  // In data that came from kvd, a revision that changed only directories has no change.
  if (!buckets.contains(kOwnBucket)) KV_RETURN_IF_ERROR(check_no_gap(path, file, found.compact_revision));
  // A store without any change has revision 1. A compaction may have removed the last revisions.
  found.revision = std::max({found.revision, found.compact_revision, int64_t{1}});
  return found;
}

Status copy_keys(const std::string& path, const BoltFile& file, StateBuilder& state) {
  mvccpb::KeyValue kv;
  return file.each("key", [&](std::string_view key, std::string_view value) -> Status {
    // `etcdutl snapshot restore --bump-revision` leaves a revision without a change.
    if (value.empty()) return {};
    const auto rev = revision_of(key);
    if (!rev || !kv.ParseFromArray(value.data(), static_cast<int>(value.size())))
      return damaged(path, "a change can't be read");
    const Status added = state.add(*rev, kv, is_deletion(key));
    return added.code() == Code::kInvalidArgument ? damaged(path, added.text()) : added;
  });
}

Status copy_leases(const std::string& path, const BoltFile& file, bool continues_log, StateBuilder& state) {
  return file.each("lease", [&](std::string_view id, std::string_view value) {
    kvdpb::EtcdLease lease;
    if (!lease.ParseFromArray(value.data(), static_cast<int>(value.size())) ||
        id != big_endian(static_cast<uint64_t>(lease.id())))
      return damaged(path, "a lease can't be read");
    if (continues_log)
      return state.add_lease(lease.id(), std::max(lease.ttl_s(), kEtcdMinLeaseTtlS), 0, /*counted=*/false);
    return state.add_lease(lease.id(), std::max<int64_t>(lease.ttl_s(), 1), lease.remaining_s(), /*counted=*/true);
  });
}

struct AuthOfEtcd {
  bool enabled = false;
  uint64_t revision = 0;  // 0: there has never been a user or a role
};
// What is damaged here must not pass for "authentication is off".
Result<AuthOfEtcd> read_auth(const std::string& path, const BoltFile& file) {
  AuthOfEtcd auth;
  bool valid = true;
  KV_RETURN_IF_ERROR(file.each("auth", [&](std::string_view key, std::string_view value) {
    if (key == "authEnabled") {
      auth.enabled = value == "\1";
      valid &= auth.enabled || value == std::string_view("\0", 1);
    } else if (key == "authRevision") {
      auth.revision = from_big_endian(value);
    } else {
      valid = false;
    }
    return Status();
  }));
  if (!valid || (auth.enabled && auth.revision == 0)) return damaged(path, "its state of authentication is not valid");
  return auth;
}

// Calls `take`, which returns a Status, for each message in the bucket.
template <typename Message, typename Take>
Status each_message(const std::string& path, const BoltFile& file, std::string_view bucket, Take take) {
  return file.each(bucket, [&](std::string_view, std::string_view value) {
    Message message;
    if (!message.ParseFromArray(value.data(), static_cast<int>(value.size())))
      return damaged(path, "a user or a role can't be read");
    return take(message);
  });
}

Status copy_users(const std::string& path, const BoltFile& file, StateBuilder& state) {
  const auto auth = read_auth(path, file);
  if (!auth.ok()) return auth.status();
  const auto add = [&](const std::pair<std::string, std::string>& record) {
    return state.add_record(record.first, record.second);
  };
  const auto copy = [&](const auto& message) { return add(store::auth_record_of(message)); };
  KV_RETURN_IF_ERROR(each_message<authpb::User>(path, file, "authUsers", copy));
  KV_RETURN_IF_ERROR(each_message<authpb::Role>(path, file, "authRoles", copy));
  return auth->revision > 0 ? add(store::auth_state_record(auth->enabled, auth->revision)) : Status();
}

// etcd keeps this bucket as it is while leases end. A new lease with such an id must not take a directory with it. Nor
// may any lease whose end is in etcd's log: other members may have converted their state after it.
Status copy_own(const BoltFile& file, bool continues_log, StateBuilder& state) {
  std::set<std::string, std::less<>> of_leases;
  if (!continues_log) {
    KV_RETURN_IF_ERROR(file.each("lease", [&](std::string_view id, std::string_view) {
      of_leases.insert(store::node_lease_record(static_cast<int64_t>(from_big_endian(id))));
      return Status();
    }));
  }
  return file.each(kOwnBucket, [&](std::string_view name, std::string_view value) {
    const bool stale = name.starts_with(store::kNodeLeasePrefix) && !of_leases.contains(name);
    return is_in_own_bucket(name) && !stale ? state.add_record(name, value) : Status();
  });
}

}  // namespace

bool has_etcd_hash(const BoltFile& file) { return ends_with_hash(file.size_bytes()); }

Result<EtcdSnapshot> look_at_etcd_snapshot(const BoltFile& file, bool skip_hash_check) {
  const std::string& path = file.path();
  if (!skip_hash_check) KV_RETURN_IF_ERROR(check_hash(path, file));
  auto found = look(path, file);
  if (!found.ok()) return found;
  const auto keys = count_keys(path, file);
  if (!keys.ok()) return keys.status();
  const auto hash = hash_of(file);
  if (!hash.ok()) return hash.status();
  found->keys = *keys;
  found->hash = *hash;
  return found;
}

Result<EtcdUsers> read_etcd_users(const std::string& path) {
  const auto file = BoltFile::open(path);
  if (!file.ok()) return file.status();
  const auto auth = read_auth(path, **file);
  if (!auth.ok()) return auth.status();
  EtcdUsers found{.enabled = auth->enabled, .revision = auth->revision};
  KV_RETURN_IF_ERROR(each_message<authpb::Role>(path, **file, "authRoles", [&](const authpb::Role& role) {
    auto& ours = found.roles.emplace_back(EtcdUsers::Role{.name = role.name()});
    for (const authpb::Permission& p : role.keypermission())
      ours.permissions.push_back({.kind = p.permtype(), .key = p.key(), .range_end = p.range_end()});
    return Status();
  }));
  KV_RETURN_IF_ERROR(each_message<authpb::User>(path, **file, "authUsers", [&](const authpb::User& user) {
    found.users.push_back({.name = user.name(),
                           .password_hash = user.password(),
                           .no_password = user.options().no_password(),
                           .roles = {user.roles().begin(), user.roles().end()}});
    return Status();
  }));
  return found;
}

Result<EtcdSnapshot> convert_etcd_snapshot(const std::string& path, const std::string& directory,
                                           const EtcdConversion& options) {
  const auto file = BoltFile::open(path);
  if (!file.ok()) return file.status();
  return convert_etcd_snapshot(**file, directory, options);
}

Result<EtcdSnapshot> convert_etcd_snapshot(const BoltFile& file, const std::string& directory,
                                           const EtcdConversion& options) {
  const std::string& path = file.path();
  if (!options.skip_hash_check) KV_RETURN_IF_ERROR(check_hash(path, file));
  auto found = look(path, file);
  if (!found.ok()) return found.status();
  // Raft's first index and term are 1.
  found->applied_index = std::max<uint64_t>(found->applied_index, 1);
  found->applied_term = std::max<uint64_t>(options.applied_term != 0 ? options.applied_term : found->applied_term, 1);
  auto state = StateBuilder::create(directory, found->compact_revision);
  if (!state.ok()) return state.status();
  KV_RETURN_IF_ERROR(copy_keys(path, file, **state));
  KV_RETURN_IF_ERROR(copy_leases(path, file, options.continues_log, **state));
  KV_RETURN_IF_ERROR(copy_users(path, file, **state));
  KV_RETURN_IF_ERROR(copy_own(file, options.continues_log, **state));
  for (const auto& [name, value] : options.records) KV_RETURN_IF_ERROR((*state)->add_record(name, value));
  KV_RETURN_IF_ERROR((*state)->finish({found->applied_index, found->applied_term, found->revision}));
  return found;
}

}  // namespace kv::server
