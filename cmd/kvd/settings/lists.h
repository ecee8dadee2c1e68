// Lists in the values of flags.
#pragma once

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

namespace kvd {

// "a,b" -> {"a", "b"}, without surrounding blanks and empty items.
inline std::vector<std::string> comma_list(const std::string& text) {
  std::vector<std::string> out;
  size_t at = 0;
  while (at <= text.size()) {
    const size_t end = std::min(text.find(',', at), text.size());
    std::string item = text.substr(at, end - at);
    item.erase(0, item.find_first_not_of(" \t"));
    item.erase(item.find_last_not_of(" \t") + 1);
    if (!item.empty()) out.push_back(std::move(item));
    at = end + 1;
  }
  return out;
}

// A list that is given, but has no item. An empty text stands for one that is not given.
inline constexpr const char* kListOfNothing = ",";
inline bool lists_nothing(const std::string& text) { return !text.empty() && comma_list(text).empty(); }

// For a list that restricts, and that allows all while it has no item. One that lists nothing gets an empty item.
// "\," is a comma within an item.
inline std::vector<std::string> allow_list(std::string text) {
  if (lists_nothing(text)) return {""};
  for (size_t at = 0; (at = text.find("\\,", at)) != text.npos;) text.replace(at, 2, 1, '\0');
  std::vector<std::string> items = comma_list(text);
  for (std::string& item : items) std::ranges::replace(item, '\0', ',');
  return items;
}

}  // namespace kvd
