// Runs `kvd NAME start`, for the programs besides the member that kvd has.
#pragma once

#include <CLI/CLI.hpp>
#include <algorithm>
#include <csignal>
#include <cstdio>
#include <string>
#include <vector>

#include "base/check.h"
#include "base/log.h"
#include "base/status.h"
#include "base/url.h"

namespace kvd {

// Scripts write "--flag=$VARIABLE", and that may be empty. CLI11 would take the next argument for the value, even if
// that is a flag, and would turn a switch on. As in etcd, only text may be empty. Throws CLI::Error.
inline void parse_with_empty_values(CLI::App& app, const CLI::App& start, int argc, const char* const* argv) {
  std::vector<std::string> arguments;
  for (int i = 1; i < argc; ++i) {
    std::string& argument = arguments.emplace_back(argv[i]);
    if (!argument.starts_with("--") || argument.find('=') != argument.size() - 1) continue;
    argument.pop_back();
    const CLI::Option* const option = start.get_option_no_throw(argument);
    if (option != nullptr && !option->get_type_name().starts_with("TEXT"))
      throw CLI::ValidationError(argument, "the value is empty");
    arguments.emplace_back();
  }
  std::ranges::reverse(arguments);  // CLI11 expects this order
  app.parse(arguments);
}

// `start` is the only subcommand of `app`, whose name is "kvd NAME". `serve` runs until a signal. Returns the process's
// exit code.
template <typename Serve>
int run_start(CLI::App& app, const CLI::App& start, int argc, const char* const* argv, const Serve& serve) {
  const auto failed = [&app](const char* why) {
    kv::flush_log();
    if (kv::stderr_has_room())
      std::fprintf(stderr, "%s: %s\n", app.get_name().c_str(), kv::without_passwords(why).c_str());
    return 1;
  };
  try {
    parse_with_empty_values(app, start, argc, argv);
  } catch (const CLI::CallForHelp&) {
    std::fputs((app.got_subcommand(&start) ? start : app).help().c_str(), stdout);
    return 0;
  } catch (const CLI::Error& e) {
    return failed(e.what());
  }
  // They set the log level of a member, and may be sent to all processes named kvd.
  for (const int signal : {SIGUSR1, SIGUSR2}) std::signal(signal, SIG_IGN);
  const kv::Status ended = serve();
  return ended.ok() ? 0 : failed(ended.text().c_str());
}

}  // namespace kvd
