// template: renders files from keys, and runs a command when they change.
#include <algorithm>
#include <cctype>
#include <chrono>
#include <condition_variable>
#include <cstring>
#include <filesystem>
#include <memory>
#include <mutex>
#include <optional>
#include <ostream>
#include <utility>
#include <vector>

#include "base/url.h"
#include "client/cache.h"
#include "kvctl/commands/commands.h"
#include "kvctl/session/child_process.h"
#include "kvctl/session/key_pages.h"
#include "kvctl/session/signals.h"
#include "kvctl/template/renderer.h"
#include "kvctl/template/written_file.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/line_diff.h"
#include "kvctl/text/text.h"

namespace kv::kvctl {
namespace {

struct TemplateFlags {
  std::string prefix;
  std::string check;
  bool once = false;
  bool dry_run = false;
};

// SOURCE[:DESTINATION[:COMMAND]]
struct Target {
  std::string source{};
  std::string destination{};  // empty: standard output
  std::string command{};
  TemplateNodes nodes{};
};

std::variant<std::vector<Target>, Exit> read_targets(const Arguments& arguments) {
  std::vector<Target> targets;
  for (const std::string& argument : arguments) {
    Target target;
    const size_t first = argument.find(':');
    const size_t second = first == argument.npos ? first : argument.find(':', first + 1);
    target.source = argument.substr(0, first);
    if (first != argument.npos) target.destination = argument.substr(first + 1, second - first - 1);
    if (second != argument.npos) target.command = argument.substr(second + 1);
    auto text = read_template(target.source);
    if (!text.ok()) return Exit{kExitError, text.status().text()};
    if (!*text) return Exit{kExitError, "there is no template " + target.source};
    auto nodes = parse_template(**text);
    if (!nodes.ok()) return Exit{kExitError, target.source + ": " + nodes.status().text()};
    target.nodes = *std::move(nodes);
    targets.push_back(std::move(target));
  }
  return targets;
}

bool is_plain(const std::string& name) {
  return std::ranges::all_of(
      name, [](unsigned char c) { return c >= 0x80 || std::isalnum(c) != 0 || std::strchr("/._-+@,:", c) != nullptr; });
}

// Apart from plain ones. Any other comes from a link or from the working directory, which another user may have named.
bool has_only_given_parts(const std::filesystem::path& real, const std::filesystem::path& given) {
  return std::all_of(real.begin(), real.end(), [&given](const std::filesystem::path& part) {
    return is_plain(part) || std::find(given.begin(), given.end(), part) != given.end();
  });
}

// The command of --check, with the file's name in the place of each "{}". No quoting is safe within quotes that the
// command has itself, so a name that another user has chosen must not need any.
Result<std::string> check_of(std::string command, const WrittenFile& file, const std::filesystem::path& given) {
  std::string name = file.temporary();
  if (!is_plain(name)) {
    if (file.has_foreign_link()) return invalid_argument("another user's link leads to " + go_quote(name));
    if (command.find_first_of("'\"`\\") != command.npos && !has_only_given_parts(file.path(), given))
      return invalid_argument("--check has quotes, so " + go_quote(name) +
                              " can't be passed to it safely: give that path as the destination");
    if (command.find_first_of("'\"") == command.npos) name = for_shell(name);
  }
  for (size_t at = command.find("{}"); at != command.npos; at = command.find("{}", at + name.size()))
    command.replace(at, 2, name);
  return command;
}

class TemplateRun {
 public:
  TemplateRun(const Context& context, const TemplateFlags& flags, std::vector<Target> targets)
      : context_(context), flags_(flags), targets_(std::move(targets)) {}

