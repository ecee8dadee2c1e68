#include "store/store.h"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <memory>
#include <mutex>
#include <utility>

#include "store/auth/auth_changes.h"
#include "store/batch.h"
#include "store/change_source.h"
#include "store/checkpoint.h"
#include "store/files/database.h"
#include "store/files/errors.h"
#include "store/files/store_metrics.h"
#include "store/generation.h"
#include "store/mvcc/changes.h"
#include "store/mvcc/hash.h"
#include "store/mvcc/range.h"
#include "store/mvcc/view.h"
#include "store/nodes/node_records.h"
#include "store/nodes/node_tree.h"
#include "store/range_cursor.h"
#include "store/rollback.h"

namespace kv::store {
namespace {

// A read is tried this many times without a snapshot before it takes one.
constexpr int kReadsWithoutSnapshot = 2;

// A transaction that only reads, all of it from one view.
class ReadOnlyTxn final : public TxnState {
 public:
  ReadOnlyTxn(CommittedView& view, AnswerRoom& room) : view_(view), room_(room) {}

  View& view() override { return view_; }
  View& answer_view() override { return view_; }
  int64_t current_revision() const override { return view_.current(); }
  int64_t compact_revision() const override { return view_.compact_revision(); }
  bool lease_exists(int64_t) const override { return false; }
  void count_range() override { ++counts_.ranges; }
  AnswerRoom& room() override { return room_; }
  const OperationCounts& counts() const { return counts_; }
  Status txn_put(const etcdserverpb::PutRequest&, etcdserverpb::PutResponse*) override { return refuse(); }
  Status txn_delete_range(const etcdserverpb::DeleteRangeRequest&, etcdserverpb::DeleteRangeResponse*) override {
    return refuse();
  }

 private:
  static Status refuse() { return {Code::kInternal, "state: a read-only transaction wants to write"}; }

  CommittedView& view_;
  OperationCounts counts_;
  AnswerRoom& room_;
};

// A state that is open and not served yet.
class OpenedState final : public NextState {
 public:
  explicit OpenedState(std::unique_ptr<Generation> opened) : generation(std::move(opened)) {}
  const StateInfo& info() const override { return generation->info; }

  std::unique_ptr<Generation> generation;
};

// What the rules of /v2/keys read, at one point in time.
class CommittedNodes final : public NodeReader {
 public:
  // `room`: of the view; may be null.
  CommittedNodes(const Database& database, CommittedView& view, AnswerRoom* room)
      : view_(view), room_(room), records_(database, view.snapshot()) {}

  Result<std::optional<NodeFile>> file(const std::string& path) override {
    Record record;
    const Result<bool> found = view_.get(path, view_.current(), Values::kNeeded, &record);
    if (!found.ok()) return found.status();
    if (!*found) return std::optional<NodeFile>();
    if (!keep(record.value.size())) record.value = {};  // the answer is dropped
    return std::optional<NodeFile>(node_file(record));
  }
  Status files(const std::string& begin, const std::string& end, VisitFile visit) override {
    if (!may_seek()) return {};
    return view_.scan(KeyRange::of(begin, end), view_.current(), false, Values::kNeeded,
                      [&visit](std::string_view key, const Record& record) { return visit(key, node_file(record)); });
  }
  Result<std::optional<kvdpb::NodeDirectory>> directory(const std::string& path) override {
    return records_.directory(path);
  }
  Status directories(const std::string& begin, const std::string& end, VisitDirectory visit) override {
    if (!may_seek()) return {};
    return records_.directories(begin, end, [&](const std::string& path, const kvdpb::NodeDirectory& directory) {
      return (room_ == nullptr || room_->look(0)) && visit(path, directory);
    });
  }
  bool keep(size_t bytes) override { return room_ == nullptr || room_->take(bytes); }

