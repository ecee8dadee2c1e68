#include "server/replica/paced_proposals.h"

#include <algorithm>

namespace kv::server {

PacedProposals::PacedProposals(const Options& options, const PendingCalls& calls)
    : options_(options), lanes_{Lane(calls), Lane(calls)} {}

size_t PacedProposals::room(const Lane& lane) const {
  const auto left = [](size_t limit, size_t used) { return limit - std::min(limit, used); };
  const size_t own = lane.queue.bytes_under_way();
  const size_t all = lanes_[kShort].queue.bytes_under_way() + lanes_[kLong].queue.bytes_under_way();
  const size_t in_window = left(options_.min_window_bytes + lane.applied_bytes, own);
  if (own == 0) return std::max<size_t>(in_window, 1);
  return std::min(in_window, left(options_.max_window_bytes, all));
}

bool PacedProposals::may_go() const {
  return std::any_of(lanes_.begin(), lanes_.end(),
                     [this](const Lane& lane) { return lane.queue.waits() && room(lane) > 0; });
}

void PacedProposals::add(std::string&& command, uint64_t call, int64_t now_ms, int64_t expires_ms, Order order) {
  if (order == Order::kLast) {
    last_.push_back({std::move(command), call, expires_ms});
    return release_last();
  }
  Lane& lane = lanes_[command.size() <= options_.max_short_bytes ? kShort : kLong];
  lane.held_back |= room(lane) == 0;
  lane.queue.add(std::move(command), call, expires_ms, /*overdue_ms=*/now_ms + (expires_ms - now_ms) / 2);
}

void PacedProposals::release_last() {
  for (; !last_.empty(); last_.pop_front()) {
    Last& last = last_.front();
    if (lanes_[kShort].queue.waits_before(last.call) || lanes_[kLong].queue.waits_before(last.call)) return;
    lanes_[kShort].queue.add(std::move(last.command), last.call, last.expires_ms);
  }
}

PacedProposals::Joined PacedProposals::join(std::string& batch, size_t max_bytes, int64_t now_ms) {
  return {join(lanes_[kShort], batch, max_bytes, now_ms), join(lanes_[kLong], batch, max_bytes, now_ms)};
}

size_t PacedProposals::join(Lane& lane, std::string& batch, size_t max_bytes, int64_t now_ms) {
  const size_t bytes = std::min(room(lane), max_bytes);
  if (bytes == 0) return 0;
  // Short commands overtake long ones, also within one entry. A long one that was given up must not follow its
  // client's next write.
  if (lane.held_back || &lane == &lanes_[kLong]) lane.queue.drop_given_up(now_ms, bytes);
  return lane.queue.join(batch, std::min(max_bytes, batch.size() + bytes));
}

void PacedProposals::proposed(Joined joined, raft::Term term, ProposalQueue::Kept kept) {
  lanes_[kShort].queue.proposed(joined.short_commands, term, kept);
  lanes_[kLong].queue.proposed(joined.long_commands, term, kept);
  for (Lane& lane : lanes_) lane.held_back = lane.queue.waits();
  release_last();
}

bool PacedProposals::term_applied(raft::Term term) {
  bool again = false;
  for (Lane& lane : lanes_) again |= lane.queue.term_applied(term);
  return again;
}

std::vector<uint64_t> PacedProposals::state_replaced(raft::Term term) {
  std::vector<uint64_t> calls;
  for (Lane& lane : lanes_)
    for (const uint64_t call : lane.queue.state_replaced(term)) calls.push_back(call);
  return calls;
}

void PacedProposals::forget_answered(int64_t now_ms) {
  for (Lane& lane : lanes_) {
    forget_old_span(lane, now_ms);
    const size_t before = lane.queue.bytes_under_way();
    lane.queue.forget_answered();
    const size_t bytes = before - lane.queue.bytes_under_way();
    if (bytes == 0) continue;
    if (lane.applied.empty() || lane.applied.back().first != now_ms) lane.applied.emplace_back(now_ms, 0);
    lane.applied.back().second += bytes;
    lane.applied_bytes += bytes;
  }
}

void PacedProposals::expire(int64_t now_ms) {
  for (Lane& lane : lanes_) {
    forget_old_span(lane, now_ms);
    // Before the commands that have timed out make room. A thread that writes the log itself ticks only between its
    // writes, when there is room again.
    if (room(lane) == 0 || lane.held_back) lane.queue.reorder(now_ms);
    lane.queue.expire(now_ms);
  }
  release_last();
}

std::vector<uint64_t> PacedProposals::take_abandoned() {
  std::vector<uint64_t> calls;
  for (Lane& lane : lanes_)
    for (const uint64_t call : lane.queue.take_abandoned()) calls.push_back(call);
  return calls;
}

void PacedProposals::forget_old_span(Lane& lane, int64_t now_ms) const {
  for (; !lane.applied.empty() && lane.applied.front().first <= now_ms - options_.span_ms; lane.applied.pop_front())
    lane.applied_bytes -= lane.applied.front().second;
}

}  // namespace kv::server
