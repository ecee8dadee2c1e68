// Counts the blocks of long keys that a scan holds inside RocksDB (store::AnswerRoom::hold()).
#pragma once

#include <algorithm>
#include <cstddef>

#include "base/memory_budget.h"
#include "base/system/memory_brake.h"
#include "server/call/call.h"

namespace kv::server {

// One thread at a time. Releases everything when it is destroyed.
class HeldBlocks {
 public:
  explicit HeldBlocks(const CallContext& call)
      : budget_(call.memory), memory_(call.memory, call.client, DrawnMemory::Use::kPassing) {}

  // Counts at least `bytes` from now on. False if there is no room for them.
  //
  // A scan that is too large for half of the budget, or for what the process has left, counts as just over half. So it
  // runs alone, but it runs.
  [[nodiscard]] bool grow_to(size_t bytes) {
    if (bytes <= bytes_) return true;
    if (budget_ != nullptr) {
      const size_t alone = budget_->max() / 2 + 1;
      const bool fits_process = MemoryBrake::global().unclaimed_bytes() >= bytes - bytes_;
      if (!memory_.resize(std::max(memory_.held(), fits_process ? std::min(bytes, alone) : alone))) return false;
    }
    bytes_ = bytes;
    return true;
  }
  void release() { (void)memory_.resize(bytes_ = 0); }

  size_t bytes() const { return bytes_; }
  // How much of them the budget counts.
  size_t counted_bytes() const { return std::min(bytes_, memory_.held()); }

 private:
  const MemoryBudget* const budget_;
  DrawnMemory memory_;
  size_t bytes_ = 0;
};

}  // namespace kv::server
