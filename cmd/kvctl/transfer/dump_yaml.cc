#include <yaml-cpp/eventhandler.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <istream>
#include <ostream>
#include <vector>

#include "base/utf8.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/json_text.h"
#include "kvctl/transfer/dump_codecs.h"

namespace kv::kvctl {
namespace {

// Whether a UTF-8 text has only characters that YAML reads back as they are, and line breaks.
bool is_plain(std::string_view text) {
  while (!text.empty()) {
    const auto [c, length] = decode_utf8(text);
    if ((c < 0x20 && c != '\n') || c == 0x7f) return false;
    // Characters beyond ASCII that YAML treats as a line break or doesn't allow.
    if ((c >= 0x80 && c < 0xa0) || c == 0x2028 || c == 0x2029 || c == 0xfeff) return false;
    text.remove_prefix(length);
  }
  return true;
}

// Whether a plain text can be read back unchanged from a literal block, which is for several lines. It ends in one
// newline or in none. Nothing at its beginning may look like the block's indentation.
bool is_block(std::string_view text) {
  if (text.size() < 2 || text.ends_with("\n\n") || text.find('\n') == text.npos) return false;
  if (text.ends_with(' ')) return false;  // a last line of blanks would count as none
  return text[0] != ' ' && text[0] != '\n';
}

// Whether a plain text is easier to read in single quotes, where only these are doubled: JSON, for example.
bool is_better_single_quoted(std::string_view text) {
  return text.find('\n') == text.npos && text.find_first_of("\"\\") != text.npos;
}

std::string single_quoted(std::string_view text) {
  std::string out = "'";
  for (const char c : text) out += c == '\'' ? "''" : std::string(1, c);
  return out + "'";
}

class YamlDumpWriter final : public DumpWriter {
 public:
  explicit YamlDumpWriter(std::ostream& out) : out_(out) {}

  void begin(int64_t revision, std::string_view prefix) override {
    out_ << "kvctl_export: " << kDumpVersion << "\nrevision: " << revision << '\n';
    field("prefix", prefix, "");
    out_ << "keys:";
  }
  void add(const DumpEntry& entry) override {
    out_ << (count_++ == 0 ? "\n- " : "- ");
    field("key", entry.key, "");
    out_ << "  ";
    field("value", entry.value, "    ");
    if (entry.lease != 0) out_ << "  lease: \"" << hex16(entry.lease) << "\"\n  ttl: " << entry.ttl_s << '\n';
  }
  void end() override { out_ << (count_ == 0 ? " []\n" : "") << "count: " << count_ << '\n'; }

 private:
  // A JSON string is also a double-quoted YAML string. Uses lines indented by `block` where that is possible and
  // easier to read.
  void field(std::string_view name, std::string_view bytes, std::string_view block) {
    if (!is_utf8(bytes)) {
      out_ << name << "_base64: \"" << base64(bytes) << "\"\n";
    } else if (is_plain(bytes) && is_better_single_quoted(bytes)) {
      out_ << name << ": " << single_quoted(bytes) << '\n';
    } else if (block.empty() || !is_plain(bytes) || !is_block(bytes)) {
      out_ << name << ": " << escaped(bytes) << '\n';
    } else {
      out_ << name << (bytes.ends_with('\n') ? ": |\n" : ": |-\n");
      while (!bytes.empty()) {
        const std::string_view line = bytes.substr(0, bytes.find('\n'));
        if (!line.empty()) out_ << block;
        out_ << line << '\n';
        bytes.remove_prefix(std::min(line.size() + 1, bytes.size()));
      }
    }
  }
  static std::string escaped(std::string_view text) {
    std::string out = json_string(text);
    // Characters that YAML treats as line breaks, and the byte order mark, which readers drop.
    for (const auto& [character, escape] : {std::pair<std::string_view, std::string_view>{"\u0085", "\\u0085"},
                                            {"\u2028", "\\u2028"},
                                            {"\u2029", "\\u2029"},
                                            {"\ufeff", "\\ufeff"}}) {
      std::string replaced;
      size_t from = 0;
      for (size_t at = 0; (at = out.find(character, from)) != out.npos; from = at + character.size())
        replaced.append(out, from, at - from).append(escape);
      if (from > 0) out = std::move(replaced.append(out, from));
    }
    return out;
  }

