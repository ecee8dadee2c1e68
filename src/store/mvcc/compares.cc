#include "store/mvcc/compares.h"

#include <algorithm>
#include <array>
#include <iterator>
#include <map>
#include <string_view>

namespace kv::store {

using etcdserverpb::Compare;
using etcdserverpb::TxnRequest;

namespace {

template <typename T>
int three_way(const T& a, const T& b) {
  return a < b ? -1 : (b < a ? 1 : 0);
}

// Everything but values. An unknown target counts as equal, as in etcd.
constexpr std::array kNumbers = {Compare::VERSION, Compare::CREATE, Compare::MOD, Compare::LEASE};

int64_t number(Compare::CompareTarget target, const Record& record) {
  switch (target) {
    case Compare::VERSION: return record.version;
    case Compare::CREATE: return record.create_revision;
    case Compare::MOD: return record.mod.main;
    case Compare::LEASE: return record.lease;
    default: return 0;
  }
}

// A union that doesn't fit the target counts as zero or empty, as in etcd.
int64_t number(const Compare& compare) {
  switch (compare.target()) {
    case Compare::VERSION: return compare.version();
    case Compare::CREATE: return compare.create_revision();
    case Compare::MOD: return compare.mod_revision();
    case Compare::LEASE: return compare.lease();
    default: return 0;
  }
}

// Compares of one target, by the constant that a key's value is compared with. A value decides only those that fail,
// and each fails once.
template <typename Value>
class Constants {
 public:
  void add(const Value& constant, Compare::CompareResult result, size_t compare) {
    // A result that we don't know always holds.
    if (Compare::CompareResult_IsValid(result)) by_result_[static_cast<size_t>(result)].emplace(constant, compare);
  }

  template <typename Fail>
  void check(const Value& value, Fail fail) {
    const auto take = [&fail](Set& set, typename Set::iterator from, typename Set::iterator to) {
      for (auto at = from; at != to; ++at) fail(at->second);
      set.erase(from, to);
    };
    if (Set& equal = by_result_[Compare::EQUAL]; !equal.empty()) {
      take(equal, equal.begin(), equal.lower_bound(value));
      take(equal, equal.upper_bound(value), equal.end());
    }
    if (Set& different = by_result_[Compare::NOT_EQUAL]; !different.empty())
      take(different, different.lower_bound(value), different.upper_bound(value));
    if (Set& greater = by_result_[Compare::GREATER]; !greater.empty())
      take(greater, greater.lower_bound(value), greater.end());
    if (Set& less = by_result_[Compare::LESS]; !less.empty()) take(less, less.begin(), less.upper_bound(value));
  }

 private:
  using Set = std::multimap<Value, size_t>;
  std::array<Set, Compare::CompareResult_ARRAYSIZE> by_result_;
};

}  // namespace

bool holds(const Compare& compare, const Record& record) {
  const int result = compare.target() == Compare::VALUE ? three_way(record.value, std::string_view(compare.value()))
                                                        : three_way(number(compare.target(), record), number(compare));
  switch (compare.result()) {
    case Compare::EQUAL: return result == 0;
    case Compare::NOT_EQUAL: return result != 0;
    case Compare::GREATER: return result > 0;
    case Compare::LESS: return result < 0;
    default: return true;
  }
}

bool holds_without_keys(const Compare& compare) {
  return compare.target() != Compare::VALUE && holds(compare, Record());
}

void KeyCompares::add(const TxnRequest& request) {
  for (const Compare& compare : request.compare())
    if (compare.range_end().empty()) undecided_[compare.key()].push_back(&compare);
}

Result<bool> KeyCompares::holds(const Compare& compare, View& view, int64_t at) {
  if (const auto known = decided_.find(&compare); known != decided_.end()) return known->second;
  std::vector<const Compare*> all;
  if (auto added = undecided_.extract(compare.key())) all = std::move(added.mapped());
  const auto of_value = [](const Compare* one) { return one->target() == Compare::VALUE; };
  Record record;
  const Result<bool> found =
      view.get(compare.key(), at, values_if(of_value(&compare) || std::ranges::any_of(all, of_value)), &record);
  if (!found.ok()) return found;
  const auto decide = [&](const Compare& one) { return *found ? store::holds(one, record) : holds_without_keys(one); };
  for (const Compare* const one : all) decided_.emplace(one, decide(*one));
  return decide(compare);
}

// Reads the keys of ranges that overlap, in order. A compare is active from the first key of its range to its end.
class RangeCompares::Pass {
 public:
  // In the order in which the ranges begin.
  Pass(const Condition* first, const Condition* last) : next_(first), last_(last), active_(first) {
    for (const Condition* c = first; c != last; ++c) c->txn->undecided = 0;
    for (const Condition* c = first; c != last; ++c) {
      if (c->txn->failed) continue;
      ++c->txn->undecided;
      ++undecided_;
    }
    states_.resize(static_cast<size_t>(last - first));
  }

