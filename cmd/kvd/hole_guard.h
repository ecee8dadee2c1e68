// Clients can keep far more memory resident than they are charged for. They fill the allocator's pages, and then free
// all but one small piece of each. No account sees these holes, and nothing tells whose they are.
//
// So when holes have taken the process close to its budget, what clients may hold is halved again and again. The
// hosts that hold most give way (api/net/relief.h), until the pages are free. If that does not help, the holes are not
// the clients', and they are left alone until these grow.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>

namespace kvd {

// One thread at a time.
class HoleGuard {
 public:
  // All in bytes.
  struct Look {
    size_t process;
    size_t holes;    // free space in pages that are in use
    size_t clients;  // as counted
  };

  explicit HoleGuard(size_t budget_bytes) : budget_(budget_bytes) {}

  // The most that clients may hold until the next call. nullopt: as much as usual.
  std::optional<size_t> limit(const Look& look, int64_t now_ms) {
    constexpr int64_t kStepMs = 500;
    constexpr size_t kLeastPart = 256;
    accepted_holes_ = std::min(accepted_holes_, look.holes);
    const bool is_bad =
        look.process > budget_ - budget_ / 8 && look.holes > std::max(budget_ / 2, accepted_holes_ + budget_ / 8);
    if (!is_bad) return limit_ = std::nullopt;
    if (now_ms < next_step_ms_) return limit_;
    next_step_ms_ = now_ms + kStepMs;
    limit_ = std::min(limit_.value_or(SIZE_MAX), look.clients) / 2;
    if (*limit_ >= budget_ / kLeastPart) return limit_;
    accepted_holes_ = look.holes;
    return limit_ = std::nullopt;
  }

 private:
  const size_t budget_;
  size_t accepted_holes_ = 0;
  std::optional<size_t> limit_;
  int64_t next_step_ms_ = 0;
};

}  // namespace kvd
