#include "store/mvcc/view.h"

#include <algorithm>
#include <chrono>
#include <thread>

#include "store/files/errors.h"
#include "store/files/read_limit.h"

namespace kv::store {
namespace {

Status commit_came_between() { return {Code::kAborted, "state: a commit came between"}; }

}  // namespace

Status damaged_head(std::string_view key) {
  return {Code::kDataLoss, "state: head record of key \"" + std::string(key) + "\" is damaged"};
}

bool is_tombstone(std::string_view row_of_head) {
  Record record;
  return decode_record(row_of_head, &record) && record.tombstone;
}

HeadIterator::HeadIterator(const Database& database, const rocksdb::Snapshot* snapshot, const KeyRange& range,
                           bool reverse, AnswerRoom* room, DeletedRanges* deleted)
    : rows_(database, database.head(),
            {std::string(range.begin), range.unbounded ? std::nullopt : std::optional<std::string>(range.end)},
            {.snapshot = snapshot}, reverse, deleted),
      room_(room) {
  count_skipped();
}

void HeadIterator::next() {
  rows_.next();
  count_skipped();
}

void HeadIterator::count_skipped() {
  if (room_ == nullptr) return;
  constexpr size_t kBytesPerRow = 256;  // a look at this many takes as long as the step
  const uint64_t before = std::exchange(skipped_, RowIterator::skipped_on_this_thread() + rows_.dead_steps());
  if (skipped_ != before) room_->look((skipped_ - before) * kBytesPerRow);
}

Status HeadIterator::record(Record* record) const {
  return decode_record(rows_.value(), record) ? Status() : damaged_head(key());
}

Moment Published::moment(const Database& database) const {
  const std::lock_guard lock(mutex_);
  if (frozen_.snapshot) return frozen_;
  const int64_t below = compacted.load(std::memory_order_acquire);
  return {database.take_snapshot(), below};
}

void Published::freeze(const Database& database) {
  Moment now = moment(database);
  const std::lock_guard lock(mutex_);
  frozen_ = std::move(now);
}

void Published::resume() {
  const std::lock_guard lock(mutex_);
  frozen_ = {};
}

CommittedView::CommittedView(const Database& database, const RecentChanges& recent, const BlockCounts& counts,
                             const Published& published, bool with_snapshot, ReadCache* cache)
    : database_(database),
      recent_(recent),
      counts_(counts),
      published_(published),
      cache_(with_snapshot ? nullptr : cache) {
  do {
    // Everything up to this revision is visible to all later reads. What they find may be newer;
    // then the chain leads back.
    current_ = published_.revision.load(std::memory_order_acquire);
    moment_ = with_snapshot ? published_.moment(database_)
                            : Moment{nullptr, published_.compacted.load(std::memory_order_acquire)};
    compact_revision_ = published_.compact_revision.load(std::memory_order_acquire);
    // A tombstone that is newer than current_ may already be gone when a compaction has passed it.
  } while (compact_revision_ > current_);
}

Result<Applied> CommittedView::applied() const {
  Applied applied;
  rocksdb::PinnableSlice bytes;
  const rocksdb::Status s = database_.get(database_.meta(), kMetaApplied, &bytes, snapshot());
  if (s.IsNotFound()) return applied;
  if (!s.ok()) return from_rocksdb(s, "state: reading meta");
  if (!decode_applied(view(bytes), &applied))
    return Status(Code::kDataLoss, "state: meta record \"applied\" is damaged");
  return applied;
}

Status CommittedView::advance_to_snapshot() {
  const Result<Applied> last = applied();
  if (!last.ok()) return last.status();
  current_ = std::max(current_, last->revision);
  // The caller's next read must not find an older state. The writer only has to update its caches, unless it has
  // failed.
  constexpr int kMaxPauses = 20'000;
  for (int pauses = 0; published_.revision.load(std::memory_order_acquire) < current_; ++pauses) {
    if (ReadLimit::forbids_disk()) {
      ReadLimit::miss();
      return commit_came_between();
    }
    if (pauses == kMaxPauses) return {Code::kUnavailable, "state: a commit does not end"};
    std::this_thread::sleep_for(std::chrono::microseconds(100));
  }
  return {};
}

Result<bool> CommittedView::settle_committed(std::string_view key, Record* record, int64_t at, Values values) {
  if (history_) history_->release_memtables();
  const bool lacks_value = record->value_in_history && values == Values::kNeeded;
  if (record->mod.main <= at && !lacks_value) return !record->tombstone;
  if (!history_) history_.emplace(history_files(), recent_);
  if (record->mod.main <= at) {
    const Status loaded = history_->load_value(key, record);
    if (loaded.ok()) return true;
    // Without a snapshot, the value may have been replaced and compacted meanwhile.
    return snapshot() == nullptr ? commit_came_between() : loaded;
  }
  if (snapshot() == nullptr) return commit_came_between();
  return settle(key, record, at, compact_revision_, *history_, room_,
                [this](Rev rev, Change* change) { return history_->find(rev, change); });
}

Result<bool> CommittedView::newest(std::string_view key, Record* record) {
  uint64_t ticket = 0;
  if (cache_ != nullptr && cache_->find(key, value_.GetSelf(), &ticket)) {
    KV_CHECK(decode_record(*value_.GetSelf(), record), "it was decoded before it was cached");
    return true;
  }
  const rocksdb::Status s = database_.get(database_.head(), key, &value_, snapshot());
  if (s.IsNotFound()) return false;
  if (!s.ok()) return from_rocksdb(s, "state: reading head");
  if (!decode_record(view(value_), record)) return damaged_head(key);
  if (cache_ != nullptr) cache_->add(key, view(value_), ticket);
  return true;
}

Result<bool> CommittedView::get(std::string_view key, int64_t at, Values values, Record* record) {
  const Result<bool> found = newest(key, record);
  if (!found.ok()) return found;
  if (*found) {
    const Result<bool> there = settle_committed(key, record, at, values);
    if (const size_t walked = take_walked_bytes(); walked > 0) look(walked);
    return there;
  }
  // The key may have existed at current(), and its tombstone may already be gone.
  const bool unsure = snapshot() == nullptr && published_.compact_revision.load(std::memory_order_acquire) > current_;
  if (unsure) return commit_came_between();
  return false;
}

Status CommittedView::scan(const KeyRange& range, int64_t at, bool reverse, Values values, Visitor visit) {
  KV_CHECK(snapshot() != nullptr, "a scan needs a snapshot");
  if (history_) history_->release_memtables();
  if (!hold_blocks()) return {};
  HeadIterator it(database_, snapshot(), range, reverse, room_);
  for (; it.valid(); it.next()) {
    if (!hold_blocks()) return {};  // after a flush, the iterator has the new tables too
    Record record;
    KV_RETURN_IF_ERROR(it.record(&record));
    const size_t head_bytes = record.value.size();
    const Result<bool> there = settle_committed(it.key(), &record, at, values);
    if (!there.ok()) return there.status();
    if (!look(it.key().size() + take_walked_bytes() + std::max(head_bytes, record.value.size()))) return {};
    if (*there && !visit(it.key(), record)) return {};
  }
  return it.status();
}

Result<int64_t> CommittedView::count_by_walking(const KeyRange& range, int64_t at) {
  int64_t n = 0;
  KV_RETURN_IF_ERROR(scan(range, at, false, Values::kIgnored, [&n](std::string_view, const Record&) {
    ++n;
    return true;
  }));
  return n;
}

Result<int64_t> CommittedView::count(const KeyRange& range, int64_t at) {
  const BlockCounts::Inner inner = counts_.inner(range);
  if (!inner.any) return count_by_walking(range, at);
  int64_t keys = inner.keys;
  if (at != inner.revision) {
    // Goes back from the counts' revision to ours, unless that takes longer than a scan.
    if (inner.revision - at > inner.keys) return count_by_walking(range, at);
    // The counts may be newer than the snapshot.
    if (history_) history_->release_memtables();
    const int64_t compacted = published_.compacted.load(std::memory_order_acquire);
    const auto newer = database_.take_snapshot();
    const HistoryFiles now{database_, newer.get(), compacted};
    KV_RETURN_IF_ERROR(scan_history(now, &recent_, at, inner.revision, [&](const Change& change, std::string_view) {
      if (inner.contains(change.key)) keys -= count_delta(change.record);
      return look(change.key.size() + change.record.value.size());
    }));
    // Unless a compaction has removed some of it meanwhile; the snapshot still has everything.
    if (published_.compact_revision.load(std::memory_order_acquire) > at) return count_by_walking(range, at);
  }
  for (const KeyRange& edge : edges(range, inner)) {
    const Result<int64_t> n = count_by_walking(edge, at);
    if (!n.ok()) return n;
    keys += *n;
  }
  return keys;
}

std::array<KeyRange, 2> edges(const KeyRange& range, const BlockCounts::Inner& inner) {
  std::array<KeyRange, 2> out;
  out[0].begin = range.begin;
  out[0].end = inner.begin;
  if (!inner.unbounded) {
    out[1].begin = inner.end;
    out[1].end = range.end;
  }
  return out;
}

}  // namespace kv::store
