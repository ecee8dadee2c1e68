#include "kvctl/template/functions.h"

#include <re2/re2.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <charconv>
#include <cmath>
#include <cstdlib>
#include <ctime>
#include <set>
#include <stdexcept>

#include "kvctl/text/go_format.h"
#include "kvctl/text/json_text.h"

namespace kv::kvctl {
namespace {

struct BadCall : std::runtime_error {
  using std::runtime_error::runtime_error;
};

// The arguments of a call, with the errors that a wrong one gives.
class Given {
 public:
  Given(const std::vector<TemplateValue>& values, absl::FunctionRef<void()> check) : values_(values), check_(check) {}

  void check_limits() const { check_(); }

  size_t size() const { return values_.size(); }
  const Json& operator[](size_t i) const {
    if (i >= values_.size()) throw BadCall("needs " + std::to_string(i + 1) + " arguments");
    return *values_[i];
  }
  std::string text(size_t i) const { return template_text((*this)[i]); }
  int64_t number(size_t i) const {
    const Json& value = (*this)[i];
    if (value.is_number_integer()) return value.get<int64_t>();
    const std::string digits = template_text(value);
    int64_t number = 0;
    const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), number);
    if (error != std::errc() || end != digits.data() + digits.size()) throw BadCall(go_quote(digits) + " is no number");
    return number;
  }
  const Json& list(size_t i) const {
    if (!(*this)[i].is_array()) throw BadCall("needs a list");
    return (*this)[i];
  }

 private:
  const std::vector<TemplateValue>& values_;
  const absl::FunctionRef<void()> check_;
};

using Function = std::function<Json(const Given&, const TemplateKeys&)>;

Json pair_of(const std::string& key, const std::string& value) { return Json{{"Key", key}, {"Value", value}}; }

std::string base_name(const std::string& path) { return path.substr(path.rfind('/') + 1); }
std::string dir_name(const std::string& path) {
  const size_t slash = path.rfind('/');
  return slash == path.npos ? "." : slash == 0 ? "/" : path.substr(0, slash);
}

// Without a value for a key that does not exist, a template would write a broken file.
Json value_of(const Given& given, const TemplateKeys& keys) {
  const std::string key = given.text(0);
  const auto found = keys.find(key);
  if (found != keys.end()) return found->second;
  if (given.size() > 1) return given[1];
  throw BadCall("there is no key " + go_quote(key) + "; a second argument would be its default");
}

// The pattern of confd, which is that of Go's path.Match, for RE2. fnmatch(3) can take cubic time, and key names are
// often a part of the pattern. A bracket that is not closed stands for itself.
std::string regex_of_pattern(std::string_view pattern) {
  std::string regex;
  const size_t last_close = pattern.rfind(']');
  bool in_class = false;
  for (size_t at = 0; at < pattern.size(); ++at) {
    const char c = pattern[at];
    if (c == '\\' && at + 1 < pattern.size()) {
      regex += RE2::QuoteMeta(std::string(1, pattern[++at]));
    } else if (in_class && (c == ']' || c == '-')) {
      regex += c;
      in_class = c == '-';
    } else if (!in_class && c == '[' && last_close != pattern.npos && at < last_close) {
      in_class = true;
      const bool is_negated = pattern[at + 1] == '^' || pattern[at + 1] == '!';
      regex += is_negated ? "[^/" : "[";
      at += is_negated;
    } else if (!in_class && (c == '*' || c == '?')) {
      regex += c == '*' ? "[^/]*" : "[^/]";
    } else {
      regex += RE2::QuoteMeta(std::string(1, c));
    }
  }
  return regex;
}

// A pattern that is not valid matches nothing.
template <typename Take>
void each_match(const Given& given, const TemplateKeys& keys, Take take) {
  const std::string pattern = given.text(0);
  const std::string prefix = pattern.substr(0, pattern.find_first_of("*?[\\"));
  RE2::Options options(RE2::Quiet);
  options.set_encoding(RE2::Options::EncodingLatin1);  // keys are bytes
  const RE2 regex(regex_of_pattern(pattern), options);
  for (auto at = keys.lower_bound(prefix); regex.ok() && at != keys.end() && at->first.starts_with(prefix); ++at) {
    given.check_limits();
    if (RE2::FullMatch(at->first, regex)) take(at->first, at->second);
  }
}

// The names directly below a folder. `folders`: only those that have others below.
Json names_below(const std::string& folder, const TemplateKeys& keys, bool folders) {
  const std::string prefix = folder.ends_with('/') ? folder : folder + "/";
  std::set<std::string> names;
  for (auto at = keys.lower_bound(prefix); at != keys.end() && at->first.starts_with(prefix); ++at) {
    const size_t slash = at->first.find('/', prefix.size());
    if (folders && slash == std::string::npos) continue;
    names.insert(at->first.substr(prefix.size(), slash == std::string::npos ? slash : slash - prefix.size()));
  }
  return Json(names);
}

