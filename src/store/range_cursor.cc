#include "store/range_cursor.h"

#include <absl/cleanup/cleanup.h>

#include <algorithm>
#include <string>
#include <utility>

#include "store/files/errors.h"
#include "store/mvcc/range.h"

namespace kv::store {
namespace {

using etcdserverpb::RangeRequest;
using etcdserverpb::RangeResponse;

class ViewCursor final : public RangeCursor {
 public:
  ViewCursor(std::unique_ptr<CommittedView> view, const RangeRequest& request, int64_t at)
      : view_(std::move(view)),
        request_(request),
        range_(KeyRange::of(request_.key(), request_.range_end())),
        at_(at),
        left_(request_.limit() > 0 ? request_.limit() : INT64_MAX) {}

  bool done() const override { return done_; }
  void ask_for_memory(std::function<bool(size_t)> has_memory) override { has_memory_ = std::move(has_memory); }

  Status next(int64_t max_keys, size_t max_bytes, RangeResponse* piece) override {
    KV_CHECK(!done_ && max_keys > 0, "a cursor is read until it is done");
    const absl::Cleanup until_the_client_reads = [this] { view_->rest(); };
    if (range_.single || request_.count_only()) {
      done_ = true;
      AnswerRoom room;
      return answer_range(*view_, view_->current(), view_->compact_revision(), request_, room, piece);
    }
    if (request_.sort_target() != RangeRequest::KEY) return sorted(piece);
    piece->Clear();
    KeyRange rest = range_;
    if (!next_key_.empty()) rest.begin = next_key_;
    size_t bytes = 0;
    bool more = false;
    const Values values = values_if(!request_.keys_only());
    KV_RETURN_IF_ERROR(view_->scan(rest, at_, false, values, [&](std::string_view key, const Record& record) {
      more = left_ == 0 || piece->kvs_size() >= max_keys || bytes >= max_bytes;
      if (more) return false;
      fill_key_value(key, record, !request_.keys_only(), piece->add_kvs());
      bytes += key.size() + record.value.size();
      --left_;
      return true;
    }));
    given_ += piece->kvs_size();
    if (more && left_ > 0) {
      next_key_ = piece->kvs(piece->kvs_size() - 1).key() + '\0';
      return {};
    }
    done_ = true;
    piece->mutable_header()->set_revision(view_->current());
    piece->set_more(more);
    piece->set_count(given_);
    if (!more) return {};
    const Result<int64_t> count = view_->count(range_, at_);
    if (!count.ok()) return count.status();
    piece->set_count(*count);
    return {};
  }

 private:
  // Sorting needs all keys at once, so there is one piece: the answer of Range.
  Status sorted(RangeResponse* piece) {
    done_ = true;
    AnswerRoom room(16 << 20, [&] { return !has_memory_ || has_memory_(room.used()); });
    view_->count_looks(&room);
    const absl::Cleanup with_the_room = [this] { view_->count_looks(nullptr); };
    KV_RETURN_IF_ERROR(answer_range(*view_, view_->current(), view_->compact_revision(), request_, room, piece));
    if (!room.full()) return {};
    return {Code::kResourceExhausted, "RangeStream sorts at most 16 MiB: ask without a sort target, or use Range"};
  }

  const std::unique_ptr<CommittedView> view_;
  const RangeRequest request_;
  const KeyRange range_;  // of request_'s bytes
  const int64_t at_;
  int64_t left_;          // of the limit
  int64_t given_ = 0;     // keys
  std::string next_key_;  // where the next piece begins; empty: at the beginning
  bool done_ = false;
  std::function<bool(size_t)> has_memory_;
};

}  // namespace

Result<std::unique_ptr<RangeCursor>> make_range_cursor(std::unique_ptr<CommittedView> view,
                                                       const RangeRequest& request) {
  int64_t at = request.revision();
  if (at > view->current()) return future_revision_error();
  if (at <= 0) at = view->current();
  if (at < view->compact_revision()) return compacted_error();
  return std::unique_ptr<RangeCursor>(std::make_unique<ViewCursor>(std::move(view), request, at));
}

}  // namespace kv::store
