// Leases, as far as the replicated state knows them. The state does not know how long a lease still lives: only the
// leader counts time, and ends a lease by a command (server/leases/lessor.h).
//
// The column family `lease` holds a row for each lease and one for each key attached to one, so memory holds only the
// leases, not their keys. A key's record says which lease it has; the rows are only the reverse index.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/functional/function_ref.h>

#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/keyed_hash.h"
#include "base/status.h"
#include "store/files/database.h"
#include "store/files/deleted_ranges.h"
#include "store/files/row_iterator.h"
#include "store/store.h"

namespace rocksdb {
class WriteBatch;
}

namespace kv::store {

// ---- rows ----

// 'l' and the id, big-endian.
std::string lease_row(int64_t id);
// One row: how many leases have been granted.
std::string grants_row();
// 'k', the id, and the key.
std::string lease_key_row(int64_t id, std::string_view key);
std::string encode_lease(const Lease& lease);
// False when the bytes are not a valid lease; they do not contain the id.
[[nodiscard]] bool decode_lease(std::string_view bytes, Lease* lease);
// The rows of all leases. They are in the order of their ids, taken as unsigned.
RowRange lease_rows();
// DataLoss when one of these is damaged.
Result<Lease> decode_lease_row(std::string_view row, std::string_view bytes);

Result<bool> has_lease(const Database& database, const rocksdb::Snapshot* snapshot, int64_t id);
// The keys of a lease as the database has them, in order. They are incomplete if `room` is full afterwards.
Result<std::vector<std::string>> read_lease_keys(const Database& database, const rocksdb::Snapshot* snapshot,
                                                 int64_t id, AnswerRoom& room);
// The first of them at or after `from`.
Result<std::optional<std::string>> next_lease_key(const Database& database, const rocksdb::Snapshot* snapshot,
                                                  int64_t id, std::string_view from);

// All leases, in memory. Changed by the apply thread, read by any thread.
class LeaseTable {
 public:
  // DataLoss when a row can't be read.
  Status load(const Database& database);

  std::optional<Lease> find(int64_t id) const;
  std::vector<Lease> all() const;  // by id
  size_t size() const;

 private:
  friend class LeaseChanges;
  DeletedRanges detached_;    // among the rows of keys; the apply thread's alone
  mutable std::mutex mutex_;  // guards all below
  absl::flat_hash_map<int64_t, Lease, KeyedHash> leases_;
  uint64_t grants_ = 0;
};

// The changes of one batch to leases and to the keys attached to them.
class LeaseChanges {
 public:
  // The lease that a key has after the batch, 0 for none; nullopt when the batch doesn't change the key after all.
  using LeaseNow = absl::FunctionRef<std::optional<int64_t>(std::string_view key)>;

  explicit LeaseChanges(LeaseTable& table);

  std::optional<Lease> find(int64_t id) const;
  std::vector<Lease> all() const;  // by id
  void put(const Lease& lease) { changed_.insert_or_assign(lease.id, lease); }
  // The number of the lease that is being granted.
  uint64_t count_grant() { return ++grants_; }
  void remove(int64_t id) { changed_.insert_or_assign(id, std::nullopt); }

  // A change of `key` moves it from one lease (0: none) to another. Undoing a change moves it back.
  void moved(std::string_view key, int64_t from, int64_t to);
  // The lease that `key` had before the batch, if the batch has moved it.
  std::optional<int64_t> before(std::string_view key) const;

  // The first keys of the lease at or after `from`, in order. They end early only when they have `max_bytes`, counting
  // 64 more for each.
  Result<std::vector<std::string>> keys(const Database& database, int64_t id, std::string_view from,
                                        size_t max_bytes) const;
  // Only the first of them.
  Result<std::optional<std::string>> next_key(const Database& database, int64_t id, std::string_view from) const;

  bool empty() const { return changed_.empty() && before_.empty(); }

  // The rows that change. Called before the batch is written.
  void write_leases(const Database& database, rocksdb::WriteBatch* batch) const;
  void write_keys(const Database& database, rocksdb::WriteBatch* batch, LeaseNow lease_now) const;
  // The database says again which keys each lease has: the moves so far were written, or are given up.
  void forget_moves();
  // The same, after rows were put back by a rollback.
  void rolled_back();
  // The rows are in the database: readers may see the changes now.
  void publish() const;

 private:
  LeaseTable& table_;
  uint64_t grants_;
  std::map<int64_t, std::optional<Lease>> changed_;
  // The lease that a key had before this batch, for each key that the batch has moved, even if it was moved back.
  std::map<std::string, int64_t, std::less<>> before_;
  // The leases that these keys have now, if any, and the keys.
  std::set<std::pair<int64_t, std::string>> attached_;
  // The last moved key that the search for the next key of a lease, from some key on, has passed. Later searches need
  // not start before it: moved keys are found in attached_. The values point into before_.
  mutable std::map<std::pair<int64_t, std::string>, std::string_view> last_moved_;
};

}  // namespace kv::store
