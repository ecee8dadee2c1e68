// The frames of a WebSocket (RFC 6455, section 5), as a server reads and writes them. Without extensions.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

namespace kv::api {

enum class Opcode : uint8_t { kContinuation = 0, kText = 1, kBinary = 2, kClose = 8, kPing = 9, kPong = 10 };

// A frame with the server's side of the format: final, and without a mask. A long `payload` with ten spare
// bytes is not copied.
std::string websocket_frame(Opcode opcode, std::string payload);

// Reads what a client sends. The payload of messages passes through in pieces of at most 4 KiB.
class WebSocketReader {
 public:
  enum class What : uint8_t {
    kNothing,  // the input has no further event
    kData,     // a piece of a message
    kPing,
    kClose,
    kWrong,  // not the frames of a client; reading can't go on
  };
  struct Event {
    What what = What::kNothing;
    std::string_view payload{};  // valid until the next call
    bool ends_message = false;
  };

  // Reads from the start of `input` up to the next event, and removes what it has read.
  Event next(std::string_view& input);

 private:
  // How long the frame's head is, as far as its first bytes say.
  size_t head_size() const;
  bool read_head();

  std::array<unsigned char, 14> head_{};
  size_t head_read_ = 0;
  bool in_payload_ = false;
  bool in_message_ = false;  // its last frame is still to come
  Opcode opcode_ = Opcode::kText;
  bool final_ = false;
  uint64_t left_ = 0;  // of the payload
  size_t masked_ = 0;  // bytes of it that were unmasked
  std::string payload_;
};

}  // namespace kv::api
