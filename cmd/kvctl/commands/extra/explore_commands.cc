// tree and diff: what is in the key space, and how it has changed.
#include <memory>
#include <optional>
#include <ostream>
#include <utility>

#include "base/utf8.h"
#include "kvctl/commands/commands.h"
#include "kvctl/session/key_pages.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/json_text.h"
#include "kvctl/text/key_tree.h"
#include "kvctl/text/line_diff.h"
#include "kvctl/text/time_text.h"

namespace kv::kvctl {
namespace {

using client::KeyValue;

std::optional<Exit> refuse_but(const Context& context, bool json) {
  const std::string& format = context.globals.write_out;
  if (format == "simple" || (json && format == "json")) return std::nullopt;
  return bad_feature(format + " not supported as output format",
                     json ? "The formats are simple and json." : "The only format is simple.");
}

// ---- tree ----

struct TreeFlags {
  int64_t depth = 0;
  bool values = false;
  int64_t rev = 0;
};

Exit run_tree(const Context& context, const TreeFlags& flags, const Arguments& arguments) {
  if (arguments.size() > 1) return bad_args("tree takes at most one argument, a prefix");
  if (flags.depth < 0) return bad_args("--depth must not be negative", "0 shows all levels.");
  if (auto refused = refuse_but(context, false)) return *refused;
  auto client = context.client();
  if (auto* exit = std::get_if<Exit>(&client)) return std::move(*exit);
  const std::string prefix = arguments.empty() ? "" : arguments[0];
  // A prefix that ends within a name still shows whole names.
  const size_t root = prefix.rfind('/') == prefix.npos ? 0 : prefix.rfind('/') + 1;
  const KeyRange range = prefix_range(prefix);
  KeyPages pages(*std::get<0>(client), range, flags.rev, context.call_options(), !flags.values);
  KeyTree tree(static_cast<size_t>(flags.depth));
  for (KeyCursor keys(pages);;) {
    const auto next = keys.next();
    if (!next.ok()) return read_failed(*std::get<0>(client), range, next.status(), context.call_options());
    if (*next == nullptr) break;
    tree.add(std::string_view((*next)->key).substr(root), (*next)->value);
  }
  context.out << tree.draw(root == 0 ? "." : prefix.substr(0, root), flags.values, context.out_terminal) << '\n'
              << tree.keys() << (tree.keys() == 1 ? " key" : " keys") << " at revision " << pages.revision() << '\n';
  return {};
}

// ---- diff ----

struct DiffFlags {
  bool names_only = false;
};

class DiffWriter {
 public:
  DiffWriter(const Context& context, Client& client, bool names_only)
      : client_(client),
        call_(context.call_options()),
        out_(context.out),
        paint_(context.out_terminal),
        names_only_(names_only),
        json_(context.globals.write_out == "json") {}

  // Either may be null, not both.
  void key(const KeyValue* before, const KeyValue* after) {
    if (json_) return json(before, after);
    if (names_only_) {
      out_ << (before == nullptr  ? paint_(Style::kGood, "A")
               : after == nullptr ? paint_(Style::kBad, "D")
                                  : paint_(Style::kChanged, "M"))
           << ' ' << printable((before != nullptr ? before : after)->key) << '\n';
      return;
    }
    out_ << paint_(Style::kHeading, side("---", before)) << '\n' << paint_(Style::kHeading, side("+++", after)) << '\n';
    const std::string_view old_value = before == nullptr ? "" : std::string_view(before->value);
    const std::string_view new_value = after == nullptr ? "" : std::string_view(after->value);
    if (!is_utf8(old_value) || !is_utf8(new_value)) {
      out_ << "Binary values of " << old_value.size() << " and " << new_value.size() << " bytes\n";
      return;
    }
    for (const std::string& line : unified(old_value, new_value)) {
      const Style style = line[0] == '+'   ? Style::kGood
                          : line[0] == '-' ? Style::kBad
                          : line[0] == '@' ? Style::kKey
                                           : Style::kNone;
      out_ << paint_(style, line) << '\n';
    }
  }

 private:
  std::string side(const char* sign, const KeyValue* kv) {
    if (kv == nullptr) return std::string(sign) + " (none)";
    std::string text = std::string(sign) + ' ' + printable(kv->key) + "  (revision " +
                       std::to_string(kv->mod_revision) + ", version " + std::to_string(kv->version);
    if (const auto change = change_to(*kv))
      text += ", " + local_time(change->time) + " by " + printable(change->author);
    return text + ')';
  }
  // The change that gave the key this value, if the cluster records authors.
  std::optional<client::Change> change_to(const KeyValue& kv) {
    if (!authors_) return std::nullopt;
    auto found =
        client_.changes(kv.key, {.before_revision = kv.mod_revision + 1, .limit = 1, .keys_only = true}, call_);
    if (!found.ok() || found->authors_since_revision == 0) {
      authors_ = false;
      return std::nullopt;
    }
    if (found->changes.empty() || found->changes[0].time == client::WallTime()) return std::nullopt;
    return std::move(found->changes[0]);
  }
  void json(const KeyValue* before, const KeyValue* after) {
    out_ << '{' << json_bytes("key", (before != nullptr ? before : after)->key);
    out_ << ",\"what\":\"" << (before == nullptr ? "added" : after == nullptr ? "removed" : "changed") << '"';
    for (const auto& [name, kv] : {std::pair{"before", before}, std::pair{"after", after}}) {
      if (kv == nullptr) continue;
      out_ << ",\"" << name << "\":{\"mod_revision\":" << kv->mod_revision << ",\"version\":" << kv->version;
      if (!names_only_) {
        out_ << ',' << json_bytes("value", kv->value);
        if (const auto change = change_to(*kv)) {
          out_ << ",\"time\":\"" << utc_time(change->time) << "\"," << json_bytes("author", change->author);
        }
      }
      out_ << '}';
    }
    out_ << "}\n";
  }

