#include "store/tables/table_cuts.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>

namespace kv::store {
namespace {

constexpr size_t kShortKeyBytes = 128;
constexpr size_t kMostExcessBytes = 16 << 20;  // of a table's keys, beyond kShortKeyBytes each
constexpr size_t kLeastKeys = 2048;            // RocksDB keeps the first and the last key of each table in memory

class TableCut final : public rocksdb::SstPartitioner {
 public:
  const char* Name() const override { return "kvd.TableCut"; }

  rocksdb::PartitionerResult ShouldPartition(const rocksdb::PartitionerRequest& request) override {
    if (request.current_output_file_size < table_.file_bytes) table_ = {};  // RocksDB has begun another by itself
    table_.file_bytes = request.current_output_file_size;
    table_.excess_bytes += std::max(request.prev_user_key->size(), kShortKeyBytes) - kShortKeyBytes;
    if (++table_.keys < kLeastKeys || table_.excess_bytes < kMostExcessBytes) return rocksdb::kNotRequired;
    table_ = {};
    return rocksdb::kRequired;
  }

  bool CanDoTrivialMove(const rocksdb::Slice&, const rocksdb::Slice&) override { return true; }

 private:
  struct Table {
    uint64_t file_bytes = 0;
    size_t excess_bytes = 0;
    size_t keys = 0;
  };
  Table table_;
};

class TableCuts final : public rocksdb::SstPartitionerFactory {
 public:
  const char* Name() const override { return "kvd.TablesWithFewLongKeys"; }
  std::unique_ptr<rocksdb::SstPartitioner> CreatePartitioner(const rocksdb::SstPartitioner::Context&) const override {
    return std::make_unique<TableCut>();
  }
};

}  // namespace

std::shared_ptr<rocksdb::SstPartitionerFactory> tables_with_few_long_keys() { return std::make_shared<TableCuts>(); }

}  // namespace kv::store
