#include "kvctl/text/terminal_filter.h"

#include <cstdio>
#include <string_view>

#include "base/utf8.h"

namespace kv::kvctl {
namespace {

// Returns the length of the colour code at the start of `text`, or 0. Only the codes that Paint writes count.
size_t colour_length(std::string_view text) {
  for (const std::string_view colour :
       {"\x1b[0m", "\x1b[1m", "\x1b[2m", "\x1b[31m", "\x1b[32m", "\x1b[33m", "\x1b[36m"})
    if (text.starts_with(colour)) return colour.size();
  return 0;
}

// Returns the length of the harmless character or escape sequence at the start of `text`, or 0.
size_t harmless_length(std::string_view text, TerminalFilter::Lines lines) {
  const bool redrawn = lines == TerminalFilter::Lines::kRedrawn;
  const CodePoint first = decode_utf8(text);
  switch (first.value) {
    case '\n':
    case '\t':
    case 0x7f: return 1;  // terminals ignore DEL, and etcdctl's JSON does not escape it
    case '\r': return redrawn || text.starts_with("\r\n") ? 1 : 0;
    case 0x1b: return redrawn && text.starts_with("\x1b[K") ? 3 : colour_length(text);
    default: break;
  }
  const bool control = first.value < 0x20 || (first.value >= 0x80 && first.value < 0xa0);
  return control || !first.valid() ? 0 : first.length;
}

}  // namespace

TerminalFilter::TerminalFilter(std::ostream& stream, Lines lines)
    : stream_(stream), terminal_(stream.rdbuf()), lines_(lines) {
  stream_.rdbuf(this);
}

TerminalFilter::~TerminalFilter() {
  stream_.flush();
  stream_.rdbuf(terminal_);
}

std::streambuf* TerminalFilter::bypass(std::ostream& stream) {
  stream.flush();
  const auto* const filter = dynamic_cast<TerminalFilter*>(stream.rdbuf());
  return filter != nullptr ? filter->terminal_ : stream.rdbuf();
}

std::streamsize TerminalFilter::xsputn(const char* text, std::streamsize size) {
  const std::string_view added(text, static_cast<size_t>(size));
  const std::lock_guard lock(mutex_);
  const size_t before = pending_.size(), line_end = added.rfind('\n');
  pending_ += added;
  return line_end == added.npos || pass(before + line_end + 1) ? size : 0;
}

TerminalFilter::int_type TerminalFilter::overflow(int_type c) {
  if (c == traits_type::eof()) return traits_type::not_eof(c);
  const char one = traits_type::to_char_type(c);
  return xsputn(&one, 1) == 1 ? c : traits_type::eof();
}

int TerminalFilter::sync() {
  const std::lock_guard lock(mutex_);
  return pass(pending_.size()) ? terminal_->pubsync() : -1;
}

bool TerminalFilter::pass(size_t bytes) {
  std::string shown;
  for (std::string_view text(pending_.data(), bytes); !text.empty();) {
    size_t length = harmless_length(text, lines_);
    if (length > 0) {
      shown += text.substr(0, length);
    } else {
      length = decode_utf8(text).length;
      char escaped[8];
      // U+0080 to U+009F have their number in the second byte.
      std::snprintf(escaped, sizeof escaped, length == 1 ? "\\x%02x" : "\\u%04x",
                    static_cast<unsigned char>(text[length - 1]));
      shown += escaped;
    }
    text.remove_prefix(length);
  }
  pending_.erase(0, bytes);
  return terminal_->sputn(shown.data(), std::ssize(shown)) == std::ssize(shown);
}

}  // namespace kv::kvctl
