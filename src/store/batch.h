// One batch of commands being applied. Its changes are encoded as they arrive, into the history records that commit()
// will write; an overlay on top of the committed state finds a key's newest change among them. A batch that
// grows too large for memory is written in pieces before its commit (rollback.h).
#pragma once

#include <absl/container/btree_set.h>
#include <absl/container/flat_hash_set.h>
#include <rocksdb/write_batch.h>

#include <deque>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "base/keyed_hash.h"
#include "store/auth/auth_changes.h"
#include "store/commit_queue.h"
#include "store/files/encoding.h"
#include "store/files/store_metrics.h"
#include "store/keys/key_set.h"
#include "store/leases.h"
#include "store/mvcc/authors.h"
#include "store/mvcc/head_cache.h"
#include "store/mvcc/history.h"
#include "store/mvcc/txn.h"
#include "store/mvcc/view.h"
#include "store/nodes/node_actions.h"
#include "store/nodes/node_counts.h"
#include "store/nodes/node_records.h"
#include "store/record_table.h"
#include "store/store.h"

namespace kv::store {

// What all batches work on; owned by the store, used by the apply thread.
struct ApplyContext {
  Database* database = nullptr;
  RecentChanges* recent = nullptr;
  BlockCounts* counts = nullptr;
  HeadCache* cache = nullptr;
  ReadCache* read_cache = nullptr;
  LeaseTable* leases = nullptr;
  RecordTable* records = nullptr;
  AuthTable* auth = nullptr;
  CommitQueue* queue = nullptr;
  NodeActions* node_actions = nullptr;
  NodeCounts* node_counts = nullptr;
  Published* published = nullptr;
  size_t piece_bytes = 0;  // as in StoreOptions
  int64_t revision = 1;    // of the last batch, also if it is only queued
  int64_t compact_revision = -1;
  DeletedRanges deleted_in_head{};           // for scans of the past
  DeletedRanges dead_in_head{is_tombstone};  // for those of the present
  DeletedRanges deleted_directories{};
};

// The changes of a batch, and a key's newest among them.
class BatchChanges {
 public:
  explicit BatchChanges(size_t large_value_bytes)
      : large_value_bytes_(large_value_bytes), newest_(0, KeyHash{this}, KeyEqual{this}), ordered_(KeyLess{this}) {}
  BatchChanges(const BatchChanges&) = delete;
  BatchChanges& operator=(const BatchChanges&) = delete;

  void add(std::string_view key, const Record& record);
  // This many changes are about to be added.
  void reserve(size_t more);
  // Undoes the changes after the first `count`.
  void truncate(size_t count);
  void clear();

  size_t size() const { return changes_.size(); }
  Change at(size_t i) const;
  std::string_view key_at(size_t i) const { return key_of(static_cast<uint32_t>(i)); }
  // The newest change of a key; nullopt when the batch has none. Valid until the next add().
  std::optional<Change> find(std::string_view key) const;
  std::optional<Change> find(Rev rev) const;

  // The keys of the batch in order, each with the number of its newest change.
  class KeyIterator;
  KeyIterator keys_from(std::string_view begin);
  KeyIterator keys_before(const std::string_view* end);

  std::deque<HistoryBuilder>& records() { return records_; }
  // Whether head leaves out the record's value.
  bool is_large(const Record& record) const { return record.value.size() >= large_value_bytes_; }
  // The numbers of the newest change of each key, ascending.
  std::vector<uint32_t> newest() const;

