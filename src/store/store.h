// The replicated state machine: etcd's MVCC key space, its leases, its users and roles, in its own RocksDB,
// <data-dir>/state. It knows neither Raft nor the network: it gets commands in their agreed order, and answers reads.
//
// The state writes no WAL: the raft log already is one. The applied index is part of each applied batch and all column
// families flush atomically, so after a crash the state is exactly at some applied index, and the owner of the log
// replays from there (docs/design.md, "Store").
//
// Threads: one thread applies (begin() ... commit()), and another may write for it (queue()); any thread reads. A read
// sees the state at one applied index, whole batches only.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "base/status.h"
#include "base/strong.h"
#include "etcdserverpb/rpc.pb.h"
#include "kvdpb/command.pb.h"
#include "kvdpb/rpc.pb.h"
#include "store/auth/auth_state.h"
#include "store/auth/lease_holdings.h"
#include "store/files/types.h"
#include "store/keys/key_range.h"
#include "store/mvcc/answer_room.h"
#include "store/nodes/node_actions.h"
#include "store/nodes/node_counts.h"

namespace kv::store {

class AuthChanges;

class Store;

// One raft entry being applied: any number of commands, atomic together. Each call answers as etcd does, errors
// included; a call that returns an error has changed nothing. Later calls see what earlier ones did. Nothing is visible
// to readers before commit().
//
// `header.revision` of each response is set as etcd sets it; the other header fields are the caller's.
class ApplyBatch : public LeaseHoldings {
 public:
  // Limits the bytes of keys and values, with the messages around them, in the answer of each later command; without
  // this call there is no limit. 0: no caller waits for the answers, so nothing is read for them. The effect of
  // commands does not depend on it. `wanted`, if set, is asked now and then during a long answer: once it says no,
  // nothing more is read for that answer.
  virtual void limit_answer(size_t max_bytes, std::function<bool()> wanted = nullptr) = 0;
  // Of the last command. When it is full, the command has taken effect, but its answer is incomplete.
  virtual const AnswerRoom& answer_room() const = 0;

  // Who makes the changes of the next commands, and when (in milliseconds since 1970; 0: not known). Nothing but
  // Store::list_changes() depends on it. `author` must live until the last of these commands was applied.
  virtual void sign(std::string_view author, int64_t time_ms) = 0;
  // A hint that these keys are about to be written. Their lookups then wait for memory together, not one by one.
  virtual void prefetch(std::span<const std::string_view> keys) = 0;

  virtual Status put(const etcdserverpb::PutRequest& request, etcdserverpb::PutResponse* response) = 0;
  virtual Status delete_range(const etcdserverpb::DeleteRangeRequest& request,
                              etcdserverpb::DeleteRangeResponse* response) = 0;
  virtual Status txn(const etcdserverpb::TxnRequest& request, etcdserverpb::TxnResponse* response) = 0;
  // Marks the revision as compacted (durable with this batch); old history is removed in the background, see
  // Store::wait_compacted for `physical`.
  virtual Status compact(const etcdserverpb::CompactionRequest& request,
                         etcdserverpb::CompactionResponse* response) = 0;

  // `request` as the proposer has completed it: an id that is not 0 and the TTL that is actually granted.
  virtual Status lease_grant(const etcdserverpb::LeaseGrantRequest& request,
                             etcdserverpb::LeaseGrantResponse* response) = 0;
  // The same, but the grant is not counted, and its number is 0.
  virtual Status lease_grant_uncounted(const etcdserverpb::LeaseGrantRequest& request,
                                       etcdserverpb::LeaseGrantResponse* response) = 0;
  // Deletes all keys of the lease, in order and in one revision; there is no revision when it has no keys.
  virtual Status lease_revoke(const etcdserverpb::LeaseRevokeRequest& request,
                              etcdserverpb::LeaseRevokeResponse* response) = 0;
  // Stores remaining TTLs; 0 removes one. Leases that no longer exist are skipped.
  virtual Status lease_checkpoint(const etcdserverpb::LeaseCheckpointRequest& request,
                                  etcdserverpb::LeaseCheckpointResponse* response) = 0;

  // Grants every lease again, with its id, its keys and its whole TTL, and returns them.
  virtual std::vector<Lease> grant_anew() = 0;

  // A call of /v2/keys that writes (store/nodes/node_tree.h). One that is refused says so in the
  // response, and returns Ok.
  virtual Status node(const kvdpb::NodeRequest& request, kvdpb::NodeResponse* response) = 0;

