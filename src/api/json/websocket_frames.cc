#include "api/json/websocket_frames.h"

#include <algorithm>
#include <utility>

namespace kv::api {
namespace {

constexpr unsigned char kFinal = 0x80;     // in the first byte
constexpr unsigned char kReserved = 0x70;  // for extensions
constexpr unsigned char kMasked = 0x80;    // in the second byte
constexpr size_t kMaskBytes = 4;
constexpr uint64_t kMaxControlBytes = 125;
constexpr size_t kTwoByteLength = 126;  // the length is in the next two bytes
constexpr size_t kEightByteLength = 127;
constexpr size_t kMaxPieceBytes = 4 << 10;  // of a message, in one event

bool is_control(Opcode opcode) { return static_cast<uint8_t>(opcode) >= 8; }

}  // namespace

std::string websocket_frame(Opcode opcode, std::string payload) {
  std::string head(1, static_cast<char>(kFinal | static_cast<uint8_t>(opcode)));
  const size_t size = payload.size();
  const size_t length_bytes = size <= kMaxControlBytes ? 0 : size <= 0xffff ? 2 : 8;
  head += static_cast<char>(length_bytes == 0 ? size : length_bytes == 2 ? kTwoByteLength : kEightByteLength);
  for (size_t i = length_bytes; i > 0; --i) head += static_cast<char>(size >> 8 * (i - 1));
  if (payload.capacity() >= head.size() + size) return std::move(payload.insert(0, head));
  head.reserve(head.size() + size);  // insert() would double the payload's memory
  return std::move(head.append(payload));
}

size_t WebSocketReader::head_size() const {
  if (head_read_ < 2) return 2;
  const size_t length = head_[1] & ~kMasked;
  return 2 + (length == kTwoByteLength ? 2 : length == kEightByteLength ? 8 : 0) + kMaskBytes;
}

bool WebSocketReader::read_head() {
  opcode_ = static_cast<Opcode>(head_[0] & 0x0f);
  final_ = (head_[0] & kFinal) != 0;
  left_ = head_[1] & ~kMasked;
  if (left_ >= kTwoByteLength) {
    const size_t end = head_size() - kMaskBytes;
    left_ = 0;
    for (size_t i = 2; i < end; ++i) left_ = left_ << 8 | head_[i];
  }
  masked_ = 0;
  payload_.clear();
  if ((head_[0] & kReserved) != 0) return false;
  switch (opcode_) {
    case Opcode::kContinuation:
      if (!in_message_) return false;
      break;
    case Opcode::kText:
    case Opcode::kBinary:
      if (in_message_) return false;
      break;
    case Opcode::kClose:
    case Opcode::kPing:
    case Opcode::kPong: return final_ && left_ <= kMaxControlBytes;
    default: return false;
  }
  in_message_ = !final_;
  return left_ >> 63 == 0;
}

WebSocketReader::Event WebSocketReader::next(std::string_view& input) {
  while (true) {
    if (!in_payload_) {
      while (head_read_ < head_size()) {
        if (input.empty()) return {};
        head_[head_read_++] = static_cast<unsigned char>(input.front());
        input.remove_prefix(1);
        // A client that masks nothing may never send the rest of the head.
        if (head_read_ == 2 && (head_[1] & kMasked) == 0) return {.what = What::kWrong};
      }
      if (!read_head()) return {.what = What::kWrong};
      in_payload_ = true;
    }
    const size_t taken = std::min<uint64_t>({left_, input.size(), kMaxPieceBytes});
    if (taken == 0 && left_ > 0) return {};
    if (!is_control(opcode_)) payload_.clear();
    const unsigned char* const mask = head_.data() + head_size() - kMaskBytes;
    for (const char c : input.substr(0, taken)) payload_ += static_cast<char>(c ^ mask[masked_++ % kMaskBytes]);
    input.remove_prefix(taken);
    left_ -= taken;
    const bool ends = left_ == 0;
    if (ends) {
      in_payload_ = false;
      head_read_ = 0;
    }
    if (!is_control(opcode_)) return {.what = What::kData, .payload = payload_, .ends_message = ends && final_};
    if (!ends || opcode_ == Opcode::kPong) continue;
    return {.what = opcode_ == Opcode::kPing ? What::kPing : What::kClose, .payload = payload_};
  }
}

}  // namespace kv::api
