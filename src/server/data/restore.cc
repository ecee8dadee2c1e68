#include "server/data/restore.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstring>
#include <filesystem>
#include <thread>
#include <utility>

#include "base/log.h"
#include "base/privilege/pinned_directory.h"
#include "base/privilege/run_as.h"
#include "base/system/access.h"
#include "base/system/files.h"
#include "raft/log/log_store.h"
#include "server/apply/alarms.h"
#include "server/apply/applier.h"
#include "server/cluster/first_members.h"
#include "server/data/backup_checkpoint.h"
#include "server/data/data_directory.h"
#include "server/data/etcd_snapshot.h"
#include "server/data/log_replay.h"
#include "server/data/open_backup.h"
#include "server/members/identity.h"
#include "server/members/membership.h"
#include "store/backup/backup_file.h"
#include "store/family_check.h"
#include "store/files/rewrite.h"
#include "store/nodes/node_records.h"
#include "store/store.h"

namespace kv::server {
namespace {

namespace fs = std::filesystem;

// Disk space needed besides the backup's own size: a log, and small files that are written anew.
constexpr uint64_t kSpareBytes = 16 << 20;

// Locked while a restore is running.
constexpr std::string_view kLock = "RESTORING";
// Without this file, a `state` or `log` beside `restoring` is not from a restore. Someone has moved older data back.
constexpr const char* kHandingOver = "/HANDING_OVER";

Status system_error(const std::string& path) {
  const int error = errno;
  return {error == ENOSPC || error == EDQUOT ? Code::kResourceExhausted : Code::kInternal,
          path + ": " + std::strerror(error) + (error == EACCES ? owner_in_the_way(path) : "")};
}

Status not_empty(const std::string& data_dir, const std::string& name) {
  return {Code::kFailedPrecondition, "data-dir \"" + data_dir + "\" not empty or could not be read: it has " + name};
}

// A directory that is created if it is missing, with its parents. Each is made in the pinned one above it.
class Home {
 public:
  // Pins the part of the path that exists.
  Status open(const std::string& path) {
    name_ = path;
    fs::path top = path;
    for (struct stat found{}; ::lstat(top.c_str(), &found) != 0 && errno == ENOENT && top != ".";) {
      missing_.insert(missing_.begin(), top.filename());
      top = top.has_parent_path() ? top.parent_path() : ".";
    }
    return add(PinnedDirectory::open(top));
  }
  Status make_missing() {
    for (const std::string& name : std::exchange(missing_, {})) {
      const std::string below = path() + "/" + name;
      const bool is_new = ::mkdir(below.c_str(), 0700) == 0;
      if (!is_new && errno != EEXIST) return system_error(below);
      if (is_new) made_.insert(made_.begin(), below);
      KV_RETURN_IF_ERROR(add(PinnedDirectory::open(path(), name)));
    }
    return {};
  }
  // The directory's owner gets all keys.
  Status check_is_no_strangers() const {
    if (std::ranges::none_of(levels_, &PinnedDirectory::passes_stranger) || !other_owner()) return {};
    return {Code::kFailedPrecondition,
            "any user could have made " + name_ +
                ", so root gives its owner no data. Choose another directory, or run this as that user"};
  }
  // These are of the deepest part that exists.
  Status seal() const { return levels_.back()->seal(); }
  const std::string& path() const { return levels_.back()->path(); }
  std::optional<Owner> other_owner() const { return levels_.back()->other_owner(); }
  Status with_names(Status status) const {
    for (auto level = levels_.rbegin(); level != levels_.rend(); ++level) status = (*level)->with_name(status);
    return status;
  }
  // Removes the directories that did not exist before, if they are empty.
  void remove_made() const {
    for (const std::string& made : made_) ::rmdir(made.c_str());
  }

 private:
  Status add(Result<std::unique_ptr<PinnedDirectory>> level) {
    if (!level.ok()) return level.status();
    levels_.push_back(*std::move(level));
    return {};
  }

