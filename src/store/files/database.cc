#include "store/files/database.h"

#include <absl/cleanup/cleanup.h>
#include <rocksdb/convenience.h>
#include <rocksdb/listener.h>
#include <rocksdb/utilities/checkpoint.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <map>
#include <mutex>
#include <thread>
#include <vector>

#include "base/disk/torn_manifest.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "base/stopwatch.h"
#include "base/system/files.h"
#include "base/system/memory_brake.h"
#include "store/files/database_options.h"
#include "store/files/errors.h"
#include "store/files/flush_gate.h"
#include "store/files/merge_pauses.h"
#include "store/files/read_limit.h"
#include "store/files/row_iterator.h"
#include "store/files/store_metrics.h"
#include "store/files/table_check.h"
#include "store/files/table_files.h"
#include "store/files/table_sizes.h"
#include "store/files/watched_files.h"
#include "store/tables/merge_guard.h"
#include "store/tables/small_tables.h"

namespace kv::store {
namespace {

// The minimum size of an entry in a memtable: its node and its sequence number.
constexpr uint64_t kLeastEntryBytes = 32;

// A merge of level 0 takes all new tables, and the next level of about 256 MiB. Other merges take less.
constexpr uint64_t kLargestMergeBytes = 768 << 20;

constexpr int64_t kFirstFormat = 1;
constexpr int64_t kNewestFormat = 2;

// 0700, as etcd does since CVE-2020-15113: what is in the key space is for this user alone.
Status make_directory(const std::string& path) {
  std::error_code error;
  std::filesystem::create_directories(std::filesystem::path(path).parent_path(), error);
  if (::mkdir(path.c_str(), 0700) != 0 && errno != EEXIST) {
    return {Code::kInternal, "state: " + path + ": " + std::strerror(errno)};
  }
  if (::chmod(path.c_str(), 0700) != 0) return {Code::kInternal, "state: " + path + ": " + std::strerror(errno)};
  return {};
}

// RocksDB creates a new database where CURRENT is missing. Next to the tables of an old one, that would be an empty
// state in place of a lost one. A first manifest alone is left by a crash right after a state was created: it holds
// nothing that could be lost.
Status check_not_orphaned(const std::string& path) {
  namespace fs = std::filesystem;
  std::error_code error;
  if (fs::exists(fs::path(path) / "CURRENT", error)) return {};
  std::vector<std::string> names;
  (void)list_directory(path, &names);
  for (const std::string& name : names) {
    if (name.ends_with(".sst") || (name.starts_with("MANIFEST-") && name != "MANIFEST-000001")) {
      return {Code::kDataLoss, "state: " + path + " holds " + name + " but no CURRENT: the files are damaged"};
    }
  }
  return {};
}

}  // namespace

// The tables that flushes and merges are writing. RocksDB's own numbers show a table only when its job is complete.
class Database::GrowingTables final : public rocksdb::EventListener {
 public:
  void OnTableFileCreationStarted(const rocksdb::TableFileCreationBriefInfo& table) override {
    const std::lock_guard lock(mutex_);
    if (table.reason == rocksdb::TableFileCreationReason::kFlush)
      of_flushes_.emplace(table.job_id, Table{table.file_path});
    if (table.reason == rocksdb::TableFileCreationReason::kCompaction)
      of_merges_.emplace(table.job_id, Table{table.file_path});
  }
  void OnFlushCompleted(rocksdb::DB*, const rocksdb::FlushJobInfo& flush) override {
    ++flushes_;
    const std::lock_guard lock(mutex_);
    of_flushes_.erase(of_flushes_.begin(), of_flushes_.upper_bound(flush.job_id));
  }
  void OnCompactionCompleted(rocksdb::DB*, const rocksdb::CompactionJobInfo& merge) override {
    const std::lock_guard lock(mutex_);
    of_merges_.erase(merge.job_id);
  }

