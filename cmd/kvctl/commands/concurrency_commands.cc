#include <unistd.h>

#include <chrono>
#include <memory>
#include <ostream>
#include <utility>

#include "client/election.h"
#include "client/mutex.h"
#include "client/semaphore.h"
#include "kvctl/commands/commands.h"
#include "kvctl/print/terminal_table.h"
#include "kvctl/session/child_process.h"
#include "kvctl/session/signals.h"
#include "kvctl/text/go_format.h"

namespace kv::kvctl {
namespace {

// A client, a printer and the signals, which must be blocked before a client has threads.
struct LockTools {
  std::unique_ptr<Signals> signals;
  std::unique_ptr<Client> client;
  std::unique_ptr<Printer> printer;
};
std::variant<LockTools, Exit> lock_tools(const Context& context) {
  auto printer = context.printer_for(Printed::kKeyValues);
  if (auto* exit = std::get_if<Exit>(&printer)) return std::move(*exit);
  auto signals = std::make_unique<Signals>();
  auto client = context.client();
  if (auto* exit = std::get_if<Exit>(&client)) return std::move(*exit);
  return LockTools{std::move(signals), std::get<0>(std::move(client)), std::get<0>(std::move(printer))};
}

// Prints the key that holds a lock or has won an election.
Exit show_key(const Context& context, Client& client, Printer& printer, const std::string& key, const char* gone) {
  const auto got = client.get(key, {}, context.call_options());
  if (!got.ok()) return failed(got.status());
  if (got->kvs.empty()) return {kExitError, gone, ""};
  printer.get(*got);
  context.out.flush();
  return {};
}

// Waits by `wait` for what another session holds. On a terminal it first tries without waiting, and says what it waits
// for if that fails: otherwise the command would seem to hang.
template <typename Try, typename WaitFor>
Status wait_for_turn(const Context& context, const std::string& what, Try try_now, WaitFor wait) {
  if (context.err_terminal.is_terminal) {
    const Status now = try_now();
    if (now.code() != Code::kAborted) return now;  // it is ours, or failed
    context.tell("Waiting for " + what + ". Ctrl-C ends this.");
  }
  return wait();
}

constexpr std::string_view kHeld = "Held until Ctrl-C.";

client::SessionOptions session_options(int64_t ttl_s) {
  client::SessionOptions options;
  if (ttl_s > 0) options.ttl = std::chrono::seconds(ttl_s);
  return options;
}

Exit run_lock(const Context& context, int64_t ttl, const Arguments& arguments) {
  if (arguments.empty()) {
    return bad_args("lock takes a lock name argument and an optional command to execute");
  }
  auto tools = lock_tools(context);
  if (auto* exit = std::get_if<Exit>(&tools)) return std::move(*exit);
  auto& [signals, client, printer] = std::get<LockTools>(tools);
  const auto session = client::Session::create(*client, session_options(ttl));
  if (!session.ok()) return failed(session.status());
  client::Mutex mutex(**session, arguments[0]);
  const Status locked = wait_for_turn(
      context, "the lock " + go_quote(arguments[0]) + ", which another session holds", [&] { return mutex.try_lock(); },
      [&, &signals = signals] { return mutex.lock({.stop = signals->token()}); });
  if (!locked.ok()) return failed(locked);

  if (arguments.size() > 1) {
    context.out.flush();
    const ChildExit ended =
        run_child({arguments.begin() + 1, arguments.end()},
                  {{"ETCD_LOCK_KEY", mutex.key()}, {"ETCD_LOCK_REV", std::to_string(mutex.header().revision)}});
    const Status unlocked = mutex.unlock();
    if (!ended.error.empty()) return {ended.code, ended.error, ""};
    return unlocked.ok() ? Exit{} : failed(unlocked);
  }
  if (Exit exit = show_key(context, *client, *printer, mutex.key(), "lock lost on init"); exit.code != kExitOk) {
    return exit;
  }
  context.tell(kHeld);
  const Status lost = (*session)->wait_lost({.stop = signals->token()});
  if (lost.ok()) return {kExitError, "session expired", "Another client may hold the lock by now."};
  const Status unlocked = mutex.unlock();
  return unlocked.ok() ? Exit{} : failed(unlocked);
}

Exit observe(const Context& context, const LockTools& tools, const std::string& name) {
  client::ElectionObserver observer(*tools.client, name);
  for (;;) {
    auto next = observer.next({.stop = tools.signals->token()});
    if (tools.signals->received()) return {};
    if (!next.ok()) {
      Exit exit = failed(next.status());
      exit.hint = exit.error;
      exit.error = "elect: observer lost";
      return exit;
    }
    tools.printer->get({.header = next->header, .kvs = {std::move(next->kv)}});
    context.out.flush();
  }
}

Exit campaign(const Context& context, const LockTools& tools, const std::string& name, const std::string& proposal) {
  const auto session = client::Session::create(*tools.client);
  if (!session.ok()) return failed(session.status());
  client::Election election(**session, name);
  if (context.err_terminal.is_terminal) {
    const auto leader = election.leader(context.call_options());
    if (leader.ok()) context.tell("Waiting to lead: " + printable(leader->kv.value) + " leads now. Ctrl-C ends this.");
  }
  if (const Status s = election.campaign(proposal, {.stop = tools.signals->token()}); !s.ok()) return failed(s);
  if (Exit exit = show_key(context, *tools.client, *tools.printer, election.key(), "elect: session expired");
      exit.code != kExitOk) {
    return exit;
  }
  context.tell("Leading until Ctrl-C.");
  if ((*session)->wait_lost({.stop = tools.signals->token()}).ok()) {
    return {kExitError, "elect: session expired", "Another client may be the leader by now."};
  }
  const Status resigned = election.resign();
  return resigned.ok() ? Exit{} : failed(resigned);
}

Exit run_elect(const Context& context, bool listen, const Arguments& arguments) {
  if (arguments.size() != 1 && arguments.size() != 2) {
    return bad_args("elect takes one election name argument and an optional proposal argument");
  }
  if (arguments.size() == 1 && !listen) return bad_args("no proposal argument but -l not set");
  if (arguments.size() == 2 && listen) return bad_args("proposal given but -l is set");
  const auto tools = lock_tools(context);
  if (const auto* exit = std::get_if<Exit>(&tools)) return *exit;
  if (listen) return observe(context, std::get<LockTools>(tools), arguments[0]);
  return campaign(context, std::get<LockTools>(tools), arguments[0], arguments[1]);
}

struct SemaphoreFlags {
  int64_t permits = 1;
  int64_t ttl = 10;
  std::string identity;
  bool list = false;
};

Exit list_places(const Context& context, Client& client, const std::string& name) {
  const auto state = client::Semaphore::state(client, name, context.call_options());
  if (!state.ok()) return failed(state.status());
  Rows table{{"place", "identity", "lease", "revision"}, {}};
  const auto add = [&](const char* what, const std::vector<client::SemaphorePlace>& places) {
    for (const auto& place : places) {
      table.rows.push_back({what, place.identity, hex16(place.lease), std::to_string(place.revision)});
    }
  };
  add("holds", state->holders);
  add("waits", state->waiters);
  Terminal terminal = context.out_terminal;
  if (!terminal.is_terminal) terminal.columns = SIZE_MAX;
  context.out << state->holders.size() << " of " << state->permits << " permits held, " << state->waiters.size()
              << " waiting\n";
  if (!table.rows.empty()) context.out << terminal_table(table, terminal);
  return {};
}

Exit run_semaphore(const Context& context, const SemaphoreFlags& flags, const Arguments& arguments) {
  if (arguments.empty()) return bad_args("semaphore takes a name and an optional command to execute");
  if (flags.list && arguments.size() > 1) return bad_args("--list takes no command");
  auto tools = lock_tools(context);
  if (auto* exit = std::get_if<Exit>(&tools)) return std::move(*exit);
  auto& [signals, client, printer] = std::get<LockTools>(tools);
  if (flags.list) return list_places(context, *client, arguments[0]);
  std::string identity = flags.identity;
  if (identity.empty()) {
    char host[256] = "";
    if (::gethostname(host, sizeof host - 1) == 0) identity = host;
  }
  const auto session = client::Session::create(*client, session_options(flags.ttl));
  if (!session.ok()) return failed(session.status());
  client::Semaphore semaphore(**session, arguments[0], flags.permits, identity);
  const Status acquired = wait_for_turn(
      context,
      "one of the " + std::to_string(flags.permits) + " permits of " + go_quote(arguments[0]) + ", which are all held",
      [&] { return semaphore.try_acquire(); },
      [&, &signals = signals] { return semaphore.acquire({.stop = signals->token()}); });
  if (!acquired.ok()) return failed(acquired);
  if (arguments.size() > 1) {
    context.out.flush();
    const ChildExit ended = run_child(
        {arguments.begin() + 1, arguments.end()},
        {{"KVCTL_SEMAPHORE_KEY", semaphore.key()}, {"KVCTL_SEMAPHORE_REV", std::to_string(semaphore.revision())}});
    const Status released = semaphore.release();
    if (!ended.error.empty()) return {ended.code, ended.error, ""};
    return released.ok() ? Exit{} : failed(released);
  }
  if (Exit exit = show_key(context, *client, *printer, semaphore.key(), "permit lost on init"); exit.code != kExitOk) {
    return exit;
  }
  context.tell(kHeld);
  if ((*session)->wait_lost({.stop = signals->token()}).ok()) {
    return {kExitError, "session expired", "Another client may hold the permit by now."};
  }
  const Status released = semaphore.release();
  return released.ok() ? Exit{} : failed(released);
}

}  // namespace

void add_concurrency_commands(Command& root, Context& context) {
  auto lock = std::make_unique<Command>();
  lock->name = "lock";
  lock->arguments = "[options] <lockname> [exec-command arg1 arg2 ...]";
  lock->summary = "Acquires a lock and holds it";
  lock->description =
      "Waits for the lock with that name, prints the key that represents it, and holds the lock until interrupted.\n\n"
      "With a command, runs the command instead while the lock is held, with ETCD_LOCK_KEY and ETCD_LOCK_REV in its\n"
      "environment, and exits with its exit code. Flags of the command go after '--'.\n\n"
      "The holder must keep a lease alive. If it is cut off or paused for longer than --ttl, it loses the lock\n"
      "without noticing. Protect important data in another way as well: see \"What a lock promises\" in\n"
      "docs/client.md.";
  lock->examples =
      "  kvctl lock backup\n"
      "  kvctl lock backup -- ./backup.sh --full";
  lock->group = kConcurrencyGroup;
  const auto ttl = std::make_shared<int64_t>(10);
  lock->flags.add("ttl", *ttl, "seconds until the lock is released if its holder dies");
  lock->run = [&context, ttl](const Arguments& arguments) { return run_lock(context, *ttl, arguments); };
  root.children.push_back(std::move(lock));

  auto elect = std::make_unique<Command>();
  elect->name = "elect";
  elect->arguments = "[options] <election-name> [proposal]";
  elect->summary = "Takes part in a leader election, or shows the leader";
  elect->description =
      "Takes part in the election with that name, prints its key once elected, and leads until interrupted. With\n"
      "-l, prints the leader's key and proposal, and again whenever they change.";
  elect->examples =
      "  kvctl elect scheduler 10.0.0.7:8080\n"
      "  kvctl elect -l scheduler";
  elect->group = kConcurrencyGroup;
  const auto listen = std::make_shared<bool>(false);
  elect->flags.add("listen,l", *listen, "observe the election without taking part");
  elect->run = [&context, listen](const Arguments& arguments) { return run_elect(context, *listen, arguments); };
  root.children.push_back(std::move(elect));

  auto semaphore = std::make_unique<Command>();
  semaphore->name = "semaphore";
  semaphore->arguments = "[options] <name> [exec-command arg1 arg2 ...]";
  semaphore->summary = "Acquires one of N permits and holds it";
  semaphore->description =
      "Waits for a permit of the semaphore with that name, prints the key that represents it, and holds the\n"
      "permit until interrupted. With a command, runs the command instead, with KVCTL_SEMAPHORE_KEY and\n"
      "KVCTL_SEMAPHORE_REV in its environment, and exits with its exit code. Permits are granted in the order of\n"
      "the requests.\n\n"
      "The first client sets the number of permits. A client that asks for another number is refused.";
  semaphore->examples =
      "  kvctl semaphore reboots --permits 2 -- ./upgrade-and-reboot.sh\n"
      "  kvctl semaphore reboots --list";
  semaphore->group = kConcurrencyGroup;
  const auto semaphore_flags = std::make_shared<SemaphoreFlags>();
  semaphore->flags.add("permits", semaphore_flags->permits, "how many clients can hold a permit at a time");
  semaphore->flags.add_seconds("ttl", semaphore_flags->ttl, "seconds until the permit is released if its holder dies");
  semaphore->flags.add("identity", semaphore_flags->identity,
                       "name of the holder in --list (default: this machine's name)");
  semaphore->flags.add("list", semaphore_flags->list, "show who holds a permit and who is waiting");
  semaphore->run = [&context, semaphore_flags](const Arguments& arguments) {
    return run_semaphore(context, *semaphore_flags, arguments);
  };
  root.children.push_back(std::move(semaphore));
}

}  // namespace kv::kvctl