  // When the nodes' own leases were due to end, as recorded with their grants.
  Status add_expiries(kvdpb::Node* node) {
    if (node->lease() != 0 && leases_read_++ < kMaxNodesWithTtl) {
      const auto lease = records_.node_of(node->lease());
      if (!lease.ok()) return lease.status();
      if (*lease && (*lease)->expires_at_ms() != 0) node->set_expires_at_ms((*lease)->expires_at_ms());
    }
    for (kvdpb::Node& child : *node->mutable_nodes()) KV_RETURN_IF_ERROR(add_expiries(&child));
    return {};
  }

 private:
  bool may_seek() { return room_ == nullptr || room_->begin_read(); }

  CommittedView& view_;
  AnswerRoom* const room_;
  const NodeRecords records_;
  size_t leases_read_ = 0;
};

// What is attached to leases, at one point in time.
class CommittedHoldings final : public LeaseHoldings {
 public:
  explicit CommittedHoldings(std::shared_ptr<const Generation> state)
      : state_(std::move(state)), snapshot_(state_->snapshot()) {}

  Result<std::optional<std::string>> next_key_on(int64_t lease, std::string_view from) const override {
    return next_lease_key(*state_->database, snapshot_.get(), lease, from);
  }
  Result<std::optional<std::string>> directory_on(int64_t lease) const override {
    return NodeRecords(*state_->database, snapshot_.get()).directory_on(lease);
  }

 private:
  const std::shared_ptr<const Generation> state_;
  const std::shared_ptr<const rocksdb::Snapshot> snapshot_;
};

Result<std::unique_ptr<Generation>> open_generation(const StoreOptions& options) {
  Result<std::unique_ptr<Database>> database = Database::open(options);
  if (!database.ok()) return database.status();
  KV_RETURN_IF_ERROR(roll_back_batch(**database));
  const Result<StateInfo> info = read_state_info(**database);
  if (!info.ok()) return info.status();
  auto generation = std::make_unique<Generation>(options, options.path, std::move(*database), *info);
  KV_RETURN_IF_ERROR(generation->start());
  auto auth = AuthTable::read(info->records);
  if (!auth.ok()) return auth.status();
  generation->auth = *std::move(auth);
  return generation;
}

class RocksStore final : public Store, public Batch::Listener {
 public:
  RocksStore(const StoreOptions& options, std::unique_ptr<Generation> generation)
      : options_(options), changes_(current_) {
    serve(std::move(generation));
  }

  std::unique_ptr<ApplyBatch> begin() override { return std::make_unique<Batch>(applying_->context, *this); }

  Status queue(std::unique_ptr<ApplyBatch> begun, uint64_t applied_index, uint64_t applied_term) override {
    KV_CHECK(begun->changes_only_keys(), "later batches look for nothing but keys in a queued one");
    std::shared_ptr<Batch> batch(static_cast<Batch*>(begun.release()));
    KV_RETURN_IF_ERROR(batch->seal(applied_index, applied_term));
    queue_.add(std::move(batch));
    return {};
  }
  Status write_queued() override { return queue_.write_all(); }

  uint64_t applied_index() const override { return applied_index_.load(std::memory_order_acquire); }
  uint64_t applied_term() const override { return applied_term_.load(std::memory_order_acquire); }

  bool shows_part_of_commit() const override { return shows_part_of_commit_.load(); }
  bool throttles_writes() const override { return current_.get()->database->throttles_writes(); }

  uint64_t durable_index() const override {
    // All column families flush atomically, so what the files of one say holds for all.
    std::string bytes;
    Applied applied;
    const Result<bool> found = current_.get()->database->get_meta(kMetaApplied, &bytes, true);
    if (!found.ok() || !*found || !decode_applied(bytes, &applied)) return 0;
    return applied.index;
  }

  Revision revision() const override { return Revision(revision_.load(std::memory_order_acquire)); }

