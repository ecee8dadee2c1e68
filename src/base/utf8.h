// Characters as UTF-8, by the strict rules of Unicode's table of well-formed sequences: no overlong forms, no
// surrogates, nothing above U+10FFFF.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

namespace kv {

constexpr char32_t kReplacementCharacter = 0xfffd;

struct CodePoint {
  char32_t value = kReplacementCharacter;
  size_t length = 0;  // in bytes

  // U+FFFD itself takes three bytes.
  bool valid() const { return value != kReplacementCharacter || length > 1; }
};

// The character that `text` begins with. If it begins with no valid character, that is U+FFFD with a length of one
// byte, or of zero when `text` is empty. That is what Go's utf8.DecodeRune does, so a reader that continues after that
// byte finds the same characters as Go.
CodePoint decode_utf8(std::string_view text);

// The length in bytes of the character that `text` begins with; 0 when it begins with no valid one.
size_t utf8_length(std::string_view text);

bool is_utf8(std::string_view text);
// With U+FFFD for each invalid byte.
std::string valid_utf8(std::string_view text);

// `code` must be a Unicode scalar value: not a surrogate, at most U+10FFFF.
void append_utf8(char32_t code, std::string& out);

}  // namespace kv