 private:
  struct Place {
    uint32_t record;
    HistoryBuilder::Place place;
    uint32_t key_offset;
    uint32_t key_size;
    int64_t replaces;  // the key's newest change before this one in the batch; -1: none
  };
  // A key is given directly, or as the number of a change that has it.
  struct Newest {
    mutable uint32_t change;
  };
  std::string_view key_of(const Newest& n) const { return key_of(n.change); }
  std::string_view key_of(std::string_view key) const { return key; }
  std::string_view key_of(uint32_t change) const {
    const Place& p = changes_[change];
    return std::string_view(records_[p.record].bytes()).substr(p.key_offset, p.key_size);
  }
  struct KeyHash {
    using is_transparent = void;
    const BatchChanges* changes;
    template <typename T>
    size_t operator()(const T& key) const {
      return keyed_hash(changes->key_of(key));
    }
  };
  struct KeyEqual {
    using is_transparent = void;
    const BatchChanges* changes;
    template <typename A, typename B>
    bool operator()(const A& a, const B& b) const {
      return changes->key_of(a) == changes->key_of(b);
    }
  };
  struct KeyLess {
    using is_transparent = void;
    const BatchChanges* changes;
    template <typename A, typename B>
    bool operator()(const A& a, const B& b) const {
      return changes->key_of(a) < changes->key_of(b);
    }
  };
  using Ordered = absl::btree_set<Newest, KeyLess>;

  void sort_keys();
  void add_ordered(uint32_t change);

  const size_t large_value_bytes_;
  std::deque<HistoryBuilder> records_;
  std::vector<Place> changes_;
  absl::flat_hash_set<Newest, KeyHash, KeyEqual> newest_;
  Ordered ordered_;  // the same as newest_, once the order was needed
  bool is_ordered_ = false;
  std::optional<Ordered::const_iterator> last_ordered_;  // the last one added to it: the next mostly follows it

 public:
  class KeyIterator {
   public:
    bool valid() const { return forward_ ? at_ != end_ : at_ != begin_; }
    void next() { forward_ ? ++at_ : --at_; }
    std::string_view key() const { return changes_->key_of(*current()); }
    Change change() const { return changes_->at(current()->change); }

   private:
    friend class BatchChanges;
    Ordered::const_iterator current() const { return forward_ ? at_ : std::prev(at_); }
    const BatchChanges* changes_ = nullptr;
    Ordered::const_iterator at_, begin_, end_;
    bool forward_ = true;
  };
};

class Batch final : public ApplyBatch, private View, private TxnState {
 public:
  // Called by commit() at its steps.
  class Listener {
   public:
    virtual ~Listener() = default;
    // The batch changes more than keys, and readers will see that before committed().
    virtual void shows_parts() = 0;
    // A user's rights have changed and are published; nothing else of the batch is published yet.
    virtual void rights_changed() = 0;
    virtual Status write(rocksdb::WriteBatch* batch, const BatchChanges& changes) = 0;
    // The batch is in the database; readers may see it now.
    virtual void committed(const Applied& applied, int64_t compact_revision, size_t changes, bool counts_have_work) = 0;
  };

  Batch(ApplyContext& context, Listener& listener);
  // Rolls back the pieces of a batch that was not committed.
  ~Batch() override;

  void limit_answer(size_t max_bytes, std::function<bool()> wanted) override {
    max_answer_bytes_ = max_bytes;
    wants_answer_ = std::move(wanted);
  }
  const AnswerRoom& answer_room() const override { return room_; }
  void sign(std::string_view author, int64_t time_ms) override { author_ = {author, time_ms}; }
  void prefetch(std::span<const std::string_view> keys) override { context_.cache->prefetch(keys); }

  Status put(const etcdserverpb::PutRequest& request, etcdserverpb::PutResponse* response) override;
  Status delete_range(const etcdserverpb::DeleteRangeRequest& request,
                      etcdserverpb::DeleteRangeResponse* response) override;
  Status txn(const etcdserverpb::TxnRequest& request, etcdserverpb::TxnResponse* response) override;
  Status compact(const etcdserverpb::CompactionRequest& request, etcdserverpb::CompactionResponse* response) override;
  Status node(const kvdpb::NodeRequest& request, kvdpb::NodeResponse* response) override;
  std::optional<Lease> lease(int64_t id) const override { return leases_.find(id); }
  Result<std::optional<std::string>> next_key_on(int64_t lease, std::string_view from) const override;
  Result<std::optional<std::string>> directory_on(int64_t lease) const override;
  int64_t revision() const override { return revision_; }
  size_t bytes() const override { return bytes_ + command_bytes_ + nodes_.bytes() + writes_.GetDataSize(); }
  bool takes_more() const override { return compact_revision_ == context_.compact_revision; }
  AuthChanges& auth() override { return auth_; }
  Status lease_grant(const etcdserverpb::LeaseGrantRequest& request,
                     etcdserverpb::LeaseGrantResponse* response) override;
  Status lease_grant_uncounted(const etcdserverpb::LeaseGrantRequest& request,
                               etcdserverpb::LeaseGrantResponse* response) override;
  Status lease_revoke(const etcdserverpb::LeaseRevokeRequest& request,
                      etcdserverpb::LeaseRevokeResponse* response) override;
  Status lease_checkpoint(const etcdserverpb::LeaseCheckpointRequest& request,
                          etcdserverpb::LeaseCheckpointResponse* response) override;
  std::vector<Lease> grant_anew() override;
  void put_record(std::string_view name, std::string_view value) override;
  void delete_record(std::string_view name) override;
  Status commit(uint64_t applied_index, uint64_t applied_term) override;
  bool changes_only_keys() const override;