  StoreStats stats() const override {
    const auto now = current_.get();
    const Database& database = *now->database;
    StoreStats stats;
    stats.revision = now->published.revision.load(std::memory_order_acquire);
    stats.compact_revision = now->published.compact_revision.load(std::memory_order_acquire);
    stats.keys = static_cast<uint64_t>(now->counts.total());
    stats.headroom_bytes = database.headroom_bytes();
    stats.bound_bytes = database.bound_bytes();
    stats.unmerged_scan_bytes = database.unmerged_scan_bytes();
    const uint64_t flushing = database.flushing_bytes();  // first: a flush may end meanwhile
    const Database::Sizes sizes = database.sizes();
    stats.bytes_in_tables = sizes.in_tables;
    stats.bytes_on_disk = sizes.counted;
    stats.bytes_in_use = sizes.in_use;
    // Otherwise these bytes would count against the free space twice, and raise an alarm that ends with the flush.
    stats.bytes_in_memory = sizes.in_memory - std::min(sizes.in_memory, flushing);
    return stats;
  }
  size_t rough_count(const KeyRange& range) const override {
    return static_cast<size_t>(std::max<int64_t>(current_.get()->counts.inner(range).keys, 0));
  }

  Status range(const etcdserverpb::RangeRequest& request, etcdserverpb::RangeResponse* response,
               AnswerRoom* given) const override {
    store_metrics().ranges.add();
    const auto now = current_.get();
    AnswerRoom own(kMaxAnswerBytes);
    AnswerRoom& room = given != nullptr ? *given : own;
    if (request.range_end().empty() && request.revision() <= 0) {
      for (int i = 0; i < kReadsWithoutSnapshot; ++i) {
        CommittedView view = now->view(false);
        Status status = answer_range(view, view.current(), view.compact_revision(), request, room, response);
        if (status.code() != Code::kAborted) return status;
      }
    }
    CommittedView view = now->view(true);
    view.count_looks(&room);
    KV_RETURN_IF_ERROR(answer_range(view, view.current(), view.compact_revision(), request, room, response));
    if (!own.full()) return {};
    response->Clear();
    return answer_too_large_error();
  }

  Result<std::unique_ptr<RangeCursor>> open_range(const etcdserverpb::RangeRequest& request) const override {
    store_metrics().ranges.add();
    return make_range_cursor([this] { return current_.get(); }, request);
  }

  Status txn(const etcdserverpb::TxnRequest& request, etcdserverpb::TxnResponse* response,
             AnswerRoom* given) const override {
    KV_CHECK(is_read_only(request), "what changes the state goes through a batch");
    const auto now = current_.get();
    CommittedView view = now->view(true);
    AnswerRoom own(kMaxAnswerBytes);
    ReadOnlyTxn state(view, given != nullptr ? *given : own);
    if (has_nested(request)) state.room().limit_looks();
    view.count_looks(&state.room());
    const Status status = run_txn(state, request, response);
    OperationCounts counted;
    counted.add(state.counts());
    counted.publish();
    if (!status.ok() || !own.full()) return status;
    response->Clear();
    return answer_too_large_error();
  }

  Status list_changes(const kvdpb::ChangesRequest& request, kvdpb::ChangesResponse* response) const override {
    const auto now = current_.get();
    CommittedView view = now->view(true);
    return store::list_changes(view, *now->database, now->recent, request, response);
  }

  Status node(const kvdpb::NodeRequest& request, kvdpb::NodeResponse* response, AnswerRoom* room) const override {
    const auto now = current_.get();
    CommittedView view = now->view(true);
    KV_RETURN_IF_ERROR(view.advance_to_snapshot());  // directories have no history
    view.count_looks(room);
    CommittedNodes nodes(*now->database, view, room);
    // A directory's listing costs more than a range of as many bytes.
    const size_t max_bytes = room != nullptr ? std::min(kMaxListingBytes, room->left() / 4) : kMaxListingBytes;
    const Result<bool> whole = read_node(nodes, request, max_bytes, response);
    if (!whole.ok()) return whole.status();
    if (room != nullptr && room->full()) return {};
    if (!*whole && room != nullptr && max_bytes < kMaxListingBytes) {
      room->close();
      return {};
    }
    if (response->has_node()) KV_RETURN_IF_ERROR(nodes.add_expiries(response->mutable_node()));
    node_counts_.add(NodeOperation::kGet, response->error_code() == 0);
    response->mutable_header()->set_revision(view.current());
    return {};
  }