  // Renders all targets, writes those that differ, and runs their commands, each of them once, and those that failed
  // the last time. Goes on after an error, and returns the last one.
  Exit render(const TemplateKeys& keys, const std::stop_token& stop) {
    Exit last;
    owes_file_ = false;
    std::vector<std::string> commands = std::exchange(failed_, {});
    for (const Target& target : targets_) {
      const auto text = render_template(target.nodes, keys, {.stop = stop});
      if (!text.ok()) {
        last = tell({kExitError, target.source + ": " + text.status().text()});
        continue;
      }
      bool changed = false;
      if (Exit exit = update(target, *text, &changed); exit.code != kExitOk) {
        owes_file_ = true;
        last = tell(std::move(exit));
        continue;
      }
      if (changed && !target.command.empty() && std::ranges::find(commands, target.command) == commands.end()) {
        commands.push_back(target.command);
      }
    }
    for (const std::string& command : commands) {
      if (flags_.dry_run) {
        context_.out << "Would run: " << command << '\n';
      } else if (Exit exit = run(command); exit.code != kExitOk) {
        last = tell(std::move(exit));
        failed_.push_back(command);
      }
    }
    context_.out.flush();
    return last;
  }
  // Whether a file or a command must be tried again.
  bool owes() const { return owes_file_ || !failed_.empty(); }

 private:
  // The command goes on, so the error is printed now.
  Exit tell(Exit exit) const {
    context_.err << Paint(context_.err_terminal)(Style::kBad, "Error:") << ' ' << without_passwords(exit.error) << '\n';
    exit.error.clear();
    return exit;
  }

  Exit run(const std::string& command) const {
    context_.out.flush();
    const ChildExit ended = run_child({"sh", "-c", command}, {});
    return ended.error.empty() ? Exit{} : Exit{ended.code, go_quote(command) + ": " + ended.error};
  }

  Exit update(const Target& target, const std::string& text, bool* changed) const {
    if (target.destination.empty()) {
      context_.out << text;
      return {};
    }
    if (std::error_code ignored; std::filesystem::is_other(target.destination, ignored))
      return {kExitIo, target.destination + " is a device, a pipe or a socket, and would be replaced by a file"};
    WrittenFile file(target.destination);
    const auto old = file.read_old(text.size());
    if (!old.ok()) return {kExitIo, old.status().text()};
    *changed = !*old || **old != text;
    if (!*changed) return {};
    if (flags_.dry_run) return show(target, old->value_or(""), text);
    Status written = file.write(text);
    if (written.ok() && !flags_.check.empty()) {
      const auto check = check_of(flags_.check, file, target.destination);
      if (!check.ok()) return {kExitIo, target.destination + " is left as it was: " + check.status().text()};
      if (Exit refused = run(*check); refused.code != kExitOk) {
        refused.error = target.destination + " is left as it was: " + refused.error;
        return refused;
      }
    }
    if (written.ok()) written = file.put_in_place();
    if (!written.ok()) return {kExitIo, written.text()};
    context_.err << "Wrote " << target.destination << '\n';
    return {};
  }

  Exit show(const Target& target, const std::string& old, const std::string& text) const {
    context_.out << "--- " << target.destination << "\n+++ " << target.destination << "  (from " << target.source
                 << ")\n";
    const Paint paint(context_.out_terminal);
    for (const std::string& line : unified(old, text)) {
      context_.out << paint(line[0] == '+' ? Style::kGood : line[0] == '-' ? Style::kBad : Style::kNone, line) << '\n';
    }
    return {};
  }

  const Context& context_;
  const TemplateFlags& flags_;
  const std::vector<Target> targets_;
  std::vector<std::string> failed_{};  // commands
  bool owes_file_ = false;
};

// Wakes the loop when the keys have changed.
class KeyChanges {
 public:
  void notify() {
    const std::lock_guard lock(mutex_);
    changed_ = true;
    wake_.notify_all();
  }
  // False once there is a stop request. Changes that follow each other closely count as one, for a second at most.
  // `again`: returns after some seconds without a change, too.
  bool wait(const std::stop_token& stop, bool again) {
    constexpr auto kGather = std::chrono::milliseconds(100);
    constexpr auto kGatherMax = std::chrono::seconds(1);
    constexpr auto kAgain = std::chrono::seconds(10);
    std::unique_lock lock(mutex_);
    const auto changed = [this] { return changed_; };
    if (again) {
      if (!wake_.wait_for(lock, stop, kAgain, changed)) return !stop.stop_requested();
    } else if (!wake_.wait(lock, stop, changed)) {
      return false;
    }
    const auto end = std::chrono::steady_clock::now() + kGatherMax;
    do {
      changed_ = false;
    } while (std::chrono::steady_clock::now() < end && wake_.wait_for(lock, stop, kGather, changed));
    return !stop.stop_requested();
  }

