#include "kvctl/session/contexts.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <memory>
#include <utility>

#include "kvctl/text/go_format.h"

namespace kv::kvctl {
namespace {

constexpr std::array kContextSettings = {std::string_view("endpoints"),
                                         std::string_view("discovery-srv"),
                                         std::string_view("discovery-srv-name"),
                                         std::string_view("insecure-discovery"),
                                         std::string_view("insecure-transport"),
                                         std::string_view("cacert"),
                                         std::string_view("cert"),
                                         std::string_view("key"),
                                         std::string_view("insecure-skip-tls-verify"),
                                         std::string_view("user"),
                                         std::string_view(kPasswordFile),
                                         std::string_view(kPasswordCommand),
                                         std::string_view("dial-timeout"),
                                         std::string_view("command-timeout"),
                                         std::string_view("plain")};

Status in_file(const std::string& path, const std::string& what) {
  return {Code::kFailedPrecondition, path + ": " + what};
}
Status system_error(const std::string& path) {
  const int error = errno;
  return {error == EACCES ? Code::kPermissionDenied : Code::kFailedPrecondition, path + ": " + std::strerror(error)};
}

std::string value_of(const char* text) { return text == nullptr ? "" : text; }

// Throws YAML::Exception for what isn't a text.
Result<NamedContext> read_context(const std::string& path, const std::string& name, const YAML::Node& settings) {
  NamedContext context{.name = name};
  if (settings.IsNull()) return context;
  if (!settings.IsMap()) return in_file(path, "context " + go_quote(name) + " is not a map of settings");
  for (const auto& entry : settings) {
    const auto setting = entry.first.as<std::string>();
    if (setting == "password") {
      return in_file(path, "context " + go_quote(name) + " has a password: passwords don't belong in this file. Use " +
                               kPasswordFile + " or " + kPasswordCommand + " instead");
    }
    if (!is_context_setting(setting)) {
      return in_file(path, "context " + go_quote(name) + " has an unknown setting " + go_quote(setting));
    }
    context.settings[setting] = entry.second.as<std::string>();
  }
  return context;
}

Result<Contexts> parse_contexts(const std::string& path, const std::string& text) {
  const YAML::Node file = YAML::Load(text);
  Contexts contexts;
  if (file.IsNull()) return contexts;
  if (!file.IsMap()) return in_file(path, "not a map");
  for (const auto& entry : file) {
    const auto name = entry.first.as<std::string>();
    if (name == "current") {
      contexts.current = entry.second.as<std::string>("");
    } else if (name == "contexts") {
      for (const auto& one : entry.second) {
        auto context = read_context(path, one.first.as<std::string>(), one.second);
        if (!context.ok()) return context.status();
        contexts.all.push_back(*std::move(context));
      }
    } else {
      return in_file(path, "unknown field " + go_quote(name));
    }
  }
  return contexts;
}

void write_settings(YAML::Emitter& out, const NamedContext& context) {
  out << YAML::BeginMap;
  for (const std::string_view name : kContextSettings) {
    const std::string text = context.setting(std::string(name));
    if (!text.empty()) out << YAML::Key << std::string(name) << YAML::Value << text;
  }
  out << YAML::EndMap;
}

Exit no_such_context(const Contexts& contexts, const std::string& name, const std::string& path) {
  std::vector<std::string> names;
  for (const NamedContext& context : contexts.all) names.push_back(context.name);
  return bad_args("there is no context " + go_quote(name) + " in " + path,
                  names.empty() ? "Make it: kvctl config set " + name + " --endpoints HOST:2379"
                                : "There are: " + join(names, ", ") + ".");
}

}  // namespace

std::string NamedContext::setting(const std::string& setting) const {
  const auto found = settings.find(setting);
  return found == settings.end() ? "" : found->second;
}

std::string NamedContext::where() const {
  const std::string endpoints = setting("endpoints");
  return endpoints.empty() ? setting("discovery-srv") : endpoints;
}

const NamedContext* Contexts::find(std::string_view name) const {
  const auto found = std::find_if(all.begin(), all.end(), [&](const NamedContext& c) { return c.name == name; });
  return found == all.end() ? nullptr : &*found;
}

bool is_context_setting(std::string_view name) {
  return std::find(kContextSettings.begin(), kContextSettings.end(), name) != kContextSettings.end();
}

std::string contexts_path(const VariableReader& variable) {
  if (std::string path = value_of(variable("KVCTL_CONFIG")); !path.empty()) return path;
  if (std::string folder = value_of(variable("XDG_CONFIG_HOME")); !folder.empty()) return folder + "/kvctl/config";
  const std::string home = value_of(variable("HOME"));
  return home.empty() ? "" : home + "/.config/kvctl/config";
}

Result<Contexts> read_contexts(const std::string& path) {
  // It is opened only once: the owner of its directory could exchange it after the check.
  const std::unique_ptr<FILE, int (*)(FILE*)> file(std::fopen(path.c_str(), "rbe"), std::fclose);
  if (!file && (errno == ENOENT || errno == ENOTDIR)) return Contexts();
  struct stat about {};
  if (!file || ::fstat(::fileno(file.get()), &about) != 0) return system_error(path);
  if (S_ISDIR(about.st_mode)) return in_file(path, "it is a directory");
  if ((about.st_mode & (S_IWGRP | S_IWOTH)) != 0 || (about.st_uid != 0 && about.st_uid != ::geteuid())) {
    return in_file(path, "other users may write it: chown " + std::to_string(::geteuid()) + " and chmod 600");
  }
  std::string text;
  for (int c = 0; (c = std::getc(file.get())) != EOF;) text += static_cast<char>(c);
  if (std::ferror(file.get()) != 0) return in_file(path, "it can't be read");
  try {
    return parse_contexts(path, text);
  } catch (const YAML::Exception& error) {
    return in_file(path, "line " + std::to_string(error.mark.line + 1) + ": " + error.msg);
  }
}

Status write_contexts(const std::string& path, const Contexts& contexts) {
  YAML::Emitter out;
  out << YAML::BeginMap;
  if (!contexts.current.empty()) out << YAML::Key << "current" << YAML::Value << contexts.current;
  out << YAML::Key << "contexts" << YAML::Value << YAML::BeginMap;
  for (const NamedContext& context : contexts.all) {
    out << YAML::Key << context.name << YAML::Value;
    write_settings(out, context);
  }
  out << YAML::EndMap << YAML::EndMap;

  const std::filesystem::path folder = std::filesystem::path(path).parent_path();
  std::error_code error;
  if (!folder.empty() && !std::filesystem::exists(folder, error)) {
    std::filesystem::create_directories(folder, error);
    if (error) return in_file(folder, error.message());
    std::filesystem::permissions(folder, std::filesystem::perms::owner_all, error);
  }
  std::string part = path + ".XXXXXX";
  const int fd = ::mkstemp(part.data());  // with mode 0600
  if (fd < 0) return system_error(path);
  const std::string text = std::string(out.c_str(), out.size()) + '\n';
  const bool written = ::write(fd, text.data(), text.size()) == static_cast<ssize_t>(text.size());
  if (!written || ::fsync(fd) != 0 || ::close(fd) != 0 || std::rename(part.c_str(), path.c_str()) != 0) {
    const Status failed = system_error(path);
    ::unlink(part.c_str());
    return failed;
  }
  return {};
}

std::string context_text(const NamedContext& context) {
  YAML::Emitter out;
  write_settings(out, context);
  return std::string(out.c_str(), out.size()) + '\n';
}

std::variant<std::monostate, Exit> use_context(Globals& globals, Flags& flags, const VariableReader& variable) {
  const std::string wanted = std::exchange(globals.context, "");
  const bool elsewhere = flags.changed("endpoints") || flags.changed("discovery-srv");
  if (wanted.empty() && elsewhere) return {};
  const std::string path = contexts_path(variable);
  if (path.empty() && wanted.empty()) return {};
  if (path.empty()) return bad_args("no variable says where the contexts are", "Set KVCTL_CONFIG to their file.");
  const auto contexts = read_contexts(path);
  // Services and `setpriv` often run with the HOME of another user, whose contexts are not theirs.
  if (wanted.empty() && contexts.status().code() == Code::kPermissionDenied) return {};
  if (!contexts.ok()) return bad_args(contexts.status().text());
  const std::string name = wanted.empty() ? contexts->current : wanted;
  if (name.empty()) return {};
  const NamedContext* context = contexts->find(name);
  if (context == nullptr) return no_such_context(*contexts, name, path);

  const bool own_certificate = flags.changed("cert") || flags.changed("key");
  const bool own_user = flags.changed("user") || flags.changed("password") || flags.changed("auth-jwt-token");
  for (const auto& [setting, text] : context->settings) {
    const Flag* flag = flags.find(setting);  // null for the two places of a password
    if (flag == nullptr || flags.changed(setting)) continue;
    if (elsewhere && (setting == "endpoints" || setting == "discovery-srv")) continue;
    if (own_certificate && (setting == "cert" || setting == "key")) continue;
    if (const auto error = flags.set(*flag, text)) {
      return Exit{kExitBadArgs, *error, "The value is that of context " + go_quote(name) + " in " + path + "."};
    }
  }
  std::string file = context->setting(kPasswordFile), command = context->setting(kPasswordCommand);
  if (!own_user && (!file.empty() || !command.empty())) {
    globals.password_source = std::make_shared<PasswordSource>(std::move(file), std::move(command));
  }
  globals.context = name;
  return {};
}

}  // namespace kv::kvctl
