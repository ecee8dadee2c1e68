// migrate: moves to another cluster while the old one is in use.
#include <algorithm>
#include <array>
#include <chrono>
#include <limits>
#include <memory>
#include <ostream>
#include <utility>

#include "kvctl/commands/commands.h"
#include "kvctl/session/client_options.h"
#include "kvctl/session/signals.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/text.h"
#include "kvctl/transfer/migration.h"
#include "kvctl/transfer/repeater.h"
#include "kvctl/transfer/snapshot_file.h"
#include "server/call/errors.h"

namespace kv::kvctl {
namespace {

constexpr const char* kIsOver = "The destination has taken over.\n";

struct MigrateFlags {
  std::vector<std::string> from;
  std::vector<std::string> to;
  bool to_etcd = false;
  bool cut_over = false;
  bool without_source = false;
  std::chrono::nanoseconds cut_over_timeout = std::chrono::seconds(10);
  std::string cacert;
  std::string cert;
  std::string key;
};

Result<Migration::Side> side_of(const ClientOptions& options) {
  auto client = Client::create(options);
  if (!client.ok()) return client.status();
  auto auth = client::Auth::create(options);
  if (!auth.ok()) return auth.status();
  return Migration::Side{*std::move(client), *std::move(auth)};
}

void take_if_given(const std::string& given, std::string& value) {
  if (!given.empty()) value = given;
}

bool is_too_slow(const Status& status) {
  return std::ranges::any_of(std::array{"took longer than", "changes faster than", "too many leases began"},
                             [&](const char* words) { return status.text().find(words) != std::string::npos; });
}

Exit migrate_failed(const Status& status, const MigrateFlags& flags) {
  Exit exit = failed(status);
  if (status.text().find("may still be closed") != std::string::npos) {
    exit.hint =
        "To give up instead, stop all runs. If every member of the destination still follows, or it is gone for good, "
        "'kvctl alarm disarm' opens the source.";
  } else if (status.text().find("does not follow") != std::string::npos) {
    exit.hint =
        "Another run may have cut over. If not, restore it from a backup of the source: kvctl snapshot restore "
        "backup.db --follow ... If it is etcd, add --to-etcd.";
  } else if (flags.to_etcd && status.text().find("not a copy") != std::string::npos) {
    exit.hint = "A client may have written to etcd, or a lease has expired there. Restore it from a new backup.";
  } else if (flags.to_etcd && status == server::errors::corrupt()) {
    exit.hint = "etcd has the alarm CORRUPT, perhaps from the move to kvd. Restore it from a new backup.";
  } else if (is_too_slow(status)) {
    exit.hint = "Try again when there are fewer changes, or allow a longer pause of writes with --cut-over-timeout.";
  } else if (status.text().find("--memory-budget") != std::string::npos) {
    exit.hint = "Start the destination with a larger --memory-budget, and run the command again.";
  } else if (status.text().find("too large") != std::string::npos ||
             status.text().find("larger than max") != std::string::npos) {
    exit.hint = "Start the destination with a larger --max-request-bytes, and run the command again.";
  }
  return exit;
}

// What a person sees meanwhile: a line that is redrawn.
class Line {
 public:
  explicit Line(const Context& context) : context_(context) {}
  ~Line() { clear(); }
  void show(const Migration& migration) {
    if (!context_.err_terminal.is_terminal) return;
    const std::string behind =
        migration.behind() == 0 ? "up to date" : counted(migration.behind(), "revision", "revisions") + " behind";
    context_.err << "\rat revision " << migration.revision() << ", " << behind << "\x1b[K" << std::flush;
    shown_ = true;
  }
  void clear() {
    if (std::exchange(shown_, false)) context_.err << "\r\x1b[K" << std::flush;
  }

