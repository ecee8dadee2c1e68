#include "raft/log/log_store.h"

#include <fcntl.h>
#include <rocksdb/db.h>
#include <rocksdb/write_batch.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <mutex>
#include <system_error>
#include <utility>

#include "base/check.h"
#include "base/log.h"
#include "base/system/files.h"
#include "raft/log/log_store_check.h"
#include "raft/log/log_store_record.h"
#include "raft/log/log_store_synced.h"
#include "raft/log/log_store_tables.h"
#include "raft/log/log_store_tail.h"
#include "raft/log/read_only_files.h"
#include "raft/log/unsynced_files.h"

namespace kv::raft {
namespace {

// A batch that grew beyond this releases its memory.
constexpr size_t kKeepBatchBytes = 4 << 20;
// A replaced suffix shorter than this is deleted entry by entry: range deletions slow down every later read.
constexpr uint64_t kMaxSingleDeletes = 256;
// Write-ahead logs pile up over restarts, because a restart writes no tables; beyond this number they are flushed.
constexpr size_t kMaxWals = 8;

rocksdb::Slice slice(std::string_view bytes) { return {bytes.data(), bytes.size()}; }

// Creates the directory, for this user alone, and its parents; tightens the permissions of an existing one.
Status make_directory(const std::string& path) {
  namespace fs = std::filesystem;
  const auto failed = [&path](int error) {
    return Status(Code::kInternal, "can't create directory " + path + ": " + std::strerror(error));
  };
  const fs::path parent = fs::path(path).parent_path();
  struct stat found {};
  if (!parent.empty() && ::stat(parent.c_str(), &found) != 0) KV_RETURN_IF_ERROR(make_directory(parent.string()));
  if (::mkdir(path.c_str(), 0700) == 0) return {};
  if (errno != EEXIST || ::stat(path.c_str(), &found) != 0) return failed(errno);
  if (!S_ISDIR(found.st_mode)) return failed(ENOTDIR);
  if ((found.st_mode & 077) != 0) {
    log_warning("removed other users' access to the raft log's directory", {{"path", path}});
    if (::chmod(path.c_str(), 0700) != 0) return failed(errno);
  }
  return {};
}

// The write-ahead logs in a directory, oldest first.
std::vector<std::string> wal_names(const std::string& path) {
  std::vector<std::string> found;
  std::vector<std::string> names;
  (void)list_directory(path, &names);
  for (const std::string& name : names)
    if (name.ends_with(".log")) found.push_back(path + "/" + name);
  return found;
}

bool is_unlinked(int descriptor) {
  struct stat file {};
  return ::fstat(descriptor, &file) == 0 && file.st_nlink == 0;
}

// False if either is missing. `flags` are those of fstatat().
bool is_other_file(int descriptor, const std::string& path, int flags = 0) {
  struct stat own {};
  struct stat there {};
  return ::fstat(descriptor, &own) == 0 && ::fstatat(AT_FDCWD, path.c_str(), &there, flags) == 0 &&
         (own.st_dev != there.st_dev || own.st_ino != there.st_ino);
}

// The log's status when the file SYNCED can't be used.
Status mark_status(const std::string& path, const Status& status) {
  if (status.code() == Code::kNotFound) return damage(path, "the file SYNCED is missing");
  if (status.code() == Code::kDataLoss) return damage(path, status.text());
  return status;
}

std::shared_ptr<rocksdb::FileSystem> file_system(const LogStore::Options& options) {
  std::shared_ptr<rocksdb::FileSystem> files =
      options.file_system ? options.file_system : rocksdb::FileSystem::Default();
  if (!options.sync) files = std::make_shared<UnsyncedFiles>(files);
  if (options.read_only) files = std::make_shared<ReadOnlyFiles>(files);
  return files;
}

}  // namespace

struct LogStore::Rep {
  explicit Rep(const Options& o)
      : options(o),
        files(file_system(o), o.path, o.memtable_bytes, o.prepare_files && !o.read_only),
        cache(o.cache_bytes) {}
  ~Rep() {
    reaper.reset();
    db.reset();
    if (mark_descriptor >= 0) ::close(mark_descriptor);
    if (link_descriptor >= 0) ::close(link_descriptor);
    if (file_lock != nullptr) files.base->UnlockFile(file_lock, rocksdb::IOOptions(), nullptr).PermitUncheckedError();
  }

