// Makes a long answer on a thread for long reads, with memory from the budget for clients.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

#include "base/clock.h"
#include "base/system/memory_brake.h"
#include "server/call/call.h"
#include "server/call/errors.h"
#include "server/reads/held_blocks.h"
#include "server/reads/long_reads.h"
#include "store/mvcc/answer_room.h"

namespace kv::server {

// Whether the process has room to encode an answer of `bytes`. The limit for clients follows its size only with a
// delay. Also true if others hold so little that waiting would not help.
inline bool may_encode(size_t bytes, const MemoryBudget* budget, const DrawnMemory& own, MemoryBrake::Claim& encoding,
                       bool has_waited) {
  constexpr size_t kShortBytes = 2 << 20;  // the margin above the brake's last mark is for these
  return budget == nullptr || bytes <= kShortBytes || encoding.resize(bytes, has_waited) ||
         budget->used() < own.held() + bytes / 4;
}

// What make_long_answer() remembers between its tries.
struct EarlierTries {
  int64_t give_up_ms = 0;  // 0: there were none
  size_t least_bytes = 0;  // the answer had grown to this size when it found no more room
};

// `attempt(room, done)` reads. It either calls `done` and returns true, or returns false because the room is full.
// While other clients hold the memory that it needs, it waits for a minute. It is repeated whenever it can get further
// than before. `threads` must outlive the call. Any thread.
template <typename Attempt, typename Response>
void make_long_answer(LongReads& threads, CallPtr call, Attempt attempt, Done<Response> done, EarlierTries tries = {}) {
  constexpr int64_t kPatienceMs = 60'000;
  constexpr int64_t kBetweenTriesMs = 250;
  const int64_t now_ms = Clock::system().monotonic_ms();
  const bool again = tries.give_up_ms != 0;
  if (!again) tries.give_up_ms = now_ms + kPatienceMs;
  if (now_ms + kBetweenTriesMs >= tries.give_up_ms) tries.least_bytes = 0;  // keys may have been deleted meanwhile
  // When memory is short, an answer beyond a connection's share waits this long before it takes what is left.
  constexpr int64_t kModestMs = 5000;
  const bool modest = now_ms < tries.give_up_ms - kPatienceMs + kModestMs;
  // One that would leave no room for writes waits longer.
  constexpr int64_t kYieldsMs = 10'000;
  const bool may_yield = now_ms < tries.give_up_ms - kPatienceMs + kYieldsMs;
  CallPtr same = call;
  auto serve = [&threads, call = std::move(call), attempt = std::move(attempt), done = std::move(done), tries, modest,
                may_yield](const Status& turn) mutable {
    if (!turn.ok() || call->cancelled()) return done(turn.ok() ? errors::canceled() : turn, {});
    bool drawn = true, hopeless = false, holds_disk = false;
    {
      const Stopwatch reading;
      // Memory for the message, and for the bytes that it is encoded to.
      MemoryBudget* const budget = call->memory;
      const ClientRecord* const client = call->client.get();
      DrawnMemory memory(budget, call->client, DrawnMemory::Use::kPassing);
      HeldBlocks blocks(*call);
      MemoryBrake::Claim encoding(MemoryBrake::global());
      const size_t most =
          modest && budget != nullptr && budget->is_short_for(client) ? budget->share(SIZE_MAX, client) : SIZE_MAX;
      const auto draw = [&](size_t bytes) {
        const bool may_draw = 2 * bytes <= most;
        if (may_draw) memory.stretch(2 * bytes);
        const bool yields = may_yield && memory.crowds_out(2 * bytes);
        drawn = may_draw && !yields && memory.resize(2 * bytes);
        if (drawn && !may_encode(bytes, budget, memory, encoding, /*has_waited=*/!modest)) {
          drawn = false;
          if (!modest) budget->demand_room();
        }
        hopeless = !drawn && budget->never_fits(2 * bytes + blocks.counted_bytes());
        if (!drawn) tries.least_bytes = std::max(tries.least_bytes, bytes);
        call->answer_has_memory = drawn;
        return drawn && !call->cancelled();
      };
      size_t reserved = tries.least_bytes;
      store::AnswerRoom room(store::kMaxAnswerBytes, [&] {
        if (room.held() > blocks.bytes()) return drawn = blocks.grow_to(room.held());
        if (room.used() == 0) reserved = 0;  // see AnswerRoom::give_back()
        holds_disk = threads.holds_disk(reading);
        return !holds_disk && draw(std::max(room.used(), reserved));
      });
      if ((reserved == 0 || draw(reserved)) && attempt(&room, done)) return;
      call->answer_has_memory = false;
    }
    if (call->cancelled()) return done(errors::canceled(), {});
    if (holds_disk) return done(errors::read_holds_disk(), {});
    if (drawn) return done(store::answer_too_large_error(), {});
    // Other calls hold the memory that it needs, and free it sooner or later.
    if (hopeless || Clock::system().monotonic_ms() >= tries.give_up_ms) return done(errors::no_memory_for_answer(), {});
    make_long_answer(threads, std::move(call), std::move(attempt), std::move(done), tries);
  };
  threads.add(std::move(same), std::move(serve), again ? kBetweenTriesMs : 0);
}

}  // namespace kv::server
