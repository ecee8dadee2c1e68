// history and log: what has changed, when, and who changed it.
#include <algorithm>
#include <chrono>
#include <memory>
#include <optional>
#include <ostream>
#include <utility>

#include "base/utf8.h"
#include "kvctl/commands/commands.h"
#include "kvctl/print/terminal_table.h"
#include "kvctl/session/key_pages.h"
#include "kvctl/session/watched_history.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/json_text.h"
#include "kvctl/text/time_text.h"

namespace kv::kvctl {
namespace {

using client::Change;
using client::ChangesOptions;
using client::ChangesResponse;

constexpr const char* kHowToRecord = "Start every member with --record-authors to record them.";

// As many changes as wanted, in as many answers as that takes; 0: all.
Result<ChangesResponse> read_changes(Client& client, const std::string& key, ChangesOptions options,
                                     const client::CallOptions& call) {
  const auto wanted = static_cast<size_t>(options.limit);
  ChangesResponse all;
  for (;;) {
    if (wanted > 0) options.limit = static_cast<int64_t>(wanted - all.changes.size());
    auto part = client.changes(key, options, call);
    if (!part.ok()) return part.status();
    std::move(part->changes.begin(), part->changes.end(), std::back_inserter(all.changes));
    part->changes = std::move(all.changes);
    all = *std::move(part);
    if (all.next_revision == 0 || (wanted > 0 && all.changes.size() >= wanted)) return all;
    options.before_revision = all.next_revision;
    options.before_sub = all.next_sub;
  }
}

const char* what_happened(const Change& change) {
  return change.deleted ? "deleted" : change.kv.version == 1 ? "created" : "changed";
}

Style change_style(std::string_view, std::string_view cell) {
  return cell == "created"   ? Style::kGood
         : cell == "deleted" ? Style::kBad
         : cell == "changed" ? Style::kChanged
                             : Style::kNone;
}

void print_json(const Change& change, bool with_key, std::ostream& out) {
  out << "{\"revision\":" << change.kv.mod_revision;
  if (change.time != client::WallTime()) {
    out << ",\"time\":\"" << utc_time(change.time) << "\"," << json_bytes("author", change.author);
  }
  out << ",\"what\":\"" << what_happened(change) << '"';
  if (with_key) out << ',' << json_bytes("key", change.kv.key);
  if (!change.deleted) {
    out << ",\"version\":" << change.kv.version << ',' << json_bytes("value", change.kv.value);
    if (change.kv.lease != 0) out << ",\"lease\":\"" << hex16(change.kv.lease) << '"';
  }
  out << "}\n";
}

void print_table(const Context& context, const Rows& table, TableLook look) {
  Terminal terminal = context.out_terminal;
  if (!terminal.is_terminal) terminal.columns = SIZE_MAX;
  look.style = change_style;
  context.out << terminal_table(table, terminal, look);
}

void erase_column(Rows& table, size_t column) {
  const auto at = static_cast<ptrdiff_t>(column);
  table.heading.erase(table.heading.begin() + at);
  for (auto& row : table.rows) row.erase(row.begin() + at);
}

// ---- history ----

struct HistoryFlags {
  int64_t limit = 0;
};

Rows history_table(const std::vector<Change>& changes) {
  Rows table{{"revision", "version", "what", "time", "by", "lease", "value"}, {}};
  bool times = false, leases = false;
  for (const Change& change : changes) {
    times = times || change.time != client::WallTime();
    leases = leases || change.kv.lease != 0;
    table.rows.push_back({std::to_string(change.kv.mod_revision),
                          change.deleted ? "-" : std::to_string(change.kv.version), what_happened(change),
                          change.time == client::WallTime() ? "-" : local_time(change.time),
                          change.time == client::WallTime() ? "-" : change.author,
                          change.kv.lease == 0 ? "" : hex16(change.kv.lease), change.kv.value});
  }
  if (!leases) erase_column(table, 5);
  if (!times) {
    erase_column(table, 4);
    erase_column(table, 3);
  }
  return table;
}

Exit run_history(const Context& context, const HistoryFlags& flags, const Arguments& arguments) {
  if (arguments.size() != 1) return bad_args("history takes one key", "kvctl history config");
  if (flags.limit < 0) return bad_args("--limit must not be negative");
  if (auto refused = only_simple_or_json(context)) return *refused;
  auto made = context.client();
  if (auto* exit = std::get_if<Exit>(&made)) return std::move(*exit);
  Client& client = *std::get<0>(made);
  const std::string& key = arguments[0];
  auto history = read_changes(client, key, {.limit = flags.limit}, context.call_options());
  if (history.ok()) {
    std::reverse(history->changes.begin(), history->changes.end());
  } else if (history.status().code() == Code::kUnimplemented) {
    history = watched_history(client, context.globals.endpoints, key, context.call_options());
  }
  if (!history.ok()) return failed(history.status());
  auto& changes = history->changes;
  if (const auto limit = static_cast<size_t>(flags.limit); limit > 0 && changes.size() > limit) {
    changes.erase(changes.begin(), changes.end() - flags.limit);
  }
  if (context.globals.write_out == "json") {
    for (const Change& change : changes) print_json(change, /*with_key=*/false, context.out);
    return {};
  }
  const int64_t begin = history->complete_since_revision;
  if (changes.empty()) {
    std::string hint = "List the keys: kvctl tree";
    if (begin > 1) hint = "History begins at revision " + std::to_string(begin) + ". " + hint;
    return {kExitError, "key " + go_quote(key) + " has no history", std::move(hint)};
  }
  print_table(context, history_table(changes), {});
  if (begin > 1) context.err << "Changes before revision " << begin << " have been compacted.\n";
  if (history->authors_since_revision == 0 && changes.back().time == client::WallTime()) {
    context.tell(std::string("Times and authors are not recorded. ") + kHowToRecord);
  }
  return {};
}

// ---- log ----

struct LogFlags {
  bool prefix = false;
  std::string since;
  int64_t limit = 100;
};

// The beginning of a value. It is not escaped, because the table does that, but the escapes count as columns.
std::string value_in_log(std::string_view value) {
  constexpr size_t kColumns = 60;
  constexpr std::string_view kDots = "...";
  size_t kept = 0;
  for (size_t end = 0, width = 0; end < value.size();) {
    const size_t length = decode_utf8(value.substr(end)).length;
    width += width_of(printable(value.substr(end, length)));
    end += length;
    if (width > kColumns) return std::string(value.substr(0, kept)).append(kDots);
    if (width + kDots.size() <= kColumns) kept = end;
  }
  return std::string(value);
}

Exit run_log(const Context& context, const LogFlags& flags, const Arguments& arguments) {
  if (arguments.size() > 1) return bad_args("log takes at most one key", "kvctl log --prefix /config/ --since 1h");
  if (flags.prefix && arguments.empty()) return bad_args("--prefix needs a key", "kvctl log --prefix /config/");
  if (flags.limit < 0) return bad_args("--limit must not be negative", "0 shows all changes.");
  if (auto refused = only_simple_or_json(context)) return *refused;
  ChangesOptions options{.limit = flags.limit};
  if (!flags.since.empty()) {
    const auto now = std::chrono::system_clock::now().time_since_epoch();
    const auto since = parse_since(flags.since, std::chrono::duration_cast<std::chrono::milliseconds>(now).count());
    if (!since) {
      return bad_args("bad --since " + go_quote(flags.since),
                      "Write a duration (90s, 2h30m, 3d) or a local time (\"2026-12-21 17:05\").");
    }
    options.since = client::WallTime(std::chrono::milliseconds(std::max<int64_t>(*since, 1)));
  }
  auto made = context.client();
  if (auto* exit = std::get_if<Exit>(&made)) return std::move(*exit);
  std::string key = arguments.empty() ? "" : arguments[0];
  if (flags.prefix || arguments.empty()) {
    const KeyRange range = prefix_range(key);
    key = range.key;
    options.range_end = range.end;
  }
  const auto log = read_changes(*std::get<0>(made), key, options, context.call_options());
  if (!log.ok() && log.status().code() == Code::kUnimplemented) {
    return {kExitError, "this server has no log of changes", "Only kvd has one. For one key: kvctl history KEY"};
  }
  if (!log.ok()) return failed(log.status());
  if (options.since != client::WallTime() && log->authors_since_revision == 0 && log->changes.empty()) {
    return {kExitError, "the times of changes are not recorded", kHowToRecord};
  }
  if (context.globals.write_out == "json") {
    for (const Change& change : log->changes) print_json(change, /*with_key=*/true, context.out);
    return {};
  }
  Rows table{{"revision", "time", "by", "what", "key", "value"}, {}};
  for (const Change& change : log->changes) {
    table.rows.push_back({std::to_string(change.kv.mod_revision),
                          change.time == client::WallTime() ? "-" : local_time(change.time),
                          change.time == client::WallTime() ? "-" : change.author, what_happened(change), change.kv.key,
                          value_in_log(change.kv.value)});
  }
  if (!table.rows.empty()) print_table(context, table, {.droppable = {"value"}});
  if (table.rows.empty()) context.tell("no changes");
  if (table.rows.empty() && !flags.prefix && key.ends_with('/')) {
    context.err << "For the keys below " << printable(key) << ", add --prefix.\n";
  }
  if (log->next_revision != 0) {
    context.tell("There are older changes: --limit 0 shows all.");
  } else if (log->complete_since_revision > 1 && options.since == client::WallTime()) {
    context.err << "Changes before revision " << log->complete_since_revision << " have been compacted.\n";
  }
  if (log->authors_since_revision == 0) {
    context.tell(std::string("Times and authors are not recorded. ") + kHowToRecord);
  }
  return {};
}

}  // namespace

void add_history_commands(Command& root, Context& context) {
  auto history = make_command("history", "[options] <key>", "Lists the changes of a key",
                              "  kvctl history config\n"
                              "  kvctl history config --limit 5 -w json");
  history->description =
      "Lists the changes of a key since the last compaction, the oldest first: the revision, the key's version,\n"
      "what happened, and the value; and when it was and who did it, if the cluster records that (kvd\n"
      "--record-authors). With -w json, prints one object per line.";
  history->group = kKeysGroup;
  const auto history_flags = std::make_shared<HistoryFlags>();
  history->flags.add("limit", history_flags->limit, "show only this many changes, the newest (0: all)");
  history->run = [&context, history_flags](const Arguments& arguments) {
    return run_history(context, *history_flags, arguments);
  };
  root.children.push_back(std::move(history));

  auto log = make_command("log", "[options] [key]", "Lists who changed which keys, and when",
                          "  kvctl log --since 1h\n"
                          "  kvctl log --prefix /config/ --since '2026-12-21 17:00'\n"
                          "  kvctl log --prefix /config/ --limit 0 -w json");
  log->description =
      "Lists the changes of all keys, of one key, or of those with a prefix, the newest first. Times and authors are\n"
      "there if the cluster records them (kvd --record-authors). The author is a user, the name in a client's\n"
      "certificate (CN=name), or an address. With -w json, prints one object per line.";
  log->group = kKeysGroup;
  const auto log_flags = std::make_shared<LogFlags>();
  log->flags.add("prefix", log_flags->prefix, "list the changes of all keys that begin with <key>");
  log->flags.add("since", log_flags->since, "only changes since then: 90s, 2h30m, 3d, or a time");
  log->flags.add("limit", log_flags->limit, "list at most this many changes, the newest (0: all)");
  log->run = [&context, log_flags](const Arguments& arguments) { return run_log(context, *log_flags, arguments); };
  root.children.push_back(std::move(log));
}

}  // namespace kv::kvctl
