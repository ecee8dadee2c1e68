// Shares a connection among the streams of HTTP/2 that have something to send.
//
// nghttp2 always serves the oldest stream. Its "incremental" priority does not help: new streams then go first, and a
// steady flow of short answers starves a watch. So a stream pauses when it has sent its share of a round. The round
// ends when nghttp2 reaches a stream that is newer than the round, or has nothing else to send.
#pragma once

#include <cstddef>
#include <cstdint>
#include <utility>
#include <vector>

namespace kv::api {

// One thread.
class SendRounds {
 public:
  static constexpr size_t kShareBytes = 16 << 10;  // one frame, as in gRPC for Go

  // What one stream has sent.
  struct Share {
    uint32_t round = 0;
    uint32_t bytes = 0;
  };

  // True: the stream must send nothing until begin_next() names it.
  bool pauses(int32_t stream, const Share& share) {
    if (share.round != round_ || share.bytes < kShareBytes) return false;
    paused_.push_back(stream);
    return true;
  }
  void count(int32_t stream, Share& share, size_t bytes) {
    if (share.round != round_) share = {.round = round_};
    share.bytes += static_cast<uint32_t>(bytes);
    is_over_ |= stream > newest_stream_;
  }

  bool is_over() const { return is_over_; }
  bool has_paused() const { return !paused_.empty(); }
  // Returns the streams that go on. They may have been closed meanwhile.
  std::vector<int32_t> begin_next(int32_t newest_stream) {
    ++round_;
    newest_stream_ = newest_stream;
    is_over_ = false;
    return std::exchange(paused_, {});
  }

 private:
  uint32_t round_ = 0;
  int32_t newest_stream_ = 0;  // when the round began
  bool is_over_ = false;
  std::vector<int32_t> paused_;
};

}  // namespace kv::api
