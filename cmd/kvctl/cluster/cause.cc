#include "kvctl/cluster/cause.h"

#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <csignal>
#include <ctime>
#include <mutex>

#include "kvctl/cluster/findings.h"
#include "kvctl/cluster/sampler.h"
#include "kvctl/session/client_options.h"

namespace kv::kvctl {
namespace {

constexpr std::chrono::milliseconds kHealthTime{500};

std::string cause_by_health(const Globals& globals) {
  const std::string why = why_no_leader(globals).value_or("");
  return why.empty() ? "" : "The cause: " + why + ". See \"Lost majority\" in docs/runbook.md.";
}

void tell_once(const std::stop_token& stop, const Globals& globals) {
  // Members need an election timeout to notice that the majority is lost.
  constexpr int kLooks = 4;
  std::mutex mutex;
  std::unique_lock lock(mutex);
  std::condition_variable_any never;
  std::optional<std::string> why;
  for (int look = 0; look < kLooks && !why; ++look) {
    never.wait_for(lock, stop, kHealthTime, [] { return false; });
    why = why_no_leader(globals, stop);
  }
  if (!why || why->empty() || stop.stop_requested()) return;
  // The streams belong to the command's thread.
  const std::string line = "Waiting for a leader: " + *why + '\n';
  (void)!::write(STDERR_FILENO, line.data(), line.size());
}

}  // namespace

std::optional<std::string> why_no_leader(const Globals& globals, const std::stop_token& stop) {
  for (const std::string& endpoint : globals.endpoints) {
    if (stop.stop_requested()) break;
    if (const auto why = read_why_no_leader(endpoint, tls_options(globals), kHealthTime); why.ok())
      return printable(*why);
  }
  return std::nullopt;
}

std::jthread tell_while_waiting(const Globals& globals) {
  // The thread inherits the mask. It must not receive the signals that the command waits for.
  sigset_t all, before;
  sigfillset(&all);
  ::pthread_sigmask(SIG_BLOCK, &all, &before);
  std::jthread thread(tell_once, globals);
  ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
  return thread;
}

std::string cause_of(const Context& context, const std::string& error) {
  const auto says = [&](std::string_view text) { return error.find(text) != error.npos; };
  const bool space = says("database space exceeded");
  const bool quorum = says("context deadline exceeded") || says("no leader") || says("request timed out");
  if (!space && !quorum) return "";
  if (!context.err_terminal.is_terminal || context.globals.asks_for_password())
    return quorum ? cause_by_health(context.globals) : "";
  Context quick{.globals = context.globals, .in = context.in, .out = context.out, .err = context.err};
  const std::chrono::nanoseconds limit = std::chrono::seconds(1);
  quick.globals.dial_timeout = std::min(quick.globals.dial_timeout, limit);
  quick.globals.command_timeout = std::min(quick.globals.command_timeout, limit);
  const auto sampler = Sampler::create(quick, {.metrics = space});
  if (std::holds_alternative<Exit>(sampler)) return "";
  for (const Finding& finding : findings_of(std::get<0>(sampler)->take(), std::time(nullptr))) {
    if (space ? finding.what == "no-space" : finding.what == "no-quorum" || finding.what == "no-leader") {
      return "The cause: " + finding.text + ". " + finding.advice;
    }
  }
  return quorum ? cause_by_health(context.globals) : "";
}

}  // namespace kv::kvctl
