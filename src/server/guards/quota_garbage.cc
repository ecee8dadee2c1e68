#include "server/guards/quota_garbage.h"

#include <algorithm>
#include <numeric>
#include <utility>

namespace kv::server {

void QuotaGarbage::look(bool has_alarm, bool disk_is_short) {
  if (has_alarm || (!disk_is_short && nears_quota())) free_after_compaction();
}

bool QuotaGarbage::nears_quota() {
  if (quota_bytes_ <= 0) return false;
  const uint64_t quota = static_cast<uint64_t>(quota_bytes_), bytes = ports_.state().bytes;
  if (bytes < least_bytes_) least_bytes_ = bytes;
  if (!nears_twice(bytes)) has_outgrown_quota_ = false;
  return bytes > std::max(quota / 3 * 2, std::midpoint(least_bytes_.load(), quota));
}

// There a member refuses writes even while its state may shrink.
bool QuotaGarbage::nears_twice(uint64_t bytes) const {
  return quota_bytes_ > 0 && bytes / 15 * 8 > static_cast<uint64_t>(quota_bytes_);
}

void QuotaGarbage::free_after_compaction() {
  const State state = ports_.state();
  const int64_t compacted = state.compact_revision;
  if (compacted <= freed_revision_ || (compacted == flushed_revision_ && ports_.has_disk_alarm())) return;
  // New garbage may have hidden what the last defragmentation has freed, so growth ends its pause.
  const bool pauses =
      ports_.now_ms() < pause_ends_ms_ && state.bytes / 9 * 8 < least_bytes_ && !nears_twice(state.bytes);
  if (pauses || is_freeing_.exchange(true)) return;
  ports_.wait_compacted(compacted, [this, compacted](const Status& status) {
    finished_revision_ = compacted;
    if (status.ok() && ports_.on_worker([this, compacted] { free(compacted); })) return;
    freed_revision_ = compacted;
    is_freeing_ = false;
  });
}

void QuotaGarbage::free(int64_t compacted) {
  // Rewriting tables takes space first. On a disk that is nearly full, a flush lets RocksDB decide what is worth it.
  // The defragmentation is still due when the disk has room again.
  if (ports_.has_disk_alarm()) {
    ports_.flush();
    flushed_revision_ = compacted;
    is_freeing_ = false;
    return;
  }
  ports_.ask_for_defragmentation(
      [this, compacted, before = ports_.state(), began_ms = ports_.now_ms()](const Status& status) {
        const State after = ports_.state();
        const int64_t now_ms = ports_.now_ms();
        // Live data may fill the quota. Frequent compactions must not make a member rewrite it without a pause.
        if (after.bytes > before.bytes / 16 * 15)
          pause_ends_ms_ = now_ms + std::clamp(4 * (now_ms - began_ms), kLeastPauseMs, kLongestPauseMs);
        // If little was written meanwhile, later compactions explain only half of such a size.
        const bool was_quiet = std::cmp_less(after.put_bytes - before.put_bytes, quota_bytes_ / 16);
        has_outgrown_quota_ = status.ok() && freed_revision_ >= compacted && was_quiet && nears_twice(after.bytes);
        is_freeing_ = false;
      });
}

Status QuotaGarbage::defragment(const std::atomic<bool>& cancel, const std::function<Status()>& work) {
  const int64_t finished = finished_revision_;
  Status status = work();
  least_bytes_ = ports_.state().bytes;
  // Also after a failure: the quota must not wait for space that is never freed.
  if (!cancel && finished > freed_revision_) freed_revision_ = finished;
  return status;
}

}  // namespace kv::server
