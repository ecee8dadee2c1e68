// auth, user, role: etcdctl's commands, with its texts.
#include <cctype>
#include <istream>
#include <memory>
#include <ostream>
#include <utility>

#include "client/auth.h"
#include "kvctl/commands/commands.h"
#include "kvctl/print/auth_printer.h"
#include "kvctl/session/client_options.h"
#include "kvctl/session/password_prompt.h"

namespace kv::kvctl {
namespace {

using client::Auth;
using client::AuthResponse;

struct AuthTools {
  std::unique_ptr<Auth> auth;
  AuthPrinter printer;
  client::CallOptions call;
};

std::variant<AuthTools, Exit> auth_tools(const Context& context) {
  const std::string& format = context.globals.write_out;
  if (!AuthPrinter::knows(format)) {
    if (format == "table") {
      return bad_feature("table not supported as output format", "The formats are simple, fields, json and protobuf.");
    }
    return bad_feature("unsupported output format", "The formats are simple, fields, json, protobuf and table.");
  }
  auto options = client_options(context, context.globals.endpoints);
  if (auto* exit = std::get_if<Exit>(&options)) return std::move(*exit);
  auto auth = Auth::create(std::get<ClientOptions>(std::move(options)));
  if (!auth.ok()) return bad_args(auth.status().text());
  return AuthTools{*std::move(auth),
                   AuthPrinter(format, context.out, context.for_people() ? &context.out_terminal : nullptr),
                   context.call_options()};
}

// Runs `command` with the tools, if they can be made.
Exit with_tools(const Context& context, const std::function<Exit(AuthTools&)>& command) {
  auto tools = auth_tools(context);
  if (auto* exit = std::get_if<Exit>(&tools)) return std::move(*exit);
  return command(std::get<AuthTools>(tools));
}

Exit say(AuthTools& tools, std::string_view words, const Result<AuthResponse>& response) {
  if (!response.ok()) return failed(response.status());
  tools.printer.done(words, *response);
  return {};
}

// ---- auth ----

Exit run_enable(const Context& context, const Arguments& arguments) {
  if (!arguments.empty()) return bad_args("auth enable command does not accept any arguments");
  return with_tools(context, [&](AuthTools& tools) -> Exit {
    auto enabled = tools.auth->enable(tools.call);
    // As in etcdctl: if the root user has no root role, it is created.
    if (!enabled.ok() && enabled.status().text() == "etcdserver: root user does not have root role") {
      if (const auto made = tools.auth->role_add("root", tools.call);
          !made.ok() && made.status().text() != "etcdserver: role name already exists")
        return failed(made.status());
      if (const auto granted = tools.auth->user_grant_role("root", "root", tools.call); !granted.ok())
        return failed(granted.status());
      enabled = tools.auth->enable(tools.call);
    }
    if (!enabled.ok()) return failed(enabled.status());
    context.out << "Authentication Enabled\n";
    return {};
  });
}

Exit run_disable(const Context& context, const Arguments& arguments) {
  if (!arguments.empty()) return bad_args("auth disable command does not accept any arguments");
  return with_tools(context, [&](AuthTools& tools) -> Exit {
    if (const auto disabled = tools.auth->disable(tools.call); !disabled.ok()) return failed(disabled.status());
    context.out << "Authentication Disabled\n";
    return {};
  });
}

Exit run_auth_status(const Context& context, const Arguments& arguments) {
  if (!arguments.empty()) return bad_args("auth status command does not accept any arguments");
  return with_tools(context, [&](AuthTools& tools) -> Exit {
    const auto status = tools.auth->status(tools.call);
    if (!status.ok()) return failed(status.status());
    tools.printer.status(*status);
    return {};
  });
}

// ---- user ----

// The password is typed twice, so that a typing error does not lock its owner out.
std::variant<std::string, Exit> new_password(const Context& context, const std::string& name, bool interactive) {
  std::string password;
  if (!interactive) {
    context.in >> password;
    return password;
  }
  const auto first = ask_password("Password of " + name + ": ", context.out);
  if (!first) {
    return bad_args("failed to ask password: standard input is not a terminal",
                    "Use --new-user-password, or pipe the password in with --interactive=false.");
  }
  if (first->empty()) return bad_args("empty password");
  const auto second = ask_password("Type password of " + name + " again for confirmation: ", context.out);
  if (!second || *first != *second) return bad_args("given passwords are different");
  return *first;
}

struct UserFlags {
  bool interactive = true;
  std::string password;
  bool no_password = false;
  bool detail = false;
};

Exit run_user_add(const Context& context, const UserFlags& flags, const Arguments& arguments) {
  if (arguments.size() != 1) return bad_args("user add command requires user name as its argument");
  std::string name = arguments[0];
  if (flags.no_password) {
    return with_tools(context, [&](AuthTools& tools) {
      return say(tools, "User " + name + " created", tools.auth->user_add_without_password(name, tools.call));
    });
  }
  std::string password = flags.password;
  if (password.empty()) {
    const size_t colon = name.find(':');
    if (colon != name.npos) {
      password = name.substr(colon + 1);
      name.resize(colon);
      if (name.empty()) return bad_args("empty user name is not allowed");
    } else {
      auto asked = new_password(context, name, flags.interactive);
      if (auto* exit = std::get_if<Exit>(&asked)) return std::move(*exit);
      password = std::get<std::string>(asked);
    }
  }
  return with_tools(context, [&](AuthTools& tools) {
    return say(tools, "User " + name + " created", tools.auth->user_add(name, password, tools.call));
  });
}

Exit run_user_delete(const Context& context, const Arguments& arguments) {
  if (arguments.size() != 1) return bad_args("user delete command requires user name as its argument");
  return with_tools(context, [&](AuthTools& tools) {
    return say(tools, "User " + arguments[0] + " deleted", tools.auth->user_delete(arguments[0], tools.call));
  });
}

Exit run_user_get(const Context& context, bool detail, const Arguments& arguments) {
  if (arguments.size() != 1) return bad_args("user get command requires user name as its argument");
  const std::string& name = arguments[0];
  return with_tools(context, [&](AuthTools& tools) -> Exit {
    const auto got = tools.auth->user_get(name, tools.call);
    if (!got.ok()) return failed(got.status());
    if (!detail) {
      tools.printer.user(name, *got);
      return {};
    }
    context.out << "User: " << name << '\n';
    for (const std::string& role : got->names) {
      context.out << '\n';
      const auto response = tools.auth->role_get(role, tools.call);
      if (!response.ok()) return failed(response.status());
      tools.printer.role(role, *response);
    }
    return {};
  });
}

Exit run_user_list(const Context& context, const Arguments& arguments) {
  if (!arguments.empty()) return bad_args("user list command requires no arguments");
  return with_tools(context, [&](AuthTools& tools) -> Exit {
    const auto users = tools.auth->user_list(tools.call);
    if (!users.ok()) return failed(users.status());
    tools.printer.users(*users);
    return {};
  });
}

Exit run_user_password(const Context& context, bool interactive, const Arguments& arguments) {
  if (arguments.size() != 1) return bad_args("user passwd command requires user name as its argument");
  const auto password = new_password(context, arguments[0], interactive);
  if (const auto* exit = std::get_if<Exit>(&password)) return *exit;
  return with_tools(context, [&](AuthTools& tools) {
    return say(tools, "Password updated",
               tools.auth->user_change_password(arguments[0], std::get<std::string>(password), tools.call));
  });
}

Exit run_grant_role(const Context& context, const Arguments& arguments) {
  if (arguments.size() != 2) return bad_args("user grant command requires user name and role name as its argument");
  return with_tools(context, [&](AuthTools& tools) {
    return say(tools, "Role " + arguments[1] + " is granted to user " + arguments[0],
               tools.auth->user_grant_role(arguments[0], arguments[1], tools.call));
  });
}

Exit run_revoke_role(const Context& context, const Arguments& arguments) {
  if (arguments.size() != 2) return bad_args("user revoke-role requires user name and role name as its argument");
  return with_tools(context, [&](AuthTools& tools) {
    return say(tools, "Role " + arguments[1] + " is revoked from user " + arguments[0],
               tools.auth->user_revoke_role(arguments[0], arguments[1], tools.call));
  });
}

// ---- role ----

Exit run_role_add(const Context& context, const Arguments& arguments) {
  if (arguments.size() != 1) return bad_args("role add command requires role name as its argument");
  return with_tools(context, [&](AuthTools& tools) {
    return say(tools, "Role " + arguments[0] + " created", tools.auth->role_add(arguments[0], tools.call));
  });
}

Exit run_role_delete(const Context& context, const Arguments& arguments) {
  if (arguments.size() != 1) return bad_args("role delete command requires role name as its argument");
  return with_tools(context, [&](AuthTools& tools) {
    return say(tools, "Role " + arguments[0] + " deleted", tools.auth->role_delete(arguments[0], tools.call));
  });
}

Exit run_role_get(const Context& context, const Arguments& arguments) {
  if (arguments.size() != 1) return bad_args("role get command requires role name as its argument");
  return with_tools(context, [&](AuthTools& tools) -> Exit {
    const auto response = tools.auth->role_get(arguments[0], tools.call);
    if (!response.ok()) return failed(response.status());
    tools.printer.role(arguments[0], *response);
    return {};
  });
}

Exit run_role_list(const Context& context, const Arguments& arguments) {
  if (!arguments.empty()) return bad_args("role list command requires no arguments");
  return with_tools(context, [&](AuthTools& tools) -> Exit {
    const auto roles = tools.auth->role_list(tools.call);
    if (!roles.ok()) return failed(roles.status());
    tools.printer.roles(*roles);
    return {};
  });
}

struct RangeFlags {
  bool prefix = false;
  bool from_key = false;
};
struct KeyRange {
  std::string key, range_end;
};

// `words` begins with the key. The empty key stands for the smallest key, as in permissions.
std::variant<KeyRange, Exit> range_of(const RangeFlags& flags, const Arguments& words, size_t at) {
  const size_t count = words.size() - at;
  if (flags.prefix && flags.from_key && (count == 1 || words[at].empty()))
    return bad_args("--from-key and --prefix flags are mutually exclusive");
  KeyRange range{words[at], ""};
  if (range.key.empty()) {
    range.key = std::string(1, '\0');
    if (flags.prefix || flags.from_key) range.range_end = client::unbounded();
    return range;
  }
  if (count == 1) {
    if (flags.prefix) range.range_end = client::prefix_end(range.key);
    if (flags.from_key) range.range_end = client::unbounded();
    return range;
  }
  if (flags.prefix) return bad_args("unexpected endkey argument with --prefix flag");
  if (flags.from_key) return bad_args("unexpected endkey argument with --from-key flag");
  range.range_end = words[at + 1];
  return range;
}

Exit run_grant_permission(const Context& context, const RangeFlags& flags, const Arguments& arguments) {
  if (arguments.size() < 3) {
    return bad_args("role grant command requires role name, permission type, and key [endkey] as its argument");
  }
  client::Permission permission;
  std::string kind = arguments[1];
  for (char& c : kind) c = static_cast<char>(std::toupper(static_cast<unsigned char>(c)));
  if (kind == "READ") {
    permission.kind = client::Permission::Kind::kRead;
  } else if (kind == "WRITE") {
    permission.kind = client::Permission::Kind::kWrite;
  } else if (kind == "READWRITE") {
    permission.kind = client::Permission::Kind::kReadWrite;
  } else {
    return bad_args("invalid permission type: " + arguments[1], "The types are read, write and readwrite.");
  }
  auto range = range_of(flags, arguments, 2);
  if (auto* exit = std::get_if<Exit>(&range)) return std::move(*exit);
  permission.key = std::get<KeyRange>(range).key;
  permission.range_end = std::get<KeyRange>(range).range_end;
  return with_tools(context, [&](AuthTools& tools) {
    return say(tools, "Role " + arguments[0] + " updated",
               tools.auth->role_grant_permission(arguments[0], permission, tools.call));
  });
}

Exit run_revoke_permission(const Context& context, const RangeFlags& flags, const Arguments& arguments) {
  if (arguments.size() < 2) {
    return bad_args("role revoke-permission command requires role name and key [endkey] as its argument");
  }
  auto range = range_of(flags, arguments, 1);
  if (auto* exit = std::get_if<Exit>(&range)) return std::move(*exit);
  const auto& [key, range_end] = std::get<KeyRange>(range);
  std::string words = "Permission of ";
  if (range_end.empty()) {
    words += "key " + arguments[1];
  } else {
    words += "range [" + arguments[1] + ", " + (range_end == client::unbounded() ? "<open ended>" : range_end + ")");
  }
  words += " is revoked from role " + arguments[0];
  return with_tools(context, [&, &key = key, &range_end = range_end](AuthTools& tools) {
    return say(tools, words, tools.auth->role_revoke_permission(arguments[0], key, range_end, tools.call));
  });
}

// ---- the tree ----

std::unique_ptr<Command> auth_command(std::string name, std::string arguments, std::string summary, Run run = {},
                                      std::string examples = "") {
  return make_command(std::move(name), std::move(arguments), std::move(summary), std::move(examples), std::move(run));
}

std::unique_ptr<Command> group(std::string name, std::string summary, std::string description, std::string examples) {
  auto command = auth_command(std::move(name), "<command>", std::move(summary));
  command->description = std::move(description);
  command->examples = std::move(examples);
  command->group = kSecurityGroup;
  return command;
}

void add_child(Command& parent, std::unique_ptr<Command> child) { parent.children.push_back(std::move(child)); }

Run with(const Context& context, Exit (*run)(const Context&, const Arguments&)) {
  return [&context, run](const Arguments& arguments) { return run(context, arguments); };
}

}  // namespace

void add_auth_commands(Command& root, Context& context) {
  auto auth = group(
      "auth", "Turns authentication on and off",
      "With authentication, every request needs a user, whose roles determine what it may do. It can be turned on\n"
      "once there is a user root, who may do everything. From then on, these commands need --user root.",
      "  kvctl user add root\n"
      "  kvctl auth enable\n"
      "  kvctl --user root auth status");
  add_child(*auth, auth_command("enable", "", "Turns authentication on", with(context, run_enable),
                                "  kvctl user add root\n"
                                "  kvctl auth enable"));
  add_child(*auth, auth_command("disable", "", "Turns authentication off", with(context, run_disable),
                                "  kvctl --user root auth disable"));
  add_child(*auth, auth_command("status", "", "Shows whether authentication is on", with(context, run_auth_status),
                                "  kvctl --user root auth status"));
  add_child(root, std::move(auth));

  const auto flags = std::make_shared<UserFlags>();
  auto user =
      group("user", "Creates, shows and deletes users", "Manages users. The roles of a user determine what it may do.",
            "  kvctl user add alice\n"
            "  kvctl user grant-role alice writer");
  auto user_add = auth_command(
      "add", "[options] <user name or user:password>", "Creates a user",
      [&context, flags](const Arguments& a) { return run_user_add(context, *flags, a); },
      "  kvctl user add alice\n"
      "  kvctl user add alice:secret\n"
      "  kvctl user add web-1 --no-password");
  user_add->flags.add("interactive", flags->interactive,
                      "ask for the password on the terminal; otherwise read it from standard input");
  user_add->flags.add("new-user-password", flags->password, "password of the new user");
  user_add->flags.add("no-password", flags->no_password,
                      "create a user that can log in only with a client certificate");
  add_child(*user, std::move(user_add));
  add_child(*user, auth_command("delete", "<user name>", "Deletes a user", with(context, run_user_delete),
                                "  kvctl user delete alice"));
  auto user_get = auth_command(
      "get", "[options] <user name>", "Shows the roles of a user",
      [&context, flags](const Arguments& a) { return run_user_get(context, flags->detail, a); },
      "  kvctl user get alice\n"
      "  kvctl user get alice --detail");
  user_get->flags.add("detail", flags->detail, "also show the permissions of the roles");
  add_child(*user, std::move(user_get));
  add_child(*user, auth_command("list", "", "Lists all users", with(context, run_user_list), "  kvctl user list"));
  auto password = auth_command(
      "passwd", "[options] <user name>", "Changes the password of a user",
      [&context, flags](const Arguments& a) { return run_user_password(context, flags->interactive, a); },
      "  kvctl user passwd alice\n"
      "  kvctl user passwd alice --interactive=false < password.txt");
  password->flags.add("interactive", flags->interactive,
                      "ask for the password on the terminal; otherwise read it from standard input");
  add_child(*user, std::move(password));
  add_child(*user, auth_command("grant-role", "<user name> <role name>", "Grants a role to a user",
                                with(context, run_grant_role), "  kvctl user grant-role alice writer"));
  add_child(*user, auth_command("revoke-role", "<user name> <role name>", "Revokes a role from a user",
                                with(context, run_revoke_role), "  kvctl user revoke-role alice writer"));
  add_child(root, std::move(user));

  const auto range = std::make_shared<RangeFlags>();
  auto role = group("role", "Creates, shows and deletes roles",
                    "Manages roles. A role determines which keys may be read and written.",
                    "  kvctl role add writer\n"
                    "  kvctl role grant-permission writer readwrite --prefix /app/");
  add_child(*role, auth_command("add", "<role name>", "Creates a role", with(context, run_role_add),
                                "  kvctl role add writer"));
  add_child(*role, auth_command("delete", "<role name>", "Deletes a role", with(context, run_role_delete),
                                "  kvctl role delete writer"));
  add_child(*role, auth_command("get", "<role name>", "Shows the permissions of a role", with(context, run_role_get),
                                "  kvctl role get writer"));
  add_child(*role, auth_command("list", "", "Lists all roles", with(context, run_role_list), "  kvctl role list"));
  auto grant = auth_command(
      "grant-permission", "[options] <role name> <permission type> <key> [endkey]", "Grants a role access to keys",
      [&context, range](const Arguments& a) { return run_grant_permission(context, *range, a); },
      "  kvctl role grant-permission writer readwrite --prefix /app/\n"
      "  kvctl role grant-permission reader read key1 key9");
  auto revoke = auth_command(
      "revoke-permission", "[options] <role name> <key> [endkey]", "Revokes a role's access to keys",
      [&context, range](const Arguments& a) { return run_revoke_permission(context, *range, a); },
      "  kvctl role revoke-permission writer --prefix /app/\n"
      "  kvctl role revoke-permission reader key1 key9");
  for (auto* command : {&grant, &revoke}) {
    (*command)->flags.add("prefix", range->prefix, "all keys that begin with <key>");
    (*command)->flags.add("from-key", range->from_key, "all keys greater than or equal to <key>");
    add_child(*role, std::move(*command));
  }
  add_child(root, std::move(role));
}

}  // namespace kv::kvctl
