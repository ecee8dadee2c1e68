#include "kvd/settings/environment.h"

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cctype>
#include <cstdlib>
#include <string_view>

#include "kvd/settings/etcd_flags.h"
#include "kvd/settings/unknown_flag.h"

namespace kvd {
namespace {

constexpr const char* kDefaultPrefix = "KVD_DEFAULT_";

std::string value_of(const std::string& variable) {
  const char* const value = std::getenv(variable.c_str());
  return value == nullptr ? "" : value;
}

void set_by_variable(CLI::Option& option, const std::string& variable, const std::string& value, Problems* problems) {
  try {
    option.add_result(value);
    option.run_callback();
  } catch (const CLI::Error& e) {
    problems->add(variable + ": " + e.what());
  }
}

// Kubernetes and Docker describe services to a container with such variables: KVD_SERVICE_HOST, KVD_PORT_2379_TCP_ADDR.
bool tells_of_service(std::string_view name) {
  const size_t port = name.find("_PORT_");
  return name.ends_with("_PORT") || name.find("_SERVICE_HOST") != name.npos ||
         name.find("_SERVICE_PORT") != name.npos ||
         (port != name.npos && std::isdigit(static_cast<unsigned char>(name[port + 6])) != 0);
}

std::string flag_of(std::string_view variable, std::string_view prefix) {
  std::string flag(variable.substr(prefix.size()));
  for (char& c : flag) c = c == '_' ? '-' : static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  return flag;
}

// The entries for kvd, then those for etcd.
std::vector<std::string_view> entries_of(const char* const* environment) {
  std::vector<std::string_view> entries;
  for (const std::string_view prefix : {"KVD_", "ETCD_"}) {
    for (const char* const* entry = environment; *entry != nullptr; ++entry)
      if (std::string_view(*entry).starts_with(prefix)) entries.emplace_back(*entry);
  }
  return entries;
}

// What has set a flag: the command line, or one of its variables.
std::string setter_of(const CLI::App& app, const CLI::Option& option) {
  if (std::ranges::count(app.parse_order(), &option) > 0) return "--" + option.get_lnames().front();
  for (const char* const prefix : {"KVD_", "ETCD_"}) {
    for (const std::string& flag : option.get_lnames())
      if (value_of(variable_of(flag, prefix)) == option.results().back()) return variable_of(flag, prefix);
  }
  return option.get_envname();
}

std::string unused(const CLI::App& app, const std::string& variable, const std::string& flag,
                   const std::string& prefix) {
  const std::string meant = flag_meant(app, flag);
  return variable + " is not used: kvd has no flag --" + flag +
         (meant.empty() ? "" : "; did you mean " + variable_of(meant, prefix) + "?");
}

}  // namespace

std::string variable_of(const std::string& flag, const std::string& prefix) {
  std::string name = prefix + flag;
  for (char& c : name) c = c == '-' ? '_' : static_cast<char>(std::toupper(static_cast<unsigned char>(c)));
  return name;
}

void read_environment(CLI::App& app, const char* const* environment, std::vector<std::string>* warnings,
                      Problems* problems) {
  const bool has_file = app.count("--config-file") > 0 || !value_of("ETCD_CONFIG_FILE").empty();
  for (const std::string_view entry : entries_of(environment)) {
    const std::string variable(entry.substr(0, entry.find('=')));
    const std::string value(entry.substr(std::min(entry.size(), variable.size() + 1)));
    const bool of_etcd = variable.starts_with("ETCD_");
    const std::string prefix = of_etcd ? "ETCD_" : variable.starts_with(kDefaultPrefix) ? kDefaultPrefix : "KVD_";
    const std::string flag = flag_of(variable, prefix);
    CLI::Option* option = app.get_option_no_throw("--" + flag);
    if (const auto without_use = unused_flag(flag)) {
      if (!value.empty()) warnings->push_back(variable + ": " + *without_use);
      continue;
    }
    if (option == nullptr || flag == "help" || flag == "version") {
      if (!tells_of_service(variable)) warnings->push_back(unused(app, variable, flag, prefix));
      continue;
    }
    // CLI11 has read the variable of a flag's present name.
    if (value.empty() || prefix == kDefaultPrefix || variable == option->get_envname()) continue;
    if (of_etcd && has_file && flag != "config-file")
      warnings->push_back(variable + " is not used: as in etcd, the configuration file replaces these variables");
    else if (option->count() == 0)
      set_by_variable(*option, variable, value, problems);
    else if (option->results().back() != value)
      warnings->push_back(variable + " is not used: " + setter_of(app, *option) + " overrides it");
  }
}

void read_defaults(CLI::App& app, const std::vector<std::string>& except, Problems* problems) {
  for (CLI::Option* option : app.get_options()) {
    if (option->count() > 0 || option->get_envname().empty()) continue;
    const std::string& flag = option->get_lnames().front();
    const std::string variable = variable_of(flag, kDefaultPrefix);
    const std::string value = value_of(variable);
    if (!value.empty() && std::ranges::count(except, flag) == 0) set_by_variable(*option, variable, value, problems);
  }
}

}  // namespace kvd
