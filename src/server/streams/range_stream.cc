#include "server/streams/range_stream.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "server/call/errors.h"
#include "server/reads/held_blocks.h"

namespace kv::server {
namespace {

using etcdserverpb::RangeStreamResponse;

constexpr int64_t kFirstKeys = 10;      // etcd's: the first answer comes soon
constexpr int64_t kMostKeys = 8 << 10;  // each takes some 150 bytes in a message, however short it is
constexpr size_t kShortKeyBytes = 512;

class RangeStream : public std::enable_shared_from_this<RangeStream> {
 public:
  RangeStream(CallPtr call, std::unique_ptr<store::RangeCursor> cursor, RangeStreamOptions options,
              std::shared_ptr<Sink<RangeStreamResponse>> sink)
      : call_(std::move(call)),
        cursor_(std::move(cursor)),
        options_(std::move(options)),
        sink_(std::move(sink)),
        memory_(call_->memory, call_->client),
        piece_memory_(call_->memory, call_->client, DrawnMemory::Use::kPassing),
        blocks_(*call_) {}

  void begin() {
    cursor_->ask_while_reading([this](size_t bytes) {
      if (refusal_.ok()) refusal_ = may_go_on(bytes);
      return refusal_.ok();
    });
    options_.run ? post_step() : step();
  }

  void step() {
    if (call_->cancelled()) return end();
    if (!blocks_.grow_to(cursor_->scan_bytes())) return wait_for_room();
    waits_ = 0;
    reading_.emplace();
    RangeStreamResponse response;
    auto* const piece = response.mutable_range_response();
    if (Status bad = cursor_->next(keys_, options_.piece_bytes, piece); !bad.ok()) {
      sink_->finish(refusal_.ok() ? bad : refusal_);
      return end();
    }
    blocks_.release();
    if (piece->has_header()) options_.fill(piece->mutable_header());
    const bool done = cursor_->done();
    // The cursor keeps the last key as its place. A short one is part of what every call takes.
    const size_t place_bytes = done || piece->kvs().empty() ? 0 : piece->kvs().rbegin()->key().size();
    if (!memory_.resize(place_bytes > kShortKeyBytes ? place_bytes : 0)) {
      sink_->finish(errors::too_many_requests());
      return end();
    }
    const size_t bytes = response.ByteSizeLong();
    if (!sink_->write(response)) return end();
    if (done) {
      sink_->finish({});
      return end();
    }
    // As etcd: twice the keys after a small piece, half of them after a large one.
    if (bytes < options_.piece_bytes / 2) keys_ = std::min(2 * keys_, kMostKeys);
    if (bytes > 2 * options_.piece_bytes) keys_ = std::max<int64_t>(keys_ / 2, 1);
    sink_->on_drained(options_.piece_bytes, [self = shared_from_this()] { self->post_step(); });
  }

  // Other calls get a turn between two pieces.
  void post_step() {
    auto step = [self = shared_from_this()] { self->step(); };
    options_.run ? options_.run(call_, std::move(step), 0) : call_->post(std::move(step));
  }

 private:
  // For a minute, as a Range does.
  void wait_for_room() {
    constexpr int64_t kBetweenTriesMs = 250;
    constexpr int kMostWaits = 240;
    if (options_.run && ++waits_ <= kMostWaits)
      return options_.run(
          call_, [self = shared_from_this()] { self->step(); }, kBetweenTriesMs);
    sink_->finish(errors::no_memory_for_answer());
    end();
  }

  Status may_go_on(size_t piece_bytes) {
    if (call_->cancelled()) return errors::canceled();
    if (options_.holds_disk && options_.holds_disk(*reading_)) return errors::read_holds_disk();
    if (!blocks_.grow_to(cursor_->scan_bytes())) return errors::no_memory_for_answer();
    return piece_bytes == 0 || draw_for_piece(piece_bytes) ? Status() : errors::no_memory_for_answer();
  }

  // For the message and its encoding. JSON is longer, and is copied as it grows.
  bool draw_for_piece(size_t bytes) {
    const size_t all_bytes = bytes == 0 ? 0 : bytes * (sink_->sends_encoded() ? 2 : 4);
    piece_memory_.stretch(all_bytes);
    return piece_memory_.resize(all_bytes);
  }

  void end() {
    cursor_.reset();
    blocks_.release();
    (void)memory_.resize(0);
    draw_for_piece(0);  // a sorted piece is the last
    sink_.reset();
  }

  const CallPtr call_;
  std::unique_ptr<store::RangeCursor> cursor_;
  const RangeStreamOptions options_;
  std::shared_ptr<Sink<RangeStreamResponse>> sink_;
  DrawnMemory memory_;
  DrawnMemory piece_memory_;  // of a sorted piece
  HeldBlocks blocks_;
  int waits_ = 0;                     // for room for those
  std::optional<Stopwatch> reading_;  // of the current piece
  Status refusal_;                    // why the cursor was told to stop
  int64_t keys_ = kFirstKeys;
};

}  // namespace

void run_range_stream(CallPtr call, std::unique_ptr<store::RangeCursor> cursor, RangeStreamOptions options,
                      std::shared_ptr<Sink<RangeStreamResponse>> sink) {
  std::make_shared<RangeStream>(std::move(call), std::move(cursor), std::move(options), std::move(sink))->begin();
}

}  // namespace kv::server