  Client& client_;
  const client::CallOptions call_;
  std::ostream& out_;
  const Paint paint_;
  const bool names_only_;
  const bool json_;
  bool authors_ = true;  // until a server says that it has none
};

Exit run_diff(const Context& context, const DiffFlags& flags, const Arguments& arguments) {
  if (arguments.size() < 2 || arguments.size() > 3) {
    return bad_args("diff takes two revisions and an optional prefix", "0 means now: kvctl diff 120 0 /services/");
  }
  int64_t revisions[2];
  for (int i = 0; i < 2; ++i) {
    const auto revision = go_parse_int(arguments[static_cast<size_t>(i)], 10);
    if (!revision.ok() || revision.value < 0) {
      return bad_args("bad revision " + go_quote(arguments[static_cast<size_t>(i)]),
                      "A revision is a whole number; 0 means now.");
    }
    revisions[i] = revision.value;
  }
  if (auto refused = refuse_but(context, true)) return *refused;
  auto made = context.client();
  if (auto* exit = std::get_if<Exit>(&made)) return std::move(*exit);
  Client& client = *std::get<0>(made);
  const auto call = context.call_options();
  const KeyRange range = prefix_range(arguments.size() > 2 ? arguments[2] : "");
  KeyPages old_pages(client, range, revisions[0], call), new_pages(client, range, revisions[1], call);
  KeyCursor old_keys(old_pages), new_keys(new_pages);
  DiffWriter writer(context, client, flags.names_only);
  const KeyValue* before = nullptr;
  const KeyValue* after = nullptr;
  bool next_before = true, next_after = true;
  for (;;) {
    for (auto [wanted, keys, at] :
         {std::tuple{next_before, &old_keys, &before}, std::tuple{next_after, &new_keys, &after}}) {
      if (!wanted) continue;
      const auto next = keys->next();
      if (!next.ok()) return read_failed(client, range, next.status(), call);
      *at = *next;
    }
    if (before == nullptr && after == nullptr) return {};
    next_before = before != nullptr && (after == nullptr || before->key <= after->key);
    next_after = after != nullptr && (before == nullptr || after->key <= before->key);
    if (!next_before || !next_after) {
      writer.key(next_before ? before : nullptr, next_after ? after : nullptr);
    } else if (before->mod_revision != after->mod_revision && before->value != after->value) {
      writer.key(before, after);
    }
  }
}

}  // namespace

void add_explore_commands(Command& root, Context& context) {
  auto tree = std::make_unique<Command>();
  tree->name = "tree";
  tree->arguments = "[options] [prefix]";
  tree->summary = "Shows keys as a tree, split at '/'";
  tree->description =
      "Shows all keys, or those with a prefix, as a tree. The parts of a key between '/' are folders, each with the\n"
      "number of keys in it.";
  tree->examples =
      "  kvctl tree\n"
      "  kvctl tree /services/ --depth 2\n"
      "  kvctl tree /config/ --values";
  tree->group = kKeysGroup;
  const auto tree_flags = std::make_shared<TreeFlags>();
  tree->flags.add("depth", tree_flags->depth, "show this many levels, and only the number of keys below them (0: all)");
  tree->flags.add("values", tree_flags->values, "also show the values");
  tree->flags.add("rev", tree_flags->rev, "show the keys at this revision (0: now)");
  tree->run = [&context, tree_flags](const Arguments& arguments) { return run_tree(context, *tree_flags, arguments); };
  root.children.push_back(std::move(tree));

  auto diff = std::make_unique<Command>();
  diff->name = "diff";
  diff->arguments = "[options] <rev1> <rev2> [prefix]";
  diff->summary = "Shows what differs between two revisions";
  diff->description =
      "Shows which keys were added, removed or changed between two revisions, each in the format of `diff -u`, with\n"
      "the time and the author of the change if the cluster records them (kvd --record-authors). 0 means now. With\n"
      "-w json, prints one object per line.";
  diff->examples =
      "  kvctl diff 120 0\n"
      "  kvctl diff 120 150 /services/ --names-only";
  diff->group = kKeysGroup;
  const auto diff_flags = std::make_shared<DiffFlags>();
  diff->flags.add("names-only", diff_flags->names_only, "print only A (added), D (deleted) or M (changed) and the key");
  diff->run = [&context, diff_flags](const Arguments& arguments) { return run_diff(context, *diff_flags, arguments); };
  root.children.push_back(std::move(diff));
}

}  // namespace kv::kvctl