  Status run(View& view, const KeyRange& range, int64_t at) {
    if (undecided_ == 0) return {};
    const Values values =
        values_if(std::any_of(next_, last_, [](const Condition& c) { return c.compare->target() == Compare::VALUE; }));
    KV_RETURN_IF_ERROR(view.scan(range, at, false, values, [this](std::string_view key, const Record& record) {
      while (next_ != last_ && next_->range.begin <= key) begin();
      while (!ends_.empty() && ends_.begin()->first <= key) {
        end(ends_.begin()->second);
        ends_.erase(ends_.begin());
      }
      ++keys_;
      check(record);
      return undecided_ > 0;
    }));
    while (next_ != last_) begin();
    for (size_t i = 0; i < states_.size(); ++i) end(i);
    return {};
  }

 private:
  struct State {
    size_t keys_before = 0;  // how many keys had been read when it became active
    bool ended = false;
  };

  void begin() {
    const Condition& c = *next_++;
    const auto i = static_cast<size_t>(&c - active_);
    states_[i].keys_before = keys_;
    if (c.txn->failed) return;
    if (!c.range.unbounded) ends_.emplace(c.range.end, i);
    if (c.compare->target() == Compare::VALUE) return values_.add(c.compare->value(), c.compare->result(), i);
    const auto known = std::find(kNumbers.begin(), kNumbers.end(), c.compare->target());
    numbers_[static_cast<size_t>(known - kNumbers.begin())].add(number(*c.compare), c.compare->result(), i);
  }

  void check(const Record& record) {
    const auto fail_active = [this](size_t i) {
      if (!states_[i].ended) fail(i);
    };
    values_.check(record.value, fail_active);
    for (size_t i = 0; i < kNumbers.size(); ++i) numbers_[i].check(number(kNumbers[i], record), fail_active);
    numbers_.back().check(0, fail_active);  // unknown targets
  }

  void end(size_t i) {
    if (std::exchange(states_[i].ended, true)) return;
    Txn& txn = *active_[i].txn;
    if (txn.failed) return;
    if (states_[i].keys_before == keys_ && !holds_without_keys(*active_[i].compare)) return fail(i);
    --txn.undecided;
    --undecided_;
  }

  // With one of its compares the transaction fails, so the others need not be decided.
  void fail(size_t i) {
    Txn& txn = *active_[i].txn;
    if (std::exchange(txn.failed, true)) return;
    undecided_ -= txn.undecided;
  }

  const Condition* next_;  // the next one to become active
  const Condition* const last_;
  const Condition* const active_;  // the first one
  std::vector<State> states_;      // of each
  std::multimap<std::string_view, size_t> ends_;
  Constants<std::string_view> values_;
  std::array<Constants<int64_t>, kNumbers.size() + 1> numbers_;
  size_t keys_ = 0;
  size_t undecided_ = 0;  // of transactions that have not failed
};

void RangeCompares::add(const TxnRequest& request) {
  for (const Compare& compare : request.compare()) {
    const KeyRange range = KeyRange::of(compare.key(), compare.range_end());
    if (!range.single) conditions_.push_back({&compare, range, &txns_[&request]});
  }
}

Result<bool> RangeCompares::hold(const TxnRequest& request, View& view, int64_t at) {
  const auto txn = txns_.find(&request);
  if (txn == txns_.end()) return true;
  if (!std::exchange(decided_, true)) KV_RETURN_IF_ERROR(decide(view, at));
  return !txn->second.failed;
}

Status RangeCompares::decide(View& view, int64_t at) {
  std::sort(conditions_.begin(), conditions_.end(),
            [](const Condition& a, const Condition& b) { return a.range.begin < b.range.begin; });
  for (auto first = conditions_.begin(); first != conditions_.end();) {
    KeyRange together = first->range;
    auto last = std::next(first);
    for (; last != conditions_.end() && together.contains(last->range.begin); ++last) {
      together.unbounded = together.unbounded || last->range.unbounded;
      together.end = std::max(together.end, last->range.end);
    }
    KV_RETURN_IF_ERROR(Pass(&*first, &*first + (last - first)).run(view, together, at));
    first = last;
  }
  return {};
}

}  // namespace kv::store
