#include "archive/schedule.h"

#include <algorithm>
#include <charconv>

namespace kv::archive {
namespace {

constexpr int64_t kMinIntervalMs = 1000;

// The next word of `text`, which is cut off.
std::string next_word(std::string_view* text) {
  text->remove_prefix(std::min(text->find_first_not_of(' '), text->size()));
  const std::string_view word = text->substr(0, text->find(' '));
  text->remove_prefix(word.size());
  return std::string(word);
}

// "2d" becomes "48h", because durations have no days. Other texts stay as they are.
std::string days_as_hours(const std::string& text) {
  uint16_t days = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), days);
  return error == std::errc() && std::string_view(end) == "d" ? std::to_string(24 * days) + "h" : text;
}

}  // namespace

Result<Schedule> Schedule::parse(std::string_view text,
                                 const std::function<Result<int64_t>(const std::string&)>& parse_ms) {
  const Status wrong =
      invalid_argument("\"" + std::string(text) + "\" is not a schedule: write every 1h, or every 1h keep 48");
  Schedule schedule;
  if (next_word(&text) != "every") return wrong;
  const auto interval = parse_ms(days_as_hours(next_word(&text)));
  if (!interval.ok()) return wrong;
  if (*interval < kMinIntervalMs) return invalid_argument("backups can't be made more often than every second");
  schedule.interval_ms = *interval;
  const std::string keep = next_word(&text);
  if (keep.empty()) return schedule;
  const std::string number = next_word(&text);
  const auto [end, error] = std::from_chars(number.data(), number.data() + number.size(), schedule.keep);
  const bool valid = keep == "keep" && error == std::errc() && end == number.data() + number.size() &&
                     schedule.keep > 0 && next_word(&text).empty();
  return valid ? Result<Schedule>(schedule) : wrong;
}

}  // namespace kv::archive
