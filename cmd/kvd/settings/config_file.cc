#include "kvd/settings/config_file.h"

#include <absl/strings/str_replace.h>
#include <yaml-cpp/yaml.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <charconv>
#include <cmath>
#include <cstdlib>
#include <functional>
#include <optional>
#include <utility>

#include "kvd/settings/etcd_flags.h"
#include "kvd/settings/unknown_flag.h"
#include "yaml/settings_file.h"

namespace kvd {
namespace {

using kv::Status;
using kv::yaml::for_each_entry;

// etcd's file has some settings in maps. Returns what their flags begin with; nullopt if `name` is not such a map.
std::optional<std::string> prefix_of_map(const std::string& name) {
  if (name == "client-transport-security") return "";
  if (name == "peer-transport-security") return "peer-";
  if (name == "socket-options") return "socket-";
  if (name == "discovery-config" || name == "discovery-client" || name == "discovery-secure" ||
      name == "discovery-auth")
    return "discovery-";
  return std::nullopt;
}

// The flag for a name in one of those maps.
std::string flag_in_map(const std::string& prefix, const std::string& name) {
  if (name == "allowed-cn" || name == "allowed-hostname") return (prefix.empty() ? "client-" : prefix) + "cert-" + name;
  return prefix + (name == "username" ? "user" : name);
}

// etcd's file has durations as numbers of nanoseconds. Older settings are milliseconds, like their flags.
bool is_nanoseconds(const std::string& name, const std::string& value) {
  if (name == "heartbeat-interval" || name == "election-timeout" || name.starts_with("proxy-")) return false;
  return value.find_first_not_of("0123456789") == std::string::npos &&
         (name.ends_with("-time") || name.ends_with("-interval") || name.ends_with("-timeout") ||
          name.ends_with("-duration"));
}

// Helm writes large numbers as 8.589934592e+09, and YAML 1.1 allows 8_589_934_592. Returns other text as it is.
std::string as_whole_number(const std::string& text) {
  const std::string digits = absl::StrReplaceAll(text, {{"_", ""}});
  const bool is_plain = digits.find_first_not_of("0123456789") == std::string::npos;
  if (text.find_first_of("0123456789") != 0) return text;
  if (is_plain) return digits;
  constexpr double kMostExact = 1LL << 53;
  double number = 0;
  const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), number);
  const bool is_whole = error == std::errc() && end == digits.data() + digits.size() && number <= kMostExact &&
                        number == std::floor(number);
  return is_whole ? std::to_string(static_cast<int64_t>(number)) : text;
}

// A name such as 1e3 must stay as it is.
bool takes_number(const std::string& name, const CLI::Option& option) {
  return is_nanoseconds(name, "1") || option.get_type_name().find("INT") != std::string::npos;
}

// A value, or a list of them, as it is written in a flag.
kv::Result<std::string> as_flag_value(const std::string& name, const CLI::Option& option, const YAML::Node& node) {
  if (node.IsScalar()) {
    const auto value = node.as<std::string>();
    return takes_number(name, option) ? as_whole_number(value) : value;
  }
  const Status wrong_kind = kv::invalid_argument(name + " must be a value or a list of values");
  if (!node.IsSequence()) return wrong_kind;
  std::string value;
  for (const auto& item : node) {
    if (item.IsMap() || item.IsSequence()) return wrong_kind;
    auto text = item.as<std::string>("");
    if (name.find("cert-allowed-") != name.npos) absl::StrReplaceAll({{",", "\\,"}}, &text);  // as in "Acme, Inc."
    value += (value.empty() ? "" : ",") + text;
    // Aliases can make a value longer than the file.
    if (value.size() > kv::yaml::kMaxFileBytes) return kv::invalid_argument(name + " is too long");
  }
  return value;
}

// What the reading of a file has found so far.
struct Reading {
  std::set<const CLI::Option*> set_here;
  std::set<std::string>* emptied;
  std::vector<std::string>* warnings;
};

Status set_flag(CLI::App& app, const std::string& name, const YAML::Node& node, Reading& reading) {
  CLI::Option* option = app.get_option_no_throw("--" + name);
  if (const auto unused = unused_flag(name)) {
    if (!node.IsNull()) reading.warnings->push_back("--config-file: " + *unused);
    return {};
  }
  if (!option || name == "config-file" || name == "help" || name == "version")
    return kv::invalid_argument(unknown_flag(app, name));
  // A key without a value, as in many templates, counts as not given. So does a list without items.
  if (node.IsNull() || (node.IsSequence() && node.size() == 0)) return {};
  auto written = as_flag_value(name, *option, node);
  if (!written.ok()) return written.status();
  std::string value = *std::move(written);
  if (value.empty()) {
    const bool is_default_in_etcd =
        name == "cors" || name == "host-whitelist" || name == "initial-cluster-state" || name.starts_with("discovery");
    if (!is_default_in_etcd) reading.emptied->insert("--" + name);
    return {};
  }
  if (is_nanoseconds(name, value)) value += "ns";
  if (option->count() > 0) {
    if (option->results().back() == value) return {};
    const bool is_twice = reading.set_here.contains(option);
    // etcd reads only one of the two places, and it may be the stricter one.
    if (is_twice && (name.find("cert-allowed-") != name.npos || name.ends_with("trusted-ca-file")))
      return kv::invalid_argument(name + " has different values in two places");
    reading.warnings->push_back("--config-file: " + name + " is not used: " +
                                (is_twice ? "an earlier line" : "a flag or a KVD_ variable") + " overrides it");
    return {};
  }
  reading.set_here.insert(option);
  try {
    option->add_result(value);
    option->run_callback();
  } catch (const CLI::Error& e) {
    return kv::invalid_argument(name + ": " + e.what());
  }
  return {};
}

}  // namespace

void read_file(CLI::App& app, const std::string& path, std::string* text, std::set<std::string>* emptied,
               std::vector<std::string>* warnings, Problems* problems) {
  Reading reading{.emptied = emptied, .warnings = warnings};
  const auto wrong = [&](const std::string& why) { problems->add("--config-file: " + path + ": " + why); };
  // An alias can make a map contain itself, so the depth has a limit, and so has the number of settings.
  constexpr size_t kMaxSettings = 2000;
  size_t settings = 0;
  const std::function<void(const std::string&, const YAML::Node&, int)> set = [&](const std::string& name,
                                                                                  const YAML::Node& node, int depth) {
    if (++settings == kMaxSettings) wrong("it has too many settings");
    if (settings >= kMaxSettings) return;
    if (const auto prefix = prefix_of_map(name); prefix && depth < 3 && (node.IsMap() || node.IsNull())) {
      for_each_entry(node, [&](const std::string& inner, const YAML::Node& value) {
        set(flag_in_map(*prefix, inner), value, depth + 1);
      });
    } else if (const Status status = set_flag(app, name, node, reading); !status.ok()) {
      wrong(status.text());
    }
  };
  const char* const copy = std::getenv(kConfigCopyVariable);
  const auto root = kv::yaml::read_settings(copy != nullptr ? copy : path, text);
  if (root.status().code() == kv::Code::kNotFound) return problems->add("--config-file: can't read " + path);
  if (!root.ok()) return wrong(root.status().text());
  if (root->IsNull()) return;
  if (!root->IsMap()) return problems->add("--config-file: " + path + " must contain `flag: value` lines");
  for_each_entry(*root, [&](const std::string& name, const YAML::Node& node) { set(name, node, 0); });
}

}  // namespace kvd