  std::string name_;
  std::vector<std::unique_ptr<PinnedDirectory>> levels_;
  std::vector<std::string> missing_;
  std::vector<std::string> made_;  // the deepest first
};

std::string without_slashes(std::string path) {
  while (path.size() > 1 && path.back() == '/') path.pop_back();
  return path;
}

// Also true if that file has gone meanwhile.
bool is_kept_by_hidden_file(const std::string& directory) {
  std::vector<std::string> names;
  return list_directory(directory, &names).ok() &&
         std::ranges::all_of(names, [](const std::string& name) { return name.starts_with('.'); });
}

// Creates `parent`/restoring if it is missing. Root's is closed to other users who may write in `parent`.
Result<std::unique_ptr<PinnedDirectory>> open_restoring(const std::string& parent) {
  const std::string path = parent + "/restoring";
  const bool is_new = ::mkdir(path.c_str(), 0700) == 0;
  if (!is_new && errno != EEXIST) return system_error(path);
  if (std::error_code ignored; fs::is_symlink(path, ignored))
    return Status(Code::kFailedPrecondition, path + " is a link: remove it");
  auto directory = PinnedDirectory::open(parent, "restoring");
  const Status closed = directory.ok() ? (*directory)->lock_others_out() : directory.status();
  if (closed.ok()) return directory;
  if (is_new) ::rmdir(path.c_str());  // no member would start beside it
  return closed;
}

// Moves `name` from the directory `restoring` into its parent, and gives it to the parent's owner.
Status hand_over(const PinnedDirectory& restoring, const std::string& parent, const std::string& name) {
  const std::string from = restoring.path() + "/" + name;
  KV_RETURN_IF_ERROR(give_to_owner_of(parent, from));
  KV_RETURN_IF_ERROR(sync_tree(from));
  return rename_durably(from, parent + "/" + name);
}

// The data directory and --wal-dir. They are found and checked with the caller's rights, since their owner may not be
// able to walk there.
class Destination {
 public:
  explicit Destination(const RestoreOptions& options)
      : name_(without_slashes(options.data_dir)),
        log_dir_(uses_log_dir(options.data_dir, options.log_dir) ? without_slashes(options.log_dir) : "") {}

  Status open() {
    KV_RETURN_IF_ERROR(home.open(name_));
    KV_RETURN_IF_ERROR(home.make_missing());
    KV_RETURN_IF_ERROR(home.check_is_no_strangers());
    owner_ = home.other_owner();
    KV_RETURN_IF_ERROR(check_is_empty());
    KV_RETURN_IF_ERROR(home.seal());
    if (log_dir_.empty()) return {};
    std::error_code error;
    log_link_ = fs::absolute(log_dir_, error) / "log";
    if (error) return {Code::kInternal, log_dir_ + ": " + error.message()};
    KV_RETURN_IF_ERROR(log_home.open(log_dir_));
    // Root makes nothing for another user. The settings may be that user's, and could name any place.
    // The owner does that apart from the restore, whose links must not reach all of the directory above.
    const auto make = [this](const AskParent&) { return to_result(log_home.make_missing()); };
    KV_RETURN_IF_ERROR(run_as(owner_, {.writes = {log_home.path()}}, make).status());
    KV_RETURN_IF_ERROR(log_home.make_missing());  // pins them
    KV_RETURN_IF_ERROR(log_home.seal());
    return log_home.check_is_no_strangers();
  }
  const std::optional<Owner>& owner() const { return owner_; }
  Reach reach() const { return log_dir_.empty() ? Reach{{home.path()}} : Reach{{home.path(), log_home.path()}}; }
  // Where the data directory's `log` must lead. Empty: the log is in the data directory.
  const std::string& log_link() const { return log_link_; }
  Status explain(const Status& status) const {
    const bool is_denied = owner_ && status.text().find(std::strerror(EACCES)) != std::string::npos;
    const char* const hint = is_denied ? ". Root has only the rights of the data directory's owner here" : "";
    return home.with_names(log_home.with_names({status.code(), status.text() + hint}));
  }
  void remove_made() const {
    log_home.remove_made();
    home.remove_made();
  }

  Home home, log_home;