  // The two halves of commit(). seal() does what the next batch needs, on the apply thread. write() may run on any
  // thread, once the batches before are written. It leaves the changes as they are: later batches read them meanwhile.
  Status seal(uint64_t applied_index, uint64_t applied_term);
  Status write();

 private:
  friend class BatchNodes;

  static constexpr size_t kAroundChange = 64;  // about what a change takes besides its key and value

  // What a batch has from its first piece to its commit.
  struct Pieces {
    std::unique_lock<std::mutex> no_checkpoints;
    int64_t after = 0;  // the revision before the batch
    size_t changes = 0;
    uint32_t undo_rows = 0;
    rocksdb::WriteBatch rows;  // of one piece at a time: fresh megabytes for each cost more than writing it
  };

  // View: the state with this batch's changes so far.
  Result<bool> get(std::string_view key, int64_t at, Values values, Record* record) override {
    return get_row(key, at, values, record, nullptr);
  }
  Status scan(const KeyRange& range, int64_t at, bool reverse, Values values, Visitor visit) override {
    return scan_rows(range, at, reverse, values, visit, nullptr);
  }
  Result<int64_t> count(const KeyRange& range, int64_t at) override { return count_keys(range, at, nullptr); }

  // The same state, for answers: each row that is passed counts as a look at the room.
  class AnswerView final : public View {
   public:
    explicit AnswerView(Batch& batch) : batch_(batch) {}
    Result<bool> get(std::string_view key, int64_t at, Values values, Record* record) override {
      const Result<bool> found = batch_.get_row(key, at, values, record, &batch_.room_);
      batch_.room_.look(batch_.take_walked_bytes());
      return found;
    }
    Status scan(const KeyRange& range, int64_t at, bool reverse, Values values, Visitor visit) override {
      return batch_.scan_rows(range, at, reverse, values, visit, &batch_.room_);
    }
    Result<int64_t> count(const KeyRange& range, int64_t at) override {
      return batch_.count_keys(range, at, &batch_.room_);
    }

   private:
    Batch& batch_;
  };
  // These three end early when `room`, which may be null, is full.
  Result<bool> get_row(std::string_view key, int64_t at, Values values, Record* record, AnswerRoom* room);
  Status scan_rows(const KeyRange& range, int64_t at, bool reverse, Values values, Visitor visit, AnswerRoom* room);
  Result<int64_t> count_keys(const KeyRange& range, int64_t at, AnswerRoom* room);

  // TxnState.
  View& view() override { return *this; }
  View& answer_view() override { return answer_view_; }
  int64_t current_revision() const override { return revision_ + (next_sub_ > 0 ? 1 : 0); }
  int64_t compact_revision() const override { return compact_revision_; }
  bool lease_exists(int64_t lease) const override;
  void count_range() override { ++counts_.ranges; }
  AnswerRoom& room() override { return room_; }
  Status txn_put(const etcdserverpb::PutRequest& request, etcdserverpb::PutResponse* response) override;
  Status txn_delete_range(const etcdserverpb::DeleteRangeRequest& request,
                          etcdserverpb::DeleteRangeResponse* response) override;

