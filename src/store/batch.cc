#include "store/batch.h"

#include <algorithm>
#include <ctime>

#include "base/stopwatch.h"
#include "store/files/errors.h"
#include "store/mvcc/range.h"

namespace kv::store {
namespace {

double cpu_seconds_of_this_thread() { return std::chrono::duration<double>(thread_cpu_time()).count(); }

void tell_deleted(std::string_view key, const Record& record, AnswerRoom& room,
                  etcdserverpb::DeleteRangeResponse* response) {
  if (room.take(key.size() + record.value.size())) fill_key_value(key, record, true, response->add_prev_kvs());
}

}  // namespace

// ---- BatchChanges ----

void BatchChanges::add(std::string_view key, const Record& record) {
  if (records_.empty() || !records_.back().takes(record.value.size(), large_value_bytes_)) records_.emplace_back();
  const auto number = static_cast<uint32_t>(changes_.size());
  Place p;
  p.record = static_cast<uint32_t>(records_.size() - 1);
  p.place = records_.back().add(key, record);
  p.key_size = static_cast<uint32_t>(key.size());
  std::string_view rest = std::string_view(records_.back().bytes()).substr(p.place.offset);
  uint64_t key_size;
  KV_CHECK(get_varint(&rest, &key_size), "just written");
  p.key_offset = static_cast<uint32_t>(records_.back().bytes().size() - rest.size());
  p.replaces = -1;
  changes_.push_back(p);

  const auto [it, added] = newest_.insert(Newest{number});
  if (!added) {
    changes_.back().replaces = it->change;
    it->change = number;
  }
  if (is_ordered_) add_ordered(number);
}

void BatchChanges::add_ordered(uint32_t change) {
  const Ordered::const_iterator hint = last_ordered_ ? std::next(*last_ordered_) : ordered_.end();
  last_ordered_ = ordered_.insert(hint, Newest{change});
  (*last_ordered_)->change = change;
}

void BatchChanges::reserve(size_t more) {
  // At least as much as it would grow by itself: many small reserves must not make it copy everything each time.
  const size_t wanted = changes_.size() + more;
  if (wanted <= changes_.capacity()) return;
  changes_.reserve(std::max(wanted, 2 * changes_.capacity()));
  newest_.reserve(changes_.capacity());
}

void BatchChanges::truncate(size_t count) {
  last_ordered_.reset();
  while (changes_.size() > count) {
    const auto number = static_cast<uint32_t>(changes_.size() - 1);
    const Place p = changes_.back();
    const auto it = newest_.find(Newest{number});
    if (p.replaces >= 0) {
      it->change = static_cast<uint32_t>(p.replaces);
      if (is_ordered_) ordered_.find(Newest{number})->change = static_cast<uint32_t>(p.replaces);
    } else {
      newest_.erase(it);
      if (is_ordered_) ordered_.erase(Newest{number});
    }
    changes_.pop_back();
    HistoryBuilder& record = records_[p.record];
    record.truncate(record.count() - 1, p.place.offset);
    if (record.count() == 0) records_.pop_back();
  }
}

void BatchChanges::clear() {
  last_ordered_.reset();
  is_ordered_ = false;
  ordered_.clear();
  newest_.clear();
  changes_.clear();
  records_.clear();
}

Change BatchChanges::at(size_t i) const {
  const Place& p = changes_[i];
  Change change;
  const std::string_view bytes = records_[p.record].bytes();
  KV_CHECK(decode_change(bytes.substr(p.place.offset, p.place.size), &change), "written by this batch");
  return change;
}

std::optional<Change> BatchChanges::find(std::string_view key) const {
  const auto it = newest_.find(key);
  if (it == newest_.end()) return std::nullopt;
  return at(it->change);
}

std::optional<Change> BatchChanges::find(Rev rev) const {
  size_t low = 0, high = changes_.size();
  while (low < high) {
    const size_t middle = (low + high) / 2;
    if (at(middle).record.mod < rev) {
      low = middle + 1;
    } else {
      high = middle;
    }
  }
  if (low == changes_.size()) return std::nullopt;
  const Change change = at(low);
  if (change.record.mod != rev) return std::nullopt;
  return change;
}

void BatchChanges::sort_keys() {
  // Without changes there is nothing to sort yet, and a batch that only adds changes later does not pay for sorting.
  if (is_ordered_ || changes_.empty()) return;
  for (const uint32_t change : newest()) ordered_.insert(ordered_.end(), Newest{change});
  is_ordered_ = true;
}

BatchChanges::KeyIterator BatchChanges::keys_from(std::string_view begin) {
  sort_keys();
  KeyIterator it;
  it.changes_ = this;
  it.at_ = ordered_.lower_bound(begin);
  it.begin_ = ordered_.begin();
  it.end_ = ordered_.end();
  return it;
}

BatchChanges::KeyIterator BatchChanges::keys_before(const std::string_view* end) {
  sort_keys();
  KeyIterator it;
  it.changes_ = this;
  it.at_ = end != nullptr ? ordered_.lower_bound(*end) : ordered_.end();
  it.begin_ = ordered_.begin();
  it.end_ = ordered_.end();
  it.forward_ = false;
  return it;
}

std::vector<uint32_t> BatchChanges::newest() const {
  constexpr uint32_t kReplaced = UINT32_MAX;
  std::vector<uint32_t> numbers(changes_.size());
  for (uint32_t i = 0; i < changes_.size(); ++i) {
    numbers[i] = i;
    if (changes_[i].replaces >= 0) numbers[static_cast<size_t>(changes_[i].replaces)] = kReplaced;
  }
  std::erase(numbers, kReplaced);
  return numbers;
}

// ---- Batch: reading ----

Batch::Batch(ApplyContext& context, Listener& listener)
    : context_(context),
      listener_(listener),
      earlier_(context.queue->unwritten()),
      earlier_written_(earlier_.empty()),
      changes_(context.database->large_value_bytes()),
      leases_(*context.leases),
      auth_(*context.auth),
      nodes_(*context.database, nullptr, &context.deleted_directories),
      revision_(context.revision),
      compact_revision_(context.compact_revision) {}

bool Batch::lease_exists(int64_t lease) const { return leases_.find(lease).has_value(); }

Result<bool> Batch::newest(std::string_view key, Values values, Record* record) {
  if (const std::optional<Change> change = changes_.find(key)) {
    *record = change->record;
    return true;
  }
  if (values == Values::kIgnored) {
    if (const std::optional<std::string_view> cached = context_.cache->find(key)) {
      KV_CHECK(decode_record(*cached, record), "written by a batch");
      return true;
    }
  }
  for (const auto& earlier : earlier_) {
    if (const std::optional<Change> change = earlier->changes_.find(key)) {
      *record = change->record;
      return true;
    }
  }
  const Database& database = *context_.database;
  const rocksdb::Status s = database.get(database.head(), key, &value_);
  if (s.IsNotFound()) return false;
  if (!s.ok()) return from_rocksdb(s, "state: reading head");
  if (!decode_record(kv::store::view(value_), record)) return damaged_head(key);
  KV_RETURN_IF_ERROR(load_value(key, values, record));
  return true;
}

void Batch::write_earlier() {
  if (std::exchange(earlier_written_, true)) return;
  if (Status status = context_.queue->write_all(); !status.ok()) failure_ = std::move(status);
}

HistoryCursor& Batch::history() {
  write_earlier();
  return history_ ? *history_ : history_.emplace(history_files(), *context_.recent);
}

Status Batch::load_value(std::string_view key, Values values, Record* record) {
  return record->value_in_history && values == Values::kNeeded ? history().load_value(key, record) : Status();
}

Result<bool> Batch::settle_in_batch(std::string_view key, Record* record, int64_t at, Values values, AnswerRoom* room) {
  if (record->mod.main <= at) {
    KV_RETURN_IF_ERROR(load_value(key, values, record));
    return !record->tombstone;
  }
  return settle(key, record, at, compact_revision_, history(), room, [this](Rev rev, Change* change) -> Result<bool> {
    const std::optional<Change> found = rev.main > context_.revision ? changes_.find(rev) : std::nullopt;
    if (!found) return history_->find(rev, change);
    *change = *found;
    return true;
  });
}

Result<bool> Batch::get_row(std::string_view key, int64_t at, Values values, Record* record, AnswerRoom* room) {
  const Result<bool> found = newest(key, values, record);
  if (!found.ok() || !*found) return found;
  return settle_in_batch(key, record, at, values, room);
}

Status Batch::scan_rows(const KeyRange& range, int64_t at, bool reverse, Values values, Visitor visit,
                        AnswerRoom* room) {
  write_earlier();
  // A tombstone matters only to a scan of the time before it.
  const bool is_after_all_rows = at >= (pieces_ ? current_revision() : context_.revision);
  HeadIterator head(*context_.database, nullptr, range, reverse, room,
                    is_after_all_rows ? &context_.dead_in_head : &context_.deleted_in_head);
  BatchChanges::KeyIterator batch =
      reverse ? changes_.keys_before(range.unbounded ? nullptr : &range.end) : changes_.keys_from(range.begin);
  for (;;) {
    // At once: the visitor may stop at a key of the batch, and take the keys before it for complete.
    if (!head.valid()) KV_RETURN_IF_ERROR(head.status());
    const bool in_batch = batch.valid() && range.contains(batch.key());
    if (!head.valid() && !in_batch) return {};
    bool take_batch = in_batch;
    if (in_batch && head.valid()) {
      const int order = batch.key().compare(head.key());
      take_batch = reverse ? order >= 0 : order <= 0;
      if (order == 0) head.next();  // the batch's is newer
    }
    Record record;
    std::string_view key;
    if (take_batch) {
      key = batch.key();
      record = batch.change().record;
    } else {
      key = head.key();
      KV_RETURN_IF_ERROR(head.record(&record));
    }
    const size_t head_bytes = record.value.size();
    const Result<bool> there = settle_in_batch(key, &record, at, values, room);
    if (!there.ok()) return there.status();
    if (room != nullptr && !room->look(key.size() + take_walked_bytes() + std::max(head_bytes, record.value.size())))
      return {};
    if (*there && !visit(key, record)) return {};
    take_batch ? batch.next() : head.next();
  }
}

Result<int64_t> Batch::count_keys(const KeyRange& range, int64_t at, AnswerRoom* room) {
  const auto walk = [&](const KeyRange& part) -> Result<int64_t> {
    int64_t n = 0;
    const auto add = [&n](std::string_view, const Record&) {
      ++n;
      return true;
    };
    KV_RETURN_IF_ERROR(scan_rows(part, at, false, Values::kIgnored, add, room));
    return n;
  };
  write_earlier();
  // The counts are of the committed state: this batch's changes are added, or the changes since `at` are subtracted.
  const BlockCounts::Inner inner = context_.counts->inner(range);
  if (!inner.any || inner.revision - at > inner.keys) return walk(range);
  int64_t keys = inner.keys;
  for (size_t i = 0; i < changes_.size(); ++i) {
    const Change change = changes_.at(i);
    if (change.record.mod.main > at || (room != nullptr && !room->look(0))) break;
    if (inner.contains(change.key)) keys += count_delta(change.record);
  }
  const auto add_history = [&](int64_t after, int64_t upto, int sign) {
    return scan_history(history_files(), context_.recent, after, upto, [&](const Change& change, std::string_view) {
      if (inner.contains(change.key)) keys += sign * count_delta(change.record);
      return room == nullptr || room->look(change.key.size() + change.record.value.size());
    });
  };
  if (pieces_) KV_RETURN_IF_ERROR(add_history(inner.revision, at, 1));
  KV_RETURN_IF_ERROR(add_history(at, inner.revision, -1));
  for (const KeyRange& edge : edges(range, inner)) {
    const Result<int64_t> n = walk(edge);
    if (!n.ok()) return n;
    keys += *n;
  }
  return keys;
}

// ---- Batch: changing ----

void Batch::change(std::string_view key, Record record, const Record* before) {
  KV_CHECK(takes_more(), "a compaction is the last command of its batch");
  record.mod = {revision_ + 1, next_sub_++};
  // A tombstone at or below the compact revision may be gone on one member and not yet on another: it is treated as
  // if it had never existed.
  if (before != nullptr && !(before->tombstone && before->mod.main <= compact_revision_)) record.prev = before->mod;
  // Most keys have no lease, before and after: that costs nothing.
  const int64_t lease_before = before != nullptr && !before->tombstone ? before->lease : 0;
  if (record.lease != lease_before) leases_.moved(key, lease_before, record.lease);
  if (!record.tombstone) {
    const bool exists = before != nullptr && !before->tombstone;
    record.create_revision = exists ? before->create_revision : record.mod.main;
    record.version = exists ? before->version + 1 : 1;
  }
  if (!record.prev.none() && has_waypoint(record.mod)) waypoints_.push_back(static_cast<uint32_t>(changes_.size()));
  changes_.add(key, record);
  const size_t bytes = key.size() + record.value.size() + kAroundChange;
  command_bytes_ += bytes;
  unwritten_bytes_ += bytes;
}

void Batch::undo() {
  while (changes_.size() > changes_before_) {
    const Change last = changes_.at(changes_.size() - 1);
    const std::string key(last.key);
    const int64_t lease = last.record.lease;
    changes_.truncate(changes_.size() - 1);
    const std::optional<Change> now = changes_.find(key);
    const int64_t back = now ? now->record.lease : leases_.before(key).value_or(lease);
    if (back != lease) leases_.moved(key, lease, back);
  }
  while (!waypoints_.empty() && waypoints_.back() >= changes_before_) waypoints_.pop_back();
}

Status Batch::finish(Status status) {
  if (status.ok()) {
    counted_.add(counts_);
    if (next_sub_ > 0 || nodes_changed_) {
      ++revision_;
      if (author_.known()) authors_.add(revision_, author_);
    }
  } else {
    undo();
    // Other members may not get this error: this member's state would diverge from theirs.
    const Code code = status.code();
    const bool of_disk = code == Code::kInternal || code == Code::kDataLoss || code == Code::kResourceExhausted;
    if (of_disk || command_has_pieces_) failure_ = status;
  }
  counts_ = {};
  if (!deleted_.empty()) deleted_ = {};
  bytes_ += std::exchange(command_bytes_, 0);
  next_sub_ = 0;
  nodes_changed_ = false;
  command_has_pieces_ = false;
  changes_before_ = changes_.size();
  return status;
}

// Each previous value may cost a read of the disk.
bool Batch::may_tell_previous() {
  constexpr size_t kValuesPerQuestion = 16;
  if (!room_.full() && ++previous_told_ % kValuesPerQuestion == 0 && wants_answer_ && !wants_answer_()) room_.close();
  return !room_.full();
}

Status Batch::txn_put(const etcdserverpb::PutRequest& request, etcdserverpb::PutResponse* response) {
  Record before;
  const bool tell = request.prev_kv() && may_tell_previous();
  const Result<bool> found = newest(request.key(), values_if(tell || request.ignore_value()), &before);
  if (!found.ok()) return found.status();
  const bool exists = *found && !before.tombstone;
  if ((request.ignore_value() || request.ignore_lease()) && !exists) return key_not_found_error();
  if (tell && exists && room_.take(request.key().size() + before.value.size())) {
    fill_key_value(request.key(), before, true, response->mutable_prev_kv());
  }

  Record record;
  std::string kept;
  if (request.ignore_value()) {
    kept = before.value;  // may be in the record that is about to grow
    record.value = kept;
  } else {
    record.value = request.value();
  }
  record.lease = request.ignore_lease() ? before.lease : request.lease();
  change(request.key(), record, *found ? &before : nullptr);
  if (!deleted_.empty()) deleted_.remove(request.key());
  ++counts_.puts;
  counts_.put_bytes += request.key().size() + record.value.size();
  response->mutable_header()->set_revision(current_revision());
  return request.ignore_value() ? write_piece_if_full() : Status();
}

// A transaction has room for tens of thousands of deletes, each of the whole key space.
Status Batch::scan_undeleted(const KeyRange& range, Values values, Visitor visit) {
  std::string from(range.begin);
  bool more = true;
  const auto until_told = [&](std::string_view key, const Record& record) { return more = visit(key, record); };
  while (range.unbounded || from < range.end) {
    if (const KeySet::End* end = deleted_.end_after(from)) {
      if (!*end || (!range.unbounded && **end >= range.end)) return {};
      from = **end;
      continue;
    }
    const std::string* next = deleted_.next_after(from);
    const bool is_last = next == nullptr || (!range.unbounded && *next >= range.end);
    KeyRange part = range;
    part.begin = from;
    if (!is_last) {
      part.end = *next;
      part.unbounded = false;
    }
    KV_RETURN_IF_ERROR(scan(part, current_revision(), false, values, until_told));
    if (is_last || !more) return {};
    from = *next;
  }
  return {};
}

Result<int64_t> Batch::delete_keys(KeyRange range, etcdserverpb::DeleteRangeResponse* prev_kvs) {
  // Keys can't be deleted during a scan, so each scan collects a piece, with only what is needed to delete each key.
  struct Found {
    size_t key_end;
    Rev mod;
    int64_t lease;
  };
  std::vector<Found> found;
  std::string keys;  // one after the other
  std::string from;
  int64_t deleted = 0;
  for (bool more = true; more;) {
    found.clear();
    keys.clear();
    more = false;
    const Values values = values_if(prev_kvs != nullptr && !room_.full());
    KV_RETURN_IF_ERROR(scan_undeleted(range, values, [&](std::string_view key, const Record& record) {
      if (prev_kvs != nullptr && may_tell_previous()) tell_deleted(key, record, room_, prev_kvs);
      keys.append(key);
      found.push_back({keys.size(), record.mod, record.lease});
      const bool reads_unused_values = values == Values::kNeeded && room_.full();
      more = reads_unused_values || fills_piece(keys.size() + found.size() * kAroundChange);
      return !more;
    }));
    changes_.reserve(found.size());
    std::string_view key;
    size_t key_begin = 0, longest = 0;
    for (const Found& f : found) {
      key = std::string_view(keys).substr(key_begin, f.key_end - key_begin);
      key_begin = f.key_end;
      longest = std::max(longest, key.size());
      Record before;
      before.mod = f.mod;
      before.lease = f.lease;
      change(key, tombstone(), &before);
    }
    deleted += static_cast<int64_t>(found.size());
    if (more) range.begin = from = std::string(key) + '\0';
    KV_RETURN_IF_ERROR(write_piece_if_full());
    if (longest > kUsualKeyBytes) context_.database->wait_for_merges();
  }
  return deleted;
}

Status Batch::txn_delete_range(const etcdserverpb::DeleteRangeRequest& request,
                               etcdserverpb::DeleteRangeResponse* response) {
  ++counts_.deletes;
  const KeyRange range = KeyRange::of(request.key(), request.range_end());
  int64_t deleted = 0;
  if (range.single) {
    Record before;
    const Result<bool> found = newest(request.key(), values_if(request.prev_kv() && may_tell_previous()), &before);
    if (!found.ok()) return found.status();
    if (*found && !before.tombstone) {
      if (request.prev_kv()) tell_deleted(request.key(), before, room_, response);
      change(request.key(), tombstone(), &before);
      deleted = 1;
    }
  } else {
    const Result<int64_t> count = delete_keys(range, request.prev_kv() ? response : nullptr);
    if (!count.ok()) return count.status();
    deleted = *count;
    deleted_.add(request.key(), request.range_end());
  }
  response->set_deleted(deleted);
  response->mutable_header()->set_revision(current_revision());
  return {};
}

Status Batch::put(const etcdserverpb::PutRequest& request, etcdserverpb::PutResponse* response) {
  response->Clear();
  room_ = AnswerRoom(max_answer_bytes_);
  if (request.lease() != 0 && !lease_exists(request.lease())) return lease_not_found_error();
  return finish(txn_put(request, response));
}

Status Batch::delete_range(const etcdserverpb::DeleteRangeRequest& request,
                           etcdserverpb::DeleteRangeResponse* response) {
  response->Clear();
  room_ = AnswerRoom(max_answer_bytes_);
  return finish(txn_delete_range(request, response));
}

Status Batch::txn(const etcdserverpb::TxnRequest& request, etcdserverpb::TxnResponse* response) {
  // All later commands wait while its ranges are read. Answers don't decide the state, so a clock may limit them.
  room_ = AnswerRoom(max_answer_bytes_, [this, began = std::optional<double>()]() mutable {
    constexpr double kLongestSeconds = 3;
    const double now = cpu_seconds_of_this_thread();
    if (!began) began = now;
    return now - *began < kLongestSeconds && (!wants_answer_ || wants_answer_());
  });
  room_.limit_looks();
  return finish(run_txn(*this, request, response));
}

Status Batch::compact(const etcdserverpb::CompactionRequest& request, etcdserverpb::CompactionResponse* response) {
  response->Clear();
  if (request.revision() <= compact_revision_) return compacted_error();
  if (request.revision() > revision_) return future_revision_error();
  compact_revision_ = request.revision();
  response->mutable_header()->set_revision(revision_);
  return {};
}

Status Batch::lease_grant(const etcdserverpb::LeaseGrantRequest& request, etcdserverpb::LeaseGrantResponse* response) {
  KV_RETURN_IF_ERROR(lease_grant_uncounted(request, response));
  leases_.put({request.id(), response->ttl(), 0, leases_.count_grant()});
  return {};
}

Status Batch::lease_grant_uncounted(const etcdserverpb::LeaseGrantRequest& request,
                                    etcdserverpb::LeaseGrantResponse* response) {
  response->Clear();
  if (request.id() == 0) return lease_not_found_error();
  KV_RETURN_IF_ERROR(check(request));
  if (lease_exists(request.id())) return lease_exists_error();
  // A proposer grants at least a second; a command with less must not make members differ.
  const int64_t ttl = std::max<int64_t>(request.ttl(), 1);
  leases_.put({request.id(), ttl, 0, 0});
  response->set_id(request.id());
  response->set_ttl(ttl);
  response->mutable_header()->set_revision(revision_);
  return {};
}

Status Batch::delete_keys_of(int64_t lease) {
  for (std::string from;;) {
    const Result<std::vector<std::string>> keys = leases_.keys(*context_.database, lease, from, context_.piece_bytes);
    if (!keys.ok() || keys->empty()) return keys.status();
    size_t bytes = 0, longest = 0;
    for (const std::string& key : *keys) {
      Record before;
      const Result<bool> found = newest(key, Values::kIgnored, &before);
      if (!found.ok()) return found.status();
      if (*found && !before.tombstone && before.lease == lease) change(key, tombstone(), &before);
      KV_RETURN_IF_ERROR(write_piece_if_full());
      bytes += key.size() + kAroundChange;
      longest = std::max(longest, key.size());
    }
    if (longest > kUsualKeyBytes) context_.database->wait_for_merges();
    if (bytes < context_.piece_bytes) return {};
    from = keys->back() + '\0';
  }
}

// A member that can't read what is attached to a lease would decide differently from the others.
Result<std::optional<std::string>> Batch::next_key_on(int64_t lease, std::string_view from) const {
  auto key = leases_.next_key(*context_.database, lease, from);
  if (!key.ok()) failure_ = key.status();
  return key;
}

Result<std::optional<std::string>> Batch::directory_on(int64_t lease) const {
  auto path = nodes_.directory_on(lease);
  if (!path.ok()) failure_ = path.status();
  return path;
}

Result<bool> Batch::has_node_on(int64_t lease, const std::string& path) const {
  auto found = directory_on(lease);
  if (found.ok() && !*found) found = next_key_on(lease, path);
  if (!found.ok()) return found.status();
  return *found == path;
}

Status Batch::lease_revoke(const etcdserverpb::LeaseRevokeRequest& request,
                           etcdserverpb::LeaseRevokeResponse* response) {
  response->Clear();
  if (!lease_exists(request.id())) return lease_not_found_error();
  const auto node = nodes_.node_of(request.id());
  if (!node.ok()) return finish(node.status());
  // The lease outlives a node that gRPC deletes. Another key may then end with it, which says nothing about that path.
  const auto ends_node = *node ? has_node_on(request.id(), (*node)->path()) : false;
  if (!ends_node.ok()) return finish(ends_node.status());
  Status deleted = delete_keys_of(request.id());
  if (deleted.ok() && *node) deleted = delete_node_of(request.id());
  const int64_t before = revision_;
  KV_RETURN_IF_ERROR(finish(std::move(deleted)));
  if (revision_ != before) {
    NodeAction expire{.action = "expire"};
    if (*ends_node) {
      expire.path = (*node)->path();
      expire.prev_expires_at_ms = (*node)->expires_at_ms();
    }
    context_.node_actions->add(revision_, std::move(expire));
    context_.node_counts->add_expired();
  }
  leases_.remove(request.id());
  response->mutable_header()->set_revision(revision_);
  return {};
}

Status Batch::lease_checkpoint(const etcdserverpb::LeaseCheckpointRequest& request,
                               etcdserverpb::LeaseCheckpointResponse* response) {
  response->Clear();
  for (const etcdserverpb::LeaseCheckpoint& checkpoint : request.checkpoints()) {
    std::optional<Lease> lease = leases_.find(checkpoint.id());
    if (!lease) continue;
    lease->remaining_s = std::clamp<int64_t>(checkpoint.remaining_ttl(), 0, lease->ttl_s);
    leases_.put(*lease);
  }
  response->mutable_header()->set_revision(revision_);
  return {};
}

std::vector<Lease> Batch::grant_anew() {
  std::vector<Lease> leases = leases_.all();
  for (Lease& lease : leases) {
    lease.remaining_s = 0;
    lease.grant = leases_.count_grant();
    leases_.put(lease);
  }
  return leases;
}

void Batch::put_record(std::string_view name, std::string_view value) {
  writes_.Put(context_.database->meta(), slice(std::string(kMetaRecordPrefix).append(name)), slice(value));
  if (RecordTable::keeps(name)) changed_records_.emplace_back(name, value);
}

void Batch::delete_record(std::string_view name) {
  writes_.Delete(context_.database->meta(), slice(std::string(kMetaRecordPrefix).append(name)));
  if (RecordTable::keeps(name)) changed_records_.emplace_back(name, std::nullopt);
}

}  // namespace kv::store
