// Others choose keys, values and names. An escape sequence in them must not reach a terminal: it could write to the
// clipboard, or hide other output. This filter stands between a stream and its terminal, so no command can forget it.
#pragma once

#include <mutex>
#include <ostream>
#include <streambuf>
#include <string>

namespace kv::kvctl {

// Text, tabs, line ends and the colours of Paint pass. Other control characters, and bytes that are not UTF-8, are
// shown as \x1b. Control characters beyond ASCII are shown as \u009b, which keeps JSON valid.
class TerminalFilter final : public std::streambuf {
 public:
  enum class Lines : unsigned char { kFinal, kRedrawn };  // kRedrawn: the current line may be overwritten, for progress

  // Filters `stream` until this object is destroyed.
  TerminalFilter(std::ostream& stream, Lines lines);
  ~TerminalFilter() override;
  TerminalFilter(const TerminalFilter&) = delete;
  TerminalFilter& operator=(const TerminalFilter&) = delete;

  // The buffer behind the stream's filter, if it has one: for a command that moves the cursor.
  static std::streambuf* bypass(std::ostream& stream);

 private:
  std::streamsize xsputn(const char* text, std::streamsize size) override;
  int_type overflow(int_type c) override;
  int sync() override;
  bool pass(size_t bytes);

  std::ostream& stream_;
  std::streambuf* const terminal_;
  const Lines lines_;
  std::mutex mutex_;
  std::string pending_;  // waits for the end of its line or a flush, so that no character is split
};

}  // namespace kv::kvctl
