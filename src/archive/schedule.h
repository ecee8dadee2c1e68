// When backups are made, and where they are kept.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "base/status.h"

namespace kv::archive {

struct Schedule {
  int64_t interval_ms = 0;      // 0: no backups
  size_t keep = 0;              // 0: all
  std::string to{};             // see Place::at()
  int64_t log_interval_ms = 0;  // how often the log is archived; 0: never

  // "every 1h", "every 30m keep 48". InvalidArgument says what is wrong. `parse_ms` reads a duration.
  static Result<Schedule> parse(std::string_view text,
                                const std::function<Result<int64_t>(const std::string&)>& parse_ms);
};

}  // namespace kv::archive
