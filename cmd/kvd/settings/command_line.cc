#include "kvd/settings/command_line.h"

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdlib>

#include "kvd/settings/etcd_flags.h"
#include "kvd/settings/flags.h"
#include "kvd/settings/unknown_flag.h"

namespace kvd {
namespace {

using Arguments = std::vector<std::string>;

void parse_into(CLI::App& app, Arguments arguments) {
  std::reverse(arguments.begin(), arguments.end());  // CLI11 expects this order
  app.parse(arguments);
}

// What is wrong with a flag and its value; empty: nothing.
std::string mistake_in(const Arguments& arguments) {
  Flags flags;
  CLI::App alone;
  declare(alone, flags);
  for (CLI::Option* option : alone.get_options()) option->envname("");
  alone.allow_extras();
  try {
    parse_into(alone, arguments);
  } catch (const CLI::Success&) {  // --help
  } catch (const CLI::Error& e) {
    return e.what();
  }
  return {};
}

// The arguments flag by flag, each with its value.
std::vector<Arguments> split(const CLI::App& app, const Arguments& arguments) {
  std::vector<Arguments> flags;
  for (size_t i = 0; i < arguments.size(); ++i) {
    flags.push_back({arguments[i]});
    const CLI::Option* const option = app.get_option_no_throw(arguments[i]);
    const bool takes_next = option != nullptr && option->get_items_expected_max() > 0;
    if (takes_next && i + 1 < arguments.size() && !arguments[i + 1].starts_with("--"))
      flags.back().push_back(arguments[++i]);
  }
  return flags;
}

// CLI11 stops at the first mistake. This finds them all, and leaves them out.
Arguments without_mistakes(CLI::App& app, const Arguments& arguments, Problems* problems) {
  Arguments good;
  for (const Arguments& flag : split(app, arguments)) {
    if (std::string mistake = mistake_in(flag); !mistake.empty())
      problems->add(std::move(mistake));
    else
      good.insert(good.end(), flag.begin(), flag.end());
  }
  for (CLI::Option* option : app.get_options()) {
    const std::string variable = option->get_envname();
    const char* const value = variable.empty() ? nullptr : std::getenv(variable.c_str());
    if (value == nullptr) continue;
    const std::string mistake = mistake_in({"--" + option->get_lnames().front() + "=" + value});
    if (mistake.empty()) continue;
    problems->add(variable + ": " + mistake);
    option->envname("");
  }
  return good;
}

}  // namespace

std::optional<std::string> read_command_line(CLI::App& app, Arguments arguments, std::set<std::string>* emptied,
                                             std::vector<std::string>* warnings, Problems* problems) {
  app.allow_extras();
  // Go's flags, which etcd's users know, may begin with one dash or two.
  for (std::string& argument : arguments)
    if (argument.size() > 2 && argument[0] == '-' && argument[1] != '-') argument.insert(0, "-");
  take_unused_flags(&arguments, warnings, emptied);
  try {
    try {
      parse_into(app, arguments);
    } catch (const CLI::Success&) {
      throw;
    } catch (const CLI::ParseError&) {
      parse_into(app, without_mistakes(app, arguments, problems));
    }
  } catch (const CLI::CallForHelp&) {
    return app.help();
  } catch (const CLI::CallForVersion& e) {
    return std::string(e.what()) + "\n";
  } catch (const CLI::Error& e) {
    problems->add(e.what());
  }
  for (const std::string& extra : app.remaining()) {
    problems->add(extra.starts_with("-") ? unknown_flag(app, extra)
                                         : "\"" + extra + "\" is not a flag; kvd takes no other arguments");
  }
  return std::nullopt;
}

}  // namespace kvd
