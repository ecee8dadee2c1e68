#include <unistd.h>

#include <chrono>
#include <istream>
#include <memory>
#include <ostream>
#include <thread>
#include <utility>

#include "kvctl/commands/commands.h"
#include "kvctl/line/requests.h"
#include "kvctl/line/txn_parser.h"
#include "kvctl/session/key_pages.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/text.h"

namespace kv::kvctl {
namespace {

// Flags that only the commands have, and the lines of a transaction don't.
struct GetCommandFlags : GetFlags {
  bool exit_code = false;
  void declare(Flags& flags) {
    GetFlags::declare(flags);
    flags.add("exit-code", exit_code, "exit with 1 if the key doesn't exist");
  }
};
struct PutCommandFlags : PutFlags {
  int64_t ttl = 0;
  void declare(Flags& flags) {
    PutFlags::declare(flags);
    flags.add_seconds("ttl", ttl, "delete the key after this many seconds, with a lease of its own (0: never)");
  }
};
struct DelCommandFlags : DelFlags {
  bool dry_run = false;
  bool yes = false;
  void declare(Flags& flags) {
    DelFlags::declare(flags);
    flags.add("dry-run", dry_run, "only print the keys that would be deleted");
    flags.add("yes,y", yes, "delete a range without asking; kvctl asks only on a terminal");
  }
};

// Tells a person that nothing was found, and what there is instead: an empty value prints an empty line, too.
void tell_nothing_found(const Context& context, Client& client, const std::string& key,
                        const client::GetOptions& options) {
  if (!options.range_end.empty()) return context.tell("no keys in this range");
  std::string text = "no such key: " + go_quote(key);
  const auto below =
      client.get(key, {.range_end = client::prefix_end(key), .limit = 1, .keys_only = true}, context.call_options());
  if (below.ok() && !below->kvs.empty())
    text += "; keys that begin with it: kvctl get --prefix --keys-only " + for_shell(key);
  context.tell(text);
}

Exit run_get(const Context& context, const GetCommandFlags& flags, const Arguments& arguments) {
  const auto op = flags.request(arguments);
  if (const auto* exit = std::get_if<Exit>(&op)) return *exit;
  {
    const auto printer = context.printer();
    if (const auto* exit = std::get_if<Exit>(&printer)) return *exit;
    if (flags.count_only && !std::get<0>(printer)->shows_count()) {
      return bad_args("--count-only is only for `--write-out=fields`");
    }
    if (flags.print_value_only && !std::get<0>(printer)->set_value_only()) {
      return bad_args("print-value-only is only for `--write-out=simple`");
    }
  }
  auto tools = tools_for(context, Printed::kKeyValues);
  if (auto* exit = std::get_if<Exit>(&tools)) return std::move(*exit);
  auto& [client, printer] = std::get<Tools>(tools);
  if (flags.print_value_only) printer->set_value_only();
  if (flags.keys_only) printer->set_keys_only();
  const auto& [key, options] = std::get<client::GetOp>(op);
  const auto response = client->get(key, options, context.call_options());
  if (!response.ok()) return read_failed(*client, {key, options.range_end}, response.status(), context.call_options());
  printer->get(*response);
  if (response->kvs.empty() && context.for_people()) tell_nothing_found(context, *client, key, options);
  return {flags.exit_code && response->count == 0 ? kExitError : kExitOk};
}

Exit run_put(const Context& context, const PutCommandFlags& flags, const Arguments& arguments) {
  if (flags.ttl < 0) return bad_args("--ttl must not be negative");
  if (flags.ttl > 0 && (flags.lease != "0" || flags.ignore_lease)) {
    return bad_args("--ttl can't be used with --lease or --ignore-lease", "--ttl creates a new lease for the key.");
  }
  if (arguments.size() == 1 && !flags.ignore_value && context.in_is_terminal) {
    context.tell("Type the value. Ctrl-D on an empty line ends it.");
  }
  auto op = flags.request(arguments, &context.in);
  if (const auto* exit = std::get_if<Exit>(&op)) return *exit;
  auto tools = tools_for(context, Printed::kKeyValues);
  if (auto* exit = std::get_if<Exit>(&tools)) return std::move(*exit);
  auto& [client, printer] = std::get<Tools>(tools);
  auto& [key, value, options] = std::get<client::PutOp>(op);
  if (flags.ttl > 0) {
    const auto lease = client->lease_grant(std::chrono::seconds(flags.ttl), 0, context.call_options());
    if (!lease.ok()) return failed(lease.status());
    options.lease = lease->id;
  }
  const auto response = client->put(key, value, options, context.call_options());
  if (!response.ok()) {
    // A put that is still under way is refused once its lease is revoked, so the error stays true.
    if (flags.ttl > 0) (void)client->lease_revoke(options.lease, context.call_options());
    return failed(response.status());
  }
  printer->put(*response);
  return {};
}

// Prints the keys that a deletion would remove.
Exit print_doomed(const Context& context, const client::RemoveOp& op) {
  auto made = context.client();
  if (auto* exit = std::get_if<Exit>(&made)) return std::move(*exit);
  Client& client = *std::get<0>(made);
  KeyPages pages(client, {op.key, op.options.range_end}, 0, context.call_options(), true);
  const Paint paint(context.out_terminal);
  for (KeyCursor keys(pages);;) {
    const auto next = keys.next();
    if (!next.ok()) return failed(next.status());
    if (*next == nullptr) break;
    const std::string& key = (*next)->key;
    context.out << paint(Style::kBad, context.out_terminal.is_terminal ? printable(key) : key) << '\n';
  }
  context.err << pages.count() << (pages.count() == 1 ? " key" : " keys") << " would be deleted.\n";
  return {};
}

// Shows what the deletion of a range would remove, and asks. True when it may go on.
bool may_delete(const Context& context, Client& client, const client::RemoveOp& op) {
  constexpr int64_t kShown = 10;
  const auto first = client.get(op.key, {.range_end = op.options.range_end, .limit = kShown, .keys_only = true},
                                context.call_options());
  const std::string place = context.globals.context.empty() ? "" : " in " + go_quote(context.globals.context);
  // Without the right to read, there may be one to delete.
  if (!first.ok()) return context.ask("Delete all keys of this range" + place + '?');
  if (first->count == 0) return true;
  const Paint paint(context.err_terminal);
  for (const client::KeyValue& kv : first->kvs) context.err << paint(Style::kBad, printable(kv.key)) << '\n';
  if (first->count > kShown) context.err << "... and " << first->count - kShown << " more\n";
  return context.ask(first->count == 1 ? "Delete this key" + place + '?'
                                       : "Delete these " + std::to_string(first->count) + " keys" + place + '?');
}

Exit run_del(const Context& context, const DelCommandFlags& flags, const Arguments& arguments) {
  const auto op = flags.request(arguments);
  if (const auto* exit = std::get_if<Exit>(&op)) return *exit;
  if (flags.dry_run) return print_doomed(context, std::get<client::RemoveOp>(op));
  auto tools = tools_for(context, Printed::kKeyValues);
  if (auto* exit = std::get_if<Exit>(&tools)) return std::move(*exit);
  auto& [client, printer] = std::get<Tools>(tools);
  const auto& [key, options] = std::get<client::RemoveOp>(op);
  // A script on a terminal must not wait for an answer. There, kvctl does not lead its process group.
  const bool in_script = ::getpgrp() != ::getpid();
  const bool asks = context.can_ask() && !in_script && !options.range_end.empty() && !flags.yes && !flags.range;
  if (asks && !may_delete(context, *client, std::get<client::RemoveOp>(op))) {
    return {kExitError, "nothing was deleted", "--yes deletes without this question."};
  }
  if (arguments.size() > 1 && !flags.range && !flags.yes && !asks) {
    context.err << "Warning: Keys between " << go_quote(arguments[0]) << " and " << go_quote(arguments[1])
                << " will be deleted. Please interrupt the command within next 2 seconds to cancel. You can provide "
                   "`--range` flag to avoid the delay.\n"
                << std::flush;
    std::this_thread::sleep_for(std::chrono::seconds(2));
  }
  const auto response = client->remove(key, options, context.call_options());
  if (!response.ok()) return failed(response.status());
  printer->remove(*response);
  return {};
}

Exit run_txn(const Context& context, bool interactive, const Arguments& arguments) {
  if (!arguments.empty()) {
    return bad_args("txn command does not accept argument", "The transaction is read from standard input.");
  }
  auto tools = tools_for(context, Printed::kKeyValues);
  if (auto* exit = std::get_if<Exit>(&tools)) return std::move(*exit);
  if (!interactive && context.in_is_terminal) {
    context.tell("Type comparisons, requests for when they hold, and requests for when not. An empty line ends each.");
  }
  const auto txn = read_txn(context.in, [&](std::string_view heading) {
    if (interactive) context.out << heading << std::endl;
  });
  if (const auto* exit = std::get_if<Exit>(&txn)) return *exit;
  auto& [client, printer] = std::get<Tools>(tools);
  const auto response = client->commit(std::get<client::Txn>(txn), context.call_options());
  if (!response.ok()) return failed(response.status());
  printer->txn(*response);
  return {};
}

Exit run_compaction(const Context& context, bool physical, const Arguments& arguments) {
  if (arguments.size() != 1) return bad_args("compaction command needs 1 argument");
  const auto revision = go_parse_int(arguments[0], 10);
  if (!revision.ok()) return {kExitError, revision.error, "The argument is a revision: a whole number."};
  // The answer is the same in every format, but a wrong format is still an error.
  if (const auto printer = context.printer(); std::holds_alternative<Exit>(printer)) return std::get<Exit>(printer);
  auto client = context.client();
  if (auto* exit = std::get_if<Exit>(&client)) return std::move(*exit);
  const auto response = std::get<0>(client)->compact(revision.value, {.physical = physical}, context.call_options());
  if (!response.ok()) return failed(response.status());
  context.out << "compacted revision " << revision.value << '\n';
  return {};
}

// Adds a command whose flags are a struct with declare(); the struct lives as long as the command's run().
template <typename RequestFlags>
void add_key_command(Command& root, Context& context, std::unique_ptr<Command> command,
                     Exit (*run)(const Context&, const RequestFlags&, const Arguments&)) {
  auto flags = std::make_shared<RequestFlags>();
  flags->declare(command->flags);
  command->group = kKeysGroup;
  command->run = [&context, flags, run](const Arguments& arguments) { return run(context, *flags, arguments); };
  root.children.push_back(std::move(command));
}

struct TxnFlags {
  bool interactive = false;
  void declare(Flags& flags) { flags.add("interactive,i", interactive, "print a prompt before each part"); }
};
struct CompactionFlags {
  bool physical = false;
  void declare(Flags& flags) { flags.add("physical", physical, "wait until the old revisions are physically removed"); }
};

}  // namespace

void add_key_value_commands(Command& root, Context& context) {
  auto get = make_command("get", "[options] <key> [range_end]", "Gets the key or a range of keys");
  get->examples =
      "  kvctl get message\n"
      "  kvctl get --prefix /services/ --keys-only\n"
      "  kvctl get a m                              from a up to m, without m\n"
      "  kvctl get --prefix '' --limit 10 -w json";
  add_key_command<GetCommandFlags>(root, context, std::move(get), run_get);

  auto put = make_command("put", "[options] <key> <value>", "Puts the given key into the store");
  put->description =
      "Puts the given key into the store.\n\n"
      "Without a <value>, it is read from standard input. A value that begins with '-' goes after '--'.";
  put->examples =
      "  kvctl put message hello\n"
      "  kvctl put config < config.yaml\n"
      "  kvctl put --ttl 60 maintenance on\n"
      "  kvctl put temperature -- -4";
  add_key_command<PutCommandFlags>(root, context, std::move(put), run_put);

  auto del = make_command("del", "[options] <key> [range_end]", "Removes the key or a range of keys [key, range_end)");
  del->examples =
      "  kvctl del message\n"
      "  kvctl del --prefix /services/ --dry-run\n"
      "  kvctl del --prefix /services/ --prev-kv";
  add_key_command<DelCommandFlags>(root, context, std::move(del), run_del);

  auto txn = make_command("txn", "[options]", "Runs several requests in one transaction");
  txn->description =
      "Reads a transaction from standard input and runs it atomically. It has three parts, each ended by a blank\n"
      "line: comparisons, the requests to run if all of them are true, and the requests to run otherwise.\n\n"
      "A comparison is create, mod, version, value or lease of a key, an operator (= != < >) and an operand.\n"
      "A request is get, put or del with its flags.";
  txn->examples =
      "  kvctl txn <<EOF\n"
      "  mod(\"key1\") > \"0\"\n"
      "\n"
      "  put key1 \"overwrote-key1\"\n"
      "\n"
      "  put key1 \"created-key1\"\n"
      "  put key2 \"some extra key\"\n"
      "\n"
      "  EOF";
  add_key_command<TxnFlags>(root, context, std::move(txn),
                            [](const Context& c, const TxnFlags& f, const Arguments& arguments) {
                              return run_txn(c, f.interactive, arguments);
                            });

  auto compaction = make_command("compaction", "[options] <revision>", "Removes the history before a revision");
  compaction->examples = "  kvctl compaction 1234";
  add_key_command<CompactionFlags>(root, context, std::move(compaction),
                                   [](const Context& c, const CompactionFlags& f, const Arguments& arguments) {
                                     return run_compaction(c, f.physical, arguments);
                                   });
}

}  // namespace kv::kvctl
