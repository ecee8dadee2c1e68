// What is deleted with a lease, for the code that checks what a user may do with it.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"

namespace kv::store {

class LeaseHoldings {
 public:
  virtual ~LeaseHoldings() = default;

  // The first key on the lease at or after `from`; none when there is none, or no such lease. The time hardly depends
  // on how many keys the lease has.
  virtual Result<std::optional<std::string>> next_key_on(int64_t lease, std::string_view from) const = 0;
  // The path of the directory of /v2/keys that the lease is for; it is removed with everything below.
  virtual Result<std::optional<std::string>> directory_on(int64_t lease) const = 0;
  // The same holdings as they are now, for several questions. Null: these don't change between two questions.
  virtual std::unique_ptr<const LeaseHoldings> snapshot_of_holdings() const { return nullptr; }
};

}  // namespace kv::store
