#include "api/net/relief.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "api/net/connection.h"
#include "base/log.h"
#include "base/log_limit.h"

namespace kv::api {

void Relief::on_timer() {
  thread_.timers().set(*this, thread_.now_ms() + kEveryMs);
  MemoryBudget& memory = core_.memory;
  memory.relax();
  const size_t most = core_.options.max_queued_bytes;
  // While connections have less than their full share, one may have to wait until another releases memory.
  const bool tight = memory.share(most) < most;
  if (!std::exchange(was_tight_, tight) && !tight) return;

  std::vector<std::pair<size_t, Connection*>> overdue;
  thread_.for_each_member([&](TurnMember& member) {
    auto& connection = static_cast<Connection&>(member);
    connection.room_may_have_grown();
    if (const size_t bytes = memory.is_short() ? connection.overdue_bytes() : 0; bytes > 0)
      overdue.emplace_back(bytes, &connection);
  });
  std::sort(overdue.begin(), overdue.end(), std::greater<>());
  // A stream's memory is released only when its end has been sent, so we keep the sum here.
  size_t freed = 0;
  for (const auto& [bytes, connection] : overdue) {
    if (!memory.is_short(freed)) return;
    static LogLimit limit;
    if (const auto suppressed = limit.next())
      log_warning("memory for clients is nearly used up: cancelling a large, long-running request",
                  {{"client", connection->peer()}, {"bytes", bytes}, {"suppressed", *suppressed}});
    connection->end_overdue();
    freed += bytes;
  }
  // Many small permanent objects, mostly open streams, can use up the memory as well.
  while (memory.is_short(freed)) {
    Connection* largest = nullptr;
    thread_.for_each_member([&](TurnMember& member) {
      auto& connection = static_cast<Connection&>(member);
      if (connection.standing_bytes() > (largest == nullptr ? memory.max() / kMostOfAll : largest->standing_bytes()))
        largest = &connection;
    });
    if (largest == nullptr) return;
    static LogLimit limit;
    if (const auto suppressed = limit.next())
      log_warning("memory for clients is nearly used up: closing the connection that holds the most",
                  {{"client", largest->peer()}, {"bytes", largest->standing_bytes()}, {"suppressed", *suppressed}});
    largest->abandon();
  }
}

}  // namespace kv::api