  // Their sizes are counted, because I/O threads ask for them, and stat(2) hangs with a network mount.
  void appended(const std::string& path, size_t bytes) {
    const std::lock_guard lock(mutex_);
    for (Tables* const tables : {&of_flushes_, &of_merges_})
      for (auto& [job, table] : *tables) table.bytes += table.path == path ? bytes : 0;
  }

  const std::atomic<uint64_t>& flushes() const { return flushes_; }
  uint64_t flushing_bytes() const { return bytes_of(of_flushes_); }
  uint64_t merging_bytes() const { return bytes_of(of_merges_); }

 private:
  struct Table {
    std::string path;
    uint64_t bytes = 0;
  };
  using Tables = std::multimap<int, Table>;  // by job

  uint64_t bytes_of(const Tables& tables) const {
    const std::lock_guard lock(mutex_);
    uint64_t sum = 0;
    for (const auto& [job, table] : tables) sum += table.bytes;
    return sum;
  }

  std::atomic<uint64_t> flushes_{0};
  mutable std::mutex mutex_;  // guards the next two
  Tables of_flushes_;
  Tables of_merges_;
};

uint64_t Database::flushing_bytes() const { return growing_tables_->flushing_bytes(); }

// RocksDB tells of changes late and in any order. Asking it takes its mutex, so that is done only after one.
struct Database::Throttle final : rocksdb::EventListener {
  void OnStallConditionsChanged(const rocksdb::WriteStallInfo&) override { may_have_changed = true; }

