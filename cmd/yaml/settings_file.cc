#include "yaml/settings_file.h"

#include <absl/strings/str_replace.h>
#include <absl/strings/str_split.h>
#include <yaml-cpp/eventhandler.h>

#include <algorithm>
#include <fstream>
#include <map>
#include <sstream>
#include <utility>
#include <vector>

namespace kv::yaml {
namespace {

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
    return invalid_argument("line " + std::to_string(first.swallowed_line + 1) + " has ! or & before a name");
  try {
    parser.HandleNextDocument(second);
  } catch (const YAML::Exception&) {  // NOLINT(bugprone-empty-catch): as in etcd, later documents don't matter
  }
  const auto misfit = [](int line) {
    return invalid_argument("line " + std::to_string(line + 1) + " does not fit the lines before it");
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
Result<YAML::Node> load_yaml(std::string text) {
  if (text.size() > kMaxFileBytes) return invalid_argument("it is longer than 1 MiB");
  if (text.starts_with("\xff\xfe") || text.starts_with("\xfe\xff")) return YAML::Load(text);  // UTF-16
  if (text.starts_with("\xef\xbb\xbf")) text.erase(0, 3);  // the byte order mark of UTF-8
  text = with_plain_line_ends(text);
  const auto control = std::ranges::find_if(text, [](unsigned char c) { return c < ' ' && c != '\t' && c != '\n'; });
  if (control != text.end()) {
    return invalid_argument("line " + std::to_string(std::count(text.begin(), control, '\n') + 1) +
                            " has a control character");
  }
  // A quote that is never closed is an error only before another document, and not at the end of the file.
  try {
    text += "\n---\n";
    KV_RETURN_IF_ERROR(check_first_document_is_whole(text));
    return YAML::Load(text);
  } catch (const YAML::ParserException& error) {
    if (error.msg != YAML::ErrorMsg::DOC_IN_SCALAR) throw;
    return invalid_argument("a quote is not closed");
  }
}

}  // namespace

Result<YAML::Node> read_settings(const std::string& path, std::string* text) {
  std::ifstream file(path, std::ios::binary);
  if (!file.is_open()) return Status(Code::kNotFound, "it can't be opened");
  std::string bytes(kMaxFileBytes + 1, '\0');
  file.read(bytes.data(), static_cast<std::streamsize>(bytes.size()));
  if (file.bad()) return invalid_argument("it can't be read");
  text->assign(bytes, 0, static_cast<size_t>(file.gcount()));
  try {
    return load_yaml(*text);
  } catch (const YAML::Exception& error) {
    return invalid_argument(error.what());
  }
}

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

}  // namespace kv::yaml
