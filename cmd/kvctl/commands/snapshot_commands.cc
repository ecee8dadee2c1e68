// snapshot save, status and restore, and hashkv of files on disk: the commands of etcdctl and etcdutl.
#include <absl/strings/str_cat.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <cstdlib>
#include <filesystem>
#include <iostream>
#include <memory>
#include <sstream>
#include <tuple>
#include <utility>

#include "kvctl/cluster/sampler.h"
#include "kvctl/commands/commands.h"
#include "kvctl/session/client_options.h"
#include "kvctl/session/signals.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/progress.h"
#include "kvctl/text/time_text.h"
#include "kvctl/transfer/kept_backups.h"
#include "kvctl/transfer/snapshot_file.h"
#include "server/data/backup_checkpoint.h"
#include "server/data/cold_state.h"
#include "server/data/data_directory.h"
#include "server/data/etcd_snapshot.h"
#include "server/data/open_backup.h"
#include "server/data/restore.h"
#include "server/member.h"
#include "server/members/identity.h"
#include "spelling/edit_distance.h"
#include "store/backup/backup_file.h"
#include "yaml/settings_file.h"

namespace kv::kvctl {
namespace {

constexpr size_t kStepBytes = 1 << 20;

// A backup may arrive faster than the disk can write it, so nothing is read ahead: the data waits at the server. But
// that is far too slow if the server is distant and sends small pieces, as etcd does (32 KiB). In that case the backup
// is requested again, with reading ahead.
constexpr size_t kSmallPieceBytes = 256 << 10;
constexpr uint64_t kMuchBytes = 16 << 20;

// Commands on files have no server's error text.
Exit file_error(const Status& status, int code = kExitError) { return {code, status.text()}; }

bool is_terminal(const std::ostream& stream) { return &stream == &std::cerr && ::isatty(STDERR_FILENO) == 1; }

// ---- save ----

// The endpoint to back up from: of several, the one with the newest data, and rather not the leader, which has most to
// do. One that a CORRUPT alarm names comes last, and before it one without a leader. Changes of users and leases make
// no revision.
std::variant<std::string, Exit> chosen_endpoint(const Context& context) {
  if (context.globals.endpoints.size() == 1) return context.globals.endpoints[0];
  const auto sampler = Sampler::create(context, {.cluster = false, .metrics = false});
  if (const auto* exit = std::get_if<Exit>(&sampler)) return *exit;
  const ClusterSample sample = std::get<0>(sampler)->take();
  const MemberSample* best = nullptr;
  const auto rank = [&sample](const client::MemberStatus& status) {
    const auto names_it = [&status](const client::Alarm& alarm) {
      return alarm.type == client::AlarmType::kCorrupt && alarm.member_id == status.header.member_id;
    };
    const bool is_sound = !sample.alarms || std::ranges::none_of(*sample.alarms, names_it);
    return std::tuple(is_sound, status.leader != 0, status.header.revision, status.raft_applied_index,
                      status.leader != status.header.member_id);
  };
  for (const MemberSample& member : sample.members) {
    if (member.status && (best == nullptr || rank(*member.status) > rank(*best->status))) best = &member;
  }
  if (best == nullptr) {
    return Exit{kExitInterrupted, "none of the endpoints answers: " + join(context.globals.endpoints, ", "),
                "See what each says: kvctl doctor"};
  }
  context.err << "From " << best->endpoint << ", which is at revision " << best->status->header.revision << '\n';
  if (best->status->leader == 0) context.err << "Warning: it has no leader, so its data may be old.\n";
  return best->endpoint;
}

Exit save_from_server(const Context& context, const std::string& path, bool with_timeout) {
  const Signals signals;  // created before the client's threads
  const auto endpoint = chosen_endpoint(context);
  if (const auto* exit = std::get_if<Exit>(&endpoint)) return *exit;
  auto asked = client_options(context, {std::get<std::string>(endpoint)});
  if (auto* exit = std::get_if<Exit>(&asked)) return std::move(*exit);
  auto& connection = std::get<ClientOptions>(asked);
  SnapshotFile file(path);
  if (const Status opened = file.open(); !opened.ok()) return file_error(opened, kExitInterrupted);
  Progress progress(context.err, is_terminal(context.err), "Fetching");
  std::string version;
  bool small_pieces = false;
  const auto take = [&](const client::SnapshotPart& part) -> Status {
    small_pieces = part.bytes.size() < kSmallPieceBytes && part.remaining_bytes > kMuchBytes;
    if (small_pieces && !connection.read_ahead) return {Code::kAborted, "small pieces"};
    version = part.version;
    KV_RETURN_IF_ERROR(file.add(part.bytes));
    progress.show(file.bytes(), file.bytes() + part.remaining_bytes);
    return {};
  };
  const auto options = with_timeout ? context.call_options() : client::CallOptions{};
  Status received;
  for (const bool read_ahead : {false, true}) {
    connection.read_ahead = read_ahead;
    const auto client = Client::create(connection);
    if (!client.ok()) return bad_args(client.status().text());
    received = (*client)->snapshot(take, options, signals.token());
    if (!small_pieces) break;
  }
  progress.end();
  if (!received.ok()) return failed(received, kExitInterrupted);
  if (const Status saved = file.finish(); !saved.ok()) return file_error(saved, kExitInterrupted);
  context.out << "Snapshot saved at " << path << '\n';
  if (!version.empty()) context.out << "Server version " << version << '\n';
  return {};
}

struct ColdFlags {
  std::string data_dir;
  bool without_log = false;
};

// Passes the pieces of a backup to `write`, each with the size of the whole.
Status encode_cold(server::ColdState& cold, const AskParent& write) {
  const std::string checkpoint = cold.workplace() + "/checkpoint";
  const auto info = server::checkpoint_for_backup(cold.state(), checkpoint, cold.cluster_id(), cold.member_id());
  if (!info.ok()) return info.status();
  auto encoder = server::encode_backup(checkpoint, *info, cold.tables());
  if (!encoder.ok()) return encoder.status();
  for (std::string bytes;;) {
    KV_RETURN_IF_ERROR((*encoder)->read(kStepBytes, &bytes));
    if (bytes.empty()) return {};
    KV_RETURN_IF_ERROR(write((*encoder)->size_bytes(), bytes).status());
  }
}

Status save_cold(const Context& context, const ColdFlags& flags, const std::string& temporary, const Signals& signals,
                 SnapshotFile& file) {
  using server::ColdState;
  Progress progress(context.err, is_terminal(context.err), "Copying");
  const auto write = [&](uint64_t size_bytes, std::string_view piece) -> Result<std::string> {
    if (signals.received()) return Status(Code::kCanceled, "interrupted");
    KV_RETURN_IF_ERROR(file.add(piece));
    progress.show(file.bytes(), size_bytes);
    return std::string();
  };
  const auto source = flags.without_log ? ColdState::Source::kStateAlone : ColdState::Source::kStateAndLog;
  const auto revision = from_bytes<int64_t>(ColdState::read(
      flags.data_dir, {temporary, source, write}, [](ColdState& cold, const AskParent& ask) -> Result<std::string> {
        KV_RETURN_IF_ERROR(encode_cold(cold, ask));
        return to_bytes<int64_t>(cold.state().revision().value());
      }));
  progress.end();
  if (revision.ok() && flags.without_log)
    context.err << "Warning: the state ends at revision " << *revision
                << ". Later writes are missing, unless the member was stopped cleanly and its state is not damaged.\n";
  return revision.status();
}

Exit save_from_directory(const Context& context, const ColdFlags& flags, const std::string& path) {
  const Signals signals;
  SnapshotFile file(path);
  if (const Status opened = file.open(); !opened.ok()) return file_error(opened, kExitInterrupted);
  // The folder must have space for the backup, so it also has space for the temporary files.
  const std::string folder = std::filesystem::path(path).parent_path();
  Status saved = save_cold(context, flags, folder.empty() ? "." : folder, signals, file);
  if (saved.ok()) saved = file.finish();
  if (!saved.ok()) return file_error(saved, kExitInterrupted);
  context.out << "Snapshot saved at " << path << "\nServer version " << server::kClusterVersion << '\n';
  return {};
}

// ---- status and hashkv ----

Result<SnapshotStatus> status_of_file(const server::OpenBackup& backup, const std::string& path) {
  if (const auto& file = backup.etcds) {
    // Like etcdutl, which also accepts files without a hash.
    const auto found = server::look_at_etcd_snapshot(*file, /*skip_hash_check=*/!server::has_etcd_hash(*file));
    if (!found.ok()) return found.status();
    return SnapshotStatus{.hash = found->hash,
                          .revision = found->revision,
                          .keys = found->keys,
                          .bytes = found->size_bytes,
                          .version = found->version};
  }
  store::BackupFile& file = *backup.ours;
  KV_RETURN_IF_ERROR(file.verify(true));
  KV_RETURN_IF_ERROR(server::verify_tables(file, path));
  const store::BackupInfo& info = file.info();
  return SnapshotStatus{.hash = file.hash(),
                        .revision = info.revision,
                        .keys = info.keys,
                        .bytes = file.size_bytes(),
                        .version = info.storage_version};
}

Result<SnapshotStatus> status_of_state(store::Store& state) {
  const auto hash = state.hash_kv(0);
  if (!hash.ok()) return hash.status();
  const store::StoreStats stats = state.stats();
  return SnapshotStatus{.hash = hash->hash,
                        .revision = stats.revision,
                        .keys = stats.keys,
                        .bytes = stats.bytes_on_disk,
                        .version = std::string(server::kClusterVersion)};
}

// A status on its way from the process that has read the files.
Result<std::string> status_as_text(const Result<SnapshotStatus>& status) {
  if (!status.ok()) return status.status();
  return absl::StrCat(status->hash, " ", status->revision, " ", status->keys, " ", status->bytes, " ", status->version);
}

Result<SnapshotStatus> status_from_text(const Result<std::string>& text) {
  if (!text.ok()) return text.status();
  SnapshotStatus status;
  std::istringstream in(*text);
  in >> status.hash >> status.revision >> status.keys >> status.bytes;
  std::getline(in.ignore(), status.version);
  return status;
}

Result<SnapshotStatus> status_of(const std::string& path) {
  if (std::error_code ignored; std::filesystem::is_directory(path, ignored)) {
    return status_from_text(server::ColdState::read(path, {}, [](server::ColdState& cold, const AskParent&) {
      return status_as_text(status_of_state(cold.state()));
    }));
  }
  const auto backup = server::OpenBackup::open(path);
  if (!backup.ok()) return backup.status();
  const auto read = [&](const AskParent&) { return status_as_text(status_of_file(*backup, path)); };
  auto status = status_from_text(run_as(backup->reader(), {}, read));
  if (!status.ok()) return backup->with_name(status.status());
  return status;
}

Exit run_snapshot_status(const Context& context, const Arguments& arguments) {
  if (arguments.size() != 1) return bad_args("snapshot status requires exactly one argument");
  auto printer = context.printer_for(Printed::kSnapshots);
  if (auto* exit = std::get_if<Exit>(&printer)) return std::move(*exit);
  const auto status = status_of(arguments[0]);
  if (!status.ok()) return file_error(status.status());
  std::get<0>(printer)->snapshot_status(*status);
  return {};
}

Exit run_snapshot_hashkv(const Context& context, const Arguments& arguments, int64_t revision) {
  if (arguments.size() != 1) return bad_args("accepts 1 arg(s), received " + std::to_string(arguments.size()));
  auto printer = context.printer_for(Printed::kSnapshots);
  if (auto* exit = std::get_if<Exit>(&printer)) return std::move(*exit);
  const auto hash = server::hash_offline(arguments[0], revision);
  if (!hash.ok()) return file_error(hash.status());
  std::get<0>(printer)->file_hash({hash->hash, hash->hash_revision, hash->compact_revision});
  return {};
}

// ---- restore ----

struct RestoreFlags {
  std::string data_dir;
  std::string wal_dir;
  std::string initial_cluster;
  std::string initial_cluster_token = "etcd-cluster";
  std::string initial_advertise_peer_urls = "http://localhost:2380";
  std::string name = "default";
  bool skip_hash_check = false;
  int64_t bump_revision = 0;
  bool mark_compacted = false;
  bool follow = false;
  bool latest = false;
  std::string to_time;
  int64_t to_revision = 0;
  std::string of_cluster;
  std::string timeline;
  std::string config_file;
};

Result<server::RestorePoint> point_of(const RestoreFlags& flags, const Flags& given) {
  if (flags.latest + given.changed("to-time") + given.changed("to-revision") > 1)
    return invalid_argument("give only one of --latest, --to-time and --to-revision");
  server::RestorePoint point;
  if (given.changed("to-revision")) {
    if (flags.to_revision < 1) return invalid_argument("--to-revision must be at least 1");
    point.revision = flags.to_revision;
  }
  if (given.changed("to-time")) {
    point.time_ms = parse_time(flags.to_time);
    if (!point.time_ms)
      return invalid_argument("--to-time: " + go_quote(flags.to_time) +
                              " is not a time: write \"2026-12-21 17:05:14\", or 2026-12-21T17:05:14.250Z");
  }
  return point;
}

// A member is restored with the flags that it will be started with, and these are often variables. True when there is
// one.
bool take_from_environment(const char* prefix, const std::string& flag, std::string* value) {
  std::string name = flag;
  for (char& c : name) c = c == '-' ? '_' : static_cast<char>(std::toupper(static_cast<unsigned char>(c)));
  const char* const found = std::getenv((prefix + name).c_str());
  if (found == nullptr || *found == '\0') return false;
  *value = found;
  return true;
}

YAML::Node setting_in(const YAML::Node& file, const std::string& flag) {
  YAML::Node found;
  yaml::for_each_entry(file, [&](const std::string& name, const YAML::Node& value) {
    if (name == flag) found.reset(value);
  });
  return found;
}

// True when kvd's configuration file has a value for it. Throws YAML::Exception.
bool take_from_file(const YAML::Node& file, const std::string& flag, std::string* value) {
  const YAML::Node found = setting_in(file, flag);
  if (found.IsNull()) return false;
  const std::string text =
      found.IsSequence() ? join(found.as<std::vector<std::string>>(), ",") : found.as<std::string>();
  if (!text.empty()) *value = text;
  return !text.empty();
}

// etcd's file may have the endpoints of a discovery service in maps within maps.
bool names_endpoints(const YAML::Node& map, int depth = 0) {
  constexpr int kMaxDepth = 4;  // an alias can make a circle
  bool found = false;
  if (!map.IsMap() || depth == kMaxDepth) return false;
  yaml::for_each_entry(map, [&](const std::string& name, const YAML::Node& value) {
    if (found || (depth == 0 && !name.starts_with("discovery-"))) return;
    found = name == "endpoints" ? value.size() > 0 || !value.Scalar().empty() : names_endpoints(value, depth + 1);
  });
  return found;
}

// kvd refuses a file with a misspelt setting, but only after the restore has made the wrong cluster, or has filled the
// wrong directory. kvctl does not know all of kvd's settings, so it looks for near misses of those that decide this.
Status check_spelling(const YAML::Node& file) {
  constexpr size_t kMaxEdits = 2;  // no other setting is that close
  Status status;
  yaml::for_each_entry(file, [&status](const std::string& name, const YAML::Node&) {
    std::string plain = name;
    for (char& c : plain) c = c == '_' ? '-' : static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
    for (const char* meant :
         {"data-dir", "wal-dir", "initial-cluster", "initial-cluster-token", "initial-advertise-peer-urls"}) {
      if (name != meant && edit_distance(plain, meant) <= kMaxEdits)
        status = invalid_argument("unknown setting " + name + "; did you mean " + meant + "?");
    }
  });
  return status;
}

// The order is kvd's: flags, KVD_*, the file or else ETCD_*, KVD_DEFAULT_*.
Result<RestoreFlags> completed(RestoreFlags flags, const Flags& given, bool* named) {
  for (const char* const prefix : {"KVD_", "ETCD_"})
    if (flags.config_file.empty()) take_from_environment(prefix, "config-file", &flags.config_file);
  std::string text;
  const auto read =
      flags.config_file.empty() ? YAML::Node(YAML::NodeType::Map) : yaml::read_settings(flags.config_file, &text);
  if (!read.ok()) return invalid_argument("--config-file " + flags.config_file + ": " + read.status().text());
  try {
    const YAML::Node& file = *read;
    if (!file.IsMap() && !file.IsNull())
      return invalid_argument("--config-file " + flags.config_file + " has no settings");
    if (const Status spelling = check_spelling(file); !spelling.ok())
      return invalid_argument("--config-file " + flags.config_file + ": " + spelling.text());
    const auto take_setting = [&](const std::string& flag, std::string* value) {
      return take_from_environment("KVD_", flag, value) ||
             (flags.config_file.empty() ? take_from_environment("ETCD_", flag, value)
                                        : take_from_file(file, flag, value)) ||
             (flag != "data-dir" && take_from_environment("KVD_DEFAULT_", flag, value));
    };
    const auto take = [&](const std::string& flag, std::string* value) {
      return given.changed(flag) || take_setting(flag, value);
    };
    *named = take("name", &flags.name);
    take("data-dir", &flags.data_dir);
    // That log may be another user's, so root must not parse it.
    flags.data_dir = server::locate_data_directory(flags.data_dir, flags.name, /*may_open_log=*/false);
    // The member's own directory for the log does not belong to another data directory.
    if (!given.changed("data-dir")) take("wal-dir", &flags.wal_dir);
    take("initial-cluster", &flags.initial_cluster);
    // Each member would become a cluster of its own.
    for (const char* discovery : {"discovery", "discovery-srv", "discovery-endpoints"}) {
      if (std::string value; flags.initial_cluster.empty() && take_setting(discovery, &value))
        return invalid_argument(std::string("the settings have ") + discovery +
                                ", which a restore can't use: give --initial-cluster");
    }
    if (flags.initial_cluster.empty() && names_endpoints(file))
      return invalid_argument("the settings have discovery-config, which a restore can't use: give --initial-cluster");
    if (flags.initial_cluster.empty() && setting_in(file, "initial-cluster").IsScalar())
      return invalid_argument("--config-file " + flags.config_file + ": initial-cluster is empty");
    take("initial-cluster-token", &flags.initial_cluster_token);
    if (!take("initial-advertise-peer-urls", &flags.initial_advertise_peer_urls))
      take_from_file(file, "listen-peer-urls", &flags.initial_advertise_peer_urls);
  } catch (const std::exception& error) {
    return invalid_argument("--config-file " + flags.config_file + " can't be read: " + error.what());
  }
  return flags;
}

Exit run_restore(const Context& context, const Arguments& arguments, const RestoreFlags& typed, const Flags& given) {
  if (arguments.size() != 1) {
    return bad_args("snapshot restore requires exactly one argument",
                    "Name a backup file, or the place that kvd's --backup-to names: kvctl restore --latest PLACE");
  }
  bool named = false;
  const auto all_flags = completed(typed, given, &named);
  if (!all_flags.ok()) return bad_args(all_flags.status().text());
  const RestoreFlags& flags = *all_flags;
  if (given.changed("initial-cluster") && typed.initial_cluster.empty())
    return bad_args("--initial-cluster is empty", "Name all members, or leave the flag out for a cluster of one.");
  server::RestoreOptions options;
  options.backup = arguments[0];
  const auto point = point_of(flags, given);
  if (!point.ok()) return bad_args(point.status().text());
  const bool kept = flags.latest || point->time_ms || point->revision;
  std::error_code ignored;
  if (!kept && (arguments[0].starts_with("s3://") || std::filesystem::is_directory(arguments[0], ignored) ||
                !flags.timeline.empty() || !flags.of_cluster.empty()))
    return bad_args("a restore from scheduled backups needs --latest, --to-time or --to-revision");
  // The same default as in kvd.
  options.data_dir = !flags.data_dir.empty() ? flags.data_dir : named ? flags.name + ".kvd" : "kvd.data";
  options.name = flags.name;
  options.initial_cluster_token = flags.initial_cluster_token;
  auto urls = server::parse_url_list(flags.initial_advertise_peer_urls);
  if (!urls.ok()) return bad_args("--initial-advertise-peer-urls: " + urls.status().text());
  options.initial_advertise_peer_urls = *std::move(urls);
  if (!flags.initial_cluster.empty()) {
    auto members = server::parse_initial_cluster(flags.initial_cluster);
    if (!members.ok()) return bad_args("--initial-cluster: " + members.status().text());
    options.initial_cluster = *std::move(members);
  }
  options.skip_hash_check = flags.skip_hash_check;
  options.bump_revision = flags.bump_revision;
  options.mark_compacted = flags.mark_compacted;
  options.follow = flags.follow;
  options.log_dir = flags.wal_dir;
  const auto restored = kept ? restore_kept(context, {arguments[0], flags.of_cluster, flags.timeline, *point}, options)
                             : server::restore(options);
  if (!restored.ok()) {
    return file_error(restored.status(),
                      restored.status().code() == Code::kInvalidArgument ? kExitBadArgs : kExitError);
  }
  context.err << "Restored revision " << restored->revision << " to " << options.data_dir << ": member "
              << hex(restored->member_id) << " of cluster " << hex(restored->cluster_id) << '\n';
  return {};
}

std::unique_ptr<Command> save_command(Command& root, Context& context) {
  auto save = std::make_unique<Command>();
  save->name = "save";
  save->arguments = "<filename>";
  save->summary = "Saves a backup of one member's state to a file";
  save->description =
      "Saves a backup of one member's state to a file: from the endpoint with the newest data, or with --data-dir\n"
      "from the directory of a stopped member. There is no time limit unless --command-timeout is given.";
  save->examples =
      "  kvctl --endpoints 127.0.0.1:2379 snapshot save backup.db\n"
      "  kvctl snapshot save --data-dir /var/lib/kvd backup.db";
  auto cold = std::make_shared<ColdFlags>();
  save->flags.add("data-dir", cold->data_dir, "back up this data directory of a stopped member");
  save->flags.add("without-log", cold->without_log,
                  "with --data-dir: leave out a damaged raft log, and the writes that only it has");
  save->run = [&root, &context, cold](const Arguments& arguments) -> Exit {
    if (arguments.size() != 1) return bad_args("snapshot save expects one argument <filename>");
    if (!cold->data_dir.empty()) return save_from_directory(context, *cold, arguments[0]);
    if (cold->without_log) return bad_args("--without-log needs --data-dir");
    return save_from_server(context, arguments[0], root.flags.changed("command-timeout"));
  };
  return save;
}

std::unique_ptr<Command> restore_command(Context& context) {
  auto restore = std::make_unique<Command>();
  restore->name = "restore";
  restore->arguments = "<filename> --data-dir {output dir} [options]";
  restore->summary = "Creates the data directory of a member of a new cluster from a backup";
  restore->description =
      "Creates the data directory of one member of a new cluster from a backup. Run it once for each member, with\n"
      "the same file and the same --initial-cluster; then start the members with the same flags. Flags that are\n"
      "not given are read from kvd's variables, such as KVD_INITIAL_CLUSTER. The directory may already exist if\n"
      "it is empty.\n\n"
      "The backup may be etcd's: a file from 'etcdctl snapshot save', or with --skip-hash-check a copy of its\n"
      "database. Keys keep their revisions.\n\n"
      "With --latest, --to-time or --to-revision, the argument is the place of the scheduled backups (--backup-to): a\n"
      "directory, or s3://BUCKET/PREFIX. The archived log is applied to the last backup before that point. A backup\n"
      "from S3 is fetched into $TMPDIR first. 'kvctl snapshot list' shows what can be restored.";
  restore->examples =
      "  kvctl snapshot restore backup.db --name m1 --data-dir /var/lib/kvd \\\n"
      "    --initial-cluster m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380 \\\n"
      "    --initial-advertise-peer-urls http://10.0.0.1:2380\n"
      "  kvctl snapshot restore --latest s3://backups/kvd --data-dir /var/lib/kvd\n"
      "  kvctl snapshot restore --to-time '2026-12-21 17:05' /backups/kvd --config-file m1.yml";
  auto flags = std::make_shared<RestoreFlags>();
  Flags& f = restore->flags;
  f.add("data-dir", flags->data_dir, "directory to create (default: kvd.data, or NAME.kvd if --name is given)");
  f.add("wal-dir", flags->wal_dir, "directory for the raft log (default: the data directory)");
  f.add("initial-cluster", flags->initial_cluster, "all members of the new cluster (default: only this one)");
  f.add("initial-cluster-token", flags->initial_cluster_token, "distinguishes clusters that use the same URLs");
  f.add("initial-advertise-peer-urls", flags->initial_advertise_peer_urls,
        "URLs at which the other members reach this one");
  f.add("name", flags->name, "this member's name");
  f.add("skip-hash-check", flags->skip_hash_check, "check neither the file's SHA-256 nor whether its state is torn");
  f.add("bump-revision", flags->bump_revision, "increase the revision by this much");
  f.add("mark-compacted", flags->mark_compacted,
        "mark all revisions up to the increased one as compacted (required with --bump-revision)");
  f.add("follow", flags->follow, "the new cluster follows the old one until 'kvctl migrate' cuts over");
  f.add("latest", flags->latest, "restore the newest state in this directory or s3://BUCKET/PREFIX");
  f.add("to-time", flags->to_time, "restore the state of this time, which is local unless it ends in Z or +01:00");
  f.add("to-revision", flags->to_revision, "restore the state of this revision");
  f.add("timeline", flags->timeline, "the timeline to restore, if several clusters have backups in the place");
  f.add("of-cluster", flags->of_cluster, "chooses the timeline by the id of its cluster");
  f.add("config-file", flags->config_file, "kvd's configuration file, for the name, directory and first members");
  const Command* const self = restore.get();
  restore->run = [&context, flags, self](const Arguments& arguments) {
    return run_restore(context, arguments, *flags, self->flags);
  };
  return restore;
}

}  // namespace

void add_snapshot_commands(Command& root, Context& context) {
  auto snapshot = std::make_unique<Command>();
  snapshot->name = "snapshot";
  snapshot->arguments = "<subcommand>";
  snapshot->summary = "Saves, checks and restores backups";
  snapshot->examples =
      "  kvctl --endpoints 127.0.0.1:2379 snapshot save backup.db\n"
      "  kvctl snapshot status backup.db";
  snapshot->group = kMaintenanceGroup;

  auto status = std::make_unique<Command>();
  status->name = "status";
  status->arguments = "<filename>";
  status->summary = "Checks a backup and shows what it contains";
  status->description =
      "Checks every byte of a backup and shows what it contains. Also takes the data directory of a stopped member.\n\n"
      "The columns of the simple format are hash, revision, total keys, total size, version.";
  status->examples =
      "  kvctl snapshot status backup.db\n"
      "  kvctl snapshot status /var/lib/kvd";
  status->run = [&context](const Arguments& arguments) { return run_snapshot_status(context, arguments); };

  auto list = make_command("list", "<place>", "Lists the scheduled backups in a directory or bucket",
                           "  kvctl snapshot list /backups/kvd\n"
                           "  kvctl snapshot list s3://backups/kvd");
  list->description =
      "Lists the backups that kvd has made by its schedule (--backup-to), the newest first, and the times that\n"
      "the archived log can restore. For a bucket, the credentials are read from\n"
      "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.";
  auto verify = std::make_shared<bool>(false);
  list->flags.add("verify", *verify, "read every file, and fail if one is damaged or the log has a gap");
  list->run = [&context, verify](const Arguments& arguments) -> Exit {
    if (arguments.size() != 1) return bad_args("snapshot list takes one place", "kvctl snapshot list /backups/kvd");
    if (auto refused = only_simple_or_json(context)) return *refused;
    return list_backups(context, arguments[0], *verify);
  };

  snapshot->children.push_back(save_command(root, context));
  snapshot->children.push_back(std::move(list));
  snapshot->children.push_back(std::move(status));
  snapshot->children.push_back(restore_command(context));
  root.children.push_back(std::move(snapshot));

  auto restore = restore_command(context);
  restore->summary = "Short for 'snapshot restore'";
  restore->examples = "  kvctl restore --latest s3://backups/kvd --data-dir /var/lib/kvd";
  restore->group = kMaintenanceGroup;
  root.children.push_back(std::move(restore));

  auto hashkv = std::make_unique<Command>();
  hashkv->name = "hashkv";
  hashkv->arguments = "<filename>";
  hashkv->summary = "Prints the hash of the history in a backup or in a stopped member's directory";
  hashkv->description =
      "Prints the hash of the history in a backup or in a stopped member's data directory. It equals the hash that\n"
      "'kvctl endpoint hashkv --rev' prints for a member at the same revision with the same compact revision.";
  hashkv->examples =
      "  kvctl hashkv backup.db\n"
      "  kvctl hashkv /var/lib/kvd --rev 1234";
  hashkv->group = kMaintenanceGroup;
  auto revision = std::make_shared<int64_t>(0);
  hashkv->flags.add("rev", *revision, "hash the history up to this revision (0: the newest)");
  hashkv->run = [&context, revision](const Arguments& arguments) {
    return run_snapshot_hashkv(context, arguments, *revision);
  };
  root.children.push_back(std::move(hashkv));
}

}  // namespace kv::kvctl