 private:
  std::mutex mutex_{};  // guards the next
  bool changed_ = true;
  std::condition_variable_any wake_{};
};

Exit keep_rendering(const Context& context, Client& client, TemplateRun& run, const std::string& prefix,
                    const Signals& signals) {
  KeyChanges changes;
  client::CacheOptions options;
  options.on_change = [&](const client::Cache&, const auto&) { changes.notify(); };
  options.on_status = [&](const Status& status) {
    if (!status.ok()) context.err << "The keys can't be read now: " << status.text() << '\n';
  };
  const auto cache = client::Cache::create(client, prefix, std::move(options));
  if (!cache.ok()) return failed(cache.status());
  context.tell("Renders again whenever keys change. Ctrl-C ends.");
  while (changes.wait(signals.token(), run.owes())) {
    TemplateKeys keys;
    for (client::KeyValue& kv : (*cache)->list()) keys.emplace(std::move(kv.key), std::move(kv.value));
    run.render(keys, signals.token());
  }
  return {};
}

Exit run_template(const Context& context, const TemplateFlags& flags, const Arguments& arguments) {
  if (arguments.empty()) {
    return bad_args("template needs a template",
                    "kvctl template nginx.tmpl:/etc/nginx/upstreams.conf:'nginx -s reload'");
  }
  auto read = read_targets(arguments);
  if (auto* exit = std::get_if<Exit>(&read)) return std::move(*exit);
  auto& targets = std::get<0>(read);
  const bool prints = std::ranges::all_of(targets, [](const Target& target) { return target.destination.empty(); });
  TemplateRun run(context, flags, std::move(targets));
  const Signals signals;
  auto made = context.client();
  if (auto* exit = std::get_if<Exit>(&made)) return std::move(*exit);
  Client& client = *std::get<0>(made);
  if (!flags.once && !flags.dry_run && !prints) return keep_rendering(context, client, run, flags.prefix, signals);

  TemplateKeys keys;
  const KeyRange range = prefix_range(flags.prefix);
  KeyPages pages(client, range, 0, context.call_options());
  for (KeyCursor cursor(pages);;) {
    const auto next = cursor.next();
    if (!next.ok()) return read_failed(client, range, next.status(), context.call_options());
    if (*next == nullptr) break;
    keys.emplace((*next)->key, (*next)->value);
  }
  return run.render(keys, signals.token());
}

}  // namespace

void add_template_command(Command& root, Context& context) {
  auto command =
      make_command("template", "[options] <source[:destination[:command]]>...", "Renders files from keys",
                   "  kvctl template --prefix /services/ upstreams.tmpl\n"
                   "  kvctl template --prefix /services/ upstreams.tmpl:/etc/nginx/upstreams.conf:'nginx -s reload'\n"
                   "  kvctl template --once --dry-run app.tmpl:/etc/app.conf");
  command->description =
      "Renders templates, writes each to its destination when the result has changed, and then runs the command. It\n"
      "goes on with every change of the keys until Ctrl-C, or ends after the first time with --once. Without a\n"
      "destination, the result is printed. A command that fails is run again ten seconds later; with --once it is "
      "not,\n"
      "and the exit code says so.\n\n"
      "Templates are written as for confd, in the syntax of Go's text/template:\n\n"
      "  {{range gets \"/services/web/*\"}}\n"
      "  server {{(json .Value).Addr}};  # {{base .Key}}\n"
      "  {{- else}}\n"
      "  server 127.0.0.1:8080 down;\n"
      "  {{- end}}\n"
      "  limit {{getv \"/config/limit\" \"100\"}};";
  command->group = kToolsGroup;
  const auto flags = std::make_shared<TemplateFlags>();
  command->flags.add("prefix", flags->prefix, "read only keys that begin with this; templates still use whole names");
  command->flags.add("once", flags->once, "render once, and exit with 1 if that fails");
  command->flags.add("dry-run", flags->dry_run, "show what would change in the files, and write nothing");
  command->flags.add("check", flags->check,
                     "command that must accept a new file, which it gets as {}, before it is used");
  command->run = [&context, flags](const Arguments& arguments) { return run_template(context, *flags, arguments); };
  root.children.push_back(std::move(command));
}

}  // namespace kv::kvctl
