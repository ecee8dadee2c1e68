#include "kvd/settings/environment.h"

#include <CLI/CLI.hpp>
#include <cctype>
#include <string_view>

#include "kvd/settings/etcd_flags.h"
#include "kvd/settings/unknown_flag.h"

namespace kvd {
namespace {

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
  for (; *environment != nullptr; ++environment) {
    const std::string_view entry = *environment;
    const std::string variable(entry.substr(0, entry.find('=')));
    const std::string value(entry.substr(std::min(entry.size(), variable.size() + 1)));
    const bool of_etcd = variable.starts_with("ETCD_");
    if (!of_etcd && !variable.starts_with("KVD_")) continue;
    const std::string prefix = of_etcd ? "ETCD_" : "KVD_";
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
    if (!of_etcd || value.empty() || option->count() > 0) continue;
    try {
      option->add_result(value);
      option->run_callback();
    } catch (const CLI::Error& e) {
      problems->add(variable + ": " + e.what());
    }
  }
}

}  // namespace kvd
