// A WebSocket client, and what it sends.
#pragma once

#include <algorithm>
#include <cstddef>
#include <string>
#include <string_view>

#include "api/raw_peer.h"

namespace kv::test {

constexpr const char* kWebSocketHeaders =
    "Host: h\r\nUpgrade: websocket\r\nConnection: keep-alive, Upgrade\r\nSec-WebSocket-Version: 13\r\n"
    "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";

// A frame with a mask, of less than 64 KiB. `first` is its first byte: 0x80 ends a message, 1 is text, 2 binary,
// 8 close, 9 ping, 10 pong, 0 continues.
inline std::string client_frame(int first, std::string_view payload) {
  constexpr std::string_view kMask = "\x12\x34\x56\x78";
  std::string frame(1, static_cast<char>(first));
  if (payload.size() < 126) {
    frame += static_cast<char>(0x80 | payload.size());
  } else {
    frame += static_cast<char>(0x80 | 126);
    frame += static_cast<char>(payload.size() >> 8);
    frame += static_cast<char>(payload.size());
  }
  frame += kMask;
  for (size_t i = 0; i < payload.size(); ++i) frame += static_cast<char>(payload[i] ^ kMask[i % kMask.size()]);
  return frame;
}

// A connection after its handshake, and what it has received since.
class WebSocketPeer {
 public:
  WebSocketPeer(uint16_t port, const std::string& path, const std::string& headers = "") : peer_(port) {
    peer_.send("GET " + path + " HTTP/1.1\r\n" + kWebSocketHeaders + headers + "\r\n");
    head_ = peer_.receive_until("\r\n\r\n");
    const size_t end = std::min(head_.find("\r\n\r\n"), head_.size() - 4) + 4;
    received_ = head_.substr(end);
    head_.resize(end);
  }
  const std::string& head() const { return head_; }
  bool send(const std::string& frames) { return peer_.send(frames); }
  // The next frame; without its head if it is a text.
  std::string next() {
    const auto byte = [this](size_t at) { return static_cast<size_t>(static_cast<unsigned char>(received_[at])); };
    while (true) {
      const size_t head = received_.size() < 2 || byte(1) < 126 ? 2 : byte(1) == 126 ? 4 : 10;
      if (received_.size() >= head) {
        size_t size = head == 2 ? byte(1) : 0;
        for (size_t at = 2; at < head; ++at) size = size * 256 + byte(at);
        size += head;
        if (received_.size() >= size) {
          const std::string frame = received_.substr(0, size);
          received_.erase(0, size);
          return frame[0] == '\x81' ? frame.substr(head) : frame;
        }
      }
      const std::string more = peer_.receive();
      if (more.empty()) return "(none)";
      received_ += more;
    }
  }
  bool closes() { return peer_.closes(); }

 private:
  RawPeer peer_;
  std::string head_;
  std::string received_;
};

}  // namespace kv::test