  Status open();
  Status open_read_only();
  Status load();
  Status load_entries();
  Status copy_meta_records(rocksdb::WriteBatch& writes) const;
  Status commit(rocksdb::WriteBatch& batch, LogHead& next, bool sync);
  std::vector<Entry> read(Index from, Index to, size_t max_bytes, size_t& bytes) const;
  std::vector<Entry> scan(Index from, Index to, size_t max_bytes, size_t& bytes) const;
  [[noreturn]] void end_process(const Status& why) const;

  const Options options;
  LogFiles files;
  rocksdb::FileLock* file_lock = nullptr;
  std::unique_ptr<SyncedMark> synced;
  int mark_descriptor = -1;  // of SYNCED, if its file system has links and inode numbers
  int link_descriptor = -1;  // of the log's path, if that is a link; likewise
  std::unique_ptr<rocksdb::DB> db;
  uint64_t loaded_bytes = 0;

  // Used by the writer alone.
  std::optional<TableReaper> reaper;
  rocksdb::WriteBatch batch;
  bool unsynced = false;  // something was written since the last sync
  Status failure;         // the first error of a write; permanent

  std::mutex writer;  // the thread that holds it is the writer; taken before the two below

  // Removed entries are gone from the database before `head` says so. The writer holds this for that time.
  mutable std::mutex removal;  // taken before `mutex`; guards the next
  bool removal_has_failed = false;

