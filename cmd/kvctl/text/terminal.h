// What an output stream can show: whether it is a terminal, how many columns it has, and which colours and characters.
//
// On a terminal kvctl prints for people: lists as tables that fit the width, keys and verdicts in colour. Everywhere
// else it prints what etcdctl prints, byte for byte.
#pragma once

#include <cstddef>
#include <functional>
#include <string>
#include <string_view>

namespace kv::kvctl {

struct Terminal {
  bool is_terminal = false;
  bool colour = false;  // escape sequences may be written; decided by --color, NO_COLOR and TERM
  bool utf8 = true;     // lines and bars may be drawn with box characters
  size_t columns = 80;  // of a terminal; at least 20
  size_t rows = 0;      // of a terminal; 0: not known
};

using VariableReader = std::function<const char*(const char*)>;

// The terminal behind `fd`, if it is one. Its width is $COLUMNS, else what the terminal reports; its characters follow
// from $LC_ALL, $LC_CTYPE and $LANG. The colour is left to decide_colour().
Terminal terminal_of(int fd, const VariableReader& variable);

// `when` is auto, always or never: auto is colour on a terminal, unless NO_COLOR is set (https://no-color.org) or TERM
// is "dumb". False for any other word.
bool decide_colour(std::string_view when, const VariableReader& variable, Terminal& terminal);

enum class Style : unsigned char { kNone, kKey, kHeading, kGood, kBad, kChanged, kFaint };

// Text in a style, with the escape sequences around it when colour is on.
class Paint {
 public:
  Paint() = default;
  explicit Paint(const Terminal& terminal) : on_(terminal.colour) {}

  std::string operator()(Style style, std::string_view text) const;

 private:
  bool on_ = false;
};

// `text` as one line that a terminal can show: control characters, and bytes that are not valid UTF-8, become \n, \t,
// \\ or \x1b.
std::string printable(std::string_view text);
// The columns that a text without control characters takes: two for a wide character, none for a combining one.
size_t width_of(std::string_view text);
// The longest beginning, and the longest end, of such a text that fit in `columns`.
std::string_view head_within(std::string_view text, size_t columns);
std::string_view tail_within(std::string_view text, size_t columns);
// The first `columns` of a text; one that is cut ends in "...".
std::string cut_to(std::string text, size_t columns);

}  // namespace kv::kvctl
