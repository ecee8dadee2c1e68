#include "store/files/deleted_ranges.h"

#include <algorithm>
#include <cstdint>
#include <utility>

namespace kv::store {
namespace {

constexpr uint64_t kStepsWorthARange = 256;
constexpr uint64_t kStepsOfAJump = 64;  // a new iterator takes as long as so many
constexpr size_t kBytesOfARange = 128;  // without its keys

}  // namespace

Status DeletedRanges::scan(const Database& database, rocksdb::ColumnFamilyHandle* family, const RowRange& range,
                           absl::FunctionRef<bool(std::string_view)> visit) {
  uint64_t jumps = 0;
  const auto steps = [&] { return RowIterator::skipped_on_this_thread() + jumps * kStepsOfAJump; };
  std::string empty_from = range.begin;
  uint64_t steps_before = steps();
  const auto empty_up_to = [&](std::string_view row) {
    if (steps() - steps_before >= kStepsWorthARange) remember(empty_from, row);
  };

  for (std::string from = range.begin; from < *range.end; ++jumps) {
    // Reads up to the next known range, and goes on behind it.
    RowRange part{from, range.end};
    from = *range.end;
    if (const auto known = ranges_.upper_bound(part.begin); known != ranges_.end() && known->second < *range.end) {
      part.end = known->second;
      from = known->first;
    }
    RowIterator it(database, family, std::move(part));
    for (it.first(); it.valid(); it.next()) {
      empty_up_to(it.key());
      if (!visit(it.key())) return {};
      empty_from.assign(it.key()).push_back('\0');
      steps_before = steps();
    }
    KV_RETURN_IF_ERROR(it.status("state: scanning"));
  }
  empty_up_to(*range.end);
  return {};
}

void DeletedRanges::added(std::string_view row) {
  const auto around = ranges_.upper_bound(row);
  if (around == ranges_.end() || row < around->second) return;
  const auto [end, begin] = *around;
  forget(around);
  remember(begin, row);
  remember(std::string(row) + '\0', end);
}

void DeletedRanges::remember(std::string_view begin, std::string_view end) {
  if (end <= begin) return;
  std::string first(begin), last(end);
  for (auto other = ranges_.lower_bound(begin); other != ranges_.end() && other->second <= end; other = forget(other)) {
    first = std::min(first, other->second);
    last = std::max(last, other->first);
  }
  if (bytes_ > kMaxBytes) {
    ranges_.clear();
    bytes_ = 0;
  }
  bytes_ += kBytesOfARange + first.size() + last.size();
  ranges_.emplace(std::move(last), std::move(first));
}

DeletedRanges::Ranges::iterator DeletedRanges::forget(Ranges::iterator range) {
  bytes_ -= kBytesOfARange + range->first.size() + range->second.size();
  return ranges_.erase(range);
}

}  // namespace kv::store
