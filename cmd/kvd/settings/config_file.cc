#include "kvd/settings/config_file.h"

#include <absl/strings/str_replace.h>
#include <absl/strings/str_split.h>
#include <yaml-cpp/eventhandler.h>
#include <yaml-cpp/yaml.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <charconv>
#include <cmath>
#include <cstdlib>
#include <fstream>
#include <functional>
#include <map>
#include <optional>
#include <sstream>
#include <utility>

#include "kvd/settings/etcd_flags.h"
#include "kvd/settings/unknown_flag.h"

namespace kvd {
namespace {

using kv::Status;

constexpr size_t kMaxFileBytes = 1 << 20;  // also the limit of a value, which aliases can make longer than the file

// Notes where a document begins, and where `!` or `&` has turned a setting into a tag or an anchor.
struct Outline final : YAML::EventHandler {
  void OnDocumentStart(const YAML::Mark& mark) override { line = mark.line; }
  void OnDocumentEnd() override {}
  void OnNull(const YAML::Mark&, YAML::anchor_t) override {}
  void OnAlias(const YAML::Mark&, YAML::anchor_t) override {}
  void OnAnchor(const YAML::Mark& mark, const std::string& name) override { look_at(mark, name); }
  void OnScalar(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t, const std::string&) override {
    look_at(mark, tag);
  }
  void OnSequenceStart(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t,
                       YAML::EmitterStyle::value) override {
    look_at(mark, tag);
  }
  void OnSequenceEnd() override {}
  void OnMapStart(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t, YAML::EmitterStyle::value) override {
    look_at(mark, tag);
  }
  void OnMapEnd() override {}

  void look_at(const YAML::Mark& mark, const std::string& tag_or_anchor) {
    if (tag_or_anchor.ends_with(':') && swallowed_line < 0) swallowed_line = mark.line;
  }

  int line = -1;  // from 0
  int swallowed_line = -1;
};

// yaml-cpp begins a second document at a line that does not fit into the first, and so drops the rest of the file.
// Only `---` and `...` may end a document.
Status check_first_document_is_whole(const std::string& text) {
  std::istringstream in(text);
  YAML::Parser parser(in);
  Outline first, second;
  parser.HandleNextDocument(first);
  if (first.swallowed_line >= 0)
    return kv::invalid_argument("line " + std::to_string(first.swallowed_line + 1) + " has ! or & before a name");
  try {
    parser.HandleNextDocument(second);
  } catch (const YAML::Exception&) {  // NOLINT(bugprone-empty-catch): as in etcd, later documents don't matter
  }
  const auto misfit = [](int line) {
    return kv::invalid_argument("line " + std::to_string(line + 1) + " does not fit the lines before it");
  };
  int number = 0;
  for (const absl::string_view line : absl::StrSplit(text, '\n')) {
    const absl::string_view word = line.substr(0, line.find_first_of(" \t"));
    if (number > first.line && (word == "---" || word == "...")) return {};
    // yaml-cpp skips any line that begins like a directive.
    const bool is_directive = number < first.line && (word == "%YAML" || word == "%TAG");
    if (number == second.line || (word.substr(0, 1) == "%" && !is_directive)) return misfit(number);
    ++number;
  }
  return {};
}

// YAML 1.1, which etcd reads, has more line ends than yaml-cpp knows. A comment would take in the line after it.
std::string with_plain_line_ends(const std::string& text) {
  return absl::StrReplaceAll(text,
                             {{"\r\n", "\n"}, {"\r", "\n"}, {"\u0085", "\n"}, {"\u2028", "\n"}, {"\u2029", "\n"}});
}

// yaml-cpp accepts damage that etcd refuses, and then drops settings: those of TLS, for example. Throws
// YAML::Exception.
kv::Result<YAML::Node> load_yaml(std::string text) {
  if (text.size() > kMaxFileBytes) return kv::invalid_argument("it is longer than 1 MiB");
  if (text.starts_with("\xff\xfe") || text.starts_with("\xfe\xff")) return YAML::Load(text);  // UTF-16
  if (text.starts_with("\xef\xbb\xbf")) text.erase(0, 3);  // the byte order mark of UTF-8
  text = with_plain_line_ends(text);
  const auto control = std::ranges::find_if(text, [](unsigned char c) { return c < ' ' && c != '\t' && c != '\n'; });
  if (control != text.end()) {
    return kv::invalid_argument("line " + std::to_string(std::count(text.begin(), control, '\n') + 1) +
                                " has a control character");
  }
  // A quote that is never closed is an error only before another document, and not at the end of the file.
  try {
    text += "\n---\n";
    KV_RETURN_IF_ERROR(check_first_document_is_whole(text));
    return YAML::Load(text);
  } catch (const YAML::ParserException& error) {
    if (error.msg != YAML::ErrorMsg::DOC_IN_SCALAR) throw;
    return kv::invalid_argument("a quote is not closed");
  }
}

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
    if (value.size() > kMaxFileBytes) return kv::invalid_argument(name + " is too long");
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

// Of a repeated key only the last counts, as in etcd: people change a setting by appending a line. `<<: *anchor` stands
// for the entries of that map. Unlike in YAML's standard, but as in etcd, those replace the ones above it too.
void for_each_entry(const YAML::Node& map, const std::function<void(const std::string&, const YAML::Node&)>& visit) {
  std::vector<std::pair<std::string, YAML::Node>> entries;
  bool has_merged = false;  // aliases could multiply the entries
  for (const auto& entry : map) {
    const auto name = entry.first.as<std::string>("");
    if (name != "<<" || !entry.second.IsMap() || std::exchange(has_merged, true)) {
      entries.emplace_back(name, entry.second);
      continue;
    }
    for (const auto& merged : entry.second) entries.emplace_back(merged.first.as<std::string>(""), merged.second);
  }
  std::map<std::string, int> left;
  for (const auto& [name, value] : entries) ++left[name];
  for (const auto& [name, value] : entries)
    if (--left[name] == 0) visit(name, value);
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
  std::ifstream file(copy != nullptr ? copy : path, std::ios::binary);
  if (!file.is_open()) return problems->add("--config-file: can't read " + path);
  std::string bytes(kMaxFileBytes + 1, '\0');
  file.read(bytes.data(), static_cast<std::streamsize>(bytes.size()));
  if (file.bad()) return wrong("it can't be read");
  text->assign(bytes, 0, static_cast<size_t>(file.gcount()));
  YAML::Node root;
  try {
    const auto loaded = load_yaml(*text);
    if (!loaded.ok()) return wrong(loaded.status().text());
    root = *loaded;
  } catch (const YAML::Exception& e) {
    return wrong(e.what());
  }
  if (root.IsNull()) return;
  if (!root.IsMap()) return problems->add("--config-file: " + path + " must contain `flag: value` lines");
  for_each_entry(root, [&](const std::string& name, const YAML::Node& node) { set(name, node, 0); });
}

}  // namespace kvd