  mutable std::mutex mutex;  // guards what follows; only the writer changes it, and reads it unlocked
  LogHead head;
  SnapshotMeta snapshot;
  TermRuns terms;
  EntryCache cache;
};

// ---- opening -----------------------------------------------------------------------------------------------

Result<std::unique_ptr<LogStore>> LogStore::open(const Options& options) {
  auto rep = std::make_unique<Rep>(options);
  KV_RETURN_IF_ERROR(rep->open());
  return std::unique_ptr<LogStore>(new LogStore(std::move(rep)));
}

LogStore::LogStore(std::unique_ptr<Rep> rep) : rep_(std::move(rep)) {}

LogStore::~LogStore() {
  if (rep_->failure.ok() && misses_a_wal()) (void)replace_wals();
  // Writes one more batch: whatever is damaged from now on, even the last entry, is followed by a batch that proves
  // that it was acknowledged.
  if (rep_->failure.ok() && rep_->head.batch > 0) {
    rep_->batch.Clear();
    LogHead next = rep_->head;
    if (Status s = rep_->commit(rep_->batch, next, /*sync=*/true); s.ok()) {
      s = rep_->synced->sync();
    }
  }
}

Status LogStore::Rep::open() {
  const std::string& path = options.path;
  if (options.read_only) return open_read_only();
  std::error_code error;
  const bool exists = std::filesystem::exists(path + "/CURRENT", error);
  if (error) return {Code::kInternal, path + "/CURRENT: " + error.message()};
  if (!exists && !options.create_if_missing) return {Code::kNotFound, "there is no raft log in " + path};
  KV_RETURN_IF_ERROR(make_directory(path));
  // Our own lock, taken before anything is read: RocksDB takes its own only when it opens for writing.
  if (rocksdb::IOStatus s = files.base->LockFile(path + "/kvd.lock", rocksdb::IOOptions(), &file_lock, nullptr);
      !s.ok()) {
    const bool is_writable = ::access(path.c_str(), W_OK) == 0;
    return {Code::kUnavailable, "the raft log in " + path +
                                    (is_writable ? " is in use by another process: " : " can't be written: ") +
                                    s.ToString()};
  }
  auto mark = SyncedMark::open(files.base, path, /*create=*/!exists);
  if (!mark.ok()) return mark_status(path, mark.status());
  synced = std::move(*mark);
  mark_descriptor = ::open((path + "/SYNCED").c_str(), O_PATH | O_CLOEXEC);
  if (is_unlinked(mark_descriptor) || is_other_file(mark_descriptor, path + "/SYNCED"))
    ::close(std::exchange(mark_descriptor, -1));
  if (std::error_code ignored; std::filesystem::is_symlink(path, ignored))
    link_descriptor = ::open(path.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC);
  if (is_other_file(link_descriptor, path, AT_SYMLINK_NOFOLLOW)) ::close(std::exchange(link_descriptor, -1));
  if (!exists && synced->value().batch > 0) return damage(path, "the file CURRENT is missing");

  uint64_t last_batch = 0;
  if (exists) {
    auto checked = check_batches(files, path, synced->value());
    if (!checked.ok()) return checked.status();
    last_batch = *checked;
  }
  const auto wals = wal_names(path);
  // An older one was torn by an earlier crash, and was reported then.
  if (!wals.empty() && files.files->last_torn() == wals.back()) {
    log_warning("dropped the last write to the raft log: it was incomplete, and had not been acknowledged",
                {{"path", path}, {"last_batch", last_batch}});
  }

  rocksdb::Options db_options = files.options;
  db_options.create_if_missing = !exists;
  db_options.error_if_exists = !exists;
  // A batch that was not synced may be in the page cache only. After a failed sync, another sync does not write it.
  const bool is_in_doubt = last_batch > synced->value().batch;
  db_options.avoid_flush_during_recovery = !is_in_doubt && wals.size() <= kMaxWals;
  rocksdb::DB* opened = nullptr;
  const rocksdb::Status status = rocksdb::DB::Open(db_options, path, &opened);
  db.reset(opened);
  if (!status.ok()) return log_status(path, status);
  KV_RETURN_IF_ERROR(load());
  if (head.batch != last_batch) {
    return damage(path, "it was read twice, with batches up to " + std::to_string(last_batch) + " and " +
                            std::to_string(head.batch));
  }
  reaper.emplace(*db, head.last_index);
  return {};
}

Status LogStore::Rep::open_read_only() {
  const std::string& path = options.path;
  failure = {Code::kFailedPrecondition, "the raft log in " + path + " is open for reading only"};
  if (const rocksdb::IOStatus found = files.base->FileExists(path + "/CURRENT", rocksdb::IOOptions(), nullptr);
      !found.ok()) {
    if (found.IsNotFound()) return {Code::kNotFound, "there is no raft log in " + path};
    return log_status(path, found);
  }
  const auto mark = SyncedMark::read(files.base, path);
  if (!mark.ok()) return mark_status(path, mark.status());
  const auto last_batch = check_batches(files, path, *mark);
  if (!last_batch.ok()) return last_batch.status();

  rocksdb::Options db_options = files.options;
  // Without a limit RocksDB may open a database with one level as if it had no write-ahead logs.
  db_options.max_open_files = 1000;
  rocksdb::DB* opened = nullptr;
  const rocksdb::Status status = rocksdb::DB::OpenForReadOnly(db_options, path, &opened);
  db.reset(opened);
  if (!status.ok()) return log_status(path, status);
  return load();
}

Status LogStore::Rep::load() {
  const std::string& path = options.path;
  terms.reset(Index(0), Term(0));
  std::string record;
  rocksdb::Status got = db->Get(rocksdb::ReadOptions(), head_key(), &record);
  if (got.IsNotFound()) return {};  // new
  if (!got.ok()) return log_status(path, got);
  const auto found = decode_head(record);
  if (!found) return damage(path, "the head record is damaged");
  head = *found;
  if (head.snapshot_index) {
    got = db->Get(rocksdb::ReadOptions(), snapshot_key(), &record);
    if (!got.ok() && !got.IsNotFound()) return log_status(path, got);
    const auto meta = got.ok() ? decode_snapshot(record) : std::nullopt;
    if (!meta || meta->index != head.snapshot_index || meta->term != head.snapshot_term) {
      return damage(path, "the snapshot record is missing or damaged");
    }
    snapshot = *meta;
  }
  terms.reset(snapshot.index, snapshot.term);
  return load_entries();
}

// Every entry is read once: a missing or damaged record is found now, not when a follower asks for it.
Status LogStore::Rep::load_entries() {
  const std::string& path = options.path;
  rocksdb::ReadOptions read;
  const std::string upper = entry_key(Index(UINT64_MAX));
  const rocksdb::Slice upper_bound(upper);
  read.iterate_upper_bound = &upper_bound;
  read.fill_cache = false;
  const std::unique_ptr<rocksdb::Iterator> it(db->NewIterator(read));
  Index expected = snapshot.index + 1;
  for (it->Seek(entry_key(Index(0))); it->Valid(); it->Next(), ++expected) {
    const auto index = index_of_entry_key(it->key().ToStringView());
    if (!index || *index < expected || *index > head.last_index) {
      return damage(path, "it holds an entry " + (index ? to_string(*index) : "without an index") +
                              " outside its bounds (" + to_string(snapshot.index + 1) + " to " +
                              to_string(head.last_index) + ")");
    }
    if (*index != expected) return damage(path, "entry " + to_string(expected) + " is missing");
    const auto entry = decode_entry(*index, it->value().ToStringView());
    if (!entry) return damage(path, "entry " + to_string(*index) + " does not match its checksum");
    if (entry->term < terms.at(*index - 1)) {
      return damage(path, "the term of entry " + to_string(*index) + " is lower than that of the entry before");
    }
    terms.append(entry->index, entry->term);
    loaded_bytes += entry->bytes();
    cache.append(*entry);
  }
  if (!it->status().ok()) {
    if (!it->status().IsCorruption()) return log_status(path, it->status());
    return damage(path, "entry " + to_string(expected) + " can't be read: " + it->status().ToString());
  }
  if (expected != head.last_index + 1) {
    return damage(path, "entries " + to_string(expected) + " to " + to_string(head.last_index) + " are missing");
  }
  if (terms.at(head.last_index) != head.last_term) return damage(path, "the last entry has the wrong term");
  return {};
}

// ---- writing -----------------------------------------------------------------------------------------------

// Numbers `next`, adds it as the head record and writes the batch. All writes go through here. On success the caller
// stores it in `head` in the same step as everything else that readers see.
Status LogStore::Rep::commit(rocksdb::WriteBatch& writes, LogHead& next, bool sync) {
  next.batch = head.batch + 1;
  rocksdb::Status status = writes.Put(head_key(), encode(next));
  rocksdb::WriteOptions write;
  write.sync = sync;
  if (status.ok()) status = db->Write(write, &writes);
  Status result = log_status(options.path, status);
  if (result.ok() && sync) result = synced->advance({next.batch, next.last_index});
  if (result.ok()) reaper->wrote(writes.GetDataSize(), next.last_index);
  if (writes.GetDataSize() > kKeepBatchBytes) writes = rocksdb::WriteBatch();
  if (result.ok()) {
    unsynced = !sync;
    if (files.files->take_switch_hint()) {
      // Begins the next memtable, and with it the next file. It flushes little, because the log has just begun.
      rocksdb::FlushOptions flush;
      flush.wait = false;
      flush.allow_write_stall = true;
      db->Flush(flush).PermitUncheckedError();
    }
    return {};
  }
  failure = result;
  log_error("can't write the raft log, stopping this member", {{"path", options.path}, {"error", result.to_string()}});
  return result;
}

Status LogStore::write(const std::optional<HardState>& hard_state, const std::vector<Entry>& entries, bool sync) {
  Rep& rep = *rep_;
  const std::lock_guard turn(rep.writer);
  if (!rep.failure.ok()) return rep.failure;
  if (!hard_state && entries.empty() && !(sync && rep.unsynced)) return {};
  LogHead next = rep.head;
  if (hard_state) next.hard_state = *hard_state;
  rocksdb::WriteBatch& batch = rep.batch;
  batch.Clear();
  rocksdb::Status status;
  if (!entries.empty()) {
    KV_CHECK(entries.front().index > rep.head.snapshot_index && entries.front().index <= rep.head.last_index + 1,
             "entries do not follow the log");
    Index expected = entries.front().index;
    for (const Entry& entry : entries) {
      KV_CHECK(entry.index == expected, "entries to write are consecutive");
      ++expected;
      const std::string key = entry_key(entry.index);
      const std::string header = entry_header(entry);
      const rocksdb::Slice keys[] = {key};
      const rocksdb::Slice values[] = {header, entry.data ? slice(*entry.data) : rocksdb::Slice()};
      status = batch.Put(rocksdb::SliceParts(keys, 1), rocksdb::SliceParts(values, 2));
      if (!status.ok()) break;
    }
    next.last_index = entries.back().index;
    next.last_term = entries.back().term;
    if (next.last_index + kMaxSingleDeletes >= rep.head.last_index) {
      for (Index i = next.last_index + 1; i <= rep.head.last_index && status.ok(); ++i) {
        status = batch.Delete(entry_key(i));
      }
    } else if (status.ok()) {
      status = batch.DeleteRange(entry_key(next.last_index + 1), entry_key(rep.head.last_index + 1));
    }
  }
  KV_CHECK(status.ok(), status.ToString());
  std::unique_lock removal(rep.removal, std::defer_lock);
  if (next.last_index < rep.head.last_index) removal.lock();
  if (Status failed = rep.commit(batch, next, sync); !failed.ok()) {
    if (removal) rep.removal_has_failed = true;
    return failed;
  }
  const std::lock_guard lock(rep.mutex);
  rep.head = next;
  if (entries.empty()) return {};
  rep.terms.cut_suffix(entries.front().index);
  rep.cache.cut_suffix(entries.front().index);
  for (const Entry& entry : entries) {
    rep.terms.append(entry.index, entry.term);
    rep.cache.append(entry);
  }
  return {};
}

Status LogStore::Rep::copy_meta_records(rocksdb::WriteBatch& writes) const {
  rocksdb::ReadOptions read;
  read.ignore_range_deletions = true;  // they cover only entries; otherwise RocksDB 7.8 can lose a table's error
  const std::unique_ptr<rocksdb::Iterator> it(db->NewIterator(read));
  for (it->Seek(meta_key("")); it->Valid(); it->Next())
    KV_RETURN_IF_ERROR(log_status(options.path, writes.Put(it->key(), it->value())));
  return log_status(options.path, it->status());
}

Status LogStore::truncate_prefix(const SnapshotMeta& meta) {
  Rep& rep = *rep_;
  const std::lock_guard turn(rep.writer);
  if (!rep.failure.ok()) return rep.failure;
  if (meta.index <= rep.head.snapshot_index) return {};
  const bool keeps_rest = meta.index <= rep.head.last_index && rep.terms.at(meta.index) == meta.term;
  LogHead next = rep.head;
  next.snapshot_index = meta.index;
  next.snapshot_term = meta.term;
  Index end = meta.index + 1;
  if (!keeps_rest) {
    end = std::max(end, rep.head.last_index + 1);
    next.last_index = meta.index;
    next.last_term = meta.term;
  }
  rocksdb::WriteBatch& batch = rep.batch;
  batch.Clear();
  // From index 0, so that one range covers all earlier ones.
  rocksdb::Status status = batch.DeleteRange(entry_key(Index(0)), entry_key(end));
  if (status.ok()) status = batch.Put(snapshot_key(), encode_snapshot(meta));
  KV_CHECK(status.ok(), status.ToString());
  KV_RETURN_IF_ERROR(rep.copy_meta_records(batch));
  const std::lock_guard removal(rep.removal);
  if (Status failed = rep.commit(batch, next, /*sync=*/true); !failed.ok()) {
    rep.removal_has_failed = true;
    return failed;
  }
  rep.reaper->truncated(meta.index);
  const std::lock_guard lock(rep.mutex);
  rep.head = next;
  rep.snapshot = meta;
  if (keeps_rest) {
    rep.terms.cut_prefix(meta.index);
    rep.cache.cut_prefix(meta.index);
  } else {
    rep.terms.reset(meta.index, meta.term);
    rep.cache.cut_suffix(Index(0));
  }
  return {};
}

Status LogStore::put_meta(std::string_view name, std::string_view value) {
  Rep& rep = *rep_;
  const std::lock_guard turn(rep.writer);
  if (!rep.failure.ok()) return rep.failure;
  rep.batch.Clear();
  const rocksdb::Status status = rep.batch.Put(meta_key(name), encode_meta(name, value));
  KV_CHECK(status.ok(), status.ToString());
  LogHead next = rep.head;
  KV_RETURN_IF_ERROR(rep.commit(rep.batch, next, /*sync=*/true));
  const std::lock_guard lock(rep.mutex);
  rep.head = next;
  return {};
}

// ---- reading -----------------------------------------------------------------------------------------------

uint64_t LogStore::loaded_bytes() const { return rep_->loaded_bytes; }

HardState LogStore::hard_state() const {
  const std::lock_guard lock(rep_->mutex);
  return rep_->head.hard_state;
}

SnapshotMeta LogStore::snapshot() const {
  const std::lock_guard lock(rep_->mutex);
  return rep_->snapshot;
}

Index LogStore::first_index() const {
  const std::lock_guard lock(rep_->mutex);
  return rep_->head.snapshot_index + 1;
}

Index LogStore::last_index() const {
  const std::lock_guard lock(rep_->mutex);
  return rep_->head.last_index;
}

std::optional<Term> LogStore::term(Index index) const {
  const std::lock_guard lock(rep_->mutex);
  if (index < rep_->head.snapshot_index || index > rep_->head.last_index) return std::nullopt;
  return rep_->terms.at(index);
}

std::vector<Entry> LogStore::entries(Index from, Index to, size_t max_bytes) const {
  KV_CHECK(from >= to || to <= last_index() + 1, "entries beyond the end of the log");
  return remaining_entries(from, to, max_bytes);
}

std::vector<Entry> LogStore::remaining_entries(Index from, Index to, size_t max_bytes) const {
  std::vector<Entry> found;
  if (from >= to) return found;
  size_t bytes = 0;
  Index cached;
  {
    const std::lock_guard lock(rep_->mutex);
    // The writer may have cut the log since the caller asked where it begins and ends.
    to = std::min(to, rep_->head.last_index + 1);
    if (from <= rep_->head.snapshot_index || from >= to) return found;
    cached = rep_->cache.empty() ? to : std::max(from, std::min(to, rep_->cache.first()));
    if (cached == from) {
      for (Index i = from; i < to; ++i) {
        const Entry& entry = rep_->cache.at(i);
        bytes += entry.bytes();
        if (bytes > max_bytes && !found.empty()) break;
        found.push_back(entry);
      }
      return found;
    }
  }
  found = rep_->read(from, cached, max_bytes, bytes);
  // The writer may have cut the log meanwhile; what was read is still what was there when the call began.
  if (found.size() < cached - from || bytes > max_bytes) return found;
  const std::lock_guard lock(rep_->mutex);
  for (Index i = cached; i < to && !rep_->cache.empty() && i >= rep_->cache.first() && i <= rep_->head.last_index;
       ++i) {
    const Entry& entry = rep_->cache.at(i);
    bytes += entry.bytes();
    if (bytes > max_bytes) break;
    found.push_back(entry);
  }
  return found;
}

// Nothing that this member says about its log can be trusted any more.
void LogStore::Rep::end_process(const Status& why) const {
  if (options.on_unreadable) options.on_unreadable(why);
  check_failed(__FILE__, __LINE__, "the log can be read", why.text());
}

// From disk. Stops where the log no longer holds an entry.
std::vector<Entry> LogStore::Rep::read(Index from, Index to, size_t max_bytes, size_t& bytes) const {
  std::vector<Entry> found = scan(from, to, max_bytes, bytes);
  if (!found.empty()) return found;
  const std::lock_guard no_removal(removal);
  {
    const std::lock_guard lock(mutex);
    if (removal_has_failed || from <= head.snapshot_index || from > head.last_index) return found;
  }
  found = scan(from, to, max_bytes, bytes);  // it may have been removed and written again
  if (found.empty()) end_process(damage(options.path, "entry " + to_string(from) + " is missing"));
  return found;
}

std::vector<Entry> LogStore::Rep::scan(Index from, Index to, size_t max_bytes, size_t& bytes) const {
  std::vector<Entry> found;
  rocksdb::ReadOptions read_options;
  const std::string upper = entry_key(to);
  const rocksdb::Slice upper_bound(upper);
  read_options.iterate_upper_bound = &upper_bound;
  read_options.fill_cache = false;
  const std::unique_ptr<rocksdb::Iterator> it(db->NewIterator(read_options));
  Index expected = from;
  for (it->Seek(entry_key(from)); it->Valid(); it->Next(), ++expected) {
    const auto index = index_of_entry_key(it->key().ToStringView());
    if (index != expected) break;
    auto entry = decode_entry(expected, it->value().ToStringView());
    if (!entry) end_process(damage(options.path, "entry " + to_string(expected) + " does not match its checksum"));
    bytes += entry->bytes();
    if (bytes > max_bytes && !found.empty()) break;
    found.push_back(std::move(*entry));
  }
  if (!it->status().ok()) end_process(log_status(options.path, it->status()));
  return found;
}

Result<std::optional<std::string>> LogStore::get_meta(std::string_view name) const {
  std::string record;
  const rocksdb::Status status = rep_->db->Get(rocksdb::ReadOptions(), meta_key(name), &record);
  if (status.IsNotFound()) return std::optional<std::string>();
  if (!status.ok()) return log_status(rep_->options.path, status);
  auto value = decode_meta(name, record);
  if (!value) return damage(rep_->options.path, "the record \"" + std::string(name) + "\" does not match its checksum");
  return value;
}

bool LogStore::was_deleted() const { return rep_->mark_descriptor >= 0 && is_unlinked(rep_->mark_descriptor); }

bool LogStore::was_replaced() const {
  return is_other_file(rep_->mark_descriptor, rep_->options.path + "/SYNCED") ||
         is_other_file(rep_->link_descriptor, rep_->options.path, AT_SYMLINK_NOFOLLOW);
}

bool LogStore::misses_a_wal() const {
  // All files seem to be gone if the directory was renamed.
  return rep_->files.files->misses_a_file() && ::access((rep_->options.path + "/CURRENT").c_str(), F_OK) == 0 &&
         !was_deleted() && !was_replaced();
}

Status LogStore::replace_wals() {
  Rep& rep = *rep_;
  const std::lock_guard turn(rep.writer);
  if (!rep.failure.ok()) return rep.failure;
  log_warning("a file of the raft log was deleted: writing it again. Don't delete *.log in a data directory",
              {{"path", rep.options.path}});
  // RocksDB begins a new file only if there is something to flush.
  rep.batch.Clear();
  LogHead next = rep.head;
  KV_RETURN_IF_ERROR(rep.commit(rep.batch, next, /*sync=*/true));
  {
    const std::lock_guard lock(rep.mutex);
    rep.head = next;
  }
  return log_status(rep.options.path, rep.db->Flush(rocksdb::FlushOptions()));
}

uint64_t LogStore::bytes_on_disk() const {
  uint64_t total = 0;
  std::vector<std::string> names;
  (void)list_directory(rep_->options.path, &names);
  for (const std::string& name : names) {
    std::error_code gone;  // files come and go
    const uint64_t size = std::filesystem::file_size(rep_->options.path + "/" + name, gone);
    if (!gone) total += size;
  }
  return total;
}

}  // namespace kv::raft
