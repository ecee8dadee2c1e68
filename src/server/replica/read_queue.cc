#include "server/replica/read_queue.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/metrics.h"
#include "base/system/waker.h"
#include "server/call/errors.h"

namespace kv::server {
namespace {

struct ReadMetrics {
  Counter& failed = Metrics::global().counter("etcd_server_read_indexes_failed_total",
                                              "The total number of failed read indexes seen.");
  Counter& slow = Metrics::global().counter(
      "etcd_server_slow_read_indexes_total",
      "The total number of pending read indexes not in sync with leader's or timed out read index requests.");
};
const ReadMetrics& metrics() {
  static const ReadMetrics made;
  return made;
}

// The others keep their order.
void move_if(std::vector<ReadQueue::Read>& from, std::vector<ReadQueue::Read>& into, const auto& is_wanted) {
  std::erase_if(from, [&](ReadQueue::Read& read) {
    if (!is_wanted(read)) return false;
    into.push_back(std::move(read));
    return true;
  });
}

}  // namespace

uint64_t ReadQueue::add(std::vector<Read>&& reads, int64_t expires_ms) {
  size_.fetch_add(reads.size(), std::memory_order_relaxed);
  asked_[++last_id_].push_back({std::move(reads), expires_ms});
  return last_id_;
}

void ReadQueue::answered(uint64_t id, raft::Index index) {
  auto node = asked_.extract(id);
  if (node.empty()) return;
  if (!index) metrics().failed.add();
  for (Group& group : node.mapped()) {
    if (index) {
      confirmed_.emplace(index, std::move(group));
    } else {
      refused_.push_back(std::move(group));
    }
  }
}

std::optional<uint64_t> ReadQueue::ask_again() {
  if (refused_.empty()) return std::nullopt;
  asked_.emplace(++last_id_, std::exchange(refused_, {}));
  return last_id_;
}

void ReadQueue::serve(raft::Index applied) {
  const Waker::Burst burst;
  while (!confirmed_.empty() && confirmed_.begin()->first <= applied) {
    auto node = confirmed_.extract(confirmed_.begin());
    keeps_up_ = true;
    finish(std::move(node.mapped()), Status());
  }
}

void ReadQueue::serve_probes(raft::Index applied, raft::Index commit, int64_t now_ms, int64_t max_lag_ms) {
  if (applied >= awaited_) {
    awaited_ = commit;
    awaited_since_ms_ = now_ms;
  }
  if (now_ms - awaited_since_ms_ >= max_lag_ms) fell_behind();
  if (!keeps_up_) return;
  Group probes;
  for (auto it = confirmed_.begin(); it != confirmed_.end() && it->first <= commit;) {
    move_if(it->second.reads, probes.reads, [](const Read& read) { return read.is_probe; });
    it = it->second.reads.empty() ? confirmed_.erase(it) : std::next(it);
  }
  finish(std::move(probes), Status());
}

void ReadQueue::end_unconfirmed_probes(const Status& status) {
  Group probes;
  const auto take = [&](Group& group) {
    move_if(group.reads, probes.reads, [](const Read& read) { return read.is_probe; });
  };
  // expire() drops the groups that are left empty.
  for (auto& [id, groups] : asked_) std::ranges::for_each(groups, take);
  std::ranges::for_each(refused_, take);
  finish(std::move(probes), status);
}

void ReadQueue::expire(int64_t now_ms) {
  // Collected first: a completion may change the queue, but not under the iterator.
  std::vector<std::pair<Group, Status>> expired;
  Group cancelled;
  const auto take = [&](Group& group, const Status& status) {
    if (group.expires_ms > now_ms) {
      move_if(group.reads, cancelled.reads, [](const Read& read) { return read.call && read.call->cancelled(); });
      return group.reads.empty();
    }
    expired.emplace_back(std::move(group), status);
    return true;
  };
  const auto take_asked = [&](Group& group) { return take(group, errors::timed_out()); };
  for (auto it = asked_.begin(); it != asked_.end();) {
    std::erase_if(it->second, take_asked);
    it = it->second.empty() ? asked_.erase(it) : std::next(it);
  }
  for (auto it = confirmed_.begin(); it != confirmed_.end();)
    it = take(it->second, errors::timed_out_applying()) ? confirmed_.erase(it) : std::next(it);
  std::erase_if(refused_, take_asked);
  metrics().slow.add(expired.size());
  for (auto& [group, status] : expired) finish(std::move(group), status);
  finish(std::move(cancelled), errors::canceled());
}

void ReadQueue::end(const Status& status) {
  for (auto& [id, groups] : std::exchange(asked_, {}))
    for (Group& group : groups) finish(std::move(group), status);
  for (auto& [index, group] : std::exchange(confirmed_, {})) finish(std::move(group), status);
  for (Group& group : std::exchange(refused_, {})) finish(std::move(group), status);
}

void ReadQueue::finish(Group&& group, const Status& status) {
  if (group.reads.empty()) return;
  size_.fetch_sub(group.reads.size(), std::memory_order_relaxed);
  complete_(std::move(group.reads), status);
}

}  // namespace kv::server
