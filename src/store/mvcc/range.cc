#include "store/mvcc/range.h"

#include <algorithm>

#include "base/free_memory.h"
#include "store/files/errors.h"

namespace kv::store {
namespace {

using etcdserverpb::RangeRequest;
using etcdserverpb::RangeResponse;
using mvccpb::KeyValue;

bool is_key_order(const RangeRequest& r) {
  return r.sort_order() == RangeRequest::NONE ||
         (r.sort_target() == RangeRequest::KEY && r.sort_order() == RangeRequest::ASCEND);
}

bool is_reverse_key_order(const RangeRequest& r) {
  return r.sort_target() == RangeRequest::KEY && r.sort_order() == RangeRequest::DESCEND;
}

bool has_revision_filters(const RangeRequest& r) {
  return r.min_mod_revision() != 0 || r.max_mod_revision() != 0 || r.min_create_revision() != 0 ||
         r.max_create_revision() != 0;
}

bool passes_filters(const RangeRequest& r, const Record& record) {
  const int64_t mod = record.mod.main, create = record.create_revision;
  return !(r.max_mod_revision() != 0 && mod > r.max_mod_revision()) &&
         !(r.min_mod_revision() != 0 && mod < r.min_mod_revision()) &&
         !(r.max_create_revision() != 0 && create > r.max_create_revision()) &&
         !(r.min_create_revision() != 0 && create < r.min_create_revision());
}

bool less(RangeRequest::SortTarget target, const KeyValue& a, const KeyValue& b) {
  switch (target) {
    case RangeRequest::VERSION: return a.version() < b.version();
    case RangeRequest::CREATE: return a.create_revision() < b.create_revision();
    case RangeRequest::MOD: return a.mod_revision() < b.mod_revision();
    case RangeRequest::VALUE: return a.value() < b.value();
    default: return a.key() < b.key();
  }
}

// Equal elements stay in the order of keys.
void sort_by_target(const RangeRequest& r, RangeResponse* response) {
  const bool descend = r.sort_order() == RangeRequest::DESCEND;
  auto* kvs = response->mutable_kvs();
  std::stable_sort(kvs->pointer_begin(), kvs->pointer_end(), [&](const KeyValue* a, const KeyValue* b) {
    return descend ? less(r.sort_target(), *b, *a) : less(r.sort_target(), *a, *b);
  });
}

// While a sorted range is scanned, drops the keys that its limit will cut off anyway. Their room is used again.
class BestKeys {
 public:
  BestKeys(const RangeRequest& request, AnswerRoom& room, RangeResponse* response)
      : request_(request), room_(room), response_(response) {}

  // As AnswerRoom::take().
  bool take(size_t bytes) {
    drop_others();
    const size_t covered = std::min(bytes, spare_bytes_);
    spare_bytes_ -= covered;
    if (covered < bytes || spare_keys_ == 0) return room_.take(bytes - covered);
    --spare_keys_;
    return !room_.full();
  }

 private:
  void drop_others() {
    constexpr int kLeastDropped = 16;
    auto* const kvs = response_->mutable_kvs();
    const int64_t limit = request_.limit();
    // Comparing values can take long, and only their room limits that.
    const bool is_by_number =
        request_.sort_target() != RangeRequest::KEY && request_.sort_target() != RangeRequest::VALUE;
    if (limit <= 0 || !is_by_number || (kvs->size() - kLeastDropped) / 2 < limit) return;
    sort_by_target(request_, response_);
    // RemoveLast() keeps the message for the next key, so an arena does not grow. One more stays, to set `more`.
    while (kvs->size() > limit + 1) {
      KeyValue& last = *kvs->rbegin();
      ++spare_keys_;
      spare_bytes_ += last.key().size() + last.value().size();
      free_memory(*last.mutable_key());
      free_memory(*last.mutable_value());
      kvs->RemoveLast();
    }
  }

