#include "store/files/read_limit.h"

#include "store/files/row_iterator.h"

namespace kv::store {

uint64_t ReadLimit::rows_for_new_iterator() {
  if (!first_iterator_) first_iterator_ = Mark{Clock::now(), RowIterator::skipped_on_this_thread()};
  return first_iterator_->time < few_rows_until_ ? kFewRows : kMaxRows;
}

void ReadLimit::learn_from_cost() const {
  constexpr auto kSlow = std::chrono::milliseconds(1);
  if (RowIterator::skipped_on_this_thread() - first_iterator_->skipped <= kFewRows) return;
  const Clock::time_point now = Clock::now();
  if (now - first_iterator_->time > kSlow) few_rows_until_ = now + std::chrono::seconds(1);
}

}  // namespace kv::store
