#include "store/files/merge_pauses.h"

#include <algorithm>
#include <chrono>
#include <string>
#include <utility>

#include "base/log.h"
#include "base/system/thread.h"
#include "store/files/store_metrics.h"
#include "store/tables/merge_guard.h"

namespace kv::store {

class MergePauses::Family {
 public:
  Family(rocksdb::DB& db, rocksdb::ColumnFamilyHandle* handle)
      : db_(db), handle_(handle), slowdown_tables_(db.GetOptions(handle).level0_slowdown_writes_trigger) {}

  uint32_t id() const { return handle_->GetID(); }
  bool is_normal() const { return state_ == State::kNormal; }

  void step(bool has_abandoned) {
    const uint64_t free_bytes = free_disk_bytes(db_.GetName());
    if (free_bytes < kOptionsBytes) return;
    if (has_abandoned && state_ != State::kPaused) {
      pause(free_bytes);
    } else if (state_ == State::kPaused && (free_bytes >= resume_bytes_ || Time::now() >= resume_at_)) {
      enter(State::kTrying);
    } else if (state_ == State::kTrying && has_caught_up()) {
      enter(State::kNormal);
      next_pause_ = kFirstPause;
    }
  }

 private:
  using Time = std::chrono::steady_clock;
  enum class State : uint8_t { kNormal, kPaused, kTrying };  // writes wait for merges only in the first
  static constexpr std::chrono::seconds kFirstPause{10}, kLongestPause{300};
  static constexpr uint64_t kOptionsBytes = 256 << 10;  // each change writes them to a file

  void pause(uint64_t free_bytes) {
    enter(State::kPaused);
    resume_bytes_ = free_bytes + std::min(free_bytes / 2, UINT64_MAX - free_bytes);
    resume_at_ = Time::now() + next_pause_;
    next_pause_ = std::min(2 * next_pause_, kLongestPause);
    log_warning("state: a merge of tables waits for free disk space",
                {{"family", handle_->GetName()}, {"free_bytes", free_bytes}});
  }

  bool has_caught_up() const {
    // The tables of a running merge don't count as pending.
    rocksdb::ColumnFamilyMetaData tables;
    db_.GetColumnFamilyMetaData(handle_, &tables);
    const auto is_merged = [](const rocksdb::LevelMetaData& level) {
      return std::ranges::any_of(level.files, &rocksdb::SstFileMetaData::being_compacted);
    };
    uint64_t pending = 0;
    db_.GetIntProperty(handle_, "rocksdb.compaction-pending", &pending);
    return std::cmp_less(tables.levels.front().files.size(), slowdown_tables_) &&
           std::ranges::none_of(tables.levels, is_merged) && pending == 0;
  }

  void enter(State state) {
    state_ = state;
    const int slowdown_tables = state == State::kNormal ? slowdown_tables_ : kAnyNumberOfTables;
    const rocksdb::Status changed =
        db_.SetOptions(handle_, {{"disable_auto_compactions", state == State::kPaused ? "true" : "false"},
                                 {"level0_slowdown_writes_trigger", std::to_string(slowdown_tables)}});
    if (!changed.ok()) log_error("state: failed to change the options of merges", {{"error", changed.ToString()}});
  }

  rocksdb::DB& db_;
  rocksdb::ColumnFamilyHandle* const handle_;
  const int slowdown_tables_;
  State state_ = State::kNormal;
  uint64_t resume_bytes_ = 0;
  Time::time_point resume_at_;
  std::chrono::seconds next_pause_ = kFirstPause;
};

void MergePauses::start(rocksdb::DB& db, const std::vector<rocksdb::ColumnFamilyHandle*>& families) {
  thread_ = std::jthread([this, &db, families](const std::stop_token& stop) {
    name_this_thread("kvd-merge-pause");
    std::vector<Family> all;
    for (auto* handle : families) all.emplace_back(db, handle);
    run(stop, std::move(all));
  });
}

void MergePauses::OnCompactionCompleted(rocksdb::DB*, const rocksdb::CompactionJobInfo& merge) {
  // A defragmentation is not repeated, and tells its caller.
  if (!is_abandoned_merge(merge.status) || merge.compaction_reason == rocksdb::CompactionReason::kManualCompaction)
    return;
  store_metrics().abandoned_merges.add();
  const std::lock_guard lock(mutex_);
  abandoned_.insert(merge.cf_id);
  wake_.notify_all();
}

void MergePauses::run(const std::stop_token& stop, std::vector<Family> families) {
  const auto has_news = [this] { return !abandoned_.empty(); };
  while (true) {
    std::unique_lock lock(mutex_);
    if (std::ranges::all_of(families, &Family::is_normal)) {
      wake_.wait(lock, stop, has_news);
    } else {
      wake_.wait_for(lock, stop, std::chrono::milliseconds(500), has_news);
    }
    if (stop.stop_requested()) return;
    const std::set<uint32_t> abandoned = std::exchange(abandoned_, {});
    lock.unlock();
    for (Family& family : families) family.step(abandoned.contains(family.id()));
  }
}

}  // namespace kv::store
