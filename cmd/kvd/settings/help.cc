#include "kvd/settings/help.h"

#include <sys/ioctl.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <memory>
#include <sstream>

namespace kvd {
namespace {

constexpr size_t kColumn = 34;  // where the meanings begin

// The terminal's width; into a file or pipe, 100.
size_t help_width() {
  winsize size{};
  if (::ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_col == 0) return 100;
  return std::clamp<size_t>(size.ws_col, 72, 120);
}

std::string wrapped(const std::string& text, size_t width) {
  std::istringstream words(text);
  std::string out, word;
  size_t column = 0;
  while (words >> word) {
    if (column > 0 && column + 1 + word.size() > width) {
      out += '\n';
      column = 0;
    } else if (column > 0) {
      out += ' ';
      ++column;
    }
    out += word;
    column += word.size();
  }
  return out;
}

class HelpFormatter final : public CLI::Formatter {
 public:
  HelpFormatter() { column_width(kColumn); }
  std::string make_option_name(const CLI::Option* option, bool) const override {
    return "--" + option->get_lnames().front();
  }
  std::string make_option_opts(const CLI::Option*) const override { return ""; }
  std::string make_option_desc(const CLI::Option* option) const override {
    return wrapped(meaning(*option), width_ - kColumn);
  }
  std::string make_footer(const CLI::App* app) const override {
    std::string member(kMemberOfThree);
    for (size_t at = 0; (at = member.find('\n', at)) != member.npos; at += 3) member.replace(at, 1, "\n  ");
    return wrapped(app->get_footer(), width_) + "\n\nExamples:\n  kvd\n  " + member +
           "\n\nCommands (each has its own --help):\n"
           "  kvd gateway start       passes connections on to a member that is up\n"
           "  kvd grpc-proxy start    serves clients in front of the members"
           "\n\nMore: man kvd, and the pages in docs/.\n";
  }

 private:
  const size_t width_ = help_width();
};

}  // namespace

std::string meaning(const CLI::Option& option) {
  const std::string value = option.get_default_str();
  return option.get_description() + (value.empty() ? "" : " (default " + value + ")");
}

void format_help(CLI::App& app) { app.formatter(std::make_shared<HelpFormatter>()); }

}  // namespace kvd
