// Shares a connection among the streams of HTTP/2 that have something to send.
//
// nghttp2 always serves the oldest stream. Its "incremental" priority does not help: new streams then go first, and a
// steady flow of short answers starves a watch. So a stream pauses when it has sent its share of a round. New streams
// join the round together, when nghttp2 reaches the first of them. It ends at a yet newer stream, or when nothing else
// can be sent.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <utility>
#include <vector>

namespace kv::api {

// One thread.
class SendRounds {
 public:
  // A short answer is sent whole, and a stream of answers gets as much. A long answer gets one frame, as in gRPC for
  // Go.
  static constexpr size_t kShortBytes = 64 << 10;
  static constexpr size_t kFrameBytes = 16 << 10;

  // What one stream has sent.
  struct Share {
    uint32_t round = 0;
    uint32_t bytes = 0;
    uint32_t most_bytes = kShortBytes;
  };

  // What a stream may send in this round at most. A keep-alive may wait for a whole round, so the shares shrink when
  // many streams have a backlog.
  size_t longest_share() const {
    constexpr size_t kRoundBytes = 1 << 20, kLeastBytes = 4 << 10;
    return std::max(kRoundBytes / (1 + std::max(paused_.size(), paused_before_)), kLeastBytes);
  }
  // True: the stream must send nothing until begin_next() names it.
  bool pauses(int32_t stream, const Share& share) {
    if (share.round != round_ || share.bytes < std::min<size_t>(share.most_bytes, longest_share())) return false;
    paused_.push_back(stream);
    return true;
  }
  void count(int32_t stream, Share& share, size_t bytes, int32_t newest_stream) {
    if (std::exchange(share.round, round_) != round_) share.bytes = 0;
    share.bytes += static_cast<uint32_t>(bytes);
    if (stream <= last_stream_) return;
    is_over_ = std::exchange(has_new_streams_, true);
    if (!is_over_) last_stream_ = newest_stream;
  }

  bool is_over() const { return is_over_; }
  bool has_paused() const { return !paused_.empty(); }
  // Returns the streams that go on. They may have been closed meanwhile.
  std::vector<int32_t> begin_next() {
    ++round_;
    paused_before_ = paused_.size();
    has_new_streams_ = is_over_ = false;
    return std::exchange(paused_, {});
  }

 private:
  uint32_t round_ = 0;
  int32_t last_stream_ = 0;  // that belongs to the round
  bool has_new_streams_ = false;
  bool is_over_ = false;
  std::vector<int32_t> paused_;
  size_t paused_before_ = 0;  // in the last round
};

}  // namespace kv::api
