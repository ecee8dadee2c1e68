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
constexpr size_t kLongestBoundBytes = 80 << 10;  // scans copy bounds, and a request may have one of megabytes
// A range that is remembered needs an end. Rows beyond this one are always stepped over.
constexpr std::string_view kNearTheEnd = "\xff\xff\xff\xff\xff\xff\xff\xff";

}  // namespace

RowScan::RowScan(const Database& database, rocksdb::ColumnFamilyHandle* family, RowRange range,
                 RowIterator::Options options, bool reverse, DeletedRanges* deleted)
    : database_(database), family_(family), options_(options), reverse_(reverse), deleted_(deleted) {
  if (deleted_ == nullptr) {
    open(std::move(range));
    return;
  }
  const uint64_t skipped = RowIterator::skipped_on_this_thread();
  unseen_ = range;
  rest_ = std::move(range);
  open(take_part());
  find_row(skipped);
}

void RowScan::next() {
  if (deleted_ == nullptr) return reverse_ ? rows_->previous() : rows_->next();
  const uint64_t skipped = RowIterator::skipped_on_this_thread();
  if (reverse_) {
    unseen_.end = key();
    rows_->previous();
  } else {
    unseen_.begin.assign(key()).push_back('\0');
    rows_->next();
  }
  find_row(skipped);
}

void RowScan::open(RowRange part) {
  rows_.emplace(database_, family_, std::move(part), options_);
  reverse_ ? rows_->last() : rows_->first();
}

RowRange RowScan::take_part() {
  RowRange part = *std::exchange(rest_, std::nullopt);
  const DeletedRanges::Ranges& all = deleted_->ranges_;
  const auto begins_before_end = [&](const auto& known) { return !part.end || known->second.begin < *part.end; };
  if (!reverse_) {
    const auto known = all.upper_bound(part.begin);
    if (known == all.end() || !begins_before_end(known)) return part;
    rest_ = RowRange{known->first, std::exchange(part.end, known->second.begin)};
    return part;
  }
  auto known = part.end ? all.lower_bound(*part.end) : all.end();
  if (known == all.end() || !begins_before_end(known)) {
    if (known == all.begin()) return part;
    --known;
  }
  if (known->first > part.begin) rest_ = RowRange{std::exchange(part.begin, known->first), known->second.begin};
  return part;
}

bool RowScan::pass_dead_rows() {
  constexpr size_t kBytesOfAStep = 256;
  while (valid() && deleted_->is_dead_ != nullptr && deleted_->is_dead_(value())) {
    dead_steps_ += 1 + key().size() / kBytesOfAStep;
    reverse_ ? rows_->previous() : rows_->next();
  }
  return valid();
}

// Jumps over known ranges, and remembers the way to the row if it was long.
void RowScan::find_row(uint64_t skipped_before) {
  uint64_t jumps = 0;
  const uint64_t dead_before = dead_steps_;
  for (; !pass_dead_rows() && !rows_->has_failed() && rest_; ++jumps) open(take_part());
  const uint64_t steps =
      RowIterator::skipped_on_this_thread() - skipped_before + (dead_steps_ - dead_before) + jumps * kStepsOfAJump;
  if (steps < kStepsWorthARange || rows_->has_failed()) return;
  RowRange empty = unseen_;
  if (valid() && reverse_) empty.begin.assign(key()).push_back('\0');
  if (valid() && !reverse_) empty.end = key();
  deleted_->remember(empty.begin, empty.end.value_or(std::string(kNearTheEnd)), steps);
}

Status DeletedRanges::scan(const Database& database, rocksdb::ColumnFamilyHandle* family, const RowRange& range,
                           absl::FunctionRef<bool(std::string_view)> visit) {
  RowScan rows(database, family, range, {}, false, this);
  while (rows.valid() && visit(rows.key())) rows.next();
  return rows.status("state: scanning");
}

void DeletedRanges::added(std::string_view row) {
  const auto around = ranges_.upper_bound(row);
  if (around == ranges_.end() || row < around->second.begin) return;
  // Either part may have all the deleted rows. The old bounds are moved: they may be far longer than the row.
  auto whole = ranges_.extract(around);
  auto& [begin, steps] = whole.mapped();
  bytes_ -= kBytesOfARange + begin.size() + whole.key().size();
  insert(std::move(begin), std::string(row), steps);
  insert(std::string(row) + '\0', std::move(whole.key()), steps);
}

void DeletedRanges::remember(std::string_view begin, std::string_view end, uint64_t steps) {
  std::string rounded_up;
  if (begin.size() > kLongestBoundBytes)
    begin = rounded_up = RowRange::with_prefix(begin.substr(0, kLongestBoundBytes)).end.value_or(std::string(end));
  end = end.substr(0, kLongestBoundBytes);
  if (end <= begin) return;
  std::string first(begin), last(end);
  for (auto other = ranges_.lower_bound(begin); other != ranges_.end() && other->second.begin <= end;
       other = forget(other)) {
    first = std::min(first, other->second.begin);
    steps = std::max(steps, other->second.steps);
    last = std::max(last, other->first);
  }
  insert(std::move(first), std::move(last), steps);
}

void DeletedRanges::insert(std::string begin, std::string end, uint64_t steps) {
  if (end <= begin) return;
  if (bytes_ > kMaxBytes) forget_the_cheaper_half();
  bytes_ += kBytesOfARange + begin.size() + end.size();
  ranges_.emplace(std::move(end), Range{std::move(begin), steps});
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
