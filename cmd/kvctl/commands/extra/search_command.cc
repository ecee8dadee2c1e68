// search: which keys and values match a regular expression.
#include <re2/re2.h>

#include <memory>
#include <optional>
#include <ostream>
#include <string>
#include <string_view>

#include "base/utf8.h"
#include "kvctl/commands/commands.h"
#include "kvctl/session/key_pages.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/json_text.h"

namespace kv::kvctl {
namespace {

struct SearchFlags {
  bool ignore_case = false;
  bool fixed = false;
  bool keys_only = false;
  int64_t rev = 0;
};

// Where a pattern matches in a line.
struct Match {
  size_t begin = 0;
  size_t end = 0;
};

class Pattern {
 public:
  Pattern(const std::string& text, const SearchFlags& flags) : regex_(text, options(flags)) {}

  // Empty when the pattern is valid.
  const std::string& error() const { return regex_.error(); }
  std::optional<Match> find(std::string_view line) const {
    re2::StringPiece found;
    if (!regex_.Match({line.data(), line.size()}, 0, line.size(), RE2::UNANCHORED, &found, 1)) return std::nullopt;
    const auto begin = static_cast<size_t>(found.data() - line.data());
    return Match{begin, begin + found.size()};
  }

 private:
  static RE2::Options options(const SearchFlags& flags) {
    RE2::Options options;
    options.set_log_errors(false);
    options.set_literal(flags.fixed);
    options.set_case_sensitive(!flags.ignore_case);
    return options;
  }

  const RE2 regex_;
};

class MatchWriter {
 public:
  MatchWriter(const Context& context, const Pattern& pattern)
      : out_(context.out),
        terminal_(context.out_terminal),
        paint_(context.out_terminal),
        json_(context.globals.write_out == "json"),
        pattern_(pattern) {}

  // Prints what matches in a key and its value; false when nothing does.
  bool write(const client::KeyValue& kv) {
    const auto in_key = pattern_.find(kv.key);
    if (json_) {
      if (!in_key && !any_line(kv.value)) return false;
      out_ << '{' << json_bytes("key", kv.key) << ",\"mod_revision\":" << kv.mod_revision
           << ",\"version\":" << kv.version << ',' << json_bytes("value", kv.value) << "}\n";
      return true;
    }
    if (in_key) out_ << marked(kv.key, *in_key) << '\n';
    if (!is_utf8(kv.value)) {
      if (!any_line(kv.value)) return in_key.has_value();
      out_ << paint_(Style::kKey, shown(kv.key)) << ": matches in " << kv.value.size() << " bytes that are not text\n";
      return true;
    }
    bool any = in_key.has_value();
    each_line(kv.value, [&](size_t number, std::string_view line) {
      const auto match = pattern_.find(line);
      if (!match) return true;
      any = true;
      const std::string place = ':' + std::to_string(number) + ": ";
      const std::string key = shown(kv.key);
      out_ << paint_(Style::kKey, key) << place << around(line, *match, width_of(key) + place.size()) << '\n';
      return true;
    });
    return any;
  }

 private:
  // Calls `take` with the number and the text of each line until it returns false.
  template <typename Take>
  static void each_line(std::string_view text, Take take) {
    for (size_t number = 1; !text.empty(); ++number) {
      const size_t end = text.find('\n');
      if (!take(number, text.substr(0, end)) || end == text.npos) return;
      text.remove_prefix(end + 1);
    }
  }
  bool any_line(std::string_view value) const {
    bool any = false;
    each_line(value, [&](size_t, std::string_view line) { return !(any = pattern_.find(line).has_value()); });
    return any;
  }

