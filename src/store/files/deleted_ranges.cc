#include "store/files/deleted_ranges.h"

#include <algorithm>
#include <cstdint>
#include <utility>
#include <vector>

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
    if (const uint64_t taken = steps() - steps_before; taken >= kStepsWorthARange) remember(empty_from, row, taken);
  };

  for (std::string from = range.begin; from < *range.end; ++jumps) {
    // Reads up to the next known range, and goes on behind it.
    RowRange part{from, range.end};
    from = *range.end;
    if (const auto known = ranges_.upper_bound(part.begin);
        known != ranges_.end() && known->second.begin < *range.end) {
      part.end = known->second.begin;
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
  if (around == ranges_.end() || row < around->second.begin) return;
  const auto [end, whole] = *around;
  forget(around);
  // Either part may have all the deleted rows.
  remember(whole.begin, row, whole.steps);
  remember(std::string(row) + '\0', end, whole.steps);
}

void DeletedRanges::remember(std::string_view begin, std::string_view end, uint64_t steps) {
  if (end <= begin) return;
  std::string first(begin), last(end);
  for (auto other = ranges_.lower_bound(begin); other != ranges_.end() && other->second.begin <= end;
       other = forget(other)) {
    first = std::min(first, other->second.begin);
    steps = std::max(steps, other->second.steps);
    last = std::max(last, other->first);
  }
  if (bytes_ > kMaxBytes) forget_the_cheaper_half();
  bytes_ += kBytesOfARange + first.size() + last.size();
  ranges_.emplace(std::move(last), Range{std::move(first), steps});
}

void DeletedRanges::forget_the_cheaper_half() {
  std::vector<Ranges::iterator> all;
  all.reserve(ranges_.size());
  for (auto range = ranges_.begin(); range != ranges_.end(); ++range) all.push_back(range);
  std::ranges::sort(all, {}, [](const Ranges::iterator& range) { return range->second.steps; });
  for (auto cheapest = all.begin(); bytes_ > kMaxBytes / 2; ++cheapest) forget(*cheapest);
}

DeletedRanges::Ranges::iterator DeletedRanges::forget(Ranges::iterator range) {
  bytes_ -= kBytesOfARange + range->first.size() + range->second.begin.size();
  return ranges_.erase(range);
}

}  // namespace kv::store