Json parse_json(const std::string& text) {
  if (is_json_too_deep(text)) throw BadCall("the JSON has more than " + std::to_string(kMaxJsonDepth) + " levels");
  std::optional<Json> value = parse_in_order(text);
  if (!value) throw BadCall("not valid JSON: " + go_quote(text.substr(0, 40)));
  return *std::move(value);
}

// Values may hold any bytes, and JSON only UTF-8.
std::string json_text(const Json& value) { return value.dump(-1, ' ', false, Json::error_handler_t::replace); }

int compare(const Json& a, const Json& b) {
  if (a.is_number() && b.is_number()) {
    const auto x = a.get<double>(), y = b.get<double>();
    return x < y ? -1 : x > y ? 1 : 0;
  }
  return template_text(a).compare(template_text(b));
}

// eq compares the first argument with each of the others.
Json any_equal(const Given& given, const TemplateKeys&) {
  for (size_t i = 1; i < std::max<size_t>(given.size(), 2); ++i)
    if (given[0].type() == given[i].type() ? given[0] == given[i] : compare(given[0], given[i]) == 0) return true;
  return false;
}

Json length(const Given& given, const TemplateKeys&) {
  const Json& value = given[0];
  return static_cast<int64_t>(value.is_string() ? value.get_ref<const std::string&>().size() : value.size());
}

Json element(const Given& given, const TemplateKeys&) {
  const Json none;
  const Json* value = &given[0];
  for (size_t i = 1; i < given.size(); ++i) {
    if (value->is_array()) {
      const int64_t at = given.number(i);
      if (at < 0 || static_cast<size_t>(at) >= value->size())
        throw BadCall("there is no element " + std::to_string(at));
      value = &(*value)[static_cast<size_t>(at)];
    } else if (value->is_object()) {
      const auto found = value->find(given.text(i));
      value = found == value->end() ? &none : &*found;
    } else {
      throw BadCall("needs a list or a map");
    }
  }
  return *value;
}

// %s %v %d %q %x %% with flags and widths, which printf itself knows.
std::string formatted_text(const Given& given) {
  const std::string format = given.text(0);
  std::string out;
  size_t argument = 1;
  for (size_t at = 0; at < format.size(); ++at) {
    if (format[at] != '%') {
      out += format[at];
      continue;
    }
    const size_t verb = format.find_first_not_of("-+ 0123456789.", at + 1);
    if (verb == format.npos) throw BadCall("the format ends within a verb");
    const std::string flags = format.substr(at, verb - at);
    at = verb;
    char text[512];
    switch (format[verb]) {
      case '%': out += '%'; continue;
      case 'q': out += go_quote(given.text(argument++)); continue;
      case 's':
      case 'v': {
        const std::string value = given.text(argument++);
        if (flags == "%") {
          out += value;
          continue;
        }
        if (value.size() >= sizeof text && flags.find('.') == flags.npos) {  // longer than any width that is kept
          out += value;
          continue;
        }
        std::snprintf(text, sizeof text, (flags + "s").c_str(), value.c_str());
        break;
      }
      case 'd':
      case 'x':
        std::snprintf(text, sizeof text, (flags + "ll" + format[verb]).c_str(),
                      static_cast<long long>(given.number(argument++)));
        break;
      case 'f':
        std::snprintf(text, sizeof text, (flags + "f").c_str(), std::strtod(given.text(argument++).c_str(), nullptr));
        break;
      default: throw BadCall("unknown verb %" + std::string(1, format[verb]));
    }
    out += text;
  }
  return out;
}

std::string changed_case(std::string text, int (*change)(int)) {
  std::ranges::transform(text, text.begin(), [change](unsigned char c) { return static_cast<char>(change(c)); });
  return text;
}

Json split_text(const Given& given, const TemplateKeys&) {
  const std::string text = given.text(0), by = given.text(1);
  if (by.empty()) throw BadCall("needs a separator");
  Json parts = Json::array();
  size_t begin = 0;
  for (size_t end = text.find(by); end != text.npos; end = text.find(by, begin)) {
    parts.push_back(text.substr(begin, end - begin));
    begin = end + by.size();
  }
  parts.push_back(text.substr(begin));
  return parts;
}

void check_size(const std::string& text) {
  if (text.size() > kMaxTemplateTextBytes) throw BadCall("the result is too large");
}

std::string joined(const Given& given) {
  std::string out;
  const std::string by = given.text(1);
  for (const Json& part : given.list(0)) {
    if (&part != &given.list(0).front()) out += by;
    out += template_text(part);
    check_size(out);
  }
  return out;
}