 private:
  const Context& context_;
  bool shown_ = false;
};

Exit cut_over(const Context& context, Migration& migration, const MigrateFlags& flags) {
  const auto done = migration.cut_over();
  if (!done.ok()) return migrate_failed(done.status(), flags);
  context.out << "Cut over at revision " << done->revision << ": " << counted(done->keys, "key", "keys")
              << ". Writes were refused for " << done->closed.count() << " ms.\n"
              << "Give your clients the endpoints " << join(flags.to, ",") << ", then stop the old cluster.\n";
  return {};
}

Exit follow(const Context& context, Migration& migration, const MigrateFlags& flags, const Signals& signals) {
  Line line(context);
  bool told = false, waited = false;
  while (!signals.received()) {
    const Status status = migration.step();
    if (signals.received()) break;
    if (!status.ok()) {
      line.clear();
      if (status != server::errors::not_following()) return migrate_failed(status, flags);
      const Status ended = migration.confirm_end(/*has_followed=*/true);
      if (!ended.ok() && !may_pass(ended)) return migrate_failed(ended, flags);
      // The source is meant to be stopped after a cut-over.
      context.out << kIsOver << (ended.ok() ? "" : "The clusters were not compared: " + ended.text() + "\n");
      return {};
    }
    if (!migration.waits().empty()) {
      line.clear();
      if (!std::exchange(waited, true)) context.err << "Waiting: " << migration.waits() << "\n" << std::flush;
      continue;
    }
    waited = false;
    line.show(migration);
    if (migration.behind() > Migration::kNearly) continue;
    if (flags.cut_over) {
      line.clear();
      return cut_over(context, migration, flags);
    }
    if (std::exchange(told, true)) continue;
    line.clear();
    context.out << "The destination is up to date, and follows. To move your clients, run this again with --cut-over.\n"
                << (flags.to_etcd ? "Leave this run going meanwhile: it keeps the leases in etcd alive.\n" : "")
                << std::flush;
  }
  line.clear();
  return {kExitError, "interrupted at revision " + std::to_string(migration.revision()),
          flags.to_etcd ? "Run the command again before a lease expires in etcd."
                        : "Run the command again to go on from there."};
}

// The old cluster is lost.
Exit take_over(const Context& context, const MigrateFlags& flags) {
  Context there{.globals = context.globals, .in = context.in, .out = context.out, .err = context.err};
  take_if_given(flags.cacert, there.globals.cacert);
  take_if_given(flags.cert, there.globals.cert);
  take_if_given(flags.key, there.globals.key);
  if (!flags.cacert.empty()) there.globals.insecure_skip_tls_verify = false;
  auto client = there.client_for(flags.to);
  if (auto* exit = std::get_if<Exit>(&client)) return std::move(*exit);
  const auto opened = std::get<0>(client)->alarm_disarm(kFollowingAlarm, context.call_options());
  if (!opened.ok()) return failed(opened.status());
  if (opened->alarms.empty()) return {kExitError, "the cluster does not follow another one"};
  context.out << "The cluster accepts writes now, from revision " << opened->header.revision << " on.\n";
  return {};
}

Exit run_migrate(const Context& context, const MigrateFlags& flags, const Arguments& arguments) {
  if (!arguments.empty()) return bad_args("migrate takes no arguments");
  if (flags.without_source && flags.to_etcd)
    return bad_args("etcd needs no --without-source", "Stop the migration: etcd accepts writes already.");
  if (flags.without_source && flags.from.empty() && !flags.to.empty()) return take_over(context, flags);
  if (flags.without_source) return bad_args("--without-source needs --to, and no --from");
  if (flags.from.empty() || flags.to.empty()) {
    return bad_args("--from and --to are needed", "kvctl migrate --from etcd1:2379 --to kvd1:2379");
  }
  if (flags.cut_over_timeout < std::chrono::seconds(1) || flags.cut_over_timeout > std::chrono::hours(24))
    return bad_args("--cut-over-timeout must be between 1s and 24h");
  const Signals signals(Signals::Hangup::kCaught);  // created before the clients' threads
  auto asked = client_options(context, flags.from);
  if (auto* exit = std::get_if<Exit>(&asked)) return std::move(*exit);
  auto& options = std::get<ClientOptions>(asked);
  auto from = side_of(options);
  if (!from.ok()) return bad_args(from.status().text());
  options.endpoints = flags.to;
  options.send_bytes_max = std::numeric_limits<int32_t>::max();  // one revision may delete very many keys
  take_if_given(rereadable(flags.cacert), options.tls.ca_file);
  take_if_given(rereadable(flags.cert), options.tls.cert_file);
  take_if_given(rereadable(flags.key), options.tls.key_file);
  if (!flags.cacert.empty()) options.tls.insecure_skip_verify = false;
  auto to = side_of(options);
  if (!to.ok()) return bad_args(to.status().text());

  client::CallOptions call = context.call_options();
  call.stop = signals.token();
  Migration migration(*std::move(from), *std::move(to),
                      {.folder = temporary_folder(),
                       .to_etcd = flags.to_etcd,
                       .cuts_over = flags.cut_over,
                       .closed_max = flags.cut_over_timeout},
                      std::move(call));
  const auto begun = migration.begin();
  if (!begun.ok()) return migrate_failed(begun.status(), flags);
  if (*begun == Migration::Start::kIsOver) {
    context.out << kIsOver;
    return {};
  }
  return follow(context, migration, flags, signals);
}

}  // namespace

void add_migrate_command(Command& root, Context& context) {
  auto migrate = make_command("migrate", "--from <endpoints> --to <endpoints> [--to-etcd] [--cut-over]",
                              "Moves from etcd to kvd, or back, while clients go on",
                              "  kvctl --endpoints etcd1:2379 snapshot save base.db\n"
                              "  kvctl snapshot restore base.db --follow --name m1 --data-dir /var/lib/kvd ...\n"
                              "  kvctl migrate --from etcd1:2379 --to kvd1:2379\n"
                              "  kvctl migrate --from etcd1:2379 --to kvd1:2379 --cut-over\n"
                              "  kvctl migrate --from kvd1:2379 --to etcd1:2379 --to-etcd");
  migrate->description =
      "Repeats every change of a cluster in use, of etcd 3.4 or newer or of kvd, in a cluster of kvd that was "
      "restored\n"
      "from its backup with 'snapshot restore --follow'. All revisions, leases, users and roles stay the same. Until\n"
      "it takes over, the new cluster refuses all other writes, and its leases do not expire.\n\n"
      "With --cut-over, once nearly nothing is missing: closes the old cluster to writes (by the alarm CORRUPT, which\n"
      "'kvctl alarm disarm' ends), repeats the rest, compares both, and opens the new one. Clients then need only new\n"
      "endpoints, and their watches go on by revision. After an error the old cluster is open again.\n\n"
      "With --to-etcd, the new cluster is etcd, made by 'etcdctl snapshot save' from kvd and 'etcdutl snapshot\n"
      "restore'. Start this command first and etcd second, and leave it running until a second run has cut over: it\n"
      "keeps the leases in etcd alive. Any other write to etcd ends the migration, and kvd goes on.\n\n"
      "--user, --cacert, --cert and --key are for both clusters.";
  migrate->group = kToolsGroup;
  const auto flags = std::make_shared<MigrateFlags>();
  migrate->flags.add("from", flags->from, "endpoints of the old cluster");
  migrate->flags.add("to", flags->to, "endpoints of the new cluster");
  migrate->flags.add("to-etcd", flags->to_etcd, "the new cluster is etcd, restored from a backup of kvd");
  migrate->flags.add("cut-over", flags->cut_over, "have the new cluster take over as soon as it is up to date");
  migrate->flags.add("cut-over-timeout", flags->cut_over_timeout,
                     "how long the old cluster may refuse writes before the cut-over is given up");
  migrate->flags.add("without-source", flags->without_source,
                     "the old cluster is lost: have the new one take over with what it has");
  migrate->flags.add("to-cacert", flags->cacert, "CA certificates of the new cluster, in place of --cacert");
  migrate->flags.add("to-cert", flags->cert, "client certificate for the new cluster, in place of --cert");
  migrate->flags.add("to-key", flags->key, "the key of --to-cert");
  migrate->run = [&context, flags](const Arguments& arguments) { return run_migrate(context, *flags, arguments); };
  root.children.push_back(std::move(migrate));
}

}  // namespace kv::kvctl
