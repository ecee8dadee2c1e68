// stats: which folders of the key space have the keys, the bytes and the writes.
#include <algorithm>
#include <memory>
#include <ostream>
#include <utility>

#include "kvctl/commands/commands.h"
#include "kvctl/print/terminal_table.h"
#include "kvctl/session/key_pages.h"
#include "kvctl/session/signals.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/json_text.h"
#include "kvctl/text/key_sizes.h"
#include "kvctl/text/progress.h"

namespace kv::kvctl {
namespace {

struct StatsFlags {
  std::string prefix;
  std::string sort = "size";
  int64_t depth = 0;
  int64_t limit = 20;
  int64_t rev = 0;
  bool history = false;
};

using SumsField = uint64_t KeySums::*;

// Null for an unknown word.
SumsField field_of(const std::string& sort) {
  return sort == "size"     ? &KeySums::bytes
         : sort == "keys"   ? &KeySums::keys
         : sort == "writes" ? &KeySums::writes
                            : nullptr;
}

std::string share(uint64_t part, uint64_t all) {
  return std::to_string(all == 0 ? 0 : (part * 100 + all / 2) / all) + "%";
}

void print_stats(const Context& context, const std::string& root, const KeySizes& sizes, std::vector<KeySums> folders,
                 int64_t limit, int64_t revision) {
  const size_t shown = limit == 0 ? folders.size() : std::min(folders.size(), static_cast<size_t>(limit));
  Rows table{{"folder", "keys", "size", "share", "writes", "largest value"}, {}};
  for (size_t i = 0; i < shown; ++i) {
    const KeySums& sums = folders[i];
    table.rows.push_back({root + sums.name, std::to_string(sums.keys), human_bytes(sums.bytes),
                          share(sums.bytes, sizes.all().bytes), std::to_string(sums.writes),
                          human_bytes(sums.largest)});
  }
  Terminal terminal = context.out_terminal;
  if (!terminal.is_terminal) terminal.columns = SIZE_MAX;
  if (shown > 0) {
    context.out << terminal_table(table, terminal,
                                  {.droppable = {"largest value", "share"}, .style = [](auto heading, auto) {
                                     return heading == "FOLDER" ? Style::kKey : Style::kNone;
                                   }});
  }
  if (folders.empty() && sizes.all().keys > 0) {
    context.out << "more than " << KeySizes::kFoldersMax << " names in one folder: give a longer prefix\n";
  }
  if (shown < folders.size()) context.out << "... and " << folders.size() - shown << " more: see --limit\n";
  context.out << (shown > 0 ? "\n" : "") << sizes.all().keys << (sizes.all().keys == 1 ? " key, " : " keys, ")
              << human_bytes(sizes.all().bytes) << ", written " << sizes.all().writes
              << (sizes.all().writes == 1 ? " time" : " times") << ", at revision " << revision << '\n';
}

void print_stats_json(const Context& context, const std::string& root, const KeySizes& sizes,
                      const std::vector<KeySums>& folders, int64_t revision) {
  const auto sums_json = [](const KeySums& sums) {
    return "\"keys\":" + std::to_string(sums.keys) + ",\"bytes\":" + std::to_string(sums.bytes) +
           ",\"writes\":" + std::to_string(sums.writes) + ",\"largest_value\":" + std::to_string(sums.largest);
  };
  context.out << "{\"revision\":" << revision << ',' << sums_json(sizes.all()) << ",\"folders\":[";
  const char* comma = "";
  for (const KeySums& sums : folders) {
    context.out << std::exchange(comma, ",") << '{' << json_bytes("name", root + sums.name) << ',' << sums_json(sums)
                << '}';
  }
  context.out << "]}\n";
}

// Adds every change since the last compaction as a write, and each one that created a key as a key. Returns the
// revision.
Result<int64_t> add_history(const Context& context, Client& client, const KeyRange& range, size_t root_bytes,
                            const Signals& signals, KeySizes* sizes) {
  const auto& [key, range_end] = range;
  client::ChangesOptions options{.range_end = range_end};
  int64_t revision = 0;
  do {
    if (signals.received()) return Status(Code::kCanceled, "interrupted");
    const auto part = client.changes(key, options, context.call_options());
    if (!part.ok()) return part.status();
    if (revision == 0) revision = part->header.revision;
    for (const client::Change& change : part->changes) {
      const client::KeyValue& kv = change.kv;
      KV_RETURN_IF_ERROR(check_within(range, kv.key));
      sizes->add(std::string_view(kv.key).substr(root_bytes), kv.key.size(), kv.value.size(), 1, kv.version == 1);
    }
    options.before_revision = part->next_revision;
    options.before_sub = part->next_sub;
  } while (options.before_revision != 0);
  return revision;
}

Exit run_stats(const Context& context, const StatsFlags& flags, const Arguments& arguments) {
  if (arguments.size() > 1 || (!arguments.empty() && !flags.prefix.empty())) {
    return bad_args("stats takes at most one prefix", "kvctl stats /services/");
  }
  if (flags.depth < 0 || flags.depth > static_cast<int64_t>(KeySizes::kDepthMax)) {
    return bad_args("--depth must be 0 to " + std::to_string(KeySizes::kDepthMax),
                    "0 takes the first level with more than one folder.");
  }
  if (flags.limit < 0) return bad_args("--limit must not be negative", "0 prints every folder.");
  if (flags.history && flags.rev != 0) return bad_args("--history and --rev exclude each other", "History ends now.");
  const SumsField field = field_of(flags.sort);
  if (field == nullptr) return bad_feature("unknown --sort " + flags.sort, "It takes size, keys or writes.");
  const std::string& format = context.globals.write_out;
  if (format != "simple" && format != "json") {
    return bad_feature(format + " not supported as output format", "The formats are simple and json.");
  }
  const Signals signals;
  auto made = context.client();
  if (auto* exit = std::get_if<Exit>(&made)) return std::move(*exit);
  Client& client = *std::get<0>(made);
  const std::string prefix = arguments.empty() ? flags.prefix : arguments[0];
  const std::string root = prefix.substr(0, prefix.rfind('/') + 1);  // npos + 1 is 0
  const KeyRange range = prefix_range(prefix);
  KeyPages pages(client, range, flags.rev, context.call_options());
  KeySizes sizes(static_cast<size_t>(flags.depth));
  int64_t revision = 0;
  if (flags.history) {
    const Result<int64_t> read = add_history(context, client, range, root.size(), signals, &sizes);
    if (!read.ok()) return read_failed(client, range, read.status(), context.call_options());
    revision = *read;
  } else {
    Progress progress(context.err, true, "Reading", Progress::Unit::kKeys);
    for (KeyCursor keys(pages);;) {
      const auto next = keys.next();
      if (!next.ok()) return read_failed(client, range, next.status(), context.call_options());
      if (*next == nullptr) break;
      const client::KeyValue& kv = **next;
      sizes.add(std::string_view(kv.key).substr(root.size()), kv.key.size(), kv.value.size(),
                static_cast<uint64_t>(kv.version));
      if (signals.received()) return {kExitError, "interrupted"};
      if (context.err_terminal.is_terminal) progress.show(sizes.all().keys, static_cast<uint64_t>(pages.count()));
    }
    revision = pages.revision();
  }
  std::vector<KeySums> folders = sizes.folders();
  std::stable_sort(folders.begin(), folders.end(),
                   [field](const KeySums& a, const KeySums& b) { return a.*field > b.*field; });
  if (format == "json") {
    print_stats_json(context, root, sizes, folders, revision);
  } else {
    print_stats(context, root, sizes, std::move(folders), flags.limit, revision);
  }
  return {};
}

}  // namespace

void add_stats_command(Command& root, Context& context) {
  auto stats =
      make_command("stats", "[options] [prefix]", "Shows which folders have the keys, the space and the writes",
                   "  kvctl stats\n"
                   "  kvctl stats /registry/ --sort writes\n"
                   "  kvctl stats --prefix /registry/ --depth 2");
  stats->description =
      "Reads all keys, or those with a prefix, and adds them up by folder: how many keys, the bytes of their names "
      "and\n"
      "values, and how often they were written since they were created, which is what makes history grow. Old values\n"
      "and deleted keys don't count as bytes.\n\n"
      "With --history it adds up the changes since the last compaction instead: how many keys they created, their\n"
      "bytes, and their number. Only kvd can answer that.";
  stats->group = kKeysGroup;
  const auto flags = std::make_shared<StatsFlags>();
  stats->flags.add("prefix", flags->prefix, "the same as the argument");
  stats->flags.add("sort", flags->sort, "by size, keys or writes: the largest first");
  stats->flags.add("depth", flags->depth, "levels of folders (0: the first with more than one folder)");
  stats->flags.add("limit", flags->limit, "folders to print (0: all)");
  stats->flags.add("rev", flags->rev, "count what there was at this revision (0: now)");
  stats->flags.add("history", flags->history, "add up the changes since the last compaction instead");
  stats->run = [&context, flags](const Arguments& arguments) { return run_stats(context, *flags, arguments); };
  root.children.push_back(std::move(stats));
}

}  // namespace kv::kvctl
