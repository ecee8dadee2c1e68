// Reads the headers of a client's HTTP/2 frames before nghttp2 does, for two purposes.
//
// It tells whether a head is arriving. nghttp2 reports nothing about the head of a stream that it has refused or reset.
//
// It takes out the resets of streams that were never opened. gRPC's C core (Python, C++, Ruby) sends one when a call is
// cancelled before its headers were written. RFC 9113, 5.1 makes that an error of the whole connection, and nghttp2
// can't be told otherwise. etcd ignores the frame. So does kvd, except on a connection that has not opened any stream
// yet, where no other call is harmed.
#pragma once

#include <absl/functional/function_ref.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

namespace kv::api {

class FrameScanner {
 public:
  // Calls `pass` with the bytes that remain, in order. The beginning of a frame's header waits here for its end.
  // Returns the number of resets that were taken out.
  size_t filter(std::string_view bytes, absl::FunctionRef<void(std::string_view)> pass) {
    size_t resets = 0;
    size_t from = 0;  // of the bytes that are to be passed on next
    const auto pass_until = [&](size_t end) {
      if (end > from) pass(bytes.substr(from, end - from));
    };
    for (size_t at = 0; at < bytes.size();) {
      if (left_ > 0) {
        const size_t payload = std::min(left_, bytes.size() - at);
        left_ -= payload;
        at += payload;
        if (dropping_) from = at;
      } else if (header_.empty() && bytes.size() - at >= kHeaderBytes) {
        begin_frame(bytes.substr(at, kHeaderBytes));
        if (dropping_) pass_until(at);
        at += kHeaderBytes;
        if (dropping_) from = at;
        resets += dropping_;
      } else {
        pass_until(at);
        const std::string_view part = bytes.substr(at, kHeaderBytes - header_.size());
        header_ += part;
        from = at += part.size();
        if (header_.size() < kHeaderBytes) break;
        begin_frame(header_);
        if (!dropping_) pass(header_);
        header_.clear();
        resets += dropping_;
      }
    }
    pass_until(bytes.size());
    return resets;
  }

  // Identifies the header block that is still arriving, or returns 0. Blocks are numbered from 1, including trailers.
  uint64_t unfinished_head() const { return in_head_ && (!head_ends_ || left_ > 0) ? heads_ : 0; }

 private:
  static constexpr size_t kPrefaceBytes = 24;
  static constexpr size_t kHeaderBytes = 9;

  static uint32_t number(std::string_view big_endian) {
    uint32_t n = 0;
    for (const char byte : big_endian) n = n << 8 | static_cast<uint8_t>(byte);
    return n;
  }

  void begin_frame(std::string_view header) {
    constexpr char kHeaders = 1, kReset = 3, kContinuation = 9, kEndHeaders = 4;
    constexpr size_t kResetBytes = 4;
    left_ = number(header.substr(0, 3));
    const uint32_t stream = number(header.substr(5)) & INT32_MAX;
    if (header[3] == kHeaders) {
      newest_ = std::max(newest_, stream);
      ++heads_;
    }
    dropping_ = header[3] == kReset && left_ == kResetBytes && stream % 2 == 1 && newest_ > 0 && stream > newest_;
    const bool of_head = header[3] == kHeaders || header[3] == kContinuation;
    in_head_ = of_head || (in_head_ && !head_ends_);
    head_ends_ = of_head && (header[4] & kEndHeaders) != 0;
  }

  size_t left_ = kPrefaceBytes;  // of the current frame's payload
  bool dropping_ = false;        // that frame
  bool in_head_ = false;         // that frame lies within a head,
  bool head_ends_ = false;       // and is its last one
  uint64_t heads_ = 0;
  std::string header_;   // of the next frame, while it is incomplete
  uint32_t newest_ = 0;  // the highest stream that the client has opened
};

}  // namespace kv::api