  NodeAction node_action(int64_t revision) const override { return node_actions_.at(revision); }

  const NodeCounts& node_counts() const override { return node_counts_; }

  Result<HashResult> hash_kv(int64_t revision, const HashPace& pace) const override {
    const auto now = current_.get();
    CommittedView view = now->view(true);
    return hash_key_space(*now->database, view, revision, pace);
  }

  std::vector<Lease> leases() const override { return current_.get()->leases.all(); }
  size_t lease_count() const override { return current_.get()->leases.size(); }
  std::optional<Lease> lease(int64_t id) const override { return current_.get()->leases.find(id); }
  Result<std::vector<std::string>> lease_keys(int64_t id, AnswerRoom* room, bool* exists) const override {
    const auto now = current_.get();
    const auto snapshot = now->snapshot();
    if (exists != nullptr) {
      const Result<bool> found = has_lease(*now->database, snapshot.get(), id);
      if (!found.ok()) return found.status();
      *exists = *found;
    }
    AnswerRoom unlimited;
    return read_lease_keys(*now->database, snapshot.get(), id, room != nullptr ? *room : unlimited);
  }

  Result<std::optional<std::string>> next_key_on(int64_t lease, std::string_view from) const override {
    return CommittedHoldings(current_.get()).next_key_on(lease, from);
  }
  Result<std::optional<std::string>> directory_on(int64_t lease) const override {
    return CommittedHoldings(current_.get()).directory_on(lease);
  }
  std::unique_ptr<const LeaseHoldings> snapshot_of_holdings() const override {
    return std::make_unique<CommittedHoldings>(current_.get());
  }

  bool auth_enabled() const override { return auth_.enabled(); }
  std::shared_ptr<const AuthState> auth() const override { return auth_.state(); }

  std::optional<std::string> record(std::string_view name) const override { return current_.get()->records.find(name); }
  RecordTable::Records records(std::initializer_list<std::string_view> prefixes) const override {
    return current_.get()->records.with_prefixes(prefixes);
  }

  const ChangeSource& changes() const override { return changes_; }
  void set_commit_listener(CommitListener* listener) override { listener_ = listener; }

  void wait_compacted(int64_t revision, std::function<void(Status)> done) override {
    // A generation that is being replaced refuses this: then there is a new one.
    while (!current_.get()->housekeeper.wait_compacted(revision, done)) {
      if (has_stopped_housekeeping_) return done(stopped_error());
    }
  }
  void stop_housekeeping() override {
    has_stopped_housekeeping_ = true;
    current_.get()->housekeeper.finish();
  }

  Status flush() override { return current_.get()->database->flush(); }
  Status defragment(std::atomic<bool>& cancel) override {
    const auto now = current_.get();
    now->database->wait_for_older_snapshots(cancel);
    return now->database->defragment(cancel);
  }
  std::vector<std::string> table_paths() const override { return current_.get()->database->table_paths(); }
  Result<StateInfo> checkpoint(const std::string& path) override {
    return make_checkpoint(*current_.get()->database, path);
  }

  Result<std::unique_ptr<NextState>> open_next(const std::string& path) const override {
    StoreOptions options = options_;
    options.path = path;
    options.create_if_missing = false;
    auto generation = open_generation(options);
    if (!generation.ok()) return generation.status();
    return std::unique_ptr<NextState>(std::make_unique<OpenedState>(*std::move(generation)));
  }