  std::atomic<bool> may_have_changed{true};
  std::atomic<bool> is_on{false};
};

bool Database::throttles_writes() const {
  if (throttle_->may_have_changed.exchange(false)) {
    throttle_->is_on =
        property(head(), "rocksdb.actual-delayed-write-rate") > 0 || property(head(), "rocksdb.is-write-stopped") > 0;
  }
  return throttle_->is_on;
}

Database::Sizes Database::sizes() const {
  Sizes sum, largest_copy;
  for (int family = 0; family < kFamilies; ++family) {
    auto* const handle = handles_[family];
    const uint64_t in_tables = property(handle, "rocksdb.live-sst-files-size");
    const uint64_t live = std::min(in_tables, property(handle, "rocksdb.estimate-live-data-size"));
    const uint64_t in_memory = unflushed_bytes(family);
    const uint64_t more = in_memory + (has_quota_ ? table_sizes_->overcompressed(handle->GetName()) : 0);
    sum.in_tables += property(handle, "rocksdb.total-sst-files-size");
    sum.in_memory += in_memory;
    if (has_quota_ && (family == kHead || family == kHistory || family == kLease)) {
      largest_copy.counted = std::max(largest_copy.counted, in_tables + more);
      largest_copy.in_use = std::max(largest_copy.in_use, live + more);
    } else {
      sum.counted += in_tables + more;
      sum.in_use += live + more;
    }
  }
  sum.counted += largest_copy.counted;
  sum.in_use += largest_copy.in_use;
  return sum;
}

uint64_t Database::merge_bytes(rocksdb::ColumnFamilyHandle* family) const {
  return std::min(property(family, "rocksdb.live-sst-files-size"), kLargestMergeBytes);
}

uint64_t Database::headroom_bytes() const {
  uint64_t merges = 0;
  for (auto* family : handles_) merges += merge_bytes(family);
  merges -= std::min(merges, growing_tables_->merging_bytes());
  const TableSizes::Growth growth = table_sizes_->growth();
  // The rows of deleted directories are all in one family, so one merge may take them all.
  const uint64_t larger_merge = std::min(growth.by_deleting_directories, kLargestMergeBytes);
  return merges + larger_merge + growth.by_deleting_keys + growth.by_deleting_directories;
}

uint64_t Database::bound_bytes() const { return table_sizes_->bound_bytes(); }

uint64_t Database::scan_bytes(const rocksdb::ColumnFamilyHandle* family) const {
  constexpr uint64_t kUsualBytes = 2 << 20;  // as much as any read may take for one value
  const uint64_t bytes =
      block_copies_ * table_sizes_->scan_bytes(family == lease() ? TableSizes::kLease : TableSizes::kHead);
  return bytes > kUsualBytes ? bytes : 0;
}

uint64_t Database::unmerged_scan_bytes() const { return block_copies_ * table_sizes_->unmerged_scan_bytes(); }

uint64_t Database::live_bytes() const {
  uint64_t bytes = unflushed_bytes();
  for (auto* family : handles_) bytes += property(family, "rocksdb.live-sst-files-size");
  return bytes;
}

uint64_t Database::free_bytes() const {
  const uint64_t on_disk = free_disk_bytes(path());
  return on_disk - std::min(on_disk, unflushed_bytes());
}

bool Database::has_ample_room() const {
  constexpr uint64_t kMargin = 4;  // so that no alarm is raised
  return free_bytes() / kMargin >= headroom_bytes() + least_free_bytes_;
}

bool Database::has_room_to_compact(uint64_t grown_bytes) const {
  const uint64_t free = std::max(free_bytes(), least_free_bytes_) - least_free_bytes_;
  if (std::ranges::all_of(handles_, [&](auto* family) { return merge_bytes(family) <= free; })) return true;
  // It must be able to try, because it may be the only way to get room.
  constexpr uint64_t kLeastBytes = 256 << 10;
  return grown_bytes <= std::max(free / 2, kLeastBytes);
}

Result<std::unique_ptr<Database>> Database::open(const StoreOptions& options) { return open(options, false); }

Result<std::unique_ptr<Database>> Database::open_for_reading(const std::string& path,
                                                             const std::string& shared_tables) {
  StoreOptions options;
  options.path = path;
  options.shared_tables = shared_tables;
  options.create_if_missing = false;
  options.block_cache_bytes = 1 << 20;
  options.saves_memory = true;
  return open(options, true);
}

Result<std::unique_ptr<Database>> Database::open(const StoreOptions& options, bool for_reading) {
  std::error_code error;
  if (options.create_if_missing) {
    KV_RETURN_IF_ERROR(make_directory(options.path));
  } else if (!std::filesystem::exists(options.path, error)) {
    if (error) return Status(Code::kInternal, "state: " + options.path + ": " + error.message());
    return Status(Code::kNotFound, "state: " + options.path + " does not exist");
  }
  KV_RETURN_IF_ERROR(check_not_orphaned(options.path));

  std::unique_ptr<Database> database(new Database());
  const auto families = state_families(options, database->waypoint_filter_.get());
  std::vector<rocksdb::ColumnFamilyHandle*> handles;
  rocksdb::DB* db = nullptr;
  rocksdb::DBOptions db_opts = state_options(options, for_reading);
  database->growing_tables_ = std::make_shared<GrowingTables>();
  database->flushes_ = &database->growing_tables_->flushes();
  database->table_sizes_ = std::make_shared<TableSizes>();
  database->throttle_ = std::make_shared<Throttle>();
  database->flush_gate_ = std::make_shared<FlushGate>();
  database->merge_pauses_ = std::make_shared<MergePauses>();
  const auto has_heavy_bounds = [sizes = database->table_sizes_, most = options.max_bound_bytes] {
    return sizes->bound_bytes() > most / 2;
  };
  database->small_tables_ =
      std::make_shared<SmallTables>(options.many_tables, has_heavy_bounds, [](const std::string& table) {
        const Status verified = verify_table(table);
        if (!verified.ok())
          log_error("can't read the state; if this goes on, replace this member", {{"error", verified.text()}});
        return verified.ok();
      });
  const auto merge_guard = std::make_shared<MergeGuard>(options.path);
  db_opts.listeners = {database->growing_tables_, database->table_sizes_, database->flush_gate_,
                       database->merge_pauses_,   database->throttle_,    merge_guard,
                       database->small_tables_};
  const auto files = merge_guard->wrap(
      std::make_shared<TornManifestFiles>(std::make_shared<TableFiles>(options.shared_tables, options.saves_memory)));
  const auto failed = [tell = options.disk_failed](Status status) {
    if (tell) tell(std::move(status));
  };
  const auto appended = std::bind_front(&GrowingTables::appended, database->growing_tables_);
  database->env_ = rocksdb::NewCompositeEnv(watch_files(files, options.path, "state: writing", failed, appended));
  db_opts.env = database->env_.get();
  const rocksdb::Status s = for_reading ? rocksdb::DB::OpenForReadOnly(db_opts, options.path, families, &handles, &db)
                                        : rocksdb::DB::Open(db_opts, options.path, families, &handles, &db);
  if (!s.ok()) {
    const std::string text = "state: " + options.path + ": " + s.ToString();
    if (s.IsNoSpace()) return Status(Code::kResourceExhausted, text);
    if (s.ToString().find("While lock file") != std::string::npos ||
        s.ToString().find("lock hold") != std::string::npos) {
      return Status(Code::kUnavailable, text + " (another process holds it)");
    }
    const bool damaged = s.IsCorruption() || s.IsPathNotFound() || s.IsNotFound() || s.IsInvalidArgument();
    return Status(damaged ? Code::kDataLoss : Code::kInternal, text);
  }
  database->db_.reset(db);
  database->flush_on_close_ = options.flush_on_close && !for_reading;
  database->write_buffer_bytes_ = options.write_buffer_bytes;
  database->flush_at_bytes_ = options.write_buffer_bytes / 8 * 7;
  std::copy(handles.begin(), handles.end(), database->handles_);
  for (int family = 0; family < kFamilies; ++family) {
    database->empty_memtable_bytes_[family] =
        database->property(database->handles_[family], "rocksdb.cur-size-all-mem-tables");
  }

  if (!for_reading) {
    database->merge_pauses_->start(*db, handles);
    for (auto* family : handles) {
      // History has most of the tables, and only a quota needs their sizes.
      if (options.has_quota || family != database->history()) database->table_sizes_->load(*db, family);
    }
    if (options.many_tables != SIZE_MAX) database->small_tables_->start(*db, handles);
  }
  database->least_free_bytes_ = options.least_free_bytes;
  database->shared_tables_ = options.shared_tables;
  database->block_copies_ = block_copies(options);
  database->max_unmerged_scan_bytes_ = options.max_unmerged_scan_bytes;
  database->max_bound_bytes_ = options.max_bound_bytes;
  database->has_quota_ = options.has_quota;
  database->may_raise_format_ = options.may_raise_format;
  database->large_value_bytes_ = options.large_value_bytes;
  KV_RETURN_IF_ERROR(database->load_format(for_reading));
  KV_RETURN_IF_ERROR(database->load_waypoint_keys(for_reading));
  return database;
}

Status Database::load_format(bool for_reading) {
  std::string bytes;
  const Result<bool> found = get_meta(kMetaFormat, &bytes);
  if (!found.ok()) return found.status();
  if (!*found) {
    if (for_reading) return {Code::kDataLoss, "state: " + path() + ": meta record \"format\" is missing"};
    rocksdb::WriteBatch batch;
    batch.Put(meta(), slice(kMetaFormat), encode_int64(kFirstFormat));
    return write(&batch);
  }
  int64_t format = 0;
  if (!decode_int64(bytes, &format) || format < kFirstFormat || format > kNewestFormat) {
    return {Code::kDataLoss, "state: " + path() + ": format " + std::to_string(format) +
                                 " is not known to this version, which knows up to " + std::to_string(kNewestFormat)};
  }
  format_2_ = format == kNewestFormat;
  return {};
}

void Database::raise_format(rocksdb::WriteBatch* batch) const {
  // In every such batch: two threads write, and either may be the first.
  batch->Put(meta(), slice(kMetaFormat), encode_int64(kNewestFormat));
  format_2_ = true;
}

Status Database::load_waypoint_keys(bool for_reading) {
  std::string secret;
  const Result<bool> found = get_meta(kMetaWaypointSecret, &secret);
  if (!found.ok()) return found.status();
  if (!*found && !for_reading) {
    secret = WaypointKeys::new_secret();
    rocksdb::WriteBatch batch;
    batch.Put(meta(), slice(kMetaWaypointSecret), secret);
    KV_RETURN_IF_ERROR(write(&batch));
  }
  waypoint_keys_ = WaypointKeys(std::move(secret));
  return {};
}

Database::~Database() {
  if (!db_) return;
  if (flush_on_close_) {
    if (const Status flushed = flush(); !flushed.ok()) log_error("state: failed to close", {{"error", flushed.text()}});
  }
  merge_pauses_->stop();
  rocksdb::CancelAllBackgroundWork(db_.get(), /*wait=*/false);
  small_tables_->stop();
  for (auto* handle : handles_) {
    if (handle != nullptr) db_->DestroyColumnFamilyHandle(handle);
  }
  // What is in memory is flushed here, so that a restart replays little; after a crash it replays more.
  const rocksdb::Status s = db_->Close();
  if (!s.ok()) log_error("state: failed to close", {{"error", s.ToString()}});
}

std::shared_ptr<const rocksdb::Snapshot> Database::take_snapshot() const {
  store_metrics().open_snapshots.add(1);
  return {db_->GetSnapshot(), [this](const rocksdb::Snapshot* snapshot) {
            db_->ReleaseSnapshot(snapshot);
            store_metrics().open_snapshots.add(-1);
          }};
}

void Database::wait_for_older_snapshots(const std::atomic<bool>& cancel) const {
  const uint64_t now = db_->GetLatestSequenceNumber();
  while (!cancel) {
    const uint64_t oldest = property(head(), "rocksdb.oldest-snapshot-sequence");  // 0 if no snapshot is open
    if (oldest == 0 || oldest >= now) return;
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
}

Status Database::write(rocksdb::WriteBatch* batch) const {
  rocksdb::WriteOptions options;
  options.disableWAL = true;
  KV_RETURN_IF_ERROR(from_rocksdb(db_->Write(options, batch), "state: writing"));
  return flush_when_full(*batch);
}

void Database::wait_for_memory(size_t bytes) const {
  constexpr size_t kLargeBytes = 256 << 10;
  if (bytes < kLargeBytes) return;
  const auto end = std::chrono::steady_clock::now() + MemoryBrake::kLongestPause;
  const auto is_behind = [&] {
    const bool has_backlog = unmerged_scan_bytes() > max_unmerged_scan_bytes_ && !may_use_format_2();
    if (has_backlog && property(head(), "rocksdb.num-running-compactions") > 0) return true;
    return MemoryBrake::global().unclaimed_bytes() < bytes && is_flushing();
  };
  while (is_behind() && std::chrono::steady_clock::now() < end)
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
}

void Database::wait_for_merges() const {
  constexpr std::chrono::seconds kLongestWait{10};
  const auto end = std::chrono::steady_clock::now() + kLongestWait;
  const auto is_behind = [&] {
    // A deletion fills head and lease at once, so each gets half.
    const bool has_backlog = unmerged_scan_bytes() > max_unmerged_scan_bytes_ / 2 || bound_bytes() > max_bound_bytes_;
    return has_backlog && (small_tables_->is_at_work() || property(head(), "rocksdb.num-running-compactions") > 0);
  };
  while (is_behind() && std::chrono::steady_clock::now() < end)
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
}

bool Database::is_flushing() const {
  constexpr const char* kWaiting = "rocksdb.num-immutable-mem-table";
  return property(head(), kWaiting) + property(history(), kWaiting) > 0;
}

Status Database::flush_when_full(const rocksdb::WriteBatch& batch) const {
  const uint64_t bytes = batch.GetDataSize() + batch.Count() * kLeastEntryBytes;
  const uint64_t unflushed = unflushed_.fetch_add(bytes, std::memory_order_relaxed) + bytes;
  // The next write may be as large, and must fit too.
  if (unflushed < flush_at_bytes_ && unflushed + bytes <= write_buffer_bytes_) return {};
  return begin_flush();
}

Status Database::begin_flush() const {
  unflushed_.store(flush_at_bytes_, std::memory_order_relaxed);  // if it is put off, the next write asks again
  rocksdb::FlushOptions options;
  options.wait = false;
  options.allow_write_stall = true;
  return flush(options);
}

Status Database::write_in_background(rocksdb::WriteBatch* batch, Wait wait) const {
  rocksdb::WriteOptions options;
  options.disableWAL = true;
  // Both options together make RocksDB report that it is behind. With low_pri alone it would delay the write itself,
  // and its rate limiter accepts no request above 100 KB: an assertion ends the process, and one value can be larger.
  options.low_pri = true;
  options.no_slowdown = true;
  // RocksDB tells of slow flushes only when all memtables are full, and then clients wait too.
  const bool flush_lags = unflushed_ >= flush_at_bytes_ / 2 && is_flushing();
  const Stopwatch writing;
  const rocksdb::Status s = flush_lags ? rocksdb::Status::Incomplete() : db_->Write(options, batch);
  store_metrics().compaction_write_ms.observe(writing.seconds() * 1000);
  if (s.ok()) return flush_when_full(*batch);
  if (!s.IsIncomplete()) return from_rocksdb(s, "state: writing");
  wait(std::chrono::milliseconds(batch->GetDataSize() * 1000 / kBackgroundBytesPerSecond));
  return write(batch);
}

void Database::write_hints(rocksdb::WriteBatch* batch) const {
  rocksdb::WriteOptions options;
  options.disableWAL = true;
  options.no_slowdown = true;
  db_->Write(options, batch).PermitUncheckedError();
}

rocksdb::Status Database::get(rocksdb::ColumnFamilyHandle* family, std::string_view row, rocksdb::PinnableSlice* value,
                              const rocksdb::Snapshot* snapshot) const {
  rocksdb::ReadOptions options;
  options.snapshot = snapshot;
  value->Reset();
  if (ReadLimit::has_missed()) return not_in_memory();
  rocksdb::Status got = db_->Get(options, family, slice(row), value);
  if (ReadLimit::has_missed()) return not_in_memory();
  report_damage(got);
  return got;
}

void Database::report_damage(const rocksdb::Status& read) {
  if (!read.IsCorruption() && !read.IsIOError()) return;
  store_metrics().failed_reads.add();
  static LogLimit limit;
  if (limit.next())
    log_error("can't read the state; if this goes on, replace this member", {{"error", read.ToString()}});
}

Result<bool> Database::get_meta(std::string_view key, std::string* value, bool persisted) const {
  rocksdb::ReadOptions options;
  if (persisted) options.read_tier = rocksdb::kPersistedTier;
  const rocksdb::Status s = db_->Get(options, meta(), slice(key), value);
  if (s.IsNotFound()) return false;
  report_damage(s);
  if (!s.ok()) return from_rocksdb(s, "state: reading meta");
  return true;
}

Result<Applied> Database::applied() const {
  Applied applied;
  std::string bytes;
  const Result<bool> found = get_meta(kMetaApplied, &bytes);
  if (!found.ok()) return found.status();
  if (*found && !decode_applied(bytes, &applied))
    return Status(Code::kDataLoss, "state: " + path() + ": meta record \"applied\" is damaged");
  return applied;
}

Result<std::vector<std::pair<std::string, std::string>>> Database::records(std::string_view prefix,
                                                                           std::string_view without) const {
  std::vector<std::pair<std::string, std::string>> out;
  const auto read = [&](const RowRange& range) {
    RowIterator it(*this, meta(), range);
    for (it.first(); it.valid(); it.next()) out.emplace_back(it.key().substr(kMetaRecordPrefix.size()), it.value());
    return it.status("state: reading meta");
  };
  const RowRange all = RowRange::with_prefix(std::string(kMetaRecordPrefix).append(prefix));
  if (without.empty()) {
    KV_RETURN_IF_ERROR(read(all));
    return out;
  }
  const RowRange hole = RowRange::with_prefix(std::string(kMetaRecordPrefix).append(without));
  KV_RETURN_IF_ERROR(read({all.begin, hole.begin}));
  KV_RETURN_IF_ERROR(read({*hole.end, all.end}));
  return out;
}

uint64_t Database::unflushed_bytes() const {
  uint64_t sum = 0;
  for (int family = 0; family < kFamilies; ++family) sum += unflushed_bytes(family);
  return sum;
}

uint64_t Database::unflushed_bytes(int family) const {
  const uint64_t bytes = property(handles_[family], "rocksdb.cur-size-all-mem-tables");
  const uint64_t entries = property(handles_[family], "rocksdb.num-entries-active-mem-table") +
                           property(handles_[family], "rocksdb.num-entries-imm-mem-tables");
  const uint64_t full = property(handles_[family], "rocksdb.num-immutable-mem-table");
  const uint64_t empty = empty_memtable_bytes_[family] * (1 + full);
  // Memory is allocated in blocks, and an empty memtable already has its first one: the first few entries are
  // visible only in their number.
  return std::max(bytes > empty ? bytes - empty : 0, kLeastEntryBytes * entries);
}

Status Database::flush() const { return flush(rocksdb::FlushOptions()); }

Status Database::flush(const rocksdb::FlushOptions& options) const {
  return flush_gate_->pass(options.wait, [&] {
    const uint64_t unflushed = unflushed_.exchange(0, std::memory_order_relaxed);
    const rocksdb::Status s = db_->Flush(options, {head(), history(), meta(), lease(), waypoints()});
    if (!s.IsTryAgain() || options.wait) return from_rocksdb(s, "state: flushing");
    // Another thread's flush has just stopped all writes until the disk has caught up. The next write asks again.
    unflushed_.fetch_add(unflushed, std::memory_order_relaxed);
    return Status();
  });
}

Status Database::check_files_exist() const {
  std::error_code error;
  if (std::filesystem::exists(db_->GetName() + "/CURRENT", error) || error) return {};
  return {Code::kFailedPrecondition, "the state's files in " + db_->GetName() + " were deleted or moved"};
}

Status Database::checkpoint(const std::string& path) const {
  const std::string what = "state: checkpoint " + path;
  rocksdb::Checkpoint* raw = nullptr;
  KV_RETURN_IF_ERROR(from_rocksdb(rocksdb::Checkpoint::Create(db_.get(), &raw), what));
  const std::unique_ptr<rocksdb::Checkpoint> checkpoint(raw);
  // Flushes first, all column families at one point (atomic_flush), because there is no WAL to copy. What is applied
  // meanwhile may or may not be in it; what was applied before the call is.
  const std::lock_guard lock(checkpoint_mutex_);
  if (const Result<Applied> now = applied(); now.ok() && now->unfinished) return unfinished_state_error(db_->GetName());
  KV_RETURN_IF_ERROR(check_files_exist());
  KV_RETURN_IF_ERROR(flush());
  std::error_code error;
  const std::string full = std::filesystem::absolute(path, error);
  if (error) return {Code::kInternal, what + ": " + error.message()};
  constexpr uint64_t kNeverFlush = UINT64_MAX;  // RocksDB's own flush may tear a batch: see flush_gate.h
  return from_rocksdb(checkpoint->CreateCheckpoint(full, kNeverFlush), what);
}

std::vector<std::string> Database::table_paths() const {
  std::vector<rocksdb::LiveFileMetaData> tables;
  db_->GetLiveFilesMetaData(&tables);
  std::stable_partition(tables.begin(), tables.end(),
                        [](auto& table) { return table.column_family_name != "history"; });
  std::vector<std::string> paths;
  paths.reserve(tables.size());
  for (const rocksdb::LiveFileMetaData& table : tables) paths.push_back(table.db_path + table.name);
  return paths;
}

uint64_t Database::property(rocksdb::ColumnFamilyHandle* family, const std::string& name) const {
  uint64_t n = 0;
  return db_->GetIntProperty(family, name, &n) ? n : 0;
}

Status Database::defragment(std::atomic<bool>& cancel) const {
  // One at a time: a compaction that waits for room begins one, too.
  while (is_defragmenting_.exchange(true)) {
    if (cancel) return {Code::kCanceled, "state: the defragmentation was stopped"};
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
  const absl::Cleanup next_one = [this] { is_defragmenting_ = false; };
  KV_RETURN_IF_ERROR(check_files_exist());
  const Status rewritten = rewrite_tables(cancel);
  // This also deletes the unfinished tables of one that was stopped.
  const Status purged = wait_for_purge();
  return rewritten.ok() ? purged : rewritten;
}

Status Database::rewrite_tables(std::atomic<bool>& cancel) const {
  std::vector<rocksdb::ColumnFamilyHandle*> without_room;
  Status refusal;
  uint64_t bytes_then = 0;
  // The small families first: they finish at once, and by then the state's flush is done.
  for (auto* family : {meta(), lease(), waypoints(), head(), history()}) {
    const Status rewritten = rewrite_family(family, cancel);
    if (rewritten.ok()) continue;
    if (rewritten.code() != Code::kFailedPrecondition) return rewritten;
    if (without_room.empty()) bytes_then = live_bytes();
    without_room.push_back(family);
    refusal = rewritten;
  }
  // The later ones may have made room.
  if (live_bytes() >= bytes_then) return refusal;
  KV_RETURN_IF_ERROR(wait_for_purge());
  for (auto* family : without_room) KV_RETURN_IF_ERROR(rewrite_family(family, cancel));
  return {};
}

Status Database::rewrite_family(rocksdb::ColumnFamilyHandle* family, std::atomic<bool>& cancel) const {
  rocksdb::CompactRangeOptions options;
  // RocksDB's own compactions, which keep writes from stalling, continue beside it, and it takes one thread.
  options.exclusive_manual_compaction = false;
  options.max_subcompactions = 1;
  // Includes the lowest level, which holds most of the data, but not what this call itself has written there.
  options.bottommost_level_compaction = rocksdb::BottommostLevelCompaction::kForceOptimized;
  options.canceled = &cancel;
  options.allow_write_stall = true;  // other flushes wait for its own
  KV_RETURN_IF_ERROR(flush());       // waits until one more does not stall writes
  rocksdb::WriteBatch in_each_family;
  for (auto* one : handles_) in_each_family.Delete(one, "");  // no row has that name
  rocksdb::WriteOptions without_wal;
  without_wal.disableWAL = true;
  flush_gate_->close();
  rocksdb::Status s = db_->Write(without_wal, &in_each_family);
  flush_gate_->open_at_own_flush();
  if (s.ok()) s = db_->CompactRange(options, family, nullptr, nullptr);
  flush_gate_->open();
  if (s.IsIncomplete() || cancel.load()) return {Code::kCanceled, "state: the defragmentation was stopped"};
  if (is_abandoned_merge(s)) {
    return {Code::kFailedPrecondition,
            "state: the defragmentation was stopped before it filled the disk: it needs more free space"};
  }
  return from_rocksdb(s, "state: defragmenting");
}

Status Database::wait_for_purge() const {
  // A compaction may return to its caller before its background thread has deleted the files that it replaced. While
  // deletions are disabled, listing the log's files waits for those in progress (so that a backup's list stays valid).
  // Enabling them again deletes, in this thread, what has become obsolete meanwhile.
  if (const rocksdb::Status s = db_->DisableFileDeletions(); !s.ok())
    return from_rocksdb(s, "state: waiting for deletions");
  rocksdb::VectorLogPtr files;
  const rocksdb::Status listed = db_->GetSortedWalFiles(files);
  const rocksdb::Status enabled = db_->EnableFileDeletions(/*force=*/false);
  return from_rocksdb(listed.ok() ? enabled : listed, "state: waiting for deletions");
}

}  // namespace kv::store
