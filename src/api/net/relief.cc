#include "api/net/relief.h"

#include <algorithm>
#include <map>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "accept/heaviest_first.h"
#include "api/net/connection.h"
#include "api/net/io/block_pool.h"
#include "base/keyed_hash.h"
#include "base/log.h"
#include "base/log_limit.h"

namespace kv::api {
namespace {

constexpr uint64_t kAnyUser = 0;

// The connections of `user` that have some weight and may be closed. Of equal logins the newest goes first. If chance
// decided, a lasting flood would hit each of them before its turn.
HeaviestFirst<Holding> closing_order(std::vector<Holding>& connections, uint64_t user, size_t Holding::*weight,
                                     size_t Holding::*rank) {
  std::vector<HeaviestFirst<Holding>::Item> items;
  for (Holding& one : connections) {
    if (one.*weight > 0 && !one.is_exempt && (user == kAnyUser || one.user == user))
      items.push_back({&one, one.origin, one.*rank, one.logs_in ? one.opened_ms : INT64_MAX});
  }
  return HeaviestFirst<Holding>(items);
}

struct DominantUser {
  uint64_t user = kAnyUser;
  size_t excess_bytes = 0;  // beyond three times the weight of all others
};

bool other_host_has_more(const std::vector<Holding>& connections, uint64_t user, size_t Holding::*weight,
                         size_t bytes) {
  std::unordered_map<std::pair<uint64_t, uint64_t>, size_t, KeyedHash> of_host;
  for (const Holding& one : connections)
    if (one.user != user && (of_host[{one.origin.network, one.origin.host}] += one.*weight) > bytes) return true;
  return false;
}

// A whole fleet may share one user. It must not give way to a single greedy host: one that has an eighth of all.
DominantUser dominant_user(const std::vector<Holding>& connections, size_t Holding::*weight) {
  std::unordered_map<uint64_t, size_t, KeyedHash> of_user;
  size_t all = 0;
  for (const Holding& one : connections) {
    all += one.*weight;
    if (one.user != kAnyUser) of_user[one.user] += one.*weight;
  }
  for (const auto& [user, bytes] : of_user) {
    const size_t allowed = 3 * (all - bytes);
    if (bytes > allowed && !other_host_has_more(connections, user, weight, all / 8)) return {user, bytes - allowed};
  }
  return {};
}

}  // namespace

void Relief::start() {
  thread_.prefer(core_.regulars);
  on_timer();
  thread_.in_each_turn([this] {
    thread_.cut_handshakes_to(core_.handshake_places());
    const MemoryBudget& memory = core_.memory;
    const size_t used = memory.used();
    least_used_ = std::min(least_used_, used);
    const bool others_wait = thread_.is_braked() && thread_.now_ms() >= looked_ms_ + kEveryMsWhenBraked;
    if (used > memory.ceiling() && (others_wait || used > least_used_ + memory.max() / kGrowthPart)) on_timer();
  });
}

void Relief::on_timer() {
  pool_begin_anew();
  look();
  least_used_ = core_.memory.used();
  looked_ms_ = thread_.now_ms();
}

void Relief::look() {
  MemoryBudget& memory = core_.memory;
  thread_.timers().set(*this, thread_.now_ms() + (memory.used() > memory.max() / 2 ? kEveryMsWhenHalfUsed : kEveryMs));
  keep_room_for_answers();
  memory.relax(thread_.now_ms());
  core_.show_memory(memory.used());
  core_.regulars.look(!thread_.has_crowd() && !memory.is_short(), thread_.now_ms());
  if (memory.used() < memory.max() - memory.max() / kFullPart) had_room_ms_ = thread_.now_ms();
  const size_t most = core_.options.max_queued_bytes;
  // While connections have less than their full share, one may have to wait until another releases memory.
  const bool tight = memory.share(most) < most;
  if (const uint64_t demands = memory.demands(); std::exchange(demands_, demands) != demands)
    end_overdue(/*is_demanded=*/true);
  const uint64_t refusals = memory.refusals();
  const bool refused = std::exchange(refusals_, refusals) != refusals;
  if (refused || had_room_ms_ < thread_.now_ms()) core_.holdings.wanted_until_ms = thread_.now_ms() + 2 * kEveryMs;
  if (!memory.is_short() && !refused) memory.set_hoarded(0);
  if (!std::exchange(was_tight_, tight) && !tight && !refused) return;
  thread_.for_each_member([](TurnMember& member) { static_cast<Connection&>(member).room_may_have_grown(); });

  // The other threads need the report before memory is short.
  if (memory.used() <= memory.max() / 2 && !refused) return report({});
  count_logins();
  report(own_holdings());
  if (!memory.is_short() && !refused) return;
  Holdings::Report all = core_.holdings.all(thread_.now_ms());
  all_ = std::move(all.connections);
  freed_ = 0;
  mark_hoarders();
  const size_t used = memory.used();
  take_back(refused, used - std::min(used, all.used_bytes));
  std::erase_if(all_, [this](const Holding& one) { return one.thread != &thread_; });
  report(std::exchange(all_, {}));
}

void Relief::mark_hoarders() {
  Hoarders hoarders(all_, core_.memory.max());
  thread_.for_each_member(
      [&](TurnMember& member) { static_cast<Connection&>(member).set_hoards(hoarders.contains(member.origin())); });
  core_.memory.set_hoarded(hoarders.bytes());
  core_.holdings.set_hoarders(std::move(hoarders));
}

void Relief::report(std::vector<Holding> own) {
  core_.holdings.report(thread_, {std::move(own), core_.memory.used(), thread_.now_ms()});
}

std::vector<Holding> Relief::own_holdings() const {
  std::vector<Holding> own;
  const bool is_short = core_.memory.is_short();  // lasting_bytes() looks at every stream
  thread_.for_each_member([&](TurnMember& member) {
    auto& connection = static_cast<Connection&>(member);
    const size_t held = connection.held_bytes();
    if (held == 0) return;
    // Small ones go by their age. By size, a login or a probe would go before any idle connection.
    constexpr size_t kBytesPerMs = 8;
    const size_t by_age = 1 + kBytesPerMs * static_cast<size_t>(thread_.now_ms() - connection.opened_ms());
    // But a login may wait for seconds, while a flood of newer connections comes. So logins go last.
    const size_t small_rank = connection.logs_in() ? login_rank(member.origin()) : std::min(by_age, kLittleBytes);
    own.push_back({.thread = &thread_,
                   .connection = &member,
                   .origin = member.origin(),
                   .user = connection.user(),
                   .opened_ms = connection.is_probing() ? INT64_MAX : connection.opened_ms(),
                   .held = held,
                   .slow_making = connection.slow_making_bytes(),
                   .of_stranger = connection.has_user() ? 0 : held,
                   .stranger_rank = held >= kLittleBytes ? held : small_rank,
                   .standing = connection.standing_bytes(),
                   .lasting = is_short ? connection.lasting_bytes() : 0,
                   .logs_in = connection.logs_in(),
                   .has_priority = connection.has_priority()});
  });
  return own;
}

void Relief::count_logins() {
  thread_.for_each_member([this](TurnMember& member) {
    if (static_cast<Connection&>(member).take_new_login()) count_attempt(member.origin());
  });
}

// A host counts once in each period. Otherwise an honest one that tries again at once would overtake a flood.
void Relief::count_attempt(const Origin& origin) {
  const int64_t now_ms = thread_.now_ms();
  if (now_ms - std::exchange(last_login_ms_, now_ms) > kStrictMs) logins_.clear();
  if (now_ms >= period_ends_ms_) {
    logins_of_period_.clear();
    period_ends_ms_ = now_ms + kLoginPeriodMs;
  }
  if (logins_of_period_.add(origin) == 1) logins_.add(origin);
}

// Size says nothing: a flood's logins are smaller than honest ones. But its hosts come again and again.
size_t Relief::login_rank(const Origin& origin) const {
  constexpr size_t kEach = 4, kMostLogins = 256;
  return core_.known_hosts.contains(origin) ? 1 : kEach * std::clamp<size_t>(logins_.count(origin), 1, kMostLogins);
}

void Relief::take_back(bool refused, size_t unseen_bytes) {
  const MemoryBudget& memory = core_.memory;
  const size_t of_preferred = mark_exempt();
  if ((memory.is_short() || refused) && core_.gate != nullptr && core_.gate->closed())
    close_heaviest("a connection of a client that has not logged in", room_for_strangers() + of_preferred,
                   &Holding::of_stranger, &Holding::stranger_rank);
  if (!memory.is_short(freed_)) return;
  end_overdue(/*is_demanded=*/false);
  if (!memory.is_short(freed_)) return;
  close_heaviest("a connection of the host with the most open requests", memory.max() / 2, &Holding::standing);
  close_largest(unseen_bytes);
  if (memory.used() > memory.ceiling() + freed_)
    close_heaviest("a connection of the host that holds the most", room_for_connections(), &Holding::held);
  close_lasting();
}

// Near the budget the limit can drop very low for a moment. The logins that wait must outlast that.
size_t Relief::room_for_strangers() const {
  const size_t max = core_.memory.max();
  return std::max(max / kStrangersPart, std::min(core_.options.memory_budget_bytes / kStrangersPart / 2, max / 2));
}

// Answers in the making count in the budget, but for no connection. Usually they are gone in a moment. A long one must
// not get its own connection closed.
size_t Relief::room_for_connections() const {
  const size_t max = core_.memory.max(), used = core_.memory.used();
  if (!thread_.is_braked() || core_.memory.extra() > 0) return max;
  size_t held = freed_;
  for (const Holding& one : all_) held += one.held;
  return max - std::min(used - std::min(used, held), max / 2);
}

size_t Relief::mark_exempt() {
  std::vector<Holding*> little;
  for (Holding& one : all_) {
    one.is_exempt = false;
    if (one.held < (one.has_priority ? kScrapeBytes : kLittleBytes)) little.push_back(&one);
  }
  std::ranges::stable_sort(little, std::greater<>(), &Holding::opened_ms);
  const size_t max = core_.memory.max();
  size_t of_priority = 0, of_regulars = 0, of_newest = 0;
  std::unordered_map<uint64_t, size_t, KeyedHash> by_network;
  for (Holding* const one : little) {
    if (one->has_priority && of_priority < max / kPriorityPart) {
      of_priority += one->held;
      one->is_exempt = true;
      continue;
    }
    // Otherwise one host could take all places, and others would be closed for what it holds.
    if ((by_network[one->origin.network] += one->held) > kLittleBytes) continue;
    const bool is_regular =
        one->origin.is_local() || (of_regulars < max / kRegularsPart && core_.regulars.contains(one->origin));
    (is_regular ? of_regulars : of_newest) += one->held;
    one->is_exempt = is_regular || of_newest <= max / kNewestPart;
  }
  return of_priority + of_regulars;
}

void Relief::close_lasting() {
  const int64_t now_ms = thread_.now_ms();
  if (now_ms - had_room_ms_ <= kMaxFullMs && now_ms >= core_.holdings.strict_until_ms) return;
  had_room_ms_ = now_ms;
  const size_t max = core_.memory.max();
  if (close_heaviest("a connection of the host with the most watches, idle connections and stale data",
                     max - 2 * (max / kFullPart), &Holding::lasting))
    core_.holdings.strict_until_ms = now_ms + kStrictMs;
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

void Relief::end_overdue(bool is_demanded) {
  std::vector<std::pair<size_t, Connection*>> overdue;
  thread_.for_each_member([&](TurnMember& member) {
    auto& connection = static_cast<Connection&>(member);
    if (const size_t bytes = connection.overdue_bytes(); bytes > 0) overdue.emplace_back(bytes, &connection);
  });
  std::sort(overdue.begin(), overdue.end(), std::greater<>());
  for (const auto& [bytes, connection] : overdue) {
    constexpr size_t kHelpfulBytes = 1 << 20;
    if (is_demanded ? bytes < kHelpfulBytes : !core_.memory.is_short(freed_)) break;
    static LogLimit limit;
    if (const auto suppressed = limit.next())
      log_warning("memory for clients is nearly used up: cancelling a large, long-running request",
                  {{"client", connection->peer()}, {"bytes", bytes}, {"suppressed", *suppressed}});
    freed_ += bytes - std::min(bytes, connection->overdue_shared_bytes());
    connection->end_overdue();
    if (is_demanded) break;
  }
}

void Relief::close_largest(size_t unseen_bytes) {
  const size_t max = core_.memory.max();
  const auto is_large = [max](const Holding& one) { return one.standing > max / kMostOfAll; };
  if (std::ranges::none_of(all_, is_large)) return;
  // A busy client is not to blame when others hold the memory.
  std::map<uint64_t, size_t> of_network, of_host;
  const auto bytes = [](const auto& one) { return one.second; };
  for (const Holding& one : all_) of_network[one.origin.network] += one.held;
  const uint64_t network = std::ranges::max_element(of_network, {}, bytes)->first;
  for (const Holding& one : all_)
    if (one.origin.network == network) of_host[one.origin.host] += one.held;
  const auto& [host, held] = *std::ranges::max_element(of_host, {}, bytes);
  if (held <= max / kBlamedPart) return;
  std::vector<Holding*> large;
  for (Holding& one : all_)
    if (is_large(one) && one.origin.network == network && one.origin.host == host) large.push_back(&one);
  if (const uint64_t user = dominant_user(all_, &Holding::held).user; user != kAnyUser)
    std::erase_if(large, [user](const Holding* one) { return one->user != user; });
  std::ranges::stable_sort(large, std::greater<>(), &Holding::standing);
  for (Holding* const one : large)
    if (core_.memory.is_short(freed_ + unseen_bytes)) close(*one, "the connection that holds the most");
}

bool Relief::close_heaviest(std::string_view which, size_t most_bytes, size_t Holding::*weight, size_t Holding::*rank) {
  size_t bytes = 0;
  for (const Holding& one : all_) bytes += one.*weight;
  if (bytes <= most_bytes) return false;
  const auto close_down_to = [&](size_t goal_bytes, uint64_t user) {
    if (bytes <= goal_bytes) return;
    HeaviestFirst<Holding> order = closing_order(all_, user, weight, rank ? rank : weight);
    while (bytes > goal_bytes) {
      Holding* const heaviest = order.take();
      if (heaviest == nullptr) break;
      bytes -= heaviest->*weight;
      close(*heaviest, which);
    }
  };
  const DominantUser dominant = dominant_user(all_, weight);
  close_down_to(std::max(most_bytes, bytes - dominant.excess_bytes), dominant.user);
  close_down_to(most_bytes, kAnyUser);
  return true;
}

// Other parts of the process may have lowered the limit only for a moment, and a closed connection is gone for good.
bool Relief::is_spared(const Holding& one) const {
  if (core_.memory.is_squeezed()) return false;
  const bool is_stranger = one.of_stranger > 0 && core_.gate != nullptr && core_.gate->closed();
  return one.held < kLittleBytes && !is_stranger && core_.memory.used() < core_.options.memory_budget_bytes / 4 * 3;
}

void Relief::close(Holding& one, std::string_view which) {
  const Holding was = std::exchange(one, {});
  if (is_spared(was)) return;
  if (was.thread != &thread_) {
    freed_ += was.held;
    return;
  }
  auto& connection = static_cast<Connection&>(*was.connection);
  static LogLimit limit;
  if (const auto suppressed = limit.next())
    log_warning(std::string("memory for clients is nearly used up: closing ").append(which),
                {{"client", connection.peer()}, {"bytes", was.held}, {"suppressed", *suppressed}});
  // On a busy thread, many of a flood's logins are closed before they begin. Their hosts must not pass for newcomers.
  if (was.of_stranger > 0 && !connection.logs_in()) count_attempt(was.origin);
  explanations_.allow(thread_.now_ms()) ? connection.abandon_saying("the server's memory for clients is used up")
                                        : connection.abandon();
}

}  // namespace kv::api
