// Remembers where a column family has long runs of deleted rows, so that scans jump over them.
//
// RocksDB steps over each deleted row in every scan until it has merged the row away, which may take hours. A client
// could otherwise make each small command pay for a million rows.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstddef>
#include <map>
#include <string>
#include <string_view>

#include "base/status.h"
#include "store/files/row_iterator.h"

namespace kv::store {

// For one column family, and for the one thread that adds rows to it. It changes what a scan costs, never what it
// finds.
class DeletedRanges {
 public:
  // Calls `visit` with the key of each row in `range`, in order, until it returns false. `range` must have an end.
  Status scan(const Database& database, rocksdb::ColumnFamilyHandle* family, const RowRange& range,
              absl::FunctionRef<bool(std::string_view row)> visit);

  // Must be called for each row that is added, before the next scan.
  void added(std::string_view row);

 private:
  static constexpr size_t kMaxBytes = 2 << 20;  // beyond it, the half that saves the fewest steps is forgotten

  struct Range {
    std::string begin;
    uint64_t steps;  // that a scan would take, about
  };
  using Ranges = std::map<std::string, Range, std::less<>>;

  void remember(std::string_view begin, std::string_view end, uint64_t steps);
  Ranges::iterator forget(Ranges::iterator range);
  void forget_the_cheaper_half();

  Ranges ranges_;  // without rows, disjoint; by their ends, which are exclusive
  size_t bytes_ = 0;
};

}  // namespace kv::store
