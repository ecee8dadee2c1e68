// A Range in pieces, all of them of one revision.
#pragma once

#include <functional>
#include <memory>

#include "store/generation.h"
#include "store/store.h"

namespace kv::store {

// Returns the state that the store serves now.
using CurrentState = std::function<std::shared_ptr<const Generation>()>;

// `request` has passed check_stream().
Result<std::unique_ptr<RangeCursor>> make_range_cursor(CurrentState state, const etcdserverpb::RangeRequest& request);

}  // namespace kv::store