  // With this batch's changes so far, like the LeaseHoldings.
  virtual std::optional<Lease> lease(int64_t id) const = 0;
  virtual int64_t revision() const = 0;
  // About how much the changes write. A put of a few bytes can write a megabyte that is already
  // there (ignore_value), so the code that fills a batch must look at this, not at the size of the commands.
  virtual size_t bytes() const = 0;
  // False after a compaction: it must be the last command of its batch. A key that is written anew after it no longer
  // leads back to its tombstone, so a reader at an earlier revision must already know of the compaction.
  virtual bool takes_more() const = 0;

  // Users and roles with this batch's changes so far, and the calls that change them. Nothing here checks the caller's
  // rights: the caller must check them first with store/auth/auth_rights.h.
  virtual AuthChanges& auth() = 0;

  // Small replicated records beside the key space (members, cluster version), in the same atomic batch.
  virtual void put_record(std::string_view name, std::string_view value) = 0;
  virtual void delete_record(std::string_view name) = 0;

  // Makes everything visible at once and records the applied index and its term. The batch can't be used afterwards. An
  // I/O error here means that the state in memory can no longer be trusted: the caller must stop the member.
  // Batches that are queued are written first.
  virtual Status commit(uint64_t applied_index, uint64_t applied_term) = 0;
  // Whether it has changed nothing but keys, none by /v2/keys, and moved none to or from a lease. See Store::queue().
  virtual bool changes_only_keys() const = 0;
};

// Checks that need no state, made before a command is proposed, with etcd's errors in etcd's order.
// max_txn_ops: etcd's --max-txn-ops.
Status check(const etcdserverpb::RangeRequest& request);
// The same for a Range in pieces, which allows no order but that of keys, and no filters.
Status check_stream(const etcdserverpb::RangeRequest& request);
Status check(const etcdserverpb::PutRequest& request);
Status check(const etcdserverpb::DeleteRangeRequest& request);
Status check(const etcdserverpb::TxnRequest& request, size_t max_txn_ops);
// The same for one that repeats what another cluster has done at one revision: any number of operations, which may
// change a key twice, as etcd allows in some cases.
Status check_repeated(const etcdserverpb::TxnRequest& request);
Status check(const etcdserverpb::LeaseGrantRequest& request);

// True for a transaction of ranges only: it needs no log entry, Store::txn answers it. etcd counts a nested
// transaction as a write. Here a user who may only read can't give work to the thread that applies.
bool is_read_only(const etcdserverpb::TxnRequest& request);
// Nested transactions may have tens of thousands of operations.
bool has_nested(const etcdserverpb::TxnRequest& request);

struct StoreStats {
  int64_t revision = 0;          // of the last change
  int64_t compact_revision = 0;  // reads below it are refused; 0 or -1 as etcd: none yet
  uint64_t keys = 0;             // live keys
  uint64_t bytes_on_disk = 0;    // current data files (see StoreOptions::has_quota), and what is not flushed yet
  uint64_t bytes_in_memory = 0;  // what is still to be written, whatever a quota counts of it
  uint64_t bytes_in_use = 0;     // an estimate of what live data takes, never more than bytes_on_disk
  uint64_t bytes_in_tables = 0;  // the data files as the disk has them, also with a quota
  // An estimate of the free disk space that the present tables may still need, for work that can't be refused:
  // - A merge writes new tables before it deletes the old ones: up to 768 MiB for each column family.
  // - Deleting a key writes it again, two or three times.
  uint64_t headroom_bytes = 0;
  // The first and the last key of each table. RocksDB keeps them in memory, about twice, and outside its caches.
  uint64_t bound_bytes = 0;
  // Long keys can make blocks of megabytes, and so can large values in format 1. Each scan holds one of every table
  // that waits for a merge, and so does that merge. This is their sum, while the merge is due or runs.
  uint64_t unmerged_scan_bytes = 0;
};

// Notified of commits.
class CommitListener {
 public:
  virtual ~CommitListener() = default;
  // The commit is visible now. Called after each batch, by one thread at a time; must be quick.
  virtual void committed() = 0;
  // A user's rights have changed: Store::auth() already shows it, and nothing that is committed with the change or
  // later is visible yet. Called on the apply thread.
  virtual void rights_changed() {}
};

class ChangeSource;

// A state that was opened to replace the one that a store serves (Store::open_next). If it is destroyed instead, it is
// closed and its directory stays.
class NextState {
 public:
  virtual ~NextState() = default;
  virtual const StateInfo& info() const = 0;
};

// A Range that is answered in pieces, all of one revision: however much is written meanwhile, the pieces together are
// that one Range. It keeps nothing of the state between two pieces, or slow readers could fill the disk. So next()
// fails once that revision is compacted, as in etcd. One thread at a time; must not outlive the store.
class RangeCursor {
 public:
  virtual ~RangeCursor() = default;
  // The next keys, at most `max_keys` (1 or more), and no more once their keys and values have `max_bytes`. Only the
  // last piece has header.revision, `more` and `count`; then the cursor is done().
  virtual Status next(int64_t max_keys, size_t max_bytes, etcdserverpb::RangeResponse* piece) = 0;
  virtual bool done() const = 0;
  // What next() may hold inside RocksDB, as of now: see AnswerRoom::hold().
  virtual size_t scan_bytes() const = 0;
  // next() calls `may_go_on` now and then, and fails if it returns false. It is told the bytes of a sorted piece so
  // far, which `max_bytes` does not limit, and otherwise 0.
  virtual void ask_while_reading(std::function<bool(size_t bytes)> may_go_on) = 0;
};

class Store : public LeaseHoldings {
 public:
  // DataLoss when the files are damaged, Unavailable when another process holds them.
  static Result<std::unique_ptr<Store>> open(const StoreOptions& options);