  // The key's newest record, tombstones included; false when there is none.
  Result<bool> newest(std::string_view key, Values values, Record* record);
  // Must come before every read of head and history, except for the newest record of a key.
  void write_earlier();
  HistoryFiles history_files() const {
    return {*context_.database, nullptr, context_.published->compacted.load(std::memory_order_acquire)};
  }
  HistoryCursor& history();
  // Fills in the value if it is needed and head lacks it.
  Status load_value(std::string_view key, Values values, Record* record);
  Result<bool> settle_in_batch(std::string_view key, Record* record, int64_t at, Values values, AnswerRoom* room);
  void change(std::string_view key, Record record, const Record* before);
  // Visits the keys of a range, without reading again what the current command has deleted.
  Status scan_undeleted(const KeyRange& range, Values values, Visitor visit);
  // Whether the answer takes one more previous value. It stops when its caller has left.
  bool may_tell_previous();
  // Deletes a range that is not single, and returns how many keys it had. They are added to `prev_kvs`, which may be
  // null.
  Result<int64_t> delete_keys(KeyRange range, etcdserverpb::DeleteRangeResponse* prev_kvs);
  Status delete_keys_of(int64_t lease);
  // Deletes the record of the node that the lease was granted for, and the directory that is removed with the lease.
  Status delete_node_of(int64_t lease);
  Result<bool> has_node_on(int64_t lease, const std::string& path) const;
  // Undoes the changes of the current command.
  void undo();
  // Ends a command: its changes become one revision or, after an error, are undone.
  Status finish(Status status);

  // Whether the changes in memory and this many more bytes are a piece.
  bool fills_piece(size_t more) const { return unwritten_bytes_ + nodes_.bytes() + more >= context_.piece_bytes; }
  // Moves the changes from memory to the database, if they are a piece. Nothing that was read before stays valid.
  Status write_piece_if_full();
  Status write_piece();

  // The steps of commit(). `newest`: of BatchChanges.
  void write_changes(const std::vector<uint32_t>& newest, rocksdb::WriteBatch* batch);
  void write_history(rocksdb::WriteBatch* batch);
  void write_nodes(rocksdb::WriteBatch* batch) const;
  void write_meta(const Applied& applied);
  void update_head_cache(const std::vector<uint32_t>& newest);
  void update_read_caches();
  // True when the housekeeper has work with the counts.
  Result<bool> update_counts();

  ApplyContext& context_;
  Listener& listener_;
  std::vector<std::shared_ptr<const Batch>> earlier_;  // that were queued when this one began, the newest first
  bool earlier_written_;
  BatchChanges changes_;
  std::vector<uint32_t> waypoints_;  // numbers of changes_ that get one
  LeaseChanges leases_;
  AuthChanges auth_;
  NodeRecords nodes_;
  Author author_;  // of the current command
  AuthorRow authors_;
  rocksdb::WriteBatch writes_;
  RecordTable::Changes changed_records_;
  int64_t revision_;  // of the last command that changed something
  int64_t compact_revision_;
  uint32_t next_sub_ = 0;       // of the current command
  bool nodes_changed_ = false;  // by it: directories, which are not keys
  size_t changes_before_ = 0;   // ... and how many changes there were before it
  size_t command_bytes_ = 0;    // keys and values that it has written
  KeySet deleted_;              // ranges that it has deleted, without keys that it has written since
  size_t bytes_ = 0;            // ... and those before it
  size_t unwritten_bytes_ = 0;  // of changes_
  std::optional<Pieces> pieces_;
  bool command_has_pieces_ = false;  // so undo() can no longer undo it
  bool has_node_calls_ = false;
  std::optional<Applied> sealed_;
  size_t max_answer_bytes_ = SIZE_MAX;
  std::function<bool()> wants_answer_;
  size_t previous_told_ = 0;
  AnswerRoom room_;  // of the current command, or the last one
  AnswerView answer_view_{*this};
  OperationCounts counts_;                      // of the current command
  OperationCounts counted_;                     // of the finished commands
  mutable Status failure_;                      // of a read of the state; commit() returns it
  std::vector<RecentChanges::Entry> finished_;  // the history records, once they are written
  rocksdb::PinnableSlice value_;
  std::optional<HistoryCursor> history_;
};

}  // namespace kv::store
