#include "proxy/upstream/exchange.h"

#include <algorithm>
#include <array>
#include <utility>

#include "api/net/wire/grpc_wire.h"
#include "base/free_memory.h"

namespace kv::proxy {
namespace {

using api::kFrameHeaderBytes;

// Of a long message. More would only delay the other calls of the link.
constexpr size_t kInFlightBytesMax = 4 << 20;

std::array<char, kFrameHeaderBytes> header_of(size_t message_bytes) {
  const auto byte = [message_bytes](int shift) { return static_cast<char>(message_bytes >> shift); };
  return {0, byte(24), byte(16), byte(8), byte(0)};
}

}  // namespace

void Exchange::attach(std::weak_ptr<Wire> wire, int32_t stream) {
  wire_ = std::move(wire);
  stream_ = stream;
  free_memory(head_.metadata);
}

void Exchange::send(std::shared_ptr<const std::string> message) {
  if (is_over() || output_is_closed_) return;
  output_.push_back(std::move(message));
  if (const auto wire = wire_.lock()) wire->has_output(stream_);
}

void Exchange::close_output() {
  if (is_over() || std::exchange(output_is_closed_, true)) return;
  if (const auto wire = wire_.lock()) wire->has_output(stream_);
}

size_t Exchange::take_output(char* into, size_t room) {
  size_t taken = 0;
  while (taken < room && !output_.empty()) {
    const std::string& message = *output_.front();
    const auto header = header_of(message.size());
    const std::string_view rest = output_taken_ < header.size()
                                      ? std::string_view(header.data(), header.size()).substr(output_taken_)
                                      : std::string_view(message).substr(output_taken_ - header.size());
    const size_t copied = rest.copy(into + taken, room - taken);
    taken += copied;
    output_taken_ += copied;
    if (output_taken_ < header.size() + message.size()) continue;
    ++untold_sent_;
    untold_sent_bytes_ += message.size();
    output_taken_ = 0;
    output_.pop_front();
  }
  return taken;
}

void Exchange::receive(std::string_view bytes) {
  if (is_over()) return;
  const size_t direct = unread().empty() ? std::min(bytes.size(), missing_bytes()) : 0;
  message_.append(bytes.substr(0, direct));
  input_.append(bytes.substr(direct));
}

void Exchange::receive_status(Status status) { status_ = std::move(status); }

void Exchange::read_on() {
  is_paused_ = false;
  deliver();
}

void Exchange::deliver() {
  if (is_over() || std::exchange(is_delivering_, true)) return;
  const auto self = shared_from_this();
  const auto listener = listener_;
  if (untold_sent_ > 0) listener->on_sent(std::exchange(untold_sent_, 0), std::exchange(untold_sent_bytes_, 0));
  while (!is_over() && !is_paused_ && deliver_next()) {
  }
  is_delivering_ = false;
  input_.erase(0, std::exchange(input_read_, 0));
  if (input_.empty()) free_memory(input_);  // a stream may be silent for days
  if (is_over() || is_paused_) return;
  if (status_) {
    const bool is_cut = status_->ok() && (message_bytes_ || !input_.empty());
    return abort(is_cut ? Status(Code::kInternal, "the member's answer ends within a message") : *status_);
  }
  if (const auto wire = wire_.lock())
    wire->allow(stream_, head_.window_bytes + std::min(missing_bytes(), kInFlightBytesMax));
}

// False: more bytes are needed.
bool Exchange::deliver_next() {
  if (!message_bytes_) {
    if (unread().size() < kFrameHeaderBytes) return false;
    if (const Status header = read_header(); !header.ok()) {
      abort(header);
      return false;
    }
  }
  if (*message_bytes_ > kShortBytes && !std::exchange(was_told_, true)) {
    is_paused_ = true;
    listener_->on_long_message(*message_bytes_);
    return true;
  }
  if (!std::exchange(is_admitted_, true)) message_.reserve(*message_bytes_);
  const std::string_view part = unread().substr(0, missing_bytes());
  message_.append(part);
  input_read_ += part.size();
  if (missing_bytes() > 0) return false;
  message_bytes_.reset();
  is_admitted_ = was_told_ = false;
  is_paused_ = true;
  listener_->on_message(std::exchange(message_, {}));
  return true;
}

Status Exchange::read_header() {
  const std::string_view header = unread().substr(0, kFrameHeaderBytes);
  input_read_ += kFrameHeaderBytes;
  // Servers of etcd's API compress only for a client that does.
  if (header[0] != 0) return {Code::kInternal, "the member has compressed its answer"};
  size_t bytes = 0;
  for (const char byte : header.substr(1)) bytes = bytes << 8 | static_cast<uint8_t>(byte);
  if (bytes > INT32_MAX) return {Code::kInternal, "the member's answer is longer than protobuf allows"};
  message_bytes_ = bytes;
  return {};
}

void Exchange::abort(const Status& status, bool was_ignored) {
  if (is_over()) return;
  const auto self = shared_from_this();
  const auto listener = std::exchange(listener_, nullptr);
  if (const auto wire = std::exchange(wire_, {}).lock()) wire->reset(stream_);
  output_.clear();
  input_read_ = 0;
  free_memory(input_);
  free_memory(message_);
  listener->on_end(status, was_ignored);
}

}  // namespace kv::proxy
