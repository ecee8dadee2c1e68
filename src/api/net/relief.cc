#include "api/net/relief.h"

#include <algorithm>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "api/net/connection.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "base/metrics.h"

namespace kv::api {
namespace {

struct HeldConnection {
  size_t bytes;
  Connection* connection;

  Connection* take_heaviest() {
    bytes = 0;
    return connection;
  }
};

// Networks of hosts of connections: each level is a heap by weight.
template <typename Part>
struct HeldGroup {
  size_t bytes = 0;
  std::vector<Part> parts;

  static bool lighter(const Part& a, const Part& b) { return a.bytes < b.bytes; }
  void add(Part part) {
    bytes += part.bytes;
    parts.push_back(std::move(part));
    std::ranges::push_heap(parts, lighter);
  }
  // Call it only while `bytes` is above 0.
  Connection* take_heaviest() {
    std::ranges::pop_heap(parts, lighter);
    bytes -= parts.back().bytes;
    Connection* const heaviest = parts.back().take_heaviest();
    bytes += parts.back().bytes;
    std::ranges::push_heap(parts, lighter);
    return heaviest;
  }
};
using HeldHost = HeldGroup<HeldConnection>;
using HeldNetwork = HeldGroup<HeldHost>;

}  // namespace

void Relief::on_timer() {
  MemoryBudget& memory = core_.memory;
  thread_.timers().set(*this, thread_.now_ms() + (memory.used() > memory.max() / 2 ? kEveryMsWhenHalfUsed : kEveryMs));
  keep_room_for_answers();
  memory.relax(thread_.now_ms());
  static Gauge& held =
      Metrics::global().gauge("kvd_client_memory_bytes", "Memory that is held for all clients together.");
  held.set(static_cast<double>(memory.used()));
  if (memory.used() < memory.max() - memory.max() / kFullPart) had_room_ms_ = thread_.now_ms();
  const size_t most = core_.options.max_queued_bytes;
  // While connections have less than their full share, one may have to wait until another releases memory.
  const bool tight = memory.share(most) < most;
  const uint64_t refusals = memory.refusals();
  const bool refused = std::exchange(refusals_, refusals) != refusals;
  if (!std::exchange(was_tight_, tight) && !tight && !refused) return;
  thread_.for_each_member([](TurnMember& member) { static_cast<Connection&>(member).room_may_have_grown(); });

  if ((memory.is_short() || refused) && core_.gate != nullptr && core_.gate->closed()) {
    close_heaviest("a client that has not logged in", memory.max() / kStrangersPart,
                   [](const Connection& one) { return one.has_user() ? 0 : one.held_bytes(); });
  }
  if (!memory.is_short()) return;
  const size_t freed = end_overdue();
  if (!memory.is_short(freed)) return;
  close_heaviest("the host with the most open requests", memory.max() / 2, &Connection::standing_bytes);
  close_largest(freed);
  if (memory.used() > memory.max() + memory.max() / kExcessPart + freed)
    close_heaviest("the host that holds the most", memory.max(), &Connection::held_bytes);
  close_lasting();
}

void Relief::close_lasting() {
  const int64_t now_ms = thread_.now_ms();
  if (now_ms - had_room_ms_ <= kMaxFullMs && now_ms >= strict_until_ms_) return;
  had_room_ms_ = now_ms;
  const size_t max = core_.memory.max();
  if (close_heaviest("the host with the most watches, idle connections and stale data", max - 2 * (max / kFullPart),
                     &Connection::lasting_bytes))
    strict_until_ms_ = now_ms + kStrictMs;
}

void Relief::keep_room_for_answers() {
  size_t largest = 0;
  if (core_.memory.extra() > 0) {
    thread_.for_each_member(
        [&](TurnMember& member) { largest = std::max(largest, static_cast<Connection&>(member).sending_bytes()); });
  }
  // Twice its size, as while it was made: other answers were begun under that limit.
  answers_.stretch(std::min(2 * largest, core_.memory.extra()));
}

size_t Relief::end_overdue() {
  std::vector<std::pair<size_t, Connection*>> overdue;
  thread_.for_each_member([&](TurnMember& member) {
    auto& connection = static_cast<Connection&>(member);
    if (const size_t bytes = connection.overdue_bytes(); bytes > 0) overdue.emplace_back(bytes, &connection);
  });
  std::sort(overdue.begin(), overdue.end(), std::greater<>());
  size_t freed = 0;
  for (const auto& [bytes, connection] : overdue) {
    if (!core_.memory.is_short(freed)) break;
    static LogLimit limit;
    if (const auto suppressed = limit.next())
      log_warning("memory for clients is nearly used up: cancelling a large, long-running request",
                  {{"client", connection->peer()}, {"bytes", bytes}, {"suppressed", *suppressed}});
    connection->end_overdue();
    freed += bytes;
  }
  return freed;
}

void Relief::close_largest(size_t freed) {
  const MemoryBudget& memory = core_.memory;
  while (memory.is_short(freed)) {
    Connection* largest = nullptr;
    thread_.for_each_member([&](TurnMember& member) {
      auto& connection = static_cast<Connection&>(member);
      if (connection.standing_bytes() > (largest == nullptr ? memory.max() / kMostOfAll : largest->standing_bytes()))
        largest = &connection;
    });
    if (largest == nullptr) break;
    static LogLimit limit;
    if (const auto suppressed = limit.next())
      log_warning("memory for clients is nearly used up: closing the connection that holds the most",
                  {{"client", largest->peer()}, {"bytes", largest->standing_bytes()}, {"suppressed", *suppressed}});
    largest->abandon();
  }
}

bool Relief::close_heaviest(const char* who, size_t most_bytes, absl::FunctionRef<size_t(const Connection&)> weight) {
  using Hash = absl::Hash<uint64_t>;  // with IPv6, a client chooses its numbers
  std::unordered_map<uint64_t, std::unordered_map<uint64_t, HeldHost, Hash>, Hash> by_origin;
  thread_.for_each_member([&](TurnMember& member) {
    auto& connection = static_cast<Connection&>(member);
    if (const size_t bytes = weight(connection); bytes > 0)
      by_origin[member.origin().network][member.origin().host].add({bytes, &connection});
  });
  HeldGroup<HeldNetwork> all;
  for (auto& [number, hosts] : by_origin) {
    HeldNetwork network;
    for (auto& [address, host] : hosts) network.add(std::move(host));
    all.add(std::move(network));
  }
  const size_t before = all.bytes;
  while (all.bytes > most_bytes / static_cast<size_t>(std::max(core_.options.io_threads, 1))) {
    Connection& heaviest = *all.take_heaviest();
    static LogLimit limit;
    if (const auto suppressed = limit.next())
      log_warning(std::string("memory for clients is nearly used up: closing a connection of ") + who,
                  {{"client", heaviest.peer()}, {"bytes", heaviest.held_bytes()}, {"suppressed", *suppressed}});
    heaviest.abandon();
  }
  return all.bytes < before;
}

}  // namespace kv::api