 private:
  Status check_is_empty() const {
    std::vector<std::string> names;
    KV_RETURN_IF_ERROR(list_directory(home.path(), &names));
    const bool again = std::find(names.begin(), names.end(), "restoring") != names.end();
    const bool was_handing_over = ::access((home.path() + "/restoring" + kHandingOver).c_str(), F_OK) == 0;
    for (const std::string& name : names) {
      if (is_of_volume(name) || name == "restoring" || (was_handing_over && (name == "state" || name == "log")))
        continue;
      if (is_for_log(name, again)) continue;
      return not_empty(home.path(), name);
    }
    return {};
  }
  // Whether --wal-dir is in that directory, such as a disk that is mounted there. `log` and `state` would be replaced.
  bool is_for_log(const std::string& name, bool was_interrupted) const {
    const std::string path = name_ + "/" + name;
    std::error_code ignored;
    if (name == "log" || name == "state" || fs::is_symlink(path, ignored)) return false;
    return was_interrupted ? lies_within(log_dir_, path) : is_prepared_for(path, log_dir_);
  }

  const std::string name_;
  const std::string log_dir_;
  std::string log_link_;
  std::optional<Owner> owner_;
};

// The data directory while it is being filled. It may exist already, as a mount point does, so it can't be put in place
// by a rename. Instead everything is put together in <data-dir>/restoring, which is the first thing to appear and the
// last to go. No member starts beside it (server/data/data_directory.h).
class Workplace {
 public:
  explicit Workplace(const Destination& destination)
      : destination_(destination), log_home_(destination.log_home), target_(destination.home.path()) {}
  ~Workplace() {
    if (is_taken_ && !finished_) (void)remove_all();
    if (lock_ >= 0) ::close(lock_);
  }
  Workplace(const Workplace&) = delete;
  Workplace& operator=(const Workplace&) = delete;

  // Where these are made. Valid after open().
  std::string state() const { return place_->path() + "/state"; }
  std::string log() const { return (log_place_ ? log_place_ : place_)->path() + "/log"; }
  Status with_names(Status status) const {
    for (const auto* directory : {&log_place_, &place_})
      if (*directory) status = (*directory)->with_name(status);
    return status;
  }