  const RangeRequest& request_;
  AnswerRoom& room_;
  RangeResponse* const response_;
  size_t spare_keys_ = 0;
  size_t spare_bytes_ = 0;
};

Status answer_single(View& view, int64_t at, const RangeRequest& request, bool with_value, AnswerRoom& room,
                     RangeResponse* response) {
  Record record;
  const Result<bool> found = view.get(request.key(), at, values_if(with_value && !request.count_only()), &record);
  if (!found.ok()) return found.status();
  if (!*found || !room.look(record.value.size())) return {};
  response->set_count(1);
  if (!request.count_only() && passes_filters(request, record) &&
      room.take(request.key().size() + record.value.size())) {
    fill_key_value(request.key(), record, with_value, response->add_kvs());
  }
  return {};
}

}  // namespace

void fill_key_value(std::string_view key, const Record& record, bool with_value, KeyValue* out) {
  out->set_key(key.data(), key.size());
  out->set_create_revision(record.create_revision);
  out->set_mod_revision(record.mod.main);
  out->set_version(record.version);
  if (with_value) {
    out->set_value(record.value.data(), record.value.size());
    out->set_lease(record.lease);
  }
}

Status answer_range(View& view, int64_t current, int64_t compact_revision, const RangeRequest& request,
                    AnswerRoom& room, RangeResponse* response) {
  response->Clear();
  int64_t at = request.revision();
  if (at > current) return future_revision_error();
  if (at <= 0) at = current;
  if (at < compact_revision) return compacted_error();
  response->mutable_header()->set_revision(current);

  const KeyRange range = KeyRange::of(request.key(), request.range_end());
  // etcd 3.7 answers keys_only from its index, which knows no lease, unless it needs the values to sort by.
  const bool fast_keys_only = request.keys_only() && request.sort_target() != RangeRequest::VALUE;
  if (range.single) {
    KV_RETURN_IF_ERROR(answer_single(view, at, request, !fast_keys_only, room, response));
    if (request.keys_only() && !fast_keys_only && response->kvs_size() > 0) response->mutable_kvs(0)->clear_value();
    return {};
  }
  if (request.count_only()) {
    const Result<int64_t> count = view.count(range, at);
    if (!count.ok()) return count.status();
    response->set_count(*count);
    return {};
  }

  // The limit cuts the sorted list, so it may cut the scan only where the scan runs in that order. Then one more key
  // than wanted is fetched, to know whether there are more. A target with no order is etcd's oddity: it cuts in the
  // order of keys, then sorts.
  const bool reverse = is_reverse_key_order(request);
  const bool cut_scan = reverse || (request.sort_target() == RangeRequest::KEY
                                        ? is_key_order(request)
                                        : request.sort_order() == RangeRequest::NONE && !has_revision_filters(request));
  const int64_t limit = request.limit() > 0 ? request.limit() : INT64_MAX;
  int64_t seen = 0;
  bool exhausted = true;
  BestKeys best(request, room, response);
  KV_RETURN_IF_ERROR(
      view.scan(range, at, reverse, values_if(!fast_keys_only), [&](std::string_view key, const Record& record) {
        ++seen;
        if (!passes_filters(request, record)) return true;
        if (!best.take(key.size() + (fast_keys_only ? 0 : record.value.size()))) return false;
        fill_key_value(key, record, !fast_keys_only, response->add_kvs());
        if (cut_scan && response->kvs_size() > limit) {
          exhausted = false;
          return false;
        }
        return true;
      }));
  if (room.full()) return {};

  if (request.sort_target() != RangeRequest::KEY) sort_by_target(request, response);
  if (response->kvs_size() > limit) {
    response->set_more(true);
    auto* kvs = response->mutable_kvs();
    kvs->DeleteSubrange(static_cast<int>(limit), kvs->size() - static_cast<int>(limit));
  }
  if (request.keys_only() && !fast_keys_only) {
    for (KeyValue& kv : *response->mutable_kvs()) kv.clear_value();
  }
  if (exhausted) {
    response->set_count(seen);
    return {};
  }
  const Result<int64_t> count = view.count(range, at);
  if (!count.ok()) return count.status();
  response->set_count(*count);
  return {};
}

}  // namespace kv::store
