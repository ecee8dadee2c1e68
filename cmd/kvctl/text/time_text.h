// Points in time as people write and read them, from milliseconds since 1970.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace kv::kvctl {

std::string local_time(int64_t ms);  // 2026-12-21 17:05:14, in the zone of $TZ
std::string utc_time(int64_t ms);    // 2026-12-21T17:05:14.123Z, for programs
inline std::string local_time(std::chrono::sys_time<std::chrono::milliseconds> time) {
  return local_time(time.time_since_epoch().count());
}
inline std::string utc_time(std::chrono::sys_time<std::chrono::milliseconds> time) {
  return utc_time(time.time_since_epoch().count());
}

// A time as local_time() or utc_time() writes it. It may end after the day or the minute. It is local unless Z or an
// offset such as +01:00 follows. nullopt for anything else, also for a day that its month does not have.
std::optional<int64_t> parse_time(std::string_view text);

// What --since takes: a duration before `now_ms` (90s, 2h30m, 3d), or what parse_time() takes.
std::optional<int64_t> parse_since(std::string_view text, int64_t now_ms);

}  // namespace kv::kvctl