std::string replaced(const Given& given) {
  const std::string text = given.text(0), from = given.text(1), to = given.text(2);
  int64_t left = given.size() > 3 ? given.number(3) : -1;
  std::string out;
  size_t done = 0;
  for (size_t at = 0; !from.empty() && left-- != 0 && (at = text.find(from, done)) != text.npos;
       done = at + from.size())
    check_size(out.append(text, done, at - done).append(to));
  return out.append(text, done);
}

// Whether the whole text matches. RE2 takes linear time, whatever the text is.
Json matches(const Given& given, const TemplateKeys&) {
  const RE2 pattern(given.text(1), RE2::Quiet);
  if (!pattern.ok()) throw BadCall(pattern.error());
  return RE2::FullMatch(given.text(0), pattern);
}

std::string without(std::string text, const std::string& what, bool at_end) {
  if (at_end && text.ends_with(what)) text.resize(text.size() - what.size());
  if (!at_end && text.starts_with(what)) text.erase(0, what.size());
  return text;
}

std::string environment_text(const Given& given) {
  const char* const value = std::getenv(given.text(0).c_str());
  if (value != nullptr && *value != '\0') return value;
  return given.size() > 1 ? given.text(1) : "";
}

Json numbers(const Given& given, const TemplateKeys&) {
  constexpr uint64_t kMost = 100'000;
  Json list = Json::array();
  const int64_t first = given.number(0), last = given.number(1);
  if (last < first) return list;
  const uint64_t more = static_cast<uint64_t>(last) - static_cast<uint64_t>(first);
  if (more > kMost) throw BadCall("too many numbers");
  for (uint64_t i = 0; i <= more; ++i) list.push_back(first + static_cast<int64_t>(i));
  return list;
}

Json divided(const Given& given, bool rest) {
  const int64_t by = given.number(1);
  if (by == 0) throw BadCall("division by zero");
  if (by == -1) return rest ? 0 : static_cast<int64_t>(0 - static_cast<uint64_t>(given.number(0)));  // INT64_MIN, too
  return rest ? given.number(0) % by : given.number(0) / by;
}

Json map_of(const Given& given, const TemplateKeys&) {
  if (given.size() % 2 != 0) throw BadCall("needs a value for each name");
  Json map = Json::object();
  for (size_t i = 0; i < given.size(); i += 2) map[given.text(i)] = given[i + 1];
  return map;
}

std::string now_as(const std::string& format) {
  const std::time_t now = std::time(nullptr);
  std::tm parts{};
  ::localtime_r(&now, &parts);
  char text[128];
  return {text, std::strftime(text, sizeof text, format.c_str(), &parts)};
}