  // ---- applying: one thread ----
  virtual std::unique_ptr<ApplyBatch> begin() = 0;
  // In place of commit(), for a batch that changes_only_keys(). The next batch may begin at once, and sees this one's
  // changes. Readers see them when write_queued() has written them. The caller limits the length of the queue.
  virtual Status queue(std::unique_ptr<ApplyBatch> batch, uint64_t applied_index, uint64_t applied_term) = 0;
  // Commits the batches that were queued before the call, in order. A later batch calls it by itself before it reads
  // a range or history. An error is as for commit(), and every later call returns it too. Any thread.
  virtual Status write_queued() = 0;

  // ---- asking: any thread ----
  virtual uint64_t applied_index() const = 0;  // of the last commit(), 0 for a new store
  virtual uint64_t applied_term() const = 0;
  // A commit shows its rights, leases and records one after the other, and before its revision. This is true meanwhile.
  // A reader that must not see less than an earlier one then has to wait until that commit is applied.
  virtual bool shows_part_of_commit() const = 0;
  // Flushes or merges are behind. Even the shortest commit may sleep for a second then, to pay for the one before it.
  virtual bool throttles_writes() const = 0;
  virtual uint64_t durable_index() const = 0;  // the applied index that is on disk for certain: the log may be
                                               // truncated up to it, never beyond
  virtual Revision revision() const = 0;       // 1 for a new store, as in etcd
  virtual StoreStats stats() const = 0;
  // How many keys a range has that is not single, without reading any. It may miss some hundred at each end.
  virtual size_t rough_count(const KeyRange& range) const = 0;

  // etcd's Range at the current state. OutOfRange "etcdserver: mvcc: required revision has been compacted" /
  // "etcdserver: mvcc: required revision is a future revision". Sets header.revision.
  //
  // `room`, here and in the next two: a caller that passes it must check whether it is full afterwards, and then not
  // use the answer. Without it, an answer that is too large for a message is an error.
  virtual Status range(const etcdserverpb::RangeRequest& request, etcdserverpb::RangeResponse* response,
                       AnswerRoom* room = nullptr) const = 0;

  // etcd's RangeStream at the current state, for a request that has passed check_stream(). Errors as range().
  virtual Result<std::unique_ptr<RangeCursor>> open_range(const etcdserverpb::RangeRequest& request) const = 0;

  // A transaction that is_read_only(), at the current state, from one snapshot.
  virtual Status txn(const etcdserverpb::TxnRequest& request, etcdserverpb::TxnResponse* response,
                     AnswerRoom* room = nullptr) const = 0;

  // Part of the changes of a key or range, the newest first (mvcc/changes.h).
  virtual Status list_changes(const kvdpb::ChangesRequest& request, kvdpb::ChangesResponse* response) const = 0;

  // A GET of /v2/keys at the current state. Nodes get the end that was recorded for their lease, but no `ttl_s`.
  virtual Status node(const kvdpb::NodeRequest& request, kvdpb::NodeResponse* response,
                      AnswerRoom* room = nullptr) const = 0;

  // Which v2 call made the revision ("create", "expire"; kRefreshAction), for the newest of them.
  virtual NodeAction node_action(int64_t revision) const = 0;

  virtual const NodeCounts& node_counts() const = 0;

  // A hash over everything that a reader could see at revisions (compact_revision, revision] (0: the current one): the
  // same on every member that is at that revision, however far its background compaction has progressed.
  virtual Result<HashResult> hash_kv(int64_t revision, const HashPace& pace = {}) const = 0;

