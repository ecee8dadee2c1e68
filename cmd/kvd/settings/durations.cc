#include "kvd/settings/durations.h"

#include <charconv>
#include <string_view>

namespace kvd {

kv::Result<int64_t> parse_duration_ms(const std::string& flag, const std::string& text) {
  const auto wrong = [&] {
    return kv::invalid_argument("--" + flag + ": \"" + text + "\" is not a duration: write 500ms, 5s, 2m or 1h");
  };
  if (text == "0") return 0;
  double total = 0;
  std::string_view rest = text;
  if (rest.empty()) return wrong();
  while (!rest.empty()) {
    double number = 0;
    const auto [end, error] = std::from_chars(rest.data(), rest.data() + rest.size(), number);
    if (error != std::errc() || number < 0) return wrong();
    rest.remove_prefix(static_cast<size_t>(end - rest.data()));
    const size_t unit_length = std::min(rest.find_first_of("0123456789."), rest.size());
    const std::string_view unit = rest.substr(0, unit_length);
    rest.remove_prefix(unit_length);
    if (unit == "ms")
      total += number;
    else if (unit == "s")
      total += number * 1e3;
    else if (unit == "m")
      total += number * 60e3;
    else if (unit == "h")
      total += number * 3600e3;
    else if (unit == "us" || unit == "µs")
      total += number / 1e3;
    else if (unit == "ns")
      total += number / 1e6;
    else
      return wrong();
  }
  if (total > 1e15) return wrong();
  // Less than a millisecond must not become 0, which turns many settings off.
  return total > 0 && total < 1 ? 1 : static_cast<int64_t>(total);
}

}  // namespace kvd
