// Keeps users and roles within their part of the memory budget: every member holds all of them in memory.
//
// A change is judged before it is proposed, by the member that gets it. So members may have different budgets.
#pragma once

#include <atomic>
#include <cstddef>
#include <memory>

#include "base/status.h"
#include "store/auth/auth_size.h"
#include "store/auth/auth_state.h"

namespace kv::server {

// Any thread.
class AuthRoom {
 public:
  // Keep it until the change is applied, or refused. It may outlive the AuthRoom.
  using Claim = std::shared_ptr<void>;

  explicit AuthRoom(size_t max_bytes) : max_bytes_(max_bytes) {}

  // ResourceExhausted if `state` can't grow by that much, beside the changes under way. A change of what is present
  // is never refused. But it keeps its room, because that may be deleted before the change is applied.
  Result<Claim> claim(const store::AuthState& state, store::AuthGrowth growth);

 private:
  const size_t max_bytes_;
  const std::shared_ptr<std::atomic<size_t>> claimed_ = std::make_shared<std::atomic<size_t>>(0);
};

}  // namespace kv::server
