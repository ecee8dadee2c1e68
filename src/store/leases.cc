#include "store/leases.h"

#include <rocksdb/write_batch.h>

#include <algorithm>

#include "store/files/errors.h"

namespace kv::store {
namespace {

constexpr char kLeaseFormat = 1;
constexpr char kLeaseKind = 'l';
constexpr char kKeyKind = 'k';
constexpr char kGrantsKind = 'g';
constexpr size_t kRowPrefix = 9;

std::string row_prefix(char kind, int64_t id) {
  std::string row(1, kind);
  for (int shift = 56; shift >= 0; shift -= 8) row += static_cast<char>(static_cast<uint64_t>(id) >> shift);
  return row;
}

}  // namespace

std::string lease_row(int64_t id) { return row_prefix(kLeaseKind, id); }
std::string grants_row() { return {kGrantsKind}; }
std::string lease_key_row(int64_t id, std::string_view key) { return row_prefix(kKeyKind, id).append(key); }

std::string encode_lease(const Lease& lease) {
  std::string out(1, kLeaseFormat);
  put_varint(&out, static_cast<uint64_t>(lease.ttl_s));
  put_varint(&out, static_cast<uint64_t>(lease.remaining_s));
  put_varint(&out, lease.grant);
  return out;
}

bool decode_lease(std::string_view bytes, Lease* lease) {
  if (bytes.empty() || bytes[0] != kLeaseFormat) return false;
  bytes.remove_prefix(1);
  uint64_t ttl, remaining;
  if (!get_varint(&bytes, &ttl) || !get_varint(&bytes, &remaining)) return false;
  if (!get_varint(&bytes, &lease->grant) || !bytes.empty()) return false;
  if (ttl > static_cast<uint64_t>(kMaxLeaseTtlS) || remaining > ttl) return false;
  lease->ttl_s = static_cast<int64_t>(ttl);
  lease->remaining_s = static_cast<int64_t>(remaining);
  return true;
}

RowRange lease_rows() { return RowRange::with_prefix({&kLeaseKind, 1}); }

Result<Lease> decode_lease_row(std::string_view row, std::string_view bytes) {
  Lease lease;
  if (row.size() != kRowPrefix || !decode_lease(bytes, &lease))
    return Status(Code::kDataLoss, "state: a row of column family \"lease\" is damaged");
  uint64_t id = 0;
  for (const char c : row.substr(1)) id = id << 8 | static_cast<uint8_t>(c);
  lease.id = static_cast<int64_t>(id);
  return lease;
}

Result<bool> has_lease(const Database& database, const rocksdb::Snapshot* snapshot, int64_t id) {
  rocksdb::PinnableSlice bytes;
  const rocksdb::Status found = database.get(database.lease(), lease_row(id), &bytes, snapshot);
  if (!found.ok() && !found.IsNotFound()) return from_rocksdb(found, "state: reading a lease");
  return found.ok();
}

Result<std::vector<std::string>> read_lease_keys(const Database& database, const rocksdb::Snapshot* snapshot,
                                                 int64_t id, AnswerRoom& room) {
  const std::string prefix = lease_key_row(id, "");
  std::vector<std::string> keys;
  // After a flush, the iterator has the new tables too.
  const auto hold_blocks = [&] {
    return room.hold(database.scan_bytes(database.lease()), database.brief_scan_bytes());
  };
  if (!hold_blocks()) return keys;
  RowIterator it(database, database.lease(), RowRange::with_prefix(prefix), {.snapshot = snapshot});
  for (it.first(); it.valid() && hold_blocks() && room.take(it.key().size()) && room.look(0); it.next())
    keys.emplace_back(it.key().substr(prefix.size()));
  KV_RETURN_IF_ERROR(it.status("state: reading the keys of a lease"));
  return keys;
}

Result<std::optional<std::string>> next_lease_key(const Database& database, const rocksdb::Snapshot* snapshot,
                                                  int64_t id, std::string_view from) {
  const std::string prefix = lease_key_row(id, "");
  RowIterator it(database, database.lease(), {prefix + std::string(from), RowRange::with_prefix(prefix).end},
                 {.snapshot = snapshot});
  it.first();
  std::optional<std::string> key;
  if (it.valid()) key = it.key().substr(prefix.size());
  KV_RETURN_IF_ERROR(it.status("state: reading the keys of a lease"));
  return key;
}

// ---- LeaseTable ----

Status LeaseTable::load(const Database& database) {
  const std::lock_guard lock(mutex_);
  rocksdb::PinnableSlice grants;
  const rocksdb::Status found = database.get(database.lease(), grants_row(), &grants);
  if (!found.ok() && !found.IsNotFound()) return from_rocksdb(found, "state: reading leases");
  if (found.ok()) {
    std::string_view count = view(grants);
    if (!get_varint(&count, &grants_) || !count.empty()) {
      return {Code::kDataLoss, "state: the count of granted leases is damaged"};
    }
  }
  RowIterator it(database, database.lease(), lease_rows());
  for (it.first(); it.valid(); it.next()) {
    const Result<Lease> lease = decode_lease_row(it.key(), it.value());
    if (!lease.ok()) return lease.status();
    leases_.emplace(lease->id, *lease);
  }
  return it.status("state: reading leases");
}

std::optional<Lease> LeaseTable::find(int64_t id) const {
  const std::lock_guard lock(mutex_);
  const auto it = leases_.find(id);
  if (it == leases_.end()) return std::nullopt;
  return it->second;
}

std::vector<Lease> LeaseTable::all() const {
  std::vector<Lease> out;
  {
    const std::lock_guard lock(mutex_);
    out.reserve(leases_.size());
    for (const auto& [id, lease] : leases_) out.push_back(lease);
  }
  std::sort(out.begin(), out.end(), [](const Lease& a, const Lease& b) { return a.id < b.id; });
  return out;
}

size_t LeaseTable::size() const {
  const std::lock_guard lock(mutex_);
  return leases_.size();
}

// ---- LeaseChanges ----

LeaseChanges::LeaseChanges(LeaseTable& table) : table_(table) {
  const std::lock_guard lock(table_.mutex_);
  grants_ = table_.grants_;
}

std::optional<Lease> LeaseChanges::find(int64_t id) const {
  if (const auto it = changed_.find(id); it != changed_.end()) return it->second;
  return table_.find(id);
}

std::vector<Lease> LeaseChanges::all() const {
  std::vector<Lease> leases = table_.all();
  std::erase_if(leases, [this](const Lease& lease) { return changed_.contains(lease.id); });
  for (const auto& [id, lease] : changed_) {
    if (lease) leases.push_back(*lease);
  }
  std::sort(leases.begin(), leases.end(), [](const Lease& a, const Lease& b) { return a.id < b.id; });
  return leases;
}

void LeaseChanges::moved(std::string_view key, int64_t from, int64_t to) {
  if (before_.find(key) == before_.end()) before_.emplace(key, from);
  if (from != 0) attached_.erase({from, std::string(key)});
  if (to != 0) attached_.emplace(to, key);
}

std::optional<int64_t> LeaseChanges::before(std::string_view key) const {
  const auto it = before_.find(key);
  if (it == before_.end()) return std::nullopt;
  return it->second;
}

Result<std::vector<std::string>> LeaseChanges::keys(const Database& database, int64_t id, std::string_view from,
                                                    size_t max_bytes) const {
  std::vector<std::string> keys;
  size_t bytes = 0;
  const RowRange rest{lease_key_row(id, from), RowRange::with_prefix(lease_key_row(id, "")).end};
  KV_RETURN_IF_ERROR(table_.detached_.scan(database, database.lease(), rest, [&](std::string_view row) {
    if (before_.contains(row.substr(kRowPrefix))) return true;
    keys.emplace_back(row.substr(kRowPrefix));
    bytes += keys.back().size() + 64;
    return bytes < max_bytes;
  }));
  const size_t committed = keys.size();
  for (auto it = attached_.lower_bound({id, std::string(from)}); it != attached_.end() && it->first == id; ++it) {
    if (bytes >= max_bytes && it->second > keys[committed - 1]) break;
    keys.push_back(it->second);
  }
  std::inplace_merge(keys.begin(), keys.begin() + static_cast<ptrdiff_t>(committed), keys.end());
  return keys;
}

Result<std::optional<std::string>> LeaseChanges::next_key(const Database& database, int64_t id,
                                                          std::string_view from) const {
  std::pair<int64_t, std::string> search(id, from);
  const auto known = last_moved_.find(search);
  const RowRange rest{lease_key_row(id, known != last_moved_.end() ? known->second : from),
                      RowRange::with_prefix(lease_key_row(id, "")).end};
  std::optional<std::string> key;
  std::string_view moved;
  KV_RETURN_IF_ERROR(table_.detached_.scan(database, database.lease(), rest, [&](std::string_view row) {
    if (const auto it = before_.find(row.substr(kRowPrefix)); it != before_.end()) {
      moved = it->first;
    } else {
      key = row.substr(kRowPrefix);
    }
    return !key;
  }));
  if (!moved.empty()) last_moved_[std::move(search)] = moved;
  const auto attached = attached_.lower_bound({id, std::string(from)});
  if (attached != attached_.end() && attached->first == id && (!key || attached->second < *key)) key = attached->second;
  return key;
}

void LeaseChanges::write_leases(const Database& database, rocksdb::WriteBatch* batch) const {
  // A lease that was granted and ended within the batch counts too.
  if (!changed_.empty()) {
    std::string count;
    put_varint(&count, grants_);
    batch->Put(database.lease(), grants_row(), count);
  }
  for (const auto& [id, lease] : changed_) {
    if (lease) {
      batch->Put(database.lease(), lease_row(id), encode_lease(*lease));
    } else {
      batch->Delete(database.lease(), lease_row(id));
    }
  }
}

void LeaseChanges::write_keys(const Database& database, rocksdb::WriteBatch* batch, LeaseNow lease_now) const {
  for (const auto& [key, before] : before_) {
    const int64_t now = lease_now(key).value_or(before);
    if (now == before) continue;
    if (before != 0) batch->Delete(database.lease(), lease_key_row(before, key));
    if (now == 0) continue;
    const std::string row = lease_key_row(now, key);
    batch->Put(database.lease(), row, rocksdb::Slice());
    table_.detached_.added(row);
  }
}

void LeaseChanges::forget_moves() {
  before_.clear();
  attached_.clear();
  last_moved_.clear();
}

void LeaseChanges::rolled_back() {
  forget_moves();
  table_.detached_ = {};
}

void LeaseChanges::publish() const {
  if (changed_.empty()) return;
  const std::lock_guard lock(table_.mutex_);
  table_.grants_ = grants_;
  for (const auto& [id, lease] : changed_) {
    if (lease) {
      table_.leases_.insert_or_assign(id, *lease);
    } else {
      table_.leases_.erase(id);
    }
  }
}

}  // namespace kv::store
