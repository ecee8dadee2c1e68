#include "kvctl/text/time_text.h"

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <ctime>

#include "kvctl/text/go_format.h"

namespace kv::kvctl {
namespace {

std::string time_as(const char* format, const std::tm& parts) {
  char text[32];
  return {text, std::strftime(text, sizeof text, format, &parts)};
}

}  // namespace

std::string local_time(int64_t ms) {
  const std::time_t seconds = ms / 1000;
  std::tm parts{};
  ::localtime_r(&seconds, &parts);
  return time_as("%Y-%m-%d %H:%M:%S", parts);
}

std::string utc_time(int64_t ms) {
  const std::time_t seconds = ms / 1000;
  std::tm parts{};
  ::gmtime_r(&seconds, &parts);
  char fraction[8];
  std::snprintf(fraction, sizeof fraction, ".%03dZ", static_cast<int>(ms % 1000));
  return time_as("%Y-%m-%dT%H:%M:%S", parts) + fraction;
}

std::optional<int64_t> parse_since(std::string_view text, int64_t now_ms) {
  constexpr int64_t kDayMs = 86'400'000;
  if (text.ends_with('d')) {
    const auto days = go_parse_int(text.substr(0, text.size() - 1), 10);
    if (!days.ok() || days.value < 0 || days.value > now_ms / kDayMs) return std::nullopt;
    return now_ms - days.value * kDayMs;
  }
  if (const auto duration = go_parse_duration(text); duration.ok()) {
    const int64_t ms = std::chrono::duration_cast<std::chrono::milliseconds>(duration.value).count();
    if (ms < 0 || ms > now_ms) return std::nullopt;
    return now_ms - ms;
  }
  return parse_time(text);
}

std::optional<int64_t> parse_time(std::string_view text) {
  std::string time(text);
  std::replace(time.begin(), time.end(), 'T', ' ');
  for (const std::string_view format : {"%Y-%m-%d %H:%M:%S", "%Y-%m-%d %H:%M", "%Y-%m-%d"}) {
    std::tm parts{}, zone{};
    const char* end = ::strptime(time.c_str(), format.data(), &parts);
    if (end == nullptr) continue;
    int64_t ms = 0;
    if (format.ends_with('S') && *end == '.')
      for (int worth = 100; *++end >= '0' && *end <= '9'; worth /= 10) ms += (*end - '0') * worth;
    const bool local = *end == '\0';
    if (!local) end = ::strptime(end, "%z", &zone);
    if (end == nullptr || *end != '\0') continue;
    parts.tm_isdst = -1;
    const int day = parts.tm_mday;
    const std::time_t seconds = local ? std::mktime(&parts) : ::timegm(&parts) - zone.tm_gmtoff;
    if (seconds < 0 || parts.tm_mday != day) return std::nullopt;
    return static_cast<int64_t>(seconds) * 1000 + ms;
  }
  return std::nullopt;
}

}  // namespace kv::kvctl
