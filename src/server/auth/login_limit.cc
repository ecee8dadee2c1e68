#include "server/auth/login_limit.h"

#include <openssl/sha.h>

#include <algorithm>
#include <cstring>
#include <utility>

#include "base/system/network.h"
#include "server/call/errors.h"

namespace kv::server {

namespace {

std::string sha256(std::string_view bytes) {
  std::string hash(SHA256_DIGEST_LENGTH, '\0');
  SHA256(reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size(),
         reinterpret_cast<unsigned char*>(hash.data()));
  return hash;
}

}  // namespace

// A user's name can't be mistaken for part of an address: the address comes first, and has no blank.
std::string name_in_network(std::string_view user, std::string_view peer) {
  return sha256(network_of(peer).append(" ").append(user));
}

std::string name_at_address(std::string_view user, std::string_view peer) {
  return sha256(std::string(peer.substr(0, peer.rfind(':'))).append(" ").append(user));
}

LoginLimit::Pair* LoginLimit::find(const std::string& name) {
  const auto found = by_name_.find(name);
  return found == by_name_.end() ? nullptr : &*found->second;
}

bool LoginLimit::has_failed(const std::string& name, uint64_t mark) {
  const Pair* const pair = find(name);
  return pair != nullptr && std::ranges::count(pair->mistakes, mark) > 0;
}

bool LoginLimit::has_failed(std::string_view user, std::string_view peer, uint64_t mark) {
  const std::string address = name_at_address(user, peer), network = name_in_network(user, peer);
  const std::lock_guard lock(mutex_);
  return has_failed(address, mark) || has_failed(network, mark);
}

uint64_t LoginLimit::mark_of(std::string_view password, std::string_view hash) const {
  uint64_t mark = 0;
  std::memcpy(&mark, secret_.of({hash, password}).data(), sizeof mark);
  return mark;
}

Status LoginLimit::may_try(std::string_view user, std::string_view peer, int64_t now_ms, bool is_known) {
  // Names may be long, so they are hashed without the lock.
  const std::string address = name_at_address(user, peer), network = name_in_network(user, peer);
  const std::lock_guard lock(mutex_);
  while (!pairs_.empty() && pairs_.front().last_ms + kForgetMs <= now_ms) drop_first();
  const auto waits = [&](const std::string& name) {
    const Pair* const pair = find(name);
    return pair != nullptr && pair->not_before_ms > now_ms;
  };
  const bool must_wait = waits(address) || (!is_known && waits(network));
  return must_wait ? errors::too_many_requests() : Status();
}

void LoginLimit::failed(std::string_view user, std::string_view peer, uint64_t mark, int64_t now_ms) {
  const std::string address = name_at_address(user, peer), network = name_in_network(user, peer);
  const std::lock_guard lock(mutex_);
  // An old mistake makes no new pair, or a network could push all others out for free.
  if (address == network || has_failed(network, mark)) return (void)count_failure(network, mark, now_ms);
  Pair& pair = count_failure(address, mark, now_ms);
  if (now_ms < pair.counts_for_network_until_ms) return;
  // The network forgets one address before it counts again. So a network can keep only some thirty guessing.
  pair.counts_for_network_until_ms = now_ms + 2 * kForgetMs;
  count_failure(network, mark, now_ms);
}

LoginLimit::Pair& LoginLimit::count_failure(std::string name, uint64_t mark, int64_t now_ms) {
  const auto found = by_name_.find(name);
  if (found == by_name_.end()) {
    if (pairs_.size() >= kMaxPairs) drop_first();
    pairs_.push_back({std::move(name)});
    by_name_.emplace(pairs_.back().name, std::prev(pairs_.end()));
  } else {
    pairs_.splice(pairs_.end(), pairs_, found->second);
  }
  Pair& pair = pairs_.back();
  pair.last_ms = now_ms;
  if (std::ranges::count(pair.mistakes, mark) > 0) return pair;
  if (pair.mistakes.size() == kKnownMistakes) pair.mistakes.erase(pair.mistakes.begin());
  pair.mistakes.push_back(mark);
  if (++pair.failures <= kFreeFailures) return pair;
  const int doublings = std::min(pair.failures - kFreeFailures - 1, 16);
  pair.not_before_ms = now_ms + std::min(kFirstWaitMs << doublings, kLongestWaitMs);
  return pair;
}

// The network forgets only what this address has added: the guesser may be a neighbour.
void LoginLimit::succeeded(std::string_view user, std::string_view peer) {
  const std::string address = name_at_address(user, peer), in_network = name_in_network(user, peer);
  const std::lock_guard lock(mutex_);
  const auto found = by_name_.find(address);
  if (found == by_name_.end()) return;
  const auto pair = found->second;
  const bool has_counted = pair->counts_for_network_until_ms != INT64_MIN;
  if (Pair* const network = has_counted ? find(in_network) : nullptr)
    network->failures = std::max(network->failures - 1, 0);
  by_name_.erase(found);
  pairs_.erase(pair);
}

void LoginLimit::drop_first() {
  by_name_.erase(pairs_.front().name);
  pairs_.pop_front();
}

}  // namespace kv::server
