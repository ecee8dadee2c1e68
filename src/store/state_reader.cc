#include "store/state_reader.h"

#include <algorithm>
#include <optional>

#include "store/checkpoint.h"
#include "store/files/database.h"
#include "store/files/errors.h"
#include "store/files/row_iterator.h"
#include "store/leases.h"
#include "store/mvcc/history.h"
#include "store/nodes/node_records.h"

namespace kv::store {
namespace {

class Reader final : public StateReader {
 public:
  Reader(std::unique_ptr<Database> database, StateInfo info, int64_t compacted)
      : database_(std::move(database)), info_(std::move(info)), compacted_(compacted) {
    rewind();
    rewind_leases();
    rewind_node_records();
  }

  const StateInfo& info() const override { return info_; }
  int64_t compacted() const override { return compacted_; }

  void rewind_leases() override {
    leases_.emplace(*database_, database_->lease(), lease_rows(), RowIterator::Options{.fill_cache = false});
    leases_->first();
  }

  Result<bool> next_lease(Lease* lease) override {
    if (!leases_->valid()) {
      KV_RETURN_IF_ERROR(leases_->status("state: reading leases"));
      return false;
    }
    const Result<Lease> decoded = decode_lease_row(leases_->key(), leases_->value());
    if (!decoded.ok()) return decoded.status();
    *lease = *decoded;
    leases_->next();
    return true;
  }

  void rewind_node_records() override {
    nodes_.emplace(*database_, database_->meta(),
                   RowRange::with_prefix(std::string(kMetaRecordPrefix).append(kNodeRecordPrefix)),
                   RowIterator::Options{.fill_cache = false});
    nodes_->first();
  }

  Result<bool> next_node_record(std::string* name, std::string* value) override {
    if (!nodes_->valid()) {
      KV_RETURN_IF_ERROR(nodes_->status("state: reading meta"));
      return false;
    }
    *name = nodes_->key().substr(kMetaRecordPrefix.size());
    *value = nodes_->value();
    nodes_->next();
    return true;
  }

  void rewind() override {
    rows_.emplace(*database_, database_->history(), RowRange::all(), RowIterator::Options{.fill_cache = false});
    rows_->first();
    reader_.reset();
  }

  Result<bool> next(Change* change) override {
    while (reader_ && change_ == reader_->count()) {
      reader_.reset();
      rows_->next();
    }
    if (!reader_) {
      if (!rows_->valid()) {
        KV_RETURN_IF_ERROR(rows_->status("state: reading history"));
        return false;
      }
      if (!decode_history_key(rows_->key(), &first_) || !reader_.emplace().open(first_, rows_->value()))
        return damaged_history(first_);
      change_ = 0;
    }
    if (!reader_->change(change_, change) || change->record.mod != reader_->rev(change_))
      return damaged_history(first_);
    ++change_;
    return true;
  }

 private:
  const std::unique_ptr<Database> database_;
  const StateInfo info_;
  const int64_t compacted_;
  std::optional<RowIterator> leases_;
  std::optional<RowIterator> nodes_;
  std::optional<RowIterator> rows_;
  std::optional<HistoryReader> reader_;  // of the row; none before it is looked at
  Rev first_;
  size_t change_ = 0;
};

}  // namespace

Result<std::unique_ptr<StateReader>> StateReader::open(const std::string& path) {
  auto database = Database::open_for_reading(path);
  if (!database.ok()) return database.status();
  auto info = read_state_info(**database);
  if (!info.ok()) return info.status();
  const Result<Applied> applied = (*database)->applied();
  if (!applied.ok()) return applied.status();
  if (applied->unfinished) return unfinished_state_error(path);
  std::string bytes;
  const Result<bool> found = (*database)->get_meta(kMetaCompacted, &bytes);
  if (!found.ok()) return found.status();
  Rev compacted;
  if (*found && !decode_history_key(bytes, &compacted))
    return Status(Code::kDataLoss, "state: " + path + ": meta record \"compact.done\" is damaged");
  return std::unique_ptr<StateReader>(std::make_unique<Reader>(
      *std::move(database), *std::move(info), std::min(compacted.main, std::max<int64_t>(info->compact_revision, 0))));
}

}  // namespace kv::store
