#include "kvctl/commands/commands.h"

#include <memory>
#include <ostream>
#include <set>
#include <utility>

#include "base/url.h"
#include "kvctl/cluster/cause.h"
#include "kvctl/line/completion.h"
#include "kvctl/line/manual.h"
#include "kvctl/session/contexts.h"
#include "kvctl/session/keyboard.h"
#include "kvctl/session/live_completion.h"

namespace kv::kvctl {
namespace {

void report(const Exit& exit, const Context& context) {
  const Paint paint(context.err_terminal);
  if (!exit.error.empty()) context.err << paint(Style::kBad, "Error:") << ' ' << without_passwords(exit.error) << '\n';
  if (!exit.hint.empty()) context.err << "  " << without_passwords(exit.hint) << '\n';
}

Command* command_called(const Command& parent, std::string_view name) {
  for (const auto& child : parent.children) {
    if (child->name == name) return child.get();
  }
  return nullptr;
}

// Other commands work without a leader, report on it themselves, or own the screen.
bool waits_for_leader(const Command& command) {
  static const std::set<std::string_view> names = {
      "get",       "put",        "del",      "txn",      "watch", "lease", "lock",   "elect",
      "semaphore", "compaction", "tree",     "history",  "log",   "diff",  "search", "stats",
      "export",    "import",     "register", "template", "user",  "role",  "auth",   "alarm"};
  return names.contains(command.name);
}

// "kvctl help get" is "kvctl get --help".
Exit run_help(Command& root, const std::vector<std::string>& words, std::ostream& out) {
  ReadCommandLine read = read_command_line(root, words);
  if (read.error) return *read.error;
  print_help(read.line, out);
  return {};
}

}  // namespace

std::optional<Exit> only_simple_or_json(const Context& context) {
  const std::string& format = context.globals.write_out;
  if (format == "simple" || format == "json") return std::nullopt;
  return bad_feature(format + " not supported as output format", "The formats are simple and json.");
}

void add_utility_commands(Command& root, Context& context) {
  const auto add = [&root](std::string name, std::string arguments, std::string summary, std::string examples,
                           std::function<Exit(const std::vector<std::string>&)> run) {
    auto command = std::make_unique<Command>();
    command->name = std::move(name);
    command->arguments = std::move(arguments);
    command->summary = std::move(summary);
    command->examples = std::move(examples);
    command->group = kHelpGroup;
    command->local = true;
    command->run = std::move(run);
    root.children.push_back(std::move(command));
  };
  add("version", "", "Prints the version of kvctl", "  kvctl version", [&context](const auto&) {
    context.out << "kvctl version: " << KVD_VERSION << "\nAPI version: " << KVD_API_VERSION << '\n';
    return Exit{};
  });
  add("options", "", "Prints the flags that every command accepts", "  kvctl options", [&root, &context](const auto&) {
    context.out << "Every command accepts these flags. Each can also be set by a variable: --dial-timeout by\n"
                   "KVCTL_DIAL_TIMEOUT (or ETCDCTL_DIAL_TIMEOUT).\n\n";
    print_flags(root.flags, context.out);
    return Exit{};
  });
  add("help", "[command]", "Help about any command", "  kvctl help lease grant",
      [&root, &context](const auto& words) { return run_help(root, words, context.out); });
}

void add_commands(Command& root, Context& context, const VariableReader& variable) {
  context.globals.declare(root.flags);
  add_key_value_commands(root, context);
  add_watch_command(root, context, variable);
  add_explore_commands(root, context);
  add_history_commands(root, context);
  add_search_command(root, context);
  add_stats_command(root, context);
  add_edit_command(root, context, variable);
  add_browse_command(root, context, variable);
  add_lease_commands(root, context);
  add_concurrency_commands(root, context);
  add_register_command(root, context);
  add_endpoint_commands(root, context);
  add_top_command(root, context, variable);
  add_doctor_command(root, context);
  add_activity_commands(root, context);
  add_member_commands(root, context);
  add_snapshot_commands(root, context);
  add_defrag_command(root, context);
  add_guard_commands(root, context);
  add_auth_commands(root, context);
  add_check_commands(root, context);
  add_bench_command(root, context);
  add_transfer_commands(root, context);
  add_mirror_command(root, context);
  add_migrate_command(root, context);
  add_template_command(root, context);
  add_config_command(root, context, variable);
  add_completion_command(root, context);
  add_utility_commands(root, context);
}

int run_kvctl(const std::vector<std::string>& args, Context& context, const VariableReader& variable) {
  Command root;
  root.name = "kvctl";
  root.arguments = "[options] <command>";
  root.description = "kvctl reads and writes the keys of a kvd or etcd cluster, and shows and manages its members.";
  root.examples =
      "  kvctl put message hello\n"
      "  kvctl get message\n"
      "  kvctl watch --prefix /services/\n"
      "  kvctl lock backup -- ./backup.sh\n"
      "  kvctl endpoint status --cluster";
  add_commands(root, context, variable);

  const auto ended = [&](Exit exit) {
    if (std::string cause = cause_of(context, exit.error); !cause.empty()) exit.hint = std::move(cause);
    report(exit, context);
    if (!context.out.flush() && exit.code == kExitOk) {
      context.err << "Error: the output could not be written\n";
      return static_cast<int>(kExitIo);
    }
    return exit.code;
  };
  // A shell calls this when Tab is pressed: the words so far must not be parsed as flags here.
  if (!args.empty() && args[0] == "__complete") {
    const Arguments words(args.begin() + 1, args.end());
    std::vector<Candidate> candidates = complete(root, words);
    if (candidates.empty()) candidates = complete_live(root, context, variable, words);
    print_candidates(candidates, context.out);
    return ended({});
  }
  // Only the build calls this; an installed kvctl comes with the finished page.
  if (args.size() == 1 && args[0] == "__man") {
    context.out << manual(root);
    return ended({});
  }
  for (Terminal* terminal : {&context.out_terminal, &context.err_terminal}) {
    (void)decide_colour("auto", variable, *terminal);
  }
  ReadCommandLine read = read_command_line(root, args);
  if (read.error) return ended(*read.error);
  // Without a command, a person gets the full-screen view.
  const bool alone = read.line.path.size() == 1 && !read.line.help && context.can_ask();
  if (alone) read.line.path.push_back(command_called(root, "browse"));
  const Command& command = read.line.command();
  if (read.line.help || !command.run) {
    print_help(read.line, context.out);
    return ended({});
  }
  if (const auto environment = context.globals.read_environment(root.flags, variable);
      std::holds_alternative<Exit>(environment)) {
    return ended(std::get<Exit>(environment));
  }
  if (!read.line.path[1]->local) {
    const auto used = use_context(context.globals, root.flags, variable);
    if (const auto* exit = std::get_if<Exit>(&used)) return ended(*exit);
    const auto discovered = context.globals.discover();
    if (const auto* exit = std::get_if<Exit>(&discovered)) return ended(*exit);
  }
  for (Terminal* terminal : {&context.out_terminal, &context.err_terminal}) {
    if (!decide_colour(context.globals.color, variable, *terminal)) {
      return ended(bad_feature("unknown --color " + context.globals.color, "Use auto, always or never."));
    }
  }
  if (!root.flags.changed("plain")) context.globals.plain = context.out_terminal.is_terminal && typed_at_a_prompt();
  std::jthread notice;
  if (context.err_terminal.is_terminal && waits_for_leader(*read.line.path[1]))
    notice = tell_while_waiting(context.globals);
  const Exit exit = command.run(read.line.arguments);
  notice = {};
  // A new user may only want to see the commands.
  if (alone && exit.code != kExitOk) print_help({.path = {&root}}, context.out);
  return ended(exit);
}

}  // namespace kv::kvctl
