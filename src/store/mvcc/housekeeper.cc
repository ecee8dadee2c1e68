#include "store/mvcc/housekeeper.h"

#include <algorithm>

#include "base/log.h"
#include "base/metrics.h"
#include "base/stopwatch.h"
#include "base/system/thread.h"
#include "store/files/errors.h"

namespace kv::store {
namespace {

void observe_compaction(double seconds) {
  Metrics& metrics = Metrics::global();
  metrics
      .histogram("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", "How long compactions took.",
                 Histogram::exponential(100, 2, 14))
      .observe(seconds * 1000);
  metrics.gauge("etcd_debugging_mvcc_db_compaction_last", "The Unix time of the last compaction.")
      .set(std::chrono::duration<double>(std::chrono::system_clock::now().time_since_epoch()).count());
}

using namespace std::chrono_literals;

constexpr size_t kCheckpointBytesPerWrite = 64 << 10;
constexpr auto kPauseMax = 5ms;
constexpr auto kLongestCutting = 200ms;

KeyRange key_range(const BlockCounts::Range& range) {
  static const std::string zero("\0", 1);
  KeyRange r;
  r.begin = range.begin.empty() ? std::string_view(zero) : std::string_view(range.begin);
  r.end = range.end;
  r.unbounded = range.end.empty();
  return r;
}

}  // namespace

Housekeeper::Housekeeper(Parts parts) : parts_(parts), compaction_(parts.database, parts.guard) {
  compaction_.limits.changes_per_window = parts.changes_per_compaction_step;
  compaction_.limits.operations_per_write = parts.compaction_batch;
}

Status Housekeeper::start(int64_t revision, int64_t compact_revision) {
  KV_RETURN_IF_ERROR(compaction_.load());
  passed(compaction_.done().main);
  KV_RETURN_IF_ERROR(restore_counts(revision));
  // The last step of a compaction is not recorded; it is small, and repeating it changes nothing.
  target_ = std::max<int64_t>(compact_revision, 0);
  thread_ = std::thread([this] {
    name_this_thread("kvd-housekeep");
    run();
  });
  return {};
}

std::vector<Housekeeper::Waiter> Housekeeper::stop() {
  stop_.store(true);
  {
    const std::lock_guard lock(mutex_);
    stopped_ = true;
    wake_.notify_all();
  }
  if (thread_.joinable()) thread_.join();
  const std::lock_guard lock(mutex_);
  return std::exchange(waiters_, {});
}

void Housekeeper::finish() {
  if (!thread_.joinable()) return;
  const std::vector<Waiter> waiters = stop();
  if (!counts_failed_ && changes_since_checkpoint_ >= parts_.changes_per_checkpoint / 16) {
    const Status s = write_checkpoint();
    if (!s.ok()) log_error("state: failed to save the key counts", {{"error", s.to_string()}});
  }
  for (auto& [revision, done] : waiters) done(stopped_error());
}

void Housekeeper::committed(size_t changes, bool counts_have_work) {
  changes_since_checkpoint_ += changes;
  if (!counts_have_work && !checkpoint_is_due()) return;
  if (counts_have_work) counts_have_work_.store(true);
  const std::lock_guard lock(mutex_);
  wake_.notify_all();
}

void Housekeeper::compact_to(int64_t revision) {
  const std::lock_guard lock(mutex_);
  target_ = std::max(target_, revision);
  failure_ = Status();
  wake_.notify_all();
}

bool Housekeeper::wait_compacted(int64_t revision, const std::function<void(Status)>& done) {
  Status answer;
  {
    const std::lock_guard lock(mutex_);
    if (stopped_) return false;
    if (finished_ < revision) {
      // A failed compaction is not retried before the next one is requested: there is nothing to wait for.
      if (failure_.ok() || revision > target_) {
        waiters_.emplace_back(revision, done);
        return true;
      }
      answer = failure_;
    }
  }
  done(std::move(answer));
  return true;
}

bool Housekeeper::checkpoint_is_due() const {
  return changes_since_checkpoint_.load(std::memory_order_relaxed) >=
         changes_per_checkpoint_.load(std::memory_order_relaxed);
}

void Housekeeper::give_up(const char* work, const Status& status) {
  log_error("state: background work failed", {{"work", work}, {"error", status.to_string()}});
}

void Housekeeper::run() {
  std::unique_lock lock(mutex_);
  while (!stopping()) {
    const bool counts = !counts_failed_ && (counts_have_work_.load() || checkpoint_is_due());
    const bool compact = finished_ < target_ && failure_.ok();
    if (!counts && !compact) {
      wake_.wait(lock);
      continue;
    }
    const int64_t target = target_;
    lock.unlock();
    if (counts) {
      Status s = cut_blocks();
      if (s.ok() && checkpoint_is_due() && !stopping()) s = write_checkpoint();
      if (!s.ok()) {
        counts_failed_ = true;
        give_up("counts", s);
      }
    }
    if (compact) {
      // The compaction removes history that the counts would need to catch up from an older checkpoint.
      const Status s = checkpoint_revision_ < target ? write_checkpoint() : Status();
      last_write_ = std::chrono::steady_clock::now();
      bytes_before_compaction_ = bytes_after_merge_ = parts_.database.live_bytes();
      const auto pause = [this] { return pause_compaction(); };
      const auto below = [this](int64_t revision) { passed(revision); };
      const auto wait = [this](std::chrono::milliseconds time) { give_way(time); };
      const Stopwatch compacting;
      compacted(target, s.ok() ? compaction_.run(target, {pause, below, wait}) : Result<bool>(s));
      observe_compaction(compacting.seconds());
    }
    lock.lock();
  }
}

void Housekeeper::passed(int64_t below) {
  parts_.published.compacted.store(below, std::memory_order_release);
  parts_.database.drop_waypoints_below(below);
}

void Housekeeper::compacted(int64_t target, const Result<bool>& result) {
  std::vector<std::function<void(Status)>> ready;
  {
    const std::lock_guard lock(mutex_);
    if (!result.ok()) {
      // A later one, requested meanwhile, is still tried.
      if (target == target_) failure_ = result.status();
      give_up("compaction", result.status());
    } else if (*result) {
      finished_ = target;
    }
    const auto passed = [&](const auto& w) { return w.first <= (result.ok() ? finished_ : target); };
    const auto rest = std::stable_partition(waiters_.begin(), waiters_.end(), std::not_fn(passed));
    for (auto it = rest; it != waiters_.end(); ++it) ready.push_back(std::move(it->second));
    waiters_.erase(rest, waiters_.end());
  }
  for (auto& done : ready) done(result.status());
}

void Housekeeper::look_after_counts() {
  if (counts_failed_ || !counts_have_work_.load() || std::chrono::steady_clock::now() < next_cut_) return;
  const Status s = cut_blocks();
  counts_failed_ = !s.ok();
  if (!s.ok()) give_up("counts", s);
}

// RocksDB begins no further merge while nothing is written.
void Housekeeper::merge_replaced_rows() {
  const Status merged = parts_.database.defragment(stop_);
  if (!merged.ok() && !stopping()) log_warning(merged.text());
  bytes_after_merge_ = parts_.database.live_bytes();
}

// A member whose own files fill its disk can't start again.
void Housekeeper::wait_for_room() {
  if (last_write_ < next_look_at_room_) return;
  next_look_at_room_ = last_write_ + 5ms;
  const Database& database = parts_.database;
  const uint64_t excess = compaction_.excess_bytes();
  const bool frees_space = excess <= std::exchange(last_excess_bytes_, excess);
  // Merges may have freed space meanwhile, and clients may have taken some.
  const auto grown_since = [&](uint64_t bytes) { return std::max(database.live_bytes(), bytes) - bytes; };
  // One that removes more than it writes is the way to get room. It needs merges while those still fit. If they don't,
  // it goes on as far as it can, since each removed row makes them smaller.
  if (frees_space && !database.has_room_to_compact(grown_since(bytes_after_merge_))) merge_replaced_rows();
  const auto must_wait = [&] {
    const uint64_t grown = grown_since(bytes_before_compaction_);
    if (database.is_nearly_full()) return !database.has_room_to_compact(grown);
    return !frees_space && !database.has_room_to_compact(std::min(grown, excess));
  };
  int64_t next_merge = 20;  // in looks; a running merge may be about to free space
  for (int64_t looks = 0; !stopping() && must_wait(); ++looks) {
    if (looks == next_merge) {
      next_merge *= 4;
      log_warning("state: the compaction waits for free disk space", {{"free_bytes", database.free_bytes()}});
      merge_replaced_rows();
    }
    give_way(50ms);
    look_after_counts();
  }
}

bool Housekeeper::pause_compaction() {
  look_after_counts();
  // A compaction can take minutes, and a start reads all that was written since the last checkpoint.
  if (!counts_failed_ && checkpoint_is_due() && !parts_.database.is_nearly_full()) {
    const Status s = write_checkpoint();
    counts_failed_ = !s.ok();
    if (!s.ok()) give_up("counts", s);
  }
  wait_for_room();
  // Unless told otherwise, it works at most half of the time: answers to clients go first.
  const auto worked = std::chrono::steady_clock::now() - last_write_;
  const auto pause = parts_.compaction_pause_ms < 0 ? std::min<std::chrono::steady_clock::duration>(worked, kPauseMax)
                                                    : std::chrono::milliseconds(parts_.compaction_pause_ms);
  std::unique_lock lock(mutex_);
  wake_.wait_for(lock, pause, [this] { return stopping(); });
  last_write_ = std::chrono::steady_clock::now();
  return !stopping();
}

void Housekeeper::give_way(std::chrono::milliseconds time) {
  std::unique_lock lock(mutex_);
  wake_.wait_for(lock, time, [this] { return stopping(); });
}

// ---- counts ----

Status Housekeeper::cut_blocks() {
  // A client can make blocks grow faster than they are cut. A compaction must still get half of the time.
  const auto began = std::chrono::steady_clock::now();
  counts_have_work_.store(false);
  parts_.counts.merge_undersized();
  while (const std::optional<BlockCounts::Range> range = parts_.counts.take_oversized()) {
    if (stopping()) return {};
    std::vector<BlockCounts::Block> pieces = {{range->begin, 0}};
    BlockCutter cutter(parts_.counts.keys_per_block());
    int64_t revision;
    {
      CommittedView view(parts_.database, parts_.recent, parts_.counts, parts_.published, true);
      revision = view.current();
      KV_RETURN_IF_ERROR(
          view.scan(key_range(*range), revision, false, Values::kIgnored, [&](std::string_view key, const Record&) {
            if (const auto bound = cutter.bound_at(key, pieces.back().keys)) pieces.push_back({std::string(*bound), 0});
            ++pieces.back().keys;
            return !stopping();
          }));
      if (stopping()) return {};
    }
    if (pieces.size() > 1 && pieces.back().keys < parts_.counts.merge_below()) {
      const int64_t keys = pieces.back().keys;
      pieces.pop_back();
      pieces.back().keys += keys;
    }
    for (BlockCounts::Block& piece : pieces)
      if (piece.keys > 2 * parts_.counts.keys_per_block()) piece.cut_above = 2 * piece.keys;
    // What has changed since the scan. The compaction runs on this thread, so history has it all.
    const auto difference = [&](int64_t from, int64_t to, std::vector<BlockCounts::Block>* out) {
      return scan_history(history_files(), &parts_.recent, from, to, [&](const Change& change, std::string_view) {
        const int delta = count_delta(change.record);
        if (delta != 0 && range->contains(change.key)) {
          const auto piece =
              std::prev(std::upper_bound(out->begin() + 1, out->end(), change.key,
                                         [](std::string_view k, const BlockCounts::Block& b) { return k < b.begin; }));
          piece->keys += delta;
        }
        return true;
      });
    };
    // Most of it before the lock is taken.
    const int64_t now = parts_.counts.revision();
    KV_RETURN_IF_ERROR(difference(revision, now, &pieces));
    KV_RETURN_IF_ERROR(parts_.counts.split(range->begin, std::move(pieces), now, difference));
    const auto took = std::chrono::steady_clock::now() - began;
    next_cut_ = began + 2 * took;
    if (took > kLongestCutting) {
      counts_have_work_.store(true);
      break;
    }
  }
  return {};
}

Status Housekeeper::write_checkpoint() {
  const uint64_t changes = changes_since_checkpoint_.load();
  int64_t revision;
  const BlockCounts::Chunks chunks = parts_.counts.checkpoint(&revision);
  const uint64_t number = checkpoint_ + 1;
  rocksdb::WriteBatch batch;
  const auto write = [&] {
    return parts_.database.write_in_background(&batch, [this](std::chrono::milliseconds time) { give_way(time); });
  };
  size_t blocks = 0;
  for (size_t i = 0; i < chunks.size(); ++i) {
    blocks += chunks[i]->blocks.size();
    batch.Put(parts_.database.meta(), counts_chunk_key(number, i), encode_chunk(*chunks[i]));
    if (batch.GetDataSize() >= kCheckpointBytesPerWrite) {
      KV_RETURN_IF_ERROR(write());
      batch.Clear();
    }
  }
  batch.Put(parts_.database.meta(), slice(kMetaCounts), counts_mark(number, revision));
  for (size_t i = 0; i < checkpoint_chunks_; ++i) {
    batch.Delete(parts_.database.meta(), counts_chunk_key(checkpoint_, i));
  }
  KV_RETURN_IF_ERROR(write());
  checkpoint_ = number;
  checkpoint_chunks_ = chunks.size();
  checkpoint_revision_ = revision;
  changes_since_checkpoint_ -= changes;
  // Keeps the cost of writing checkpoints at a fraction of that of the counted changes, however many blocks there are.
  changes_per_checkpoint_ = std::max<uint64_t>(parts_.changes_per_checkpoint, 4 * blocks);
  return {};
}

Status Housekeeper::restore_counts(int64_t revision) {
  const Database& database = parts_.database;
  std::string mark;
  const Result<bool> found = database.get_meta(kMetaCounts, &mark);
  if (!found.ok()) return found.status();
  int64_t number = 0;
  const Status damaged{Code::kDataLoss, "state: the checkpoint of counts in meta is damaged"};
  if (*found && (mark.size() != 16 || !decode_int64(std::string_view(mark).substr(0, 8), &number) ||
                 !decode_int64(std::string_view(mark).substr(8), &checkpoint_revision_) ||
                 checkpoint_revision_ > revision || checkpoint_revision_ < compaction_.done().main)) {
    return damaged;
  }
  checkpoint_ = static_cast<uint64_t>(number);
  std::vector<BlockCounts::Block> blocks;
  {
    const std::string current = std::string(counts_chunk_key(checkpoint_, 0), 0, kCountsChunkPrefix.size() + 8);
    rocksdb::WriteBatch leftovers;
    RowIterator it(database, database.meta(), RowRange::with_prefix(kCountsChunkPrefix));
    for (it.first(); it.valid(); it.next()) {
      if (!it.key().starts_with(current)) {
        leftovers.Delete(database.meta(), slice(it.key()));
      } else if (!decode_chunk(it.value(), &blocks)) {
        return damaged;
      } else {
        ++checkpoint_chunks_;
      }
    }
    KV_RETURN_IF_ERROR(it.status("state: reading meta"));
    if (leftovers.Count() > 0) KV_RETURN_IF_ERROR(database.write(&leftovers));
  }
  if (*found) {
    if (blocks.empty() || !blocks.front().begin.empty()) return damaged;
    parts_.counts.restore(std::move(blocks));
  } else if (compaction_.done().main > 0) {
    return damaged;  // a compaction writes one before it begins
  }

  // Without a checkpoint, history is complete from the first change on.
  uint64_t replayed = 0;
  BlockCounts::Update update(parts_.counts);
  KV_RETURN_IF_ERROR(scan_history(
      history_files(), nullptr, checkpoint_revision_, revision, [&](const Change& change, std::string_view) {
        replayed += 1 + (change.key.size() + change.record.value.size()) / kBytesPerCountedChange;
        const int delta = count_delta(change.record);
        if (delta != 0) update.add(change.key, delta);
        return true;
      }));
  counts_have_work_ = update.finish(revision);
  changes_since_checkpoint_ = replayed;
  changes_per_checkpoint_ = parts_.changes_per_checkpoint;
  return {};
}

}  // namespace kv::store
