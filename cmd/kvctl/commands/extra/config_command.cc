// config: clusters by name, for --context.
#include <algorithm>
#include <filesystem>
#include <memory>
#include <ostream>
#include <utility>

#include "kvctl/commands/commands.h"
#include "kvctl/print/terminal_table.h"
#include "kvctl/session/contexts.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/json_text.h"

namespace kv::kvctl {
namespace {

// The file of the contexts, and what is in it.
struct ContextStore {
  std::string path;
  Contexts contexts;

  Exit save() const {
    const Status written = write_contexts(path, contexts);
    return written.ok() ? Exit{} : Exit{kExitIo, written.text()};
  }
};

std::variant<ContextStore, Exit> open_store(const Context& context, const VariableReader& variable) {
  const std::string& format = context.globals.write_out;
  if (format != "simple" && format != "json") {
    return bad_feature(format + " not supported as output format", "The formats are simple and json.");
  }
  std::string path = contexts_path(variable);
  if (path.empty()) return bad_args("no variable says where the contexts are", "Set KVCTL_CONFIG to a file.");
  auto contexts = read_contexts(path);
  if (!contexts.ok()) return bad_args(contexts.status().text());
  return ContextStore{std::move(path), *std::move(contexts)};
}

Exit unknown_context(const ContextStore& store, const std::string& name) {
  return bad_args("there is no context " + go_quote(name) + " in " + store.path, "See: kvctl config list");
}

std::string context_json(const ContextStore& store, const NamedContext& context) {
  std::string out = "{\"name\":" + json_string(context.name) +
                    ",\"current\":" + (context.name == store.contexts.current ? "true" : "false");
  for (const auto& [setting, text] : context.settings) out += ',' + json_string(setting) + ':' + json_string(text);
  return out + "}\n";
}

// ---- set ----

struct ConfigSetFlags {
  std::string password_file;
  std::string password_command;
};

// The settings that the command line names. Files become absolute, since kvctl runs in other folders later.
std::variant<std::map<std::string, std::string>, Exit> typed_settings(const Context& context, const Flags& globals,
                                                                      const Flags& own) {
  std::map<std::string, std::string> typed;
  for (const std::string& name : context.globals.typed) {
    if (name == "password" || name == "auth-jwt-token") {
      return bad_args("a context does not hold a " + std::string(name == "password" ? "password" : "token"),
                      "Say where the password is: --password-file FILE or --password-command 'pass show kvd'.");
    }
    if (name == "color" || name == "debug" || name == "write-out") continue;  // for this command itself
    if (!is_context_setting(name)) return bad_args("a context has no --" + name);
    typed[name] = globals.text(name);
  }
  if (const auto user = typed.find("user"); user != typed.end() && user->second.find(':') != std::string::npos) {
    return bad_args("a context does not hold a password: --user takes only the name here",
                    "Say where the password is: --password-file FILE or --password-command 'pass show kvd'.");
  }
  for (const char* name : {kPasswordFile, kPasswordCommand}) {
    if (own.changed(name)) typed[name] = own.text(name);
  }
  for (const char* name : {"cacert", "cert", "key", kPasswordFile}) {
    const auto file = typed.find(name);
    if (file == typed.end() || file->second.empty()) continue;
    std::error_code error;
    if (!std::filesystem::exists(file->second, error))
      return bad_args("--" + file->first + ": no file " + file->second);
    file->second = std::filesystem::absolute(file->second, error).lexically_normal();
  }
  return typed;
}

Exit run_config_set(const Context& context, const VariableReader& variable, const Flags& globals, const Flags& own,
                    const Arguments& arguments) {
  if (arguments.size() != 1 || arguments[0].find_first_of(" \t\n") != std::string::npos || arguments[0].empty()) {
    return bad_args("config set takes a name, and flags", "kvctl config set prod --endpoints kvd1.example:2379");
  }
  auto opened = open_store(context, variable);
  if (auto* exit = std::get_if<Exit>(&opened)) return std::move(*exit);
  auto& store = std::get<ContextStore>(opened);
  const auto typed = typed_settings(context, globals, own);
  if (const auto* exit = std::get_if<Exit>(&typed)) return *exit;

  auto& all = store.contexts.all;
  auto at = std::find_if(all.begin(), all.end(), [&](const NamedContext& c) { return c.name == arguments[0]; });
  const bool made = at == all.end();
  if (made) at = all.insert(at, {.name = arguments[0]});
  for (const auto& [setting, text] : std::get<0>(typed)) {
    at->settings[setting] = text;
    if (text.empty()) at->settings.erase(setting);
  }
  if (at->where().empty()) {
    return bad_args("context " + go_quote(arguments[0]) + " would have no endpoints", "Give them with --endpoints.");
  }
  if (!at->setting(kPasswordFile).empty() && !at->setting(kPasswordCommand).empty()) {
    return bad_args("a context has either a password file or a password command",
                    "An empty value removes a setting: --password-file ''.");
  }
  if (Exit exit = store.save(); exit.code != kExitOk) return exit;
  context.out << (made ? "made" : "changed") << " context " << go_quote(arguments[0]) << '\n';
  if (store.contexts.current != arguments[0]) context.tell("Use it from now on: kvctl config use " + arguments[0]);
  return {};
}

// ---- use, list, show, delete ----

Exit run_config_use(const Context& context, const VariableReader& variable, bool none, const Arguments& arguments) {
  if (arguments.size() != (none ? 0 : 1)) return bad_args("config use takes a name, or --none");
  auto opened = open_store(context, variable);
  if (auto* exit = std::get_if<Exit>(&opened)) return std::move(*exit);
  auto& store = std::get<ContextStore>(opened);
  const NamedContext* wanted = none ? nullptr : store.contexts.find(arguments[0]);
  if (!none && wanted == nullptr) return unknown_context(store, arguments[0]);
  store.contexts.current = none ? "" : arguments[0];
  if (Exit exit = store.save(); exit.code != kExitOk) return exit;
  if (none) {
    context.out << "no context is used\n";
  } else {
    context.out << "using " << go_quote(arguments[0]) << ": " << wanted->where() << '\n';
  }
  return {};
}

Exit run_config_list(const Context& context, const VariableReader& variable, const Arguments& arguments) {
  if (!arguments.empty()) return bad_args("config list takes no arguments");
  const auto opened = open_store(context, variable);
  if (const auto* exit = std::get_if<Exit>(&opened)) return *exit;
  const auto& store = std::get<ContextStore>(opened);
  if (context.globals.write_out == "json") {
    for (const NamedContext& one : store.contexts.all) context.out << context_json(store, one);
    return {};
  }
  if (store.contexts.all.empty()) {
    context.tell("no contexts. Make one: kvctl config set prod --endpoints kvd1.example:2379");
    return {};
  }
  Rows table{{"name", "current", "endpoints", "user"}, {}};
  for (const NamedContext& one : store.contexts.all) {
    table.rows.push_back({one.name, one.name == store.contexts.current ? "yes" : "", one.where(), one.setting("user")});
  }
  Terminal terminal = context.out_terminal;
  if (!terminal.is_terminal) terminal.columns = SIZE_MAX;
  context.out << terminal_table(table, terminal, {.style = [](std::string_view heading, std::string_view) {
                                  return heading == "CURRENT" ? Style::kGood : Style::kNone;
                                }});
  return {};
}

Exit run_config_show(const Context& context, const VariableReader& variable, const Arguments& arguments) {
  if (arguments.size() > 1) return bad_args("config show takes at most one name");
  const auto opened = open_store(context, variable);
  if (const auto* exit = std::get_if<Exit>(&opened)) return *exit;
  const auto& store = std::get<ContextStore>(opened);
  const std::string name = !arguments.empty()                ? arguments[0]
                           : context.globals.context.empty() ? store.contexts.current
                                                             : context.globals.context;
  if (name.empty()) return {kExitError, "no context is used", "Name one: kvctl config use NAME"};
  const NamedContext* one = store.contexts.find(name);
  if (one == nullptr) return unknown_context(store, name);
  if (context.globals.write_out == "json") {
    context.out << context_json(store, *one);
  } else {
    context.out << "name: " << one->name << '\n' << context_text(*one);
  }
  return {};
}

Exit run_config_delete(const Context& context, const VariableReader& variable, const Arguments& arguments) {
  if (arguments.size() != 1) return bad_args("config delete takes one name");
  auto opened = open_store(context, variable);
  if (auto* exit = std::get_if<Exit>(&opened)) return std::move(*exit);
  auto& store = std::get<ContextStore>(opened);
  if (std::erase_if(store.contexts.all, [&](const NamedContext& c) { return c.name == arguments[0]; }) == 0) {
    return unknown_context(store, arguments[0]);
  }
  const bool was_current = store.contexts.current == arguments[0];
  if (was_current) store.contexts.current.clear();
  if (Exit exit = store.save(); exit.code != kExitOk) return exit;
  context.out << "deleted context " << go_quote(arguments[0]) << (was_current ? ", which was the current one" : "")
              << '\n';
  return {};
}

}  // namespace

void add_config_command(Command& root, Context& context, const VariableReader& variable) {
  auto config = make_command("config", "<command>", "Keeps clusters by name, for --context",
                             "  kvctl config set prod --endpoints https://kvd1.example:2379 --cacert ca.pem\n"
                             "  kvctl config use prod");
  config->description =
      "Keeps endpoints, certificates and users of clusters under names, in ~/.config/kvctl/config (or the file that\n"
      "KVCTL_CONFIG names). Commands use the current context, or that of --context or KVCTL_CONTEXT. Flags and\n"
      "variables override its settings. If they name other endpoints, the current context is not used at all.\n\n"
      "Passwords are not stored: a context names a file or a command that has the password.";
  config->group = kToolsGroup;
  config->local = true;

  auto set = make_command("set", "<context> [options]", "Makes or changes a context",
                          "  kvctl config set prod --endpoints https://kvd1.example:2379 --cacert ca.pem --user alice\n"
                          "  kvctl config set prod --password-command 'pass show kvd/alice'");
  set->description =
      "Stores the flags that are given: those of 'kvctl options' that name endpoints, certificates, timeouts and the\n"
      "user, and --plain. The other settings of an existing context stay. An empty value removes a setting.";
  const auto flags = std::make_shared<ConfigSetFlags>();
  set->flags.add(kPasswordFile, flags->password_file, "file whose first line is the password of --user");
  set->flags.add(kPasswordCommand, flags->password_command, "shell command that prints the password of --user");
  set->run = [&root, &context, variable, flags, self = set.get()](const Arguments& arguments) {
    return run_config_set(context, variable, root.flags, self->flags, arguments);
  };
  config->children.push_back(std::move(set));

  const auto none = std::make_shared<bool>(false);
  auto use = make_command("use", "<context>", "Makes a context the current one",
                          "  kvctl config use prod\n"
                          "  kvctl config use --none");
  use->flags.add("none", *none, "use no context from now on");
  use->run = [&context, variable, none](const Arguments& arguments) {
    return run_config_use(context, variable, *none, arguments);
  };
  config->children.push_back(std::move(use));

  const auto add = [&](std::string name, std::string usage, std::string summary, std::string examples, auto run) {
    config->children.push_back(make_command(
        std::move(name), std::move(usage), std::move(summary), std::move(examples),
        [&context, variable, run](const Arguments& arguments) { return run(context, variable, arguments); }));
  };
  add("list", "", "Lists all contexts", "  kvctl config list", run_config_list);
  add("show", "[context]", "Prints the settings of a context, or of the current one", "  kvctl config show prod",
      run_config_show);
  add("delete", "<context>", "Deletes a context", "  kvctl config delete prod", run_config_delete);
  root.children.push_back(std::move(config));
}

}  // namespace kv::kvctl
