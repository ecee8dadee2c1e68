// kvd's addition to gRPC streams, for its own proxy: a short message that tells the size of the next one. A unary call
// gets the size in a header instead.
//
// gRPC's libraries receive a whole message as soon as they are asked for one. A client that knows the size first can
// wait until it has the memory. Meanwhile HTTP/2's flow control keeps the message at the server.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace kv::api {

// The metadata with which a client asks for announcements. Its value is ignored. etcd ignores it altogether.
constexpr std::string_view kAnnounceSizes = "kvd-announce-sizes";
inline bool asks_for_sizes(const std::vector<std::pair<std::string, std::string>>& metadata) {
  return std::ranges::any_of(metadata, [](const auto& one) { return one.first == kAnnounceSizes; });
}
// The header of a unary call's answer, with a decimal number.
constexpr std::string_view kAnswerBytes = "kvd-answer-bytes";
// Longer messages are announced.
constexpr size_t kUnannouncedBytes = 16 << 10;

// An announcement is valid protobuf: field 2047, which no response has, as a fixed64.
constexpr std::string_view kAnnouncementTag = "\xf9\x7f";
constexpr size_t kAnnouncementBytes = kAnnouncementTag.size() + sizeof(uint64_t);

inline std::string announcement_of(uint64_t message_bytes) {
  std::string message(kAnnouncementTag);
  for (size_t i = 0; i < sizeof message_bytes; ++i) message.push_back(static_cast<char>(message_bytes >> (8 * i)));
  return message;
}

// nullopt: it is an ordinary message.
inline std::optional<uint64_t> announced_bytes(std::string_view message) {
  if (message.size() != kAnnouncementBytes || !message.starts_with(kAnnouncementTag)) return std::nullopt;
  uint64_t bytes = 0;
  for (size_t i = message.size(); i > kAnnouncementTag.size(); --i)
    bytes = bytes << 8 | static_cast<uint8_t>(message[i - 1]);
  return bytes;
}

}  // namespace kv::api
