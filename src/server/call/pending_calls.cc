#include "server/call/pending_calls.h"

#include <algorithm>
#include <utility>

#include "base/metrics.h"
#include "base/system/memory_brake.h"
#include "server/call/call.h"
#include "server/call/errors.h"

namespace kv::server {
namespace {

// Proposals whose outcome their clients did not learn.
void count_failed(size_t proposals) {
  static Counter& failed =
      Metrics::global().counter("etcd_server_proposals_failed_total", "The total number of failed proposals seen.");
  failed.add(proposals);
}

}  // namespace

void PendingCalls::limit_bytes(size_t max_bytes) {
  const std::lock_guard lock(mutex_);
  max_bytes_ = std::min(max_bytes_, max_bytes);
}

Result<uint64_t> PendingCalls::add(size_t bytes, int64_t expires_ms, Completion& completion,
                                   std::shared_ptr<const CallContext> client) {
  const std::lock_guard lock(mutex_);
  if (closed_) return errors::stopped();
  if (calls_.size() >= max_calls_ || bytes_ + bytes > max_bytes_) return errors::too_many_requests();
  CallerShares::Place place;
  if (client && !client->by_member && calls_.size() >= max_calls_ - max_calls_ / 4) {
    constexpr size_t kShares = 16, kLeastShare = 64;
    place = shares_.take(Caller(*client), std::max(max_calls_ / kShares, kLeastShare));
    if (!place) return errors::too_many_requests();
  }
  const uint64_t number = ++last_number_;
  calls_.emplace(number, Call{std::move(completion), bytes, std::move(client), std::move(place)});
  expiries_.push_back({.expires_ms = expires_ms, .number = number});
  bytes_ += bytes;
  return number;
}

std::vector<Completion> PendingCalls::take(const std::vector<uint64_t>& numbers) {
  std::vector<Completion> taken(numbers.size());
  std::vector<std::shared_ptr<const CallContext>> clients;  // released without the lock
  clients.reserve(numbers.size());
  const std::lock_guard lock(mutex_);
  for (size_t i = 0; i < numbers.size(); ++i) {
    constexpr size_t kAhead = 8;
    if (i + kAhead < numbers.size()) calls_.prefetch(numbers[i + kAhead]);
    const auto found = calls_.find(numbers[i]);
    if (found == calls_.end()) continue;
    taken[i] = std::move(found->second.completion);
    if (found->second.client) {
      found->second.client->prefetch_for_answer();
      clients.push_back(std::move(found->second.client));
    }
    bytes_ -= found->second.bytes;
    calls_.erase(found);
  }
  // Most calls end long before they expire. Drop their expiries once they reach the front.
  while (!expiries_.empty() && !calls_.contains(expiries_.front().number)) expiries_.pop_front();
  return taken;
}

bool PendingCalls::waits(uint64_t number) const {
  const std::lock_guard lock(mutex_);
  return calls_.contains(number);
}

bool PendingCalls::wanted(uint64_t number) const {
  const std::lock_guard lock(mutex_);
  const auto found = calls_.find(number);
  return found != calls_.end() && !(found->second.client && found->second.client->cancelled());
}

uint64_t PendingCalls::caller(uint64_t number) const {
  const std::lock_guard lock(mutex_);
  const auto found = calls_.find(number);
  return found != calls_.end() && found->second.client ? Caller(*found->second.client).number() : 0;
}

size_t PendingCalls::answer_room_bytes(uint64_t number) const {
  // Thousands of writes of one connection are applied before the first answer shows that it is not read. So its least
  // share can't be granted to each of them for ever.
  constexpr size_t kOverdrawnBytes = 16 << 10;
  const std::lock_guard lock(mutex_);
  const auto found = calls_.find(number);
  if (found == calls_.end()) return 0;
  const CallContext* const client = found->second.client.get();
  if (client != nullptr && client->cancelled()) return 0;
  if (client == nullptr || client->memory == nullptr) return SIZE_MAX;
  const MemoryBudget& memory = *client->memory;
  const ClientRecord* const record = client->client.get();
  if (memory.used_for(record) > memory.max()) return kOverdrawnBytes;
  // The budget lends what hoarders hold, and what a long answer needs. The applier can't pause until that is back.
  const size_t in_process = memory.used() > memory.max() / 2 ? MemoryBrake::global().unclaimed_bytes() / 2 : SIZE_MAX;
  return memory.share(std::max(in_process, MemoryBudget::kLeastShare), record);
}

void PendingCalls::leader_lost() {
  const std::lock_guard lock(mutex_);
  lost_up_to_ = last_number_;
}

void PendingCalls::leader_found() {
  const std::lock_guard lock(mutex_);
  found_after_ = lost_up_to_;
}

void PendingCalls::leader_returned(int64_t expires_ms) {
  const std::lock_guard lock(mutex_);
  for (Expiry& expiry : expiries_) {
    if (expiry.number > lost_up_to_) break;
    expiry.expires_ms = std::min(expiry.expires_ms, expires_ms);
    expiry.stream_lost = true;
  }
}

Status PendingCalls::timed_out(const Expiry& expiry) const {
  if (expiry.number <= found_after_) return errors::timed_out_leader();
  return expiry.stream_lost ? errors::timed_out_connection() : errors::timed_out();
}

void PendingCalls::expire(int64_t now_ms) {
  for (auto& [completion, status] : take_expired(now_ms)) completion(std::move(status), nullptr);
}

PendingCalls::Ended PendingCalls::take_expired(int64_t now_ms) {
  Ended expired;
  {
    const std::lock_guard lock(mutex_);
    for (; !expiries_.empty() && expiries_.front().expires_ms <= now_ms; expiries_.pop_front()) {
      const auto found = calls_.find(expiries_.front().number);
      if (found == calls_.end()) continue;
      expired.emplace_back(std::move(found->second.completion), timed_out(expiries_.front()));
      bytes_ -= found->second.bytes;
      calls_.erase(found);
    }
  }
  count_failed(expired.size());
  return expired;
}

void PendingCalls::close(Status status) {
  absl::flat_hash_map<uint64_t, Call> left;
  {
    const std::lock_guard lock(mutex_);
    closed_ = true;
    left.swap(calls_);
    expiries_.clear();
    bytes_ = 0;
  }
  count_failed(left.size());
  for (auto& [number, call] : left) call.completion(status, nullptr);
}

size_t PendingCalls::size() const {
  const std::lock_guard lock(mutex_);
  return calls_.size();
}

bool PendingCalls::has_few_bytes_left() const {
  const std::lock_guard lock(mutex_);
  return bytes_ > max_bytes_ - max_bytes_ / 4;
}

size_t PendingCalls::bytes() const {
  const std::lock_guard lock(mutex_);
  return bytes_;
}

}  // namespace kv::server
