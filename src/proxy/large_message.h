// A stream's queue counts a message only after it is made. So a large one needs room in the budget first.
#pragma once

#include <cstddef>

#include "base/memory_budget.h"
#include "base/status.h"

namespace kv::proxy {

// The answer of a unary call beyond this is converted on a thread of its own. It may be refused although it
// is a write's.
constexpr size_t kHugeAnswerBytes = 1 << 20;
constexpr size_t kLargeMessageBytes = 4 << 20;
// A stream that converts messages (to JSON, or for --namespace) holds each of them this many times.
constexpr size_t kConvertedCopies = 3;

// Clients resume their watches after this code.
inline Status no_room_for_message() {
  return {Code::kUnavailable, "grpc-proxy: too much memory is held for clients to send a large message now"};
}

inline Status message_exceeds_budget() {
  return {Code::kResourceExhausted, "grpc-proxy: a message exceeds --memory-budget"};
}

// Lets `memory`, which is of `budget`, hold `bytes`. The error is the one that must end the stream.
inline Status draw_for_message(MemoryBudget* budget, DrawnMemory& memory, size_t bytes) {
  if (budget == nullptr) return {};
  if (budget->never_fits(bytes)) return message_exceeds_budget();
  return memory.resize(bytes) ? Status() : no_room_for_message();
}

// Whether a message of this size may be copied for one stream now.
inline Status room_for_message(MemoryBudget* budget, size_t bytes, bool converted) {
  if (bytes <= kLargeMessageBytes) return {};
  DrawnMemory memory(budget);
  return draw_for_message(budget, memory, converted ? kConvertedCopies * bytes : bytes);
}

}  // namespace kv::proxy