  void install(std::unique_ptr<NextState> next) override {
    auto* opened = dynamic_cast<OpenedState*>(next.get());
    KV_CHECK(opened != nullptr && opened->info().applied_index >= applied_index(), "a state never goes back");
    const std::shared_ptr<Generation> before = serve(std::move(opened->generation));
    if (listener_ != nullptr) listener_->committed();
    before->replaced = true;
    for (auto& [revision, done] : before->housekeeper.stop()) wait_compacted(revision, std::move(done));
  }

 private:
  // Batch::Listener.
  void shows_parts() override { shows_part_of_commit_ = true; }
  void rights_changed() override {
    if (listener_ != nullptr) listener_->rights_changed();
  }
  Status write(rocksdb::WriteBatch* batch, const BatchChanges& changes) override {
    applying_->database->wait_for_memory(batch->GetDataSize());
    HeadGuard& guard = applying_->guard;
    const std::lock_guard lock(guard.mutex());
    if (guard.watching()) {
      for (size_t i = 0; i < changes.size(); ++i) guard.strike_out(changes.key_at(i));
    }
    const auto begin = std::chrono::steady_clock::now();
    const Status status = applying_->database->write(batch);
    const std::chrono::duration<double> took = std::chrono::steady_clock::now() - begin;
    store_metrics().commit_seconds.observe(took.count());
    return status;
  }
  void committed(const Applied& applied, int64_t compact_revision, size_t changes, bool counts_have_work) override {
    Published& published = applying_->published;
    const bool compacted = compact_revision != published.compact_revision.load(std::memory_order_relaxed);
    published.compact_revision.store(compact_revision, std::memory_order_release);
    published.revision.store(applied.revision, std::memory_order_release);
    publish(applied);
    shows_part_of_commit_ = false;
    if (listener_ != nullptr) listener_->committed();
    applying_->housekeeper.committed(changes, counts_have_work);
    if (compacted) applying_->housekeeper.compact_to(compact_revision);
  }

  void publish(const Applied& applied) {
    revision_.store(applied.revision, std::memory_order_release);
    applied_term_.store(applied.term, std::memory_order_release);
    applied_index_.store(applied.index, std::memory_order_release);
  }

  // The generation that was served before.
  std::shared_ptr<Generation> serve(std::unique_ptr<Generation> generation) {
    applying_ = generation.get();
    applying_->context.auth = &auth_;
    applying_->context.queue = &queue_;
    applying_->context.node_actions = &node_actions_;
    applying_->context.node_counts = &node_counts_;
    const StateInfo& info = applying_->info;
    // Rights are published before data here as well (Batch::commit).
    auth_.publish(std::move(generation->auth));
    rights_changed();
    std::shared_ptr<Generation> before = current_.exchange(reaper_.own(std::move(generation)));
    publish({info.applied_index, info.applied_term, info.revision});
    return before;
  }

  const StoreOptions options_;
  GenerationReaper reaper_;
  CurrentGeneration current_;
  AuthTable auth_;
  NodeActions node_actions_;
  mutable NodeCounts node_counts_;
  CommitQueue queue_;
  Generation* applying_ = nullptr;  // current_'s, for the apply thread, which alone replaces it
  const ChangeSource changes_;
  CommitListener* listener_ = nullptr;
  std::atomic<int64_t> revision_{1};
  std::atomic<uint64_t> applied_index_{0};
  std::atomic<uint64_t> applied_term_{0};
  std::atomic<bool> shows_part_of_commit_{false};
  std::atomic<bool> has_stopped_housekeeping_{false};
};

}  // namespace

Result<std::unique_ptr<Store>> Store::open(const StoreOptions& options) {
  auto generation = open_generation(options);
  if (!generation.ok()) return generation.status();
  return std::unique_ptr<Store>(std::make_unique<RocksStore>(options, *std::move(generation)));
}

}  // namespace kv::store
