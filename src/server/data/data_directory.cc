#include "server/data/data_directory.h"

#include <absl/cleanup/cleanup.h>
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <climits>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <string_view>
#include <vector>

#include "base/log.h"
#include "base/privilege/pinned_directory.h"
#include "base/system/access.h"
#include "base/system/files.h"
#include "server/cluster/first_members.h"
#include "server/data/etcd_data.h"
#include "server/data/known_commit.h"
#include "server/snapshots/snapshot_files.h"
#include "store/store.h"

namespace kv::server {
namespace {

namespace fs = std::filesystem;

constexpr size_t kNamesTold = 3;
constexpr const char* kOwnerFile = "/DATA_DIR";  // in the log

// A path that can't be checked counts as existing: opening it will say why.
bool exists(const std::string& path) {
  std::error_code error;
  return fs::exists(path, error) || error;
}

bool is_empty_directory(const std::string& path) {
  std::error_code error;
  return fs::is_directory(path, error) && fs::is_empty(path, error) && !error;
}

// Whether `path` is the log file `own`, or an older one of it.
bool is_own_file(const fs::path& path, const fs::path& own) {
  std::error_code ignored;
  const std::string name = path.filename(), newest = own.filename();
  return (name == newest || name.starts_with(newest + ".")) && !fs::is_directory(path, ignored) &&
         !fs::is_directory(own, ignored) &&
         fs::equivalent(fs::absolute(own, ignored).parent_path(), path.parent_path(), ignored);
}

bool has_no_files(const std::string& directory, const std::vector<std::string>& own_files) {
  std::vector<std::string> names;
  return list_directory(directory, &names).ok() && std::ranges::all_of(names, [&](const std::string& name) {
           const std::string path = directory + "/" + name;
           std::error_code ignored;
           if (std::ranges::any_of(own_files, [&](const std::string& own) { return is_own_file(path, own); }))
             return true;
           return is_of_volume(name) || (!fs::is_symlink(path, ignored) && has_no_files(path, own_files));
         });
}

// Apart from the log.
bool is_within_state(const std::string& data_dir, const std::string& path) {
  for (const char* const name : {"/state", "/snapshots/incoming", "/restoring", "/converting"})
    if (lies_within(path, data_dir + name)) return true;
  return lies_within(path, current_state(data_dir));
}

// Absolute, without a trailing slash, and with its links resolved as far as it exists.
fs::path resolved(const fs::path& path) {
  std::error_code error;
  const fs::path absolute = fs::absolute(path, error), real = fs::weakly_canonical(absolute, error);
  return ((error ? absolute.lexically_normal() : real) / "").parent_path();
}

// Left by a start of kvd that ended before it made a log: certificates of --auto-tls, an empty directory. A state
// without a log is damage, which the start itself finds and explains.
bool is_ours(const std::string& data_dir, const std::string& name) {
  const std::string path = data_dir + "/" + name;
  if (name == "fixtures" || name == "NEW") return true;
  if (name == "snapshots") return has_state(data_dir);
  if (std::vector<std::string> files; name == "log")
    return list_directory(path, &files).ok() && (files.empty() || files == std::vector<std::string>{"SYNCED.new"});
  return name.starts_with("state") && exists(path + "/CURRENT");
}

// etcd keeps its data in member/wal and member/snap. Its flag --wal-dir moves the first.
bool has_data_of_etcd(const std::string& data_dir) {
  return exists(data_dir + "/member/snap") || exists(data_dir + "/member/wal") ||
         (exists(data_dir + "/snap") && exists(data_dir + "/wal"));
}

// `path` need not exist. The root file system does not count as a volume.
bool is_on_volume(const std::string& path) {
  std::ifstream mounts("/proc/self/mounts");  // DEVICE PATH TYPE ...
  for (std::string device, place, rest; std::getline(mounts >> device >> place, rest);)
    if (fs::path(path + "/").lexically_normal().native().starts_with(place + "/")) return true;
  return false;
}

// As with `docker run --workdir`. A volume with other files may be meant for certificates or backups.
bool works_in_empty_volume() {
  std::error_code ignored;
  std::vector<std::string> names;
  return is_on_volume(fs::current_path(ignored)) && ::access(".", W_OK) == 0 && list_directory(".", &names).ok() &&
         std::ranges::all_of(names, is_of_volume);
}

std::string told(const std::vector<std::string>& names) {
  std::string out;
  for (size_t i = 0; i < std::min(names.size(), kNamesTold); ++i) out += (i == 0 ? "" : ", ") + names[i];
  if (names.size() > kNamesTold) out += " and " + std::to_string(names.size() - kNamesTold) + " more";
  return out;
}

// Files that a running member keeps open for writing. All other existing files are only read or replaced.
bool stays_open(std::string_view name) { return name == "LOCK" || name == "kvd.lock" || name == "SYNCED"; }

// An operator's directory may have a number as its name too, such as a date.
bool is_checkpoint(const std::string& parent, const std::string& name) {
  // RocksDB adds ".tmp" until a checkpoint is complete.
  const std::string stem = name.substr(0, name.size() - (name.ends_with(".tmp") ? 4 : 0));
  const bool is_number = !stem.empty() && stem.find_first_not_of("0123456789") == stem.npos;
  std::vector<std::string> files;
  if ((!is_number && stem != kScheduledCheckpoint) || !list_directory(parent + "/" + name, &files).ok()) return false;
  return std::ranges::all_of(files, [](const std::string& file) {
    return file == "CURRENT" || file.starts_with("MANIFEST-") || file.starts_with("OPTIONS-") ||
           file.ends_with(".sst") || file.ends_with(".log");
  });
}

// Opening a FIFO waits for ever.
Status check_is_no_device(const std::string& path) {
  if (std::error_code gone; fs::is_other(path, gone)) return {Code::kInvalidArgument, path + " is not a regular file"};
  return {};
}

Status check_rights_within(const std::string& directory) {
  KV_RETURN_IF_ERROR(check_access(directory, R_OK | W_OK | X_OK));
  std::vector<std::string> names;
  KV_RETURN_IF_ERROR(list_directory(directory, &names));
  for (const std::string& name : names) {
    const Status usable = check_access(directory + "/" + name, stays_open(name) ? R_OK | W_OK : R_OK);
    if (!usable.ok() && usable.code() != Code::kNotFound) return usable;
    KV_RETURN_IF_ERROR(check_is_no_device(directory + "/" + name));
  }
  return {};
}

Status check_rights_of_member(const std::string& data_dir) {
  KV_RETURN_IF_ERROR(check_access(data_dir, R_OK | W_OK | X_OK));
  std::vector<std::string> names;
  KV_RETURN_IF_ERROR(list_directory(data_dir, &names));
  for (const std::string& name : names) {
    std::error_code error;
    const std::string path = data_dir + "/" + name;
    if ((name == "log" || name.starts_with("state")) && fs::is_directory(path, error))
      KV_RETURN_IF_ERROR(check_rights_within(path));
    if (name == "NEW" || name == "REMOVED") KV_RETURN_IF_ERROR(check_is_no_device(path));
  }
  return {};
}

// The data directory that has last used that log. Empty: that is not known.
std::string owner_of_log(const std::string& log) {
  const int file = open_regular_file(log + kOwnerFile);
  if (file < 0) return {};
  std::string owner(PATH_MAX, '\0');
  owner.resize(static_cast<size_t>(std::max<ssize_t>(TEMP_FAILURE_RETRY(::read(file, owner.data(), owner.size())), 0)));
  ::close(file);
  return owner;
}

// Empty if that is `data_dir`. An owner that was moved, or whose link was changed, has no claim.
std::string other_owner_of_log(const std::string& home, const std::string& data_dir) {
  const std::string owner = owner_of_log(home + "/log");
  std::error_code error;
  if (owner.empty() || !fs::equivalent(owner + "/log", home + "/log", error)) return {};
  return fs::equivalent(owner, data_dir, error) || error ? "" : owner;
}

using Paths = Result<std::vector<std::string>>;

Paths unfinished_copies(const std::string& data_dir) {
  std::vector<std::string> paths = backup_checkpoints(backup_directory(data_dir));
  const SnapshotPaths snapshots(data_dir);
  std::ranges::move(snapshots.all_outgoing(), std::back_inserter(paths));
  if (exists(snapshots.incoming())) paths.push_back(snapshots.incoming());
  return paths;
}

// After a failed sync, the kernel's cache keeps a record that the disk lacks. If that is a merge's, the disk's MANIFEST
// still needs the tables that seem unused.
Status uncache_manifests(const std::string& state) {
  std::vector<std::string> names;
  KV_RETURN_IF_ERROR(list_directory(state, &names));
  for (const std::string& name : names) {
    if (name != "CURRENT" && !name.starts_with("MANIFEST-")) continue;
    KV_RETURN_IF_ERROR(sync_path(state + "/" + name));
    drop_from_cache(state + "/" + name);
  }
  return sync_path(state);
}

Paths unused_tables(const std::string& data_dir) {
  raft::LogStore::Options options;
  options.path = data_dir + "/log";
  options.read_only = true;
  const auto log = raft::LogStore::open(options);
  if (!log.ok()) return log.status();
  const std::string state = current_state(data_dir);
  KV_RETURN_IF_ERROR(uncache_manifests(state));
  KV_RETURN_IF_ERROR(check_log_continues_state(**log, state));
  return store::Store::unused_tables(state);
}

Result<bool> remove_unless_in_use(const std::string& data_dir, Paths (*find)(const std::string&)) {
  const int lock = ::open((data_dir + "/log/kvd.lock").c_str(), O_RDWR | O_CLOEXEC);
  if (lock < 0) return false;
  const absl::Cleanup unlock = [lock] { ::close(lock); };
  if (::lockf(lock, F_TLOCK, 0) != 0) return false;
  const Paths paths = find(data_dir);
  if (!paths.ok()) return paths.status();
  for (const std::string& path : *paths) KV_RETURN_IF_ERROR(remove_durably(path));
  return !paths->empty();
}

}  // namespace

// Any of these is created before a member knows its identity (docs/formats.md, "The data directory").
bool has_log(const std::string& data_dir) {
  return exists(data_dir + "/log/kvd.lock") || exists(data_dir + "/log/SYNCED") || exists(data_dir + "/log/CURRENT");
}

RecordedIdentity recorded_identity(const std::string& data_dir) {
  if (!has_log(data_dir)) return RecordedIdentity::kNone;
  // With a state, the start explains what is wrong.
  const RecordedIdentity unreadable = has_state(data_dir) ? RecordedIdentity::kProven : RecordedIdentity::kNone;
  raft::LogStore::Options options;
  options.path = data_dir + "/log";
  options.read_only = true;
  const auto log = raft::LogStore::open(options);
  if (!log.ok()) return unreadable;
  const auto record = (*log)->get_meta(kBootstrapName);
  kvdpb::Bootstrap bootstrap;
  if (!record.ok() || !*record || !bootstrap.ParseFromString(**record)) return unreadable;
  return bootstrap.unproven() ? RecordedIdentity::kUnproven : RecordedIdentity::kProven;
}

bool is_of_volume(std::string_view name) {
  constexpr std::array<std::string_view, 7> kNames = {
      "lost+found", "aquota.user", "aquota.group", "quota.user", "quota.group", "@eaDir", "System Volume Information"};
  return name.starts_with('.') || std::find(kNames.begin(), kNames.end(), name) != kNames.end();
}

bool others_may_write(const std::string& data_dir) {
  std::error_code error;
  const fs::perms mode = fs::status(data_dir, error).permissions();
  return !error && (mode & (fs::perms::group_write | fs::perms::others_write)) != fs::perms::none;
}

Status check_rights(const std::string& data_dir) {
  std::error_code error;
  const fs::file_status found = fs::status(data_dir, error);
  if (found.type() == fs::file_type::not_found) return {};
  if (fs::status_known(found) && !fs::is_directory(found))
    return {Code::kInvalidArgument, "--data-dir " + data_dir + " is not a directory"};
  const Status usable = check_rights_of_member(data_dir);
  if (usable.ok()) return {};
  // If a parent of the data directory is the problem, a chown of the data directory does not help.
  const bool reachable = fs::status_known(found);
  return {Code::kInvalidArgument, "can't use --data-dir " + data_dir + ": " + usable.text() +
                                      (usable.code() == Code::kPermissionDenied && reachable
                                           ? ". To fix it: chown -R " + effective_user() + " " + data_dir
                                           : "")};
}

bool lies_within(const std::string& path, const std::string& directory) {
  if (path.empty()) return false;
  const fs::path wanted = resolved(directory);
  std::error_code ignored;
  // A link may lead into the directory, or out of it.
  for (fs::path at : {resolved(path), fs::absolute(path, ignored).lexically_normal()}) {
    for (; at.has_relative_path(); at = at.parent_path())
      if (resolved(at) == wanted) return true;
  }
  return false;
}

bool is_prepared_for(const std::string& directory, const std::string& path, const std::vector<std::string>& own_files) {
  return lies_within(path, directory) && has_no_files(directory, own_files);
}

bool is_within_own_files(const std::string& data_dir, const std::string& path) {
  return lies_within(path, data_dir + "/log") || is_within_state(data_dir, path);
}

bool uses_log_dir(const std::string& data_dir, const std::string& log_dir) {
  return !log_dir.empty() && resolved(log_dir) != resolved(data_dir) &&
         !lies_within(log_dir, etcd_directory(data_dir)) && !is_within_own_files(data_dir, log_dir);
}

Status check_no_log_of_etcd(const std::string& data_dir, const std::string& log_dir) {
  std::vector<std::string> names;
  if (log_dir.empty() || has_log(data_dir) || may_be_etcd_data(data_dir) || !list_directory(log_dir, &names).ok())
    return {};
  if (std::ranges::none_of(names, [](const std::string& name) { return name.ends_with(".wal"); })) return {};
  return {Code::kInvalidArgument,
          "--wal-dir " + log_dir + " has a log of etcd, but --data-dir " + data_dir +
              " has no data, and kvd would start with an empty key space. Is that disk mounted? "
              "To begin a new member, move the files *.wal away"};
}

bool is_log_of(const std::string& log, const std::string& data_dir) {
  std::error_code ignored;
  return fs::equivalent(owner_of_log(log), data_dir, ignored);
}

Status place_log(const std::string& data_dir, const std::string& log_dir) {
  if (!uses_log_dir(data_dir, log_dir)) return {};
  std::error_code error;
  const fs::path link = data_dir + "/log", target = fs::absolute(log_dir, error) / "log";
  const auto failed = [&] { return Status(Code::kInvalidArgument, "--wal-dir " + log_dir + ": " + error.message()); };
  if (error) return failed();
  KV_RETURN_IF_ERROR(make_private_directory(data_dir));
  const fs::file_status there = fs::symlink_status(link, error);
  if (there.type() == fs::file_type::symlink) {
    const fs::path now = fs::read_symlink(link, error);
    if (error) return failed();
    if (resolved(link.parent_path() / now) != resolved(target))
      return {Code::kInvalidArgument, "the raft log is in " + now.string() + ", but --wal-dir is " + target.string() +
                                          ": move the directory, and make " + link.string() + " a symbolic link to it"};
  } else if (there.type() != fs::file_type::not_found && !is_empty_directory(link)) {
    log_warning("--wal-dir is not used: the raft log already exists elsewhere",
                {{"log", link.string()}, {"wal_dir", log_dir}});
    return {};
  }
  if (const std::string owner = other_owner_of_log(log_dir, data_dir); !owner.empty()) {
    return {Code::kInvalidArgument, "--wal-dir " + log_dir + " holds the raft log of the member in " + owner +
                                        ": give that as --data-dir, or choose another --wal-dir"};
  }
  // The link comes last. One that leads nowhere means a lost log, and blocks every start.
  KV_RETURN_IF_ERROR(make_private_directory(log_dir));
  KV_RETURN_IF_ERROR(make_private_directory(target));
  if (there.type() != fs::file_type::symlink) {
    KV_RETURN_IF_ERROR(sync_path(log_dir));
    fs::remove(link, error);
    if (!error) fs::create_symlink(target, link, error);
    if (error) return failed();
  }
  // A log on another disk must not outlast a power cut without its link: it would seem to be another member's.
  return sync_path(data_dir);
}

void warn_of_log_dir(const std::string& data_dir, const std::string& log_dir) {
  const std::string of_etcd = etcd_directory(data_dir), log = data_dir + "/log";
  std::error_code error;
  const fs::path target = fs::read_symlink(log, error);
  if (!error && is_within_state(data_dir, data_dir / target)) {
    log_warning(
        "the raft log is within a directory that kvd replaces or removes. Stop kvd, and move the log to the place of "
        "its link",
        {{"log", target.string()}, {"link", log}});
  } else if (!error && lies_within(data_dir / target, of_etcd)) {
    log_warning(
        "the raft log is within etcd's directory, and is lost if that is removed. Stop kvd, and move the log to the "
        "place of its link",
        {{"log", target.string()}, {"link", log}});
  } else if (lies_within(log_dir, of_etcd)) {
    log_warning("--wal-dir is not used: it is within etcd's directory, which is removed after a takeover",
                {{"log", log}, {"wal_dir", log_dir}});
  } else if (is_within_own_files(data_dir, log_dir)) {
    log_warning("--wal-dir is not used: it is within a directory that kvd replaces or removes",
                {{"log", log}, {"wal_dir", log_dir}});
  }
}

void claim_log(const std::string& data_dir) {
  std::error_code error;
  if (!fs::is_symlink(data_dir + "/log", error)) return;
  const std::string own = fs::canonical(data_dir, error);
  if (error || owner_of_log(data_dir + "/log") == own) return;
  if (const Status written = write_file_durably(data_dir + "/log" + kOwnerFile, own); !written.ok())
    log_warning("can't record which data directory the raft log belongs to", {{"error", written.text()}});
}

bool is_left_by_refused_start(const std::string& data_dir) {
  return has_log(data_dir) && !exists(current_state(data_dir)) &&
         recorded_identity(data_dir) == RecordedIdentity::kNone;
}

Result<bool> remove_leftovers(const std::string& data_dir) { return remove_unless_in_use(data_dir, unfinished_copies); }

Result<bool> remove_unused_tables(const std::string& data_dir) { return remove_unless_in_use(data_dir, unused_tables); }

std::vector<std::string> backup_checkpoints(const std::string& directory) {
  std::vector<std::string> names, paths;
  (void)list_directory(directory, &names);
  for (const std::string& name : names)
    if (is_checkpoint(directory, name)) paths.push_back(directory + "/" + name);
  return paths;
}

std::string locate_data_directory(const std::string& given, const std::string& member_name, bool may_open_log) {
  const char* const preset = std::getenv("KVD_DEFAULT_DATA_DIR");
  if (preset == nullptr || *preset == '\0' || given.starts_with('/')) return given;
  const std::string own = given.empty() ? preset : given;
  // A member that has lost its log, or an unfinished restore, must be refused where it is.
  const bool has_own_log = exists(own + "/log") && !(may_open_log && is_left_by_refused_start(own));
  if (has_own_log || exists(current_state(own)) || exists(own + "/restoring") || has_data_of_etcd(own)) return own;
  const std::string of_etcd = given.empty() ? member_name + ".etcd" : given;
  std::error_code ignored;
  const fs::file_status found = fs::symlink_status(of_etcd, ignored);  // a link may lead to a volume that is missing
  if (given.empty() && fs::exists(found)) return of_etcd;
  // Our images work in their data directory. On other machines, /var/lib/etcd may belong to an unrelated etcd.
  const std::string volume = "/var/lib/etcd/", in_root = "/" + of_etcd;
  if (!fs::equivalent(".", preset, ignored) && !fs::equivalent(".", volume, ignored))
    return works_in_empty_volume() ? of_etcd : own;
  if (exists(volume + of_etcd)) return volume + of_etcd;
  if (has_data_of_etcd(in_root) || has_log(in_root) || (given.empty() && exists(in_root))) return in_root;
  if (exists(volume) && is_on_volume(volume + of_etcd)) return volume + of_etcd;
  return is_on_volume(in_root) ? in_root : own;
}

Status check_log_is_not_shared(const std::string& data_dir) {
  const std::string owner = other_owner_of_log(data_dir, data_dir);
  if (owner.empty()) return {};
  std::error_code error;
  return {Code::kInvalidArgument,
          data_dir + " and " + owner + " have the same raft log, " + fs::canonical(data_dir + "/log", error).string() +
              ". Is one a copy of the other? To run a copy, copy the log too, and make " + data_dir +
              "/log a symbolic link to that. If it replaces the original, delete the link " + owner + "/log"};
}

Status check_no_restore(const std::string& data_dir) {
  if (!exists(data_dir + "/restoring")) return {};
  return {Code::kInvalidArgument,
          "a restore into " + data_dir +
              " was not finished. Run `kvctl snapshot restore` again, or delete the contents "
              "of the directory to start without the backup. If you have moved older data back into it, delete only " +
              data_dir + "/restoring"};
}

Status check_data_directory(const std::string& data_dir, const std::vector<std::string>& own_paths) {
  KV_RETURN_IF_ERROR(check_rights(data_dir));
  if (!exists(data_dir)) return {};
  KV_RETURN_IF_ERROR(check_no_restore(data_dir));
  if (has_log(data_dir)) return check_log_is_not_shared(data_dir);
  if (is_etcd_data(data_dir)) return {};
  std::error_code ignored;
  if (const fs::path log = fs::read_symlink(data_dir + "/log", ignored); !ignored && has_state(data_dir)) {
    return {Code::kInvalidArgument,
            "the member in " + data_dir + " was started with --wal-dir, but its raft log is not in " + log.string() +
                ". Is that disk mounted? If the log was moved, make " + data_dir +
                "/log a symbolic link to it. If it is lost, see \"Damaged member\" in docs/runbook.md"};
  }
  // Now, before the start makes an empty log: that would hide etcd's data from the next one.
  if (has_data_of_etcd(data_dir) && has_state(data_dir)) {
    return {Code::kDataLoss,
            data_dir +
                " has a state but no log. If the log is lost, see \"Damaged member\" in docs/runbook.md. To go on with "
                "etcd's data instead, move log, state and any state-* out of that directory, on all members"};
  }
  if (has_data_of_etcd(data_dir)) {
    return {Code::kInvalidArgument, data_dir +
                                        " is only a part of etcd's data, and kvd would start in it with an empty key "
                                        "space. Set --data-dir to etcd's data directory: kvd continues with its data"};
  }
  std::vector<std::string> names;
  KV_RETURN_IF_ERROR(list_directory(data_dir, &names));
  std::erase_if(names, [&](const std::string& name) { return is_of_volume(name) || is_ours(data_dir, name); });
  for (const std::string& own : own_paths) {
    std::erase_if(names, [&](const std::string& name) {
      const std::string path = data_dir + "/" + name;
      return is_own_file(path, own) || is_prepared_for(path, own, own_paths);
    });
  }
  if (names.empty()) return {};
  return {Code::kInvalidArgument,
          data_dir + " contains other files, but no data of kvd: " + told(names) +
              ". A new member needs an empty directory: choose another --data-dir, or move these files away"};
}

}  // namespace kv::server
