#include "server/auth/signed_tokens.h"

#include <openssl/sha.h>

#include <algorithm>
#include <ctime>

#include "base/log.h"
#include "base/stopwatch.h"
#include "base/system/network.h"

namespace kv::server {
namespace {

// Not the wall clock: a client must not pay for a busy machine.
int64_t thread_time_us() { return thread_cpu_time() / std::chrono::microseconds(1); }

}  // namespace

SignedTokens::Digest SignedTokens::digest_of(std::string_view token) {
  Digest digest;
  SHA256(reinterpret_cast<const unsigned char*>(token.data()), token.size(), digest.data());
  return digest;
}

std::unique_ptr<const SignedClaims> SignedTokens::find(std::string_view token, std::string_view peer) {
  const Digest digest = digest_of(token);
  std::unique_lock lock(mutex_);
  if (const SignedClaims* known = good_.find(digest)) return std::make_unique<SignedClaims>(*known);
  const std::string network = network_of(peer);
  const bool may_verify = has_time(network);
  lock.unlock();
  if (!may_verify) {
    if (const auto suppressed = refusals_log_.next())
      log_warning("token refused without a check: its network has sent too many false ones",
                  {{"client", peer}, {"suppressed", *suppressed}});
    return nullptr;
  }
  const int64_t began_us = thread_time_us();
  auto claims = verify_(token);
  const int64_t took_us = thread_time_us() - began_us;
  lock.lock();
  if (claims) good_.put(digest, *claims);
  // A former user may have more expired tokens than are remembered.
  if (!claims || !claims->hold_at(clock_.wall_ms() / 1000)) charge(network, took_us);
  return claims;
}

void SignedTokens::issued(std::string_view token) {
  const auto claims = verify_(token);
  if (!claims) return;
  const Digest digest = digest_of(token);
  const std::lock_guard lock(mutex_);
  good_.put(digest, *claims);
}

bool SignedTokens::has_time(const std::string& network) {
  const int64_t now_us = clock_.monotonic_ms() * 1000;
  const int64_t* const paid_until_us = paid_until_us_.find(network);
  if (paid_until_us == nullptr || *paid_until_us < now_us - kRecentMs * 1000) return true;
  return *paid_until_us <= now_us + kBurstMs * 1000 * kNetworkDivisor &&
         all_paid_until_us_ <= now_us + kBurstMs * 1000 * kTotalDivisor;
}

void SignedTokens::charge(const std::string& network, int64_t took_us) {
  const int64_t now_us = clock_.monotonic_ms() * 1000;
  const int64_t* const before_us = paid_until_us_.find(network);
  paid_until_us_.put(network, std::max(before_us != nullptr ? *before_us : now_us, now_us) + took_us * kNetworkDivisor);
  // New networks are never refused, so the debt of all needs a limit of its own.
  all_paid_until_us_ =
      std::min(std::max(all_paid_until_us_, now_us) + took_us * kTotalDivisor, now_us + kRecentMs * 1000);
}

}  // namespace kv::server