  // All leases, by id; one; and the keys attached to one, in order (none when there is no such lease). `room`
  // is as for range(). `exists` tells whether the lease existed when its keys were read.
  virtual std::vector<Lease> leases() const = 0;
  virtual std::optional<Lease> lease(int64_t id) const = 0;
  virtual Result<std::vector<std::string>> lease_keys(int64_t id, AnswerRoom* room = nullptr,
                                                      bool* exists = nullptr) const = 0;
  virtual size_t lease_count() const = 0;

  // Whether calls must be authenticated: one atomic load, so that it costs nothing where authentication is off.
  virtual bool auth_enabled() const = 0;
  // Users and roles. A caller that reads data and then asks here gets rights at least as new as the data.
  virtual std::shared_ptr<const AuthState> auth() const = 0;

  // Those of ApplyBatch::put_record(). They are in memory, so this never waits for the disk.
  virtual std::optional<std::string> record(std::string_view name) const = 0;
  // All records whose names start with one of `prefixes`, as of one moment: by prefix, and then by name.
  virtual std::vector<std::pair<std::string, std::string>> records(
      std::initializer_list<std::string_view> prefixes) const = 0;

  // The changes in their order, for watchers (change_source.h). Lives as long as the store.
  virtual const ChangeSource& changes() const = 0;
  // One listener, which must outlive the store's last commit; set before the first one.
  virtual void set_commit_listener(CommitListener* listener) = 0;

  // Calls `done` once the background compaction has passed `revision` (or the store closes: Unavailable).
  virtual void wait_compacted(int64_t revision, std::function<void(Status)> done) = 0;
  // Ends that compaction and its waits, as closing does. Reads and flush() still work, but nothing may be applied.
  virtual void stop_housekeeping() = 0;

  // Writes everything that is in memory to disk, atomically over all column families; durable_index() reaches
  // applied_index() as it was at the call. Any thread; applying continues.
  virtual Status flush() = 0;

  // Rewrites all tables, so that the space of what was deleted, overwritten or compacted is free at once, not after
  // some later compaction. Takes long (all live data is read and written once) and needs as much free disk as the
  // largest level meanwhile; reading and applying continue. Stops soon after `cancel` becomes true: Canceled, and what
  // was done by then is kept. FailedPrecondition: some tables were left as they are, for lack of disk space.
  // It first waits for the reads that are under way, because their snapshots would keep the old rows.
  virtual Status defragment(std::atomic<bool>& cancel) = 0;

  // The table files that the state uses now. A merge may replace and delete any of them at any time. Those of
  // history, which reads need least, are last.
  virtual std::vector<std::string> table_paths() const = 0;

  // ---- copies of the state ----

  // Creates the directory `path` with a copy of the state as of one applied index, which is at least applied_index() at
  // the call and is returned. `path` must not exist, but its parent must. The copy has all column families at that one
  // point. It is complete and synced when this returns, and can be opened by Store::open() (for example for another
  // process's copy of the member) or read by inspect(). Files are shared with the state by hard links where both are on
  // one file system, otherwise copied; they never change, but RocksDB's own small files (CURRENT, MANIFEST, OPTIONS) do
  // once the copy is opened for writing.
  //
  // Any thread; applying and reading continue, because it costs only a flush. Several may run, with different
  // paths. A crash leaves `path`.tmp, which the caller must remove. Errors: AlreadyExists; Internal (a full disk),
  // and then there is no `path`.
  virtual Result<StateInfo> checkpoint(const std::string& path) = 0;

  // What the state in the directory `path` holds. It must not be open for writing. Writes nothing. DataLoss when files
  // are missing or have the wrong size; their contents are checked when they are read. NotFound: no such directory.
  static Result<StateInfo> inspect(const std::string& path);
  // The tables in that directory which the state does not use: an interrupted flush or merge has left them, and open()
  // would delete them. Otherwise as inspect().
  static Result<std::vector<std::string>> unused_tables(const std::string& path);

  // ---- replacing the state ----

  // Opens the copy of another member's state in the directory `path` beside this one. May take seconds; any thread.
  // Errors as open().
  virtual Result<std::unique_ptr<NextState>> open_next(const std::string& path) const = 0;

  // From now on this store serves `next` and applies to it, in the directory where it was opened. `next` must not be
  // behind. Active readers and checkpoints keep the old state; when the last one is done, it is closed and its
  // directory removed. The changes continue without a gap: what history no longer has is below compact_revision().
  // Quick. Called on the apply thread, with no batch begun or queued.
  virtual void install(std::unique_ptr<NextState> next) = 0;
};

}  // namespace kv::store