  // Takes the directory, and removes what an earlier restore left there.
  Status open() {
    auto place = open_restoring(target_);
    if (!place.ok()) return place.status();
    place_ = *std::move(place);
    const std::string lock_path = place_->path() + "/" + std::string(kLock);
    const int lock = ::open(lock_path.c_str(), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (lock < 0) {
      const Status failed = system_error(lock_path);
      return {failed.code(), failed.text() + ". If no restore is running, remove " + target_ + "/restoring"};
    }
    // A restore that ends deletes the file.
    if (struct stat file{}; ::flock(lock, LOCK_EX | LOCK_NB) != 0 || ::fstat(lock, &file) != 0 || file.st_nlink == 0) {
      ::close(lock);
      return {Code::kFailedPrecondition, "another restore into " + target_ + " is running"};
    }
    lock_ = lock;
    if (const Status empty = check_has_no_member(); !empty.ok()) {
      (void)remove_restoring();
      return empty;
    }
    is_taken_ = true;
    if (!destination_.log_link().empty()) {
      auto log_place = open_restoring(log_home_.path());
      if (!log_place.ok()) return log_place.status();
      log_place_ = *std::move(log_place);
    }
    for (const std::string& left :
         {target_ + "/state", target_ + "/log", state(), log(), place_->path() + kHandingOver})
      KV_RETURN_IF_ERROR(remove_durably(left));
    return sync_path(target_);
  }

  Status check_room(uint64_t needed_bytes) const {
    std::error_code error;
    const fs::space_info space = fs::space(target_, error);
    if (error || space.capacity == 0 || space.available >= needed_bytes) return {};  // ramfs tells no size
    return {Code::kResourceExhausted, "the disk of " + target_ + " has " + std::to_string(space.available >> 20) +
                                          " MiB free, and the backup needs " + std::to_string(needed_bytes >> 20) +
                                          " MiB"};
  }

  Status finish() {
    KV_RETURN_IF_ERROR(write_file_durably(place_->path() + kHandingOver, ""));
    KV_RETURN_IF_ERROR(hand_over(*place_, target_, "state"));
    if (log_place_) {
      KV_RETURN_IF_ERROR(hand_over(*log_place_, log_home_.path(), "log"));
      has_moved_log_ = true;
      KV_RETURN_IF_ERROR(link_log());
      KV_RETURN_IF_ERROR(remove_durably(log_home_.path() + "/restoring"));
    } else {
      KV_RETURN_IF_ERROR(hand_over(*place_, target_, "log"));
    }
    // This goes before the lock's file does. Otherwise the next restore could take our result for an unfinished one.
    ::unlink((place_->path() + kHandingOver).c_str());
    KV_RETURN_IF_ERROR(remove_restoring());
    finished_ = true;
    return {};
  }

 private:
  // Another restore may have finished since Destination has looked. From here on, `state` and `log` may be deleted.
  Status check_has_no_member() const {
    if (::access((place_->path() + kHandingOver).c_str(), F_OK) == 0) return {};
    for (const char* const name : {"state", "log"})
      if (struct stat found{}; ::lstat((target_ + "/" + name).c_str(), &found) == 0) return not_empty(target_, name);
    return {};
  }
  // Unlike place_log(), this does not walk the name of --wal-dir, which may lead elsewhere by now.
  Status link_log() const {
    std::error_code error;
    fs::create_symlink(destination_.log_link(), target_ + "/log", error);
    return error ? Status(Code::kInternal, target_ + "/log: " + error.message()) : sync_path(target_);
  }
  // FUSE and NFS keep a deleted file under a hidden name until a moment after it is closed. The lock is such a file.
  Status remove_restoring() {
    const std::string path = target_ + "/restoring";
    Status removed = remove_durably(path);
    for (int tries = 0; tries < 100 && !removed.ok() && is_kept_by_hidden_file(path); ++tries) {
      if (lock_ >= 0) ::close(std::exchange(lock_, -1));
      std::this_thread::sleep_for(std::chrono::milliseconds(10));
      removed = remove_durably(path);
    }
    return removed;
  }
  // Removes the sign of a restore last, so that a crash leaves nothing that a member would take for its own.
  Status remove_all() {
    for (const char* name : {"/state", "/log"}) KV_RETURN_IF_ERROR(remove_durably(target_ + name));
    if (has_moved_log_) KV_RETURN_IF_ERROR(remove_durably(log_home_.path() + "/log"));
    if (log_place_) KV_RETURN_IF_ERROR(remove_durably(log_home_.path() + "/restoring"));
    return remove_restoring();
  }

  const Destination& destination_;
  const Home& log_home_;
  const std::string target_;                            // the path of the data directory
  std::unique_ptr<PinnedDirectory> place_, log_place_;  // `restoring` in it, and in `log_home_`
  int lock_ = -1;
  bool is_taken_ = false;
  bool has_moved_log_ = false;  // into `log_home_`
  bool finished_ = false;
};

// The old cluster's records in the state, by the prefixes of their names. Users, roles and the cluster's
// version are kept.
std::vector<std::string> records_of_the_old_cluster() {
  return {std::string(kMemberPrefix),
          std::string(kConfigurationRecord),
          std::string(kRemovedPrefix),
          std::string(kAlarmPrefix),
          std::string(kDowngradeRecord),
          std::string(kFollowingRecord),
          kTimelineRecord,
          kPartRecord};
}

// A log that begins after the restored state, and holds this member's identity.
Status make_log(const std::string& path, const kvdpb::Bootstrap& bootstrap, const raft::SnapshotMeta& begins_after) {
  raft::LogStore::Options options;
  options.path = path;
  options.memtable_bytes = 1 << 20;
  options.prepare_files = false;
  auto log = raft::LogStore::open(options);
  if (!log.ok()) return log.status();
  KV_RETURN_IF_ERROR(write_identity(**log, bootstrap));
  KV_RETURN_IF_ERROR((*log)->truncate_prefix(begins_after));
  KV_RETURN_IF_ERROR(mark_restored(**log));
  raft::HardState hard_state;
  hard_state.term = begins_after.term;
  hard_state.commit = begins_after.index;
  return (*log)->write(hard_state, {}, true);
}

// Whether a CORRUPT alarm in that state names the member, or all members.
Result<bool> is_known_as_corrupt(const std::string& state, uint64_t made_by) {
  const auto alarms = store::read_records(state, kAlarmPrefix);
  if (!alarms.ok()) return alarms.status();
  const auto is_about_it = [made_by](const auto& record) {
    return record.first == alarm_record(etcdserverpb::CORRUPT, made_by) ||
           record.first == alarm_record(etcdserverpb::CORRUPT, 0);
  };
  return std::ranges::any_of(*alarms, is_about_it);
}

Result<LogPosition> unpack_ours(store::BackupFile& backup, const RestoreOptions& options, const Workplace& place,
                                const AskParent& ask) {
  KV_RETURN_IF_ERROR(place.check_room(backup.size_bytes() + kSpareBytes));
  // The whole backup is verified before any of it is written.
  KV_RETURN_IF_ERROR(backup.verify(!options.skip_hash_check));
  KV_RETURN_IF_ERROR(verify_tables(backup, options.backup));
  const std::string state = place.state();
  if (::mkdir(state.c_str(), 0700) != 0) return system_error(state);
  KV_RETURN_IF_ERROR(backup.extract(state));

  // The checksums prove that the file is as it was written, not that its writer was correct.
  const store::BackupInfo& info = backup.info();
  const auto found = store::Store::inspect(state);
  if (!found.ok()) return found.status();
  if (found->applied_index != info.applied_index || found->applied_term != info.applied_term ||
      found->revision != info.revision) {
    return Status(Code::kDataLoss,
                  options.backup + ": its header says applied index " + std::to_string(info.applied_index) +
                      " and revision " + std::to_string(info.revision) + ", but the state in it says " +
                      std::to_string(found->applied_index) + " and " + std::to_string(found->revision));
  }
  if (const Status whole = options.skip_hash_check ? Status() : store::check_families(state); !whole.ok()) {
    return Status(whole.code(), options.backup + ": " + whole.text() +
                                    "; use another backup, or --skip-hash-check if there is no other");
  }
  if (options.replay != nullptr) return options.replay->apply_to(state, ask);
  return LogPosition{info.applied_index, info.applied_term};
}

Result<LogPosition> unpack_etcds(const store::BoltFile& backup, const RestoreOptions& options, const Workplace& place) {
  KV_RETURN_IF_ERROR(place.check_room(2 * backup.size_bytes() + kSpareBytes));
  const auto converted =
      convert_etcd_snapshot(backup, place.state(), {.skip_hash_check = options.skip_hash_check, .records = {}});
  if (!converted.ok()) return converted.status();
  return LogPosition{converted->applied_index, converted->applied_term};
}

Status check(const RestoreOptions& options) {
  if (options.bump_revision < 0) return {Code::kInvalidArgument, "--bump-revision can't be negative"};
  if ((options.bump_revision > 0) != options.mark_compacted)
    return {Code::kInvalidArgument, "--mark-compacted required if --revision-bump > 0"};
  if (options.follow && options.bump_revision > 0)
    return {Code::kInvalidArgument, "--follow keeps the revisions, so it can't be combined with --bump-revision"};
  if (options.data_dir.empty()) return {Code::kInvalidArgument, "--data-dir is empty"};
  if (!uses_log_dir(options.data_dir, options.log_dir)) return {};
  for (const char* const name : {"/restoring", "/log"})
    if (lies_within(options.data_dir, options.log_dir + name))
      return invalid_argument("--data-dir is within " + options.log_dir + name + ", which a restore replaces");
  if (!has_log(options.log_dir)) return {};
  std::error_code ignored;
  const bool was_interrupted = fs::exists(options.data_dir + "/restoring", ignored);
  return {Code::kFailedPrecondition,
          "wal-dir \"" + options.log_dir + "\" not empty: it has log" +
              (was_interrupted ? ". If the interrupted restore into this data directory has left it, remove it" : "")};
}

// A migration repeats only changes of keys. The copy of a directory would outlive it, and take later keys with it.
Status check_can_follow(const std::string& state) {
  const auto directory = store::find_expiring_directory(state);
  if (!directory.ok() || !*directory) return directory.status();
  return {Code::kFailedPrecondition,
          "the directory " + **directory +
              " of /v2 has a TTL, which --follow can't follow: remove the TTL, and make a new backup"};
}

Result<kvdpb::Bootstrap> new_members(const RestoreOptions& options) {
  MemberOptions member;
  member.name = options.name;
  member.initial_advertise_peer_urls = options.initial_advertise_peer_urls;
  member.initial_cluster = options.initial_cluster;
  member.initial_cluster_token = options.initial_cluster_token;
  return first_members(member);
}

Result<Restored> restore_in(Workplace& place, const OpenBackup& backup, const RestoreOptions& options,
                            const AskParent& ask, kvdpb::Bootstrap* bootstrap) {
  KV_RETURN_IF_ERROR(place.open());
  const bool is_etcds = backup.etcds != nullptr;
  const uint64_t made_by = is_etcds ? 0 : backup.ours->info().member_id;
  const auto unpacked =
      is_etcds ? unpack_etcds(*backup.etcds, options, place) : unpack_ours(*backup.ours, options, place, ask);
  if (!unpacked.ok()) return unpacked.status();
  if (options.follow) KV_RETURN_IF_ERROR(check_can_follow(place.state()));

  // No cluster gets so far. One that began there could run out of numbers.
  if (std::max(unpacked->applied_index, unpacked->applied_term) >= uint64_t{1} << 61)
    return Status(Code::kDataLoss, options.backup + " is damaged: its Raft index or term is too large");
  // One index and one term after the old cluster's. The restored state differs from what the old cluster had there, and
  // nothing that an old member still has can be mistaken for part of it.
  raft::SnapshotMeta meta;
  meta.index = raft::Index(unpacked->applied_index + 1);
  meta.term = raft::Term(unpacked->applied_term + 1);
  // Ids come from URLs, so the old cluster has the same one. Neither its members nor those that were restored from
  // another backup may take this member for one of theirs: it would bring them a state that lacks their writes.
  bootstrap->set_cluster_id(cluster_id(
      {bootstrap->cluster_id(), meta.index.value(), meta.term.value(), static_cast<uint64_t>(options.bump_revision)}));
  // Two points in time may lie within one entry.
  if (unpacked->commands > 0) bootstrap->set_cluster_id(cluster_id({bootstrap->cluster_id(), unpacked->commands}));
  // One entry also gives other states with `follow`, or in etcd's format, which numbers the leases anew.
  if (options.follow || is_etcds)
    bootstrap->set_cluster_id(cluster_id({bootstrap->cluster_id(), uint64_t{options.follow}, uint64_t{is_etcds}}));
  const auto is_corrupt = is_known_as_corrupt(place.state(), made_by);
  if (!is_corrupt.ok()) return is_corrupt.status();
  // The alarm goes with the old cluster's records. This state may be all that is left, so it is not refused. But the
  // backups of other members have the same index, and another state.
  if (*is_corrupt) {
    log_warning(
        "a CORRUPT alarm names the member that made this backup: prefer an older one, or one of another member");
    bootstrap->set_cluster_id(cluster_id({bootstrap->cluster_id(), made_by}));
  }
  store::Rewrite change;
  change.applied_index = meta.index.value();
  change.applied_term = meta.term.value();
  change.bump_revision = options.bump_revision;
  change.drop_prefixes = records_of_the_old_cluster();
  const auto first = first_records(*bootstrap);
  meta.configuration = first.configuration;
  change.put_records = first.records;
  if (options.follow) change.put_records.emplace_back(kFollowingRecord, "");
  const auto revision = store::rewrite(place.state(), change);
  if (!revision.ok()) return revision.status();
  KV_RETURN_IF_ERROR(make_log(place.log(), *bootstrap, meta));
  KV_RETURN_IF_ERROR(place.finish());
  return Restored{.cluster_id = bootstrap->cluster_id(),
                  .member_id = bootstrap->member_id(),
                  .revision = *revision,
                  .applied_index = meta.index.value()};
}

}  // namespace

Result<Restored> restore(const RestoreOptions& options) {
  KV_RETURN_IF_ERROR(check(options));
  auto bootstrap = new_members(options);
  if (!bootstrap.ok()) return bootstrap.status();
  const auto backup = OpenBackup::open(options.backup);
  if (!backup.ok()) return backup.status();
  Destination destination(options);
  const auto fill = [&](const AskParent& ask) -> Result<std::string> {
    Workplace place(destination);
    const auto restored = restore_in(place, *backup, options, ask, &*bootstrap);
    if (!restored.ok()) return place.with_names(restored.status());
    return to_bytes(restored);
  };
  AskParent read_log;
  if (options.replay != nullptr) read_log = [&](uint64_t file, std::string_view) { return options.replay->read(file); };
  const Status opened = destination.open();
  auto restored =
      from_bytes<Restored>(opened.ok() ? run_as(destination.owner(), destination.reach(), fill, read_log) : opened);
  if (restored.ok()) return restored;
  destination.remove_made();
  return backup->with_name(destination.explain(restored.status()));
}

}  // namespace kv::server
