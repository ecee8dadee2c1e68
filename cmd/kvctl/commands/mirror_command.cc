#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <memory>
#include <mutex>
#include <ostream>
#include <thread>
#include <utility>

#include "kvctl/commands/commands.h"
#include "kvctl/session/signals.h"
#include "kvctl/text/text.h"
#include "kvctl/transfer/mirror.h"

namespace kv::kvctl {
namespace {

constexpr auto kReportEvery = std::chrono::seconds(30);  // etcdctl's
constexpr auto kRedrawEvery = std::chrono::seconds(1);

struct MirrorFlags {
  MirrorOptions options;
  bool no_dest_prefix = false;
  std::string cert;
  std::string key;
  std::string cacert;
  bool insecure_transport = true;
  std::string user;
  std::string password;

  void declare(Flags& flags) {
    flags.add("prefix", options.prefix, "copy only keys with this prefix");
    flags.add("rev", options.revision, "start with the changes of this revision, without copying the existing keys");
    flags.add("max-txn-ops", options.max_txn_ops, "maximum number of operations in a transaction at the destination");
    flags.add("dest-prefix", options.dest_prefix, "prefix that replaces --prefix at the destination");
    flags.add("no-dest-prefix", no_dest_prefix, "remove --prefix from the keys at the destination");
    flags.add("dest-cert", cert, "client certificate for the destination");
    flags.add("dest-key", key, "the key of --dest-cert");
    flags.add("dest-cacert", cacert, "CA certificates with which to verify the destination");
    flags.add("dest-insecure-transport", insecure_transport, "don't use TLS for a destination without a scheme");
    flags.add("dest-user", user, "user at the destination: NAME or NAME:PASSWORD");
    flags.add("dest-password", password, "password of --dest-user");
  }
};

// Prints how much was copied, until it is destroyed: etcdctl's line every half minute, and on a terminal a line that is
// redrawn every second.
class Reporter {
 public:
  Reporter(const Context& context, Client& source, const MirrorProgress& progress)
      : context_(context), source_(source), progress_(progress), thread_([this] { run(); }) {}
  ~Reporter() {
    {
      const std::lock_guard lock(mutex_);
      over_ = true;
    }
    changed_.notify_one();
    thread_.join();
  }

 private:
  void run() {
    const bool live = context_.err_terminal.is_terminal;
    auto next_line = std::chrono::steady_clock::now() + kReportEvery;
    std::unique_lock lock(mutex_);
    while (!changed_.wait_for(lock, live ? kRedrawEvery : kReportEvery, [this] { return over_; })) {
      if (live) {
        context_.err << '\r' << cut_to(line(), context_.err_terminal.columns - 1) << "\x1b[K" << std::flush;
      }
      if (live && context_.out_terminal.is_terminal) continue;
      if (std::chrono::steady_clock::now() < next_line) continue;
      next_line += kReportEvery;
      context_.out << progress_.copied.load(std::memory_order_relaxed) << '\n' << std::flush;
    }
    if (live) context_.err << "\r\x1b[K" << std::flush;
  }

  std::string line() const {
    const int64_t keys = progress_.keys, revision = progress_.revision;
    const int64_t copied = progress_.copied;
    if (revision == 0) return "copied " + std::to_string(copied) + " of " + counted(keys, "key", "keys");
    const auto now = source_.get("x", {.count_only = true}, context_.call_options());
    std::string text =
        "copied " + counted(copied, "change", "changes") + ", up to revision " + std::to_string(revision);
    if (!now.ok()) return text + "; the source does not answer";
    const int64_t behind = std::max<int64_t>(now->header.revision - revision, 0);
    return text + (behind == 0 ? ": up to date" : ", " + std::to_string(behind) + " behind");
  }

  const Context& context_;  // only this command writes to its streams meanwhile
  Client& source_;
  const MirrorProgress& progress_;
  std::mutex mutex_;  // guards over_
  std::condition_variable changed_;
  bool over_ = false;
  std::thread thread_;
};

std::string how_to_go_on(const MirrorProgress& progress) {
  if (progress.next == 0) return "The first copy was not complete: run the command again.";
  return "To go on where this ended, give --rev " + std::to_string(progress.next) + ".";
}

Exit run_mirror(const Context& context, const MirrorFlags& flags, const std::vector<std::string>& arguments) {
  if (arguments.size() != 1) return bad_args("make-mirror takes one destination argument");
  if (flags.no_dest_prefix && !flags.options.dest_prefix.empty()) {
    return bad_args("`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one");
  }
  if (flags.options.max_txn_ops < 1) return bad_args("--max-txn-ops must be at least 1");
  const Signals signals;
  MirrorOptions options = flags.options;
  options.call = context.call_options();
  options.stop = signals.token();
  if (!flags.no_dest_prefix && options.dest_prefix.empty()) options.dest_prefix = options.prefix;

  // The destination has its own credentials, and is always verified; everything else is as for the source.
  Context there = context.for_other_cluster();
  there.globals.cert = flags.cert;
  there.globals.key = flags.key;
  there.globals.cacert = flags.cacert;
  there.globals.insecure_transport = flags.insecure_transport;
  there.globals.insecure_skip_tls_verify = false;
  there.globals.user = flags.user;
  there.globals.password = flags.password;
  auto destination = there.client_for({arguments[0]});
  if (auto* exit = std::get_if<Exit>(&destination)) return std::move(*exit);
  auto source = context.client();
  if (auto* exit = std::get_if<Exit>(&source)) return std::move(*exit);

  MirrorProgress progress;
  Status ended;
  {
    const Reporter reporter(context, *std::get<0>(source), progress);
    ended = mirror(*std::get<0>(source), *std::get<0>(destination), options, progress);
  }
  if (signals.received()) return {kExitError, "interrupted", how_to_go_on(progress)};
  Exit exit = failed(ended);
  const bool passing = ended.code() == Code::kUnavailable || ended.code() == Code::kDeadlineExceeded;
  if (passing && progress.next != 0) exit.hint = how_to_go_on(progress);
  return exit;
}

}  // namespace

void add_mirror_command(Command& root, Context& context) {
  auto command = std::make_unique<Command>();
  command->name = "make-mirror";
  command->arguments = "[options] <destination>";
  command->summary = "Copies keys to another cluster, and then every change";
  command->description =
      "Copies all keys, or those with a prefix, to another cluster, given by one of its endpoints, and then each\n"
      "change as it happens, until interrupted or until something fails. Each revision becomes one transaction\n"
      "there. The number of copied puts and deletions is printed every 30 seconds.\n\n"
      "Leases are not copied: at the destination, a key ends when its deletion arrives. Other keys of the\n"
      "destination are left alone. To resume after a stop, give --rev: the first revision that was not copied,\n"
      "which Ctrl-C prints.";
  command->examples =
      "  kvctl make-mirror standby.example:2379\n"
      "  kvctl make-mirror --prefix /config/ --dest-prefix /imported/config/ standby.example:2379";
  command->group = kToolsGroup;
  auto flags = std::make_shared<MirrorFlags>();
  flags->declare(command->flags);
  command->run = [&context, flags](const auto& arguments) { return run_mirror(context, *flags, arguments); };
  root.children.push_back(std::move(command));
}

}  // namespace kv::kvctl
