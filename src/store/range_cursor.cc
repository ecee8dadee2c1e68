#include "store/range_cursor.h"

#include <algorithm>
#include <string>
#include <utility>

#include "store/files/errors.h"
#include "store/mvcc/range.h"

namespace kv::store {
namespace {

using etcdserverpb::RangeRequest;
using etcdserverpb::RangeResponse;

class RevisionCursor final : public RangeCursor {
 public:
  // `request` names its revision. `opened_at` is for the header.
  RevisionCursor(CurrentState state, RangeRequest request, int64_t opened_at)
      : state_(std::move(state)),
        request_(std::move(request)),
        range_(KeyRange::of(request_.key(), request_.range_end())),
        opened_at_(opened_at),
        left_(request_.limit() > 0 ? request_.limit() : INT64_MAX) {}

  bool done() const override { return done_; }
  size_t scan_bytes() const override {
    if (range_.single) return 0;
    const auto state = state_();
    return state->database->scan_bytes(state->database->head());
  }
  void ask_while_reading(std::function<bool(size_t)> may_go_on) override { may_go_on_ = std::move(may_go_on); }

  Status next(int64_t max_keys, size_t max_bytes, RangeResponse* piece) override {
    KV_CHECK(!done_ && max_keys > 0, "a cursor is read until it is done");
    const auto state = state_();
    CommittedView view = state->view(/*with_snapshot=*/true);
    if (request_.revision() < view.compact_revision()) return compacted_error();
    // A piece may pass any number of keys that it does not return.
    AnswerRoom looks(SIZE_MAX, [this] { return !may_go_on_ || may_go_on_(0); });
    view.count_looks(&looks);
    const Status status = read(view, max_keys, max_bytes, piece);
    return looks.full() ? Status(Code::kCanceled, "state: the range was given up") : status;
  }

 private:
  Status read(CommittedView& view, int64_t max_keys, size_t max_bytes, RangeResponse* piece) {
    if (range_.single || request_.count_only()) {
      done_ = true;
      AnswerRoom room;
      return answer_range(view, opened_at_, view.compact_revision(), request_, room, piece);
    }
    if (request_.sort_target() != RangeRequest::KEY) return sorted(view, piece);
    piece->Clear();
    KeyRange rest = range_;
    if (!next_key_.empty()) rest.begin = next_key_;
    size_t bytes = 0;
    bool more = false;
    const Values values = values_if(!request_.keys_only());
    KV_RETURN_IF_ERROR(
        view.scan(rest, request_.revision(), false, values, [&](std::string_view key, const Record& record) {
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
    piece->mutable_header()->set_revision(opened_at_);
    piece->set_more(more);
    piece->set_count(given_);
    if (!more) return {};
    const Result<int64_t> count = view.count(range_, request_.revision());
    if (!count.ok()) return count.status();
    piece->set_count(*count);
    return {};
  }

  // Sorting needs all keys at once, so there is one piece: the answer of Range.
  Status sorted(CommittedView& view, RangeResponse* piece) {
    done_ = true;
    AnswerRoom room(16 << 20, [&] { return !may_go_on_ || may_go_on_(room.used()); });
    view.count_looks(&room);
    KV_RETURN_IF_ERROR(answer_range(view, opened_at_, view.compact_revision(), request_, room, piece));
    if (!room.full()) return {};
    return {Code::kResourceExhausted, "RangeStream sorts at most 16 MiB: ask without a sort target, or use Range"};
  }

  const CurrentState state_;
  const RangeRequest request_;
  const KeyRange range_;  // of request_'s bytes
  const int64_t opened_at_;
  int64_t left_;          // of the limit
  int64_t given_ = 0;     // keys
  std::string next_key_;  // where the next piece begins; empty: at the beginning
  bool done_ = false;
  std::function<bool(size_t)> may_go_on_;
};

}  // namespace

Result<std::unique_ptr<RangeCursor>> make_range_cursor(CurrentState state, const RangeRequest& request) {
  const auto now = state();
  const CommittedView view = now->view(/*with_snapshot=*/false);
  RangeRequest fixed = request;
  if (fixed.revision() <= 0) fixed.set_revision(view.current());
  if (fixed.revision() > view.current()) return future_revision_error();
  if (fixed.revision() < view.compact_revision()) return compacted_error();
  return std::unique_ptr<RangeCursor>(
      std::make_unique<RevisionCursor>(std::move(state), std::move(fixed), view.current()));
}

}  // namespace kv::store