const std::map<std::string_view, Function>& functions() {
  using Keys = TemplateKeys;
  static const std::map<std::string_view, Function> all = {
      // Keys.
      {"exists", [](const Given& g, const Keys& keys) { return Json(keys.contains(g.text(0))); }},
      {"getv", value_of},
      {"get", [](const Given& g, const Keys& keys) { return pair_of(g.text(0), template_text(value_of(g, keys))); }},
      {"gets",
       [](const Given& g, const Keys& keys) {
         Json found = Json::array();
         each_match(g, keys, [&](const auto& key, const auto& value) { found.push_back(pair_of(key, value)); });
         return found;
       }},
      {"getvs",
       [](const Given& g, const Keys& keys) {
         Json found = Json::array();
         each_match(g, keys, [&](const auto&, const auto& value) { found.push_back(value); });
         return found;
       }},
      {"ls", [](const Given& g, const Keys& keys) { return names_below(g.text(0), keys, false); }},
      {"lsdir", [](const Given& g, const Keys& keys) { return names_below(g.text(0), keys, true); }},
      // Texts.
      {"base", [](const Given& g, const Keys&) { return Json(base_name(g.text(0))); }},
      {"dir", [](const Given& g, const Keys&) { return Json(dir_name(g.text(0))); }},
      {"split", split_text},
      {"join", [](const Given& g, const Keys&) { return Json(joined(g)); }},
      {"toUpper", [](const Given& g, const Keys&) { return Json(changed_case(g.text(0), std::toupper)); }},
      {"toLower", [](const Given& g, const Keys&) { return Json(changed_case(g.text(0), std::tolower)); }},
      {"contains", [](const Given& g, const Keys&) { return Json(g.text(0).find(g.text(1)) != std::string::npos); }},
      {"matches", matches},
      {"hasPrefix", [](const Given& g, const Keys&) { return Json(g.text(0).starts_with(g.text(1))); }},
      {"hasSuffix", [](const Given& g, const Keys&) { return Json(g.text(0).ends_with(g.text(1))); }},
      {"replace", [](const Given& g, const Keys&) { return Json(replaced(g)); }},
      {"trimSuffix", [](const Given& g, const Keys&) { return Json(without(g.text(0), g.text(1), true)); }},
      {"trimPrefix", [](const Given& g, const Keys&) { return Json(without(g.text(0), g.text(1), false)); }},
      {"quote", [](const Given& g, const Keys&) { return Json(go_quote(g.text(0))); }},
      {"base64Encode", [](const Given& g, const Keys&) { return Json(base64(g.text(0))); }},
      // Values.
      {"json", [](const Given& g, const Keys&) { return parse_json(g.text(0)); }},
      {"jsonArray", [](const Given& g, const Keys&) { return parse_json(g.text(0)); }},
      {"toJson", [](const Given& g, const Keys&) { return Json(json_text(g[0])); }},
      {"map", map_of},
      {"reverse",
       [](const Given& g, const Keys&) {
         Json list = g.list(0);
         std::reverse(list.begin(), list.end());
         return list;
       }},
      {"seq", numbers},
      {"atoi", [](const Given& g, const Keys&) { return Json(g.number(0)); }},
      {"parseBool", [](const Given& g, const Keys&) { return Json(go_parse_bool(g.text(0)).value); }},
      {"add", [](const Given& g, const Keys&) { return Json(g.number(0) + g.number(1)); }},
      {"sub", [](const Given& g, const Keys&) { return Json(g.number(0) - g.number(1)); }},
      {"mul", [](const Given& g, const Keys&) { return Json(g.number(0) * g.number(1)); }},
      {"div", [](const Given& g, const Keys&) { return divided(g, false); }},
      {"mod", [](const Given& g, const Keys&) { return divided(g, true); }},
      // The machine.
      {"getenv", [](const Given& g, const Keys&) { return Json(environment_text(g)); }},
      {"fileExists", [](const Given& g, const Keys&) { return Json(::access(g.text(0).c_str(), F_OK) == 0); }},
      {"datetime",
       [](const Given& g, const Keys&) { return Json(now_as(g.size() > 0 ? g.text(0) : "%Y-%m-%d %H:%M:%S")); }},
      // Go's own.
      {"eq", any_equal},
      {"ne", [](const Given& g, const Keys& keys) { return Json(!any_equal(g, keys).get<bool>()); }},
      {"lt", [](const Given& g, const Keys&) { return Json(compare(g[0], g[1]) < 0); }},
      {"le", [](const Given& g, const Keys&) { return Json(compare(g[0], g[1]) <= 0); }},
      {"gt", [](const Given& g, const Keys&) { return Json(compare(g[0], g[1]) > 0); }},
      {"ge", [](const Given& g, const Keys&) { return Json(compare(g[0], g[1]) >= 0); }},
      {"not", [](const Given& g, const Keys&) { return Json(!template_truth(g[0])); }},
      {"len", length},
      {"index", element},
      {"printf", [](const Given& g, const Keys&) { return Json(formatted_text(g)); }},
      {"print",
       [](const Given& g, const Keys&) {
         std::string text;
         for (size_t i = 0; i < g.size(); ++i) text += g.text(i);
         return Json(text);
       }},
  };
  return all;
}

}  // namespace

std::string template_text(const Json& value) {
  if (value.is_string()) return value.get<std::string>();
  if (value.is_null()) return "";
  if (value.is_number_float()) {
    char text[32];
    const auto end = std::to_chars(text, text + sizeof text, value.get<double>()).ptr;
    return {text, end};
  }
  if (!value.is_structured()) return value.dump();
  // As Go prints lists and maps.
  std::string out = value.is_array() ? "[" : "map[";
  for (auto at = value.begin(); at != value.end(); ++at) {
    if (at != value.begin()) out += ' ';
    if (value.is_object()) out += at.key() + ":";
    out += template_text(at.value());
  }
  return out + "]";
}

bool template_truth(const Json& value) {
  if (value.is_boolean()) return value.get<bool>();
  if (value.is_number()) return value.get<double>() != 0;
  if (value.is_string()) return !value.get_ref<const std::string&>().empty();
  return !value.empty();  // null is empty
}

std::optional<Result<Json>> call_template_function(std::string_view name, const std::vector<TemplateValue>& arguments,
                                                   const TemplateKeys& keys, absl::FunctionRef<void()> check_limits) {
  const auto found = functions().find(name);
  if (found == functions().end()) return std::nullopt;
  try {
    return Result<Json>(found->second(Given(arguments, check_limits), keys));
  } catch (const BadCall& bad) {
    return Result<Json>(invalid_argument(std::string(name) + ": " + bad.what()));
  }
}

}  // namespace kv::kvctl
