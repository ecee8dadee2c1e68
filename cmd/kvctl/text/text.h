// Small text functions.
#pragma once

#include <algorithm>
#include <cctype>
#include <concepts>
#include <istream>
#include <optional>
#include <string>
#include <string_view>

namespace kv::kvctl {

// Without the spaces, tabs and line breaks around it.
inline std::string_view trimmed(std::string_view text) {
  constexpr std::string_view kSpaces = " \t\n\r";
  const size_t begin = text.find_first_not_of(kSpaces);
  return begin == text.npos ? std::string_view() : text.substr(begin, text.find_last_not_of(kSpaces) - begin + 1);
}

// The rest of the stream; nullopt if it can't be read. An istreambuf_iterator would throw then.
inline std::optional<std::string> read_all(std::istream& in) {
  std::string text;
  for (char piece[4096]; in.read(piece, sizeof piece).gcount() > 0;) text.append(piece, in.gcount());
  return in.bad() ? std::nullopt : std::optional(std::move(text));
}

// A word as a shell reads it back, in single quotes.
inline std::string for_shell(const std::string& word) {
  std::string out = "'";
  for (const char c : word) out += c == '\'' ? "'\\''" : std::string(1, c);
  return out + "'";
}

// "1 key", "2 keys".
inline std::string counted(std::integral auto count, std::string_view one, std::string_view many) {
  return std::to_string(count).append(" ").append(count == 1 ? one : many);
}

// A column's title: "raft_term" as "RAFT TERM".
inline std::string capitals(std::string text) {
  std::transform(text.begin(), text.end(), text.begin(),
                 [](unsigned char c) { return static_cast<char>(c == '_' ? ' ' : std::toupper(c)); });
  return text;
}

}  // namespace kv::kvctl