  std::ostream& out_;
  int64_t count_ = 0;
};

struct Stopped {};

// yaml-cpp's events. In a map, names and values alternate.
class Events final : public YAML::EventHandler {
 public:
  explicit Events(DumpBuilder& builder) : builder_(builder) {}

  void OnDocumentStart(const YAML::Mark&) override {}
  void OnDocumentEnd() override {}
  void OnNull(const YAML::Mark& mark, YAML::anchor_t) override { scalar(mark, "", false); }
  void OnAlias(const YAML::Mark& mark, YAML::anchor_t) override { no(mark, "an alias"); }
  void OnScalar(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t, const std::string& value) override {
    if (tag == "tag:yaml.org,2002:binary") no(mark, "!!binary (use key_base64 or value_base64)");
    // yaml-cpp turns the escapes \_ and \N into single bytes.
    if (!is_utf8(value))
      no(mark, "a text that is not UTF-8, or that has the escape \\_ or \\N (use \\u00a0 or \\u0085),");
    scalar(mark, value, true);
  }
  void OnSequenceStart(const YAML::Mark& mark, const std::string&, YAML::anchor_t, YAML::EmitterStyle::value) override {
    if (awaits_name()) no(mark, "a list as a name");
    check(mark, builder_.begin_list());
    levels_.push_back(Level::kList);
  }
  void OnSequenceEnd() override {
    levels_.pop_back();
    check({}, builder_.end_list());
    value_taken();
  }
  void OnMapStart(const YAML::Mark& mark, const std::string&, YAML::anchor_t, YAML::EmitterStyle::value) override {
    if (awaits_name()) no(mark, "a map as a name");
    check(mark, builder_.begin_map());
    levels_.push_back(Level::kName);
  }
  void OnMapEnd() override {
    levels_.pop_back();
    check({}, builder_.end_map());
    value_taken();
  }

 private:
  enum class Level : unsigned char { kList, kName, kValue };

  bool awaits_name() const { return !levels_.empty() && levels_.back() == Level::kName; }
  void value_taken() {
    if (!levels_.empty() && levels_.back() == Level::kValue) levels_.back() = Level::kName;
  }
  void scalar(const YAML::Mark& mark, const std::string& text, bool is_text) {
    if (awaits_name()) {
      levels_.back() = Level::kValue;
      check(mark, builder_.name(text));
      return;
    }
    check(mark, builder_.scalar(text, is_text));
    value_taken();
  }
  void no(const YAML::Mark& mark, const std::string& what) {
    check(mark, builder_.fail(what + " is not allowed here"));
  }
  void check(const YAML::Mark& mark, bool goes_on) {
    if (goes_on) return;
    line_ = mark.line + 1;
    throw Stopped();
  }

  DumpBuilder& builder_;
  std::vector<Level> levels_;
  int line_ = 0;

 public:
  int line() const { return line_; }
};

}  // namespace

std::unique_ptr<DumpWriter> make_yaml_dump_writer(std::ostream& out) { return std::make_unique<YamlDumpWriter>(out); }

Status read_yaml_dump(std::istream& in, DumpBuilder& builder) {
  Events events(builder);
  try {
    YAML::Parser parser(in);
    if (!parser.HandleNextDocument(events)) builder.fail("an empty file");
    if (builder.error().ok() && parser) builder.fail("more than one document");
  } catch (const Stopped&) {
    if (builder.error().code() == Code::kInvalidArgument && events.line() > 0) {
      return Status(Code::kInvalidArgument, "line " + std::to_string(events.line()) + ": " + builder.error().text());
    }
  } catch (const YAML::Exception& error) {
    builder.fail("invalid YAML at line " + std::to_string(error.mark.line + 1) + ": " + error.msg);
  }
  return builder.finish();
}

}  // namespace kv::kvctl
