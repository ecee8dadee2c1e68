// Runs `kvd NAME start`, for the programs besides the member that kvd has.
#pragma once

#include <CLI/CLI.hpp>
#include <cstdio>

#include "base/check.h"
#include "base/log.h"
#include "base/status.h"

namespace kvd {

// `start` is the only subcommand of `app`, whose name is "kvd NAME". `serve` runs until a signal. Returns the process's
// exit code.
template <typename Serve>
int run_start(CLI::App& app, const CLI::App& start, int argc, const char* const* argv, const Serve& serve) {
  const auto failed = [&app](const char* why) {
    kv::flush_log();
    if (kv::stderr_has_room()) std::fprintf(stderr, "%s: %s\n", app.get_name().c_str(), why);
    return 1;
  };
  try {
    app.parse(argc, argv);
  } catch (const CLI::CallForHelp&) {
    std::fputs((app.got_subcommand(&start) ? start : app).help().c_str(), stdout);
    return 0;
  } catch (const CLI::Error& e) {
    return failed(e.what());
  }
  const kv::Status ended = serve();
  return ended.ok() ? 0 : failed(ended.text().c_str());
}

}  // namespace kvd
