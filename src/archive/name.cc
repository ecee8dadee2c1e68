#include "archive/name.h"

#include <charconv>
#include <cstdio>
#include <ctime>

namespace kv::archive {

std::string Name::text() const {
  const std::time_t seconds = time_ms / 1000;
  std::tm parts{};
  ::gmtime_r(&seconds, &parts);
  char time[32];
  std::strftime(time, sizeof time, "%Y%m%dT%H%M%SZ", &parts);
  char text[100];
  std::snprintf(text, sizeof text, "kvd-%016llx-%s-r%lld", static_cast<unsigned long long>(cluster_id), time,
                static_cast<long long>(revision));
  if (timeline == 0) return std::string(text) + ".backup";
  return std::string(text) + "-t" + hex8(timeline) + "-i" + (is_log() ? std::to_string(first_index) + "-" : "") +
         std::to_string(index) + "-" + hex8(fingerprint) + (is_log() ? ".log" : ".backup");
}

std::string hex8(uint32_t number) {
  char text[9];
  std::snprintf(text, sizeof text, "%08x", number);
  return text;
}

std::optional<Name> Name::parse(std::string_view text) {
  constexpr size_t kClusterAt = 4, kTimeAt = 21, kRevisionAt = 39;
  const std::string whole(text);
  if (whole.size() < kRevisionAt) return std::nullopt;
  Name name;
  std::from_chars(whole.data() + kClusterAt, whole.data() + kTimeAt - 1, name.cluster_id, 16);
  std::tm parts{};
  ::strptime(whole.c_str() + kTimeAt, "%Y%m%dT%H%M%SZ", &parts);
  name.time_ms = static_cast<int64_t>(::timegm(&parts)) * 1000;
  std::string_view rest = text.substr(kRevisionAt);
  const auto take = [&rest](std::string_view label, auto& number, int base) {
    if (!rest.starts_with(label)) return;
    const char* const end = std::from_chars(rest.data() + label.size(), rest.data() + rest.size(), number, base).ptr;
    rest.remove_prefix(static_cast<size_t>(end - rest.data()));
  };
  take("", name.revision, 10);
  take("-t", name.timeline, 16);
  if (text.ends_with(".log")) take("-i", name.first_index, 10);
  take(name.is_log() ? "-" : "-i", name.index, 10);
  take("-", name.fingerprint, 16);
  if (name.first_index > name.index || name.index > INT64_MAX) return std::nullopt;
  // Whatever was read wrongly does not make the same text again.
  if (name.text() != whole) return std::nullopt;
  return name;
}

}  // namespace kv::archive