  // A terminal gets no control characters; a pipe gets what is stored.
  std::string shown(std::string_view text) const { return terminal_.is_terminal ? printable(text) : std::string(text); }
  std::string marked(std::string_view text, Match match) const {
    return shown(text.substr(0, match.begin)) +
           paint_(Style::kGood, shown(text.substr(match.begin, match.end - match.begin))) +
           shown(text.substr(match.end));
  }
  // The part of a line around its match that fits on the terminal after `taken` columns.
  std::string around(std::string_view line, Match match, size_t taken) const {
    if (!terminal_.is_terminal) return marked(line, match);
    constexpr size_t kColumnsMin = 20;
    constexpr std::string_view kDots = "...";
    const size_t room = terminal_.columns > taken + kColumnsMin ? terminal_.columns - taken : kColumnsMin;
    if (width_of(printable(line)) <= room) return marked(line, match);
    // A third of the space shows the text before the match.
    std::string before = printable(line.substr(0, match.begin));
    if (width_of(before) > room / 3) before = std::string(kDots).append(tail_within(before, room / 3 - kDots.size()));
    const size_t left = room - width_of(before);
    // No more than `left` characters of four bytes can be shown.
    const std::string found = cut_to(printable(line.substr(match.begin, match.end - match.begin)), left);
    const std::string after = cut_to(printable(line.substr(match.end, 4 * room)), left - width_of(found));
    return before + paint_(Style::kGood, found) + after;
  }

  std::ostream& out_;
  const Terminal terminal_;
  const Paint paint_;
  const bool json_;
  const Pattern& pattern_;
};

Exit run_search(const Context& context, const SearchFlags& flags, const Arguments& arguments) {
  if (arguments.empty() || arguments.size() > 2) {
    return bad_args("search takes a pattern and an optional prefix", "kvctl search 'port: 80' /services/");
  }
  const std::string& format = context.globals.write_out;
  if (format != "simple" && format != "json") {
    return bad_feature(format + " not supported as output format", "The formats are simple and json.");
  }
  const Pattern pattern(arguments[0], flags);
  if (!pattern.error().empty()) {
    return bad_args("bad pattern " + go_quote(arguments[0]) + ": " + pattern.error(),
                    "With --fixed-strings, no character is special.");
  }
  auto made = context.client();
  if (auto* exit = std::get_if<Exit>(&made)) return std::move(*exit);
  Client& client = *std::get<0>(made);
  const KeyRange range = prefix_range(arguments.size() > 1 ? arguments[1] : "");
  KeyPages pages(client, range, flags.rev, context.call_options(), flags.keys_only);
  MatchWriter writer(context, pattern);
  bool any = false;
  for (KeyCursor keys(pages);;) {
    const auto next = keys.next();
    if (!next.ok()) return read_failed(client, range, next.status(), context.call_options());
    if (*next == nullptr) break;
    any = writer.write(**next) || any;
  }
  if (any) return {};
  return {kExitError, "nothing matches " + go_quote(arguments[0]) + " in " + std::to_string(pages.count()) +
                          (pages.count() == 1 ? " key" : " keys")};
}

}  // namespace

void add_search_command(Command& root, Context& context) {
  auto search = make_command("search", "[options] <pattern> [prefix]", "Finds keys and values that match a pattern",
                             "  kvctl search 10.0.0.7\n"
                             "  kvctl search -i 'port: *80' /services/\n"
                             "  kvctl search --keys-only 'web-[0-9]+$'");
  search->description =
      "Prints the keys that match a regular expression, and the matching lines of values with their line numbers.\n"
      "It searches all keys, or those with the prefix, at one revision. With -w json, prints one object per key.\n"
      "Exits with 1 if nothing matches. The syntax is RE2's: https://github.com/google/re2/wiki/Syntax";
  search->group = kKeysGroup;
  const auto flags = std::make_shared<SearchFlags>();
  search->flags.add("fixed-strings,F", flags->fixed, "treat the pattern as plain text");
  search->flags.add("ignore-case,i", flags->ignore_case, "ignore the difference between upper and lower case");
  search->flags.add("keys-only", flags->keys_only, "search only the keys, not the values");
  search->flags.add("rev", flags->rev, "search the keys at this revision (0: now)");
  search->run = [&context, flags](const Arguments& arguments) { return run_search(context, *flags, arguments); };
  root.children.push_back(std::move(search));
}

}  // namespace kv::kvctl
