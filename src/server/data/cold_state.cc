#include "server/data/cold_state.h"

#include <absl/cleanup/cleanup.h>
#include <absl/strings/match.h>
#include <absl/strings/str_replace.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>

#include "base/log.h"
#include "base/privilege/scratch_directory.h"
#include "base/system/access.h"
#include "base/system/files.h"
#include "raft/log/log_store.h"
#include "server/apply/alarms.h"
#include "server/apply/applier.h"
#include "server/call/pending_calls.h"
#include "server/cluster/first_members.h"
#include "server/data/data_directory.h"
#include "server/data/etcd_data.h"
#include "server/data/etcd_snapshot.h"
#include "server/data/known_commit.h"
#include "server/data/open_backup.h"
#include "server/members/membership.h"
#include "server/snapshots/snapshot_files.h"

namespace kv::server {

// The directories of a stopped member.
struct PinnedMember {
  Status open(const std::string& data_dir);
  Status explain(Status status) const;

  Result<std::unique_ptr<PinnedDirectory>> find_log() const;
  Reach reach(const std::string& writes) const { return {{writes}, {state->path(), log.ok() ? (*log)->path() : ""}}; }

  std::unique_ptr<PinnedDirectory> home, state;
  Result<std::unique_ptr<PinnedDirectory>> log = Status(Code::kNotFound, "the log was not looked for");
  std::optional<Owner> owner;
  bool is_received = false;  // the state came from the leader, and is not installed yet
};

namespace {

namespace fs = std::filesystem;

constexpr size_t kReplayBytes = 1 << 20;

store::StoreOptions store_options(const std::string& path) {
  store::StoreOptions options;
  options.path = path;
  options.create_if_missing = false;
  options.block_cache_bytes = 64 << 20;
  options.may_raise_format = [] { return false; };  // only a member knows the versions of its peers
  return options;
}

Status failed(const std::string& path, const std::error_code& error) {
  return {Code::kInternal, path + ": " + error.message()};
}

// Tables never change, so the copy refers to them. What describes them is small, and is copied. All else is left out,
// such as the folders that a NAS adds. The state has no write-ahead logs.
enum class Share : uint8_t { kRefer, kCopy, kLeave };
Share how_to_share(const fs::path& file) {
  const std::string name = file.filename();
  if (file.extension() == ".sst") return Share::kRefer;
  const bool describes =
      name == "CURRENT" || name == "IDENTITY" || name.starts_with("MANIFEST-") || name.starts_with("OPTIONS-");
  return describes ? Share::kCopy : Share::kLeave;
}

// A link must not get another file into the copy, and so into a backup.
Status copy_own_file(const fs::path& from, const fs::path& to) {
  const auto last_error = [&from] { return failed(from, {errno, std::generic_category()}); };
  const Status not_own(Code::kFailedPrecondition, from.string() + " is a link, or no regular file");
  const int source = ::open(from.c_str(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
  if (source < 0) return errno == ELOOP ? not_own : last_error();
  const absl::Cleanup close_source = [source] { ::close(source); };
  struct stat file {};
  struct stat directory {};
  if (::fstat(source, &file) != 0 || ::stat(from.parent_path().c_str(), &directory) != 0) return last_error();
  if (!S_ISREG(file.st_mode) || (file.st_nlink > 1 && file.st_uid != directory.st_uid)) return not_own;
  const int copy = ::open(to.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  if (copy < 0) return last_error();
  const absl::Cleanup close_copy = [copy] { ::close(copy); };
  for (std::array<char, 64 << 10> buffer{};;) {
    const ssize_t size = ::read(source, buffer.data(), buffer.size());
    if (size <= 0) return size == 0 ? Status() : last_error();
    if (!write_paced(copy, {buffer.data(), static_cast<size_t>(size)}))
      return failed(to, {errno, std::generic_category()});
  }
}

// Keeps a member from running until the descriptors in `locks` are closed. Ok when there is no such file.
Status hold(const std::string& lock_file, std::vector<int>* locks) {
  const int file = ::open(lock_file.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC);
  if (file < 0) return errno == ENOENT ? Status() : failed(lock_file, {errno, std::generic_category()});
  locks->push_back(file);
  // A read lock needs no write access. A member takes write locks on the same files.
  struct flock lock {};
  lock.l_type = F_RDLCK;
  lock.l_whence = SEEK_SET;
  if (::fcntl(file, F_OFD_SETLK, &lock) == 0) return {};
  if (errno != EAGAIN && errno != EACCES) return failed(lock_file, {errno, std::generic_category()});
  return {Code::kUnavailable, fs::path(lock_file).parent_path().string() + " is in use by another process"};
}

// Opening the state deletes the tables that its MANIFEST does not name. Only the log shows whether that is cut off.
Status check_loses_no_table(const std::string& state, const Status& missing_log) {
  const auto unused = store::Store::unused_tables(state);
  if (!unused.ok() || unused->empty()) return unused.status();
  return {Code::kFailedPrecondition,
          "the state does not use " + unused->front() +
              ", and only the raft log can show whether that is damage: " + missing_log.text()};
}

// The log may be on a disk that is not mounted here. If it is there, it shows whether the state is damaged.
Status check_against_log(const PinnedMember& member, std::vector<int>* locks) {
  const std::string& state = member.state->path();
  if (member.log.status().code() == Code::kNotFound) return check_loses_no_table(state, member.log.status());
  if (!member.log.ok()) return member.log.status();
  raft::LogStore::Options options;
  options.path = (*member.log)->path();
  options.read_only = true;
  KV_RETURN_IF_ERROR(hold(options.path + "/kvd.lock", locks));
  const auto log = raft::LogStore::open(options);
  // A refused start leaves such a log in the place of a lost one.
  if (log.ok() && (*log)->last_index() == raft::Index(0))
    return check_loses_no_table(state, {Code::kNotFound, options.path + " is empty"});
  if (log.ok()) return check_log_continues_state(**log, state);
  if (absl::StrContains(log.status().text(), std::strerror(EACCES))) return log.status();
  return check_loses_no_table(state, log.status());
}

Status defragment(const PinnedMember& member) {
  std::vector<int> locks;
  const absl::Cleanup unlock = [&] { std::ranges::for_each(locks, ::close); };
  KV_RETURN_IF_ERROR(check_against_log(member, &locks));
  const auto opened = store::Store::open(store_options(member.state->path()));
  std::atomic<bool> never{false};
  return opened.ok() ? (*opened)->defragment(never) : opened.status();
}

Result<store::HashResult> hash_backup(const OpenBackup& backup, const std::string& state_path, int64_t revision) {
  if (backup.etcds) {
    const EtcdConversion options{.skip_hash_check = !has_etcd_hash(*backup.etcds), .records = {}};
    KV_RETURN_IF_ERROR(convert_etcd_snapshot(*backup.etcds, state_path, options).status());
  } else {
    if (std::error_code error; !fs::create_directory(state_path, error)) return failed(state_path, error);
    KV_RETURN_IF_ERROR(backup.ours->extract(state_path));
  }
  auto state = store::Store::open(store_options(state_path));
  if (!state.ok()) return state.status();
  return (*state)->hash_kv(revision);
}

// Opening a pipe waits. Root in a container may make a device, but not open it; here it could be opened.
Status check_has_no_device(const PinnedDirectory& directory) {
  std::vector<std::string> names;
  (void)list_directory(directory.path(), &names);  // opening it will say why
  for (const std::string& name : names) {
    const std::string path = directory.path() + "/" + name;
    if (std::error_code ignored; fs::is_other(path, ignored))
      return {Code::kFailedPrecondition, path + " is a device, a pipe or a socket"};
  }
  return {};
}

// Root keeps its rights in its own directories, and RocksDB follows links. But a user can rename a directory of root,
// such as lost+found, to `state`. And `cp -r` makes a user's links root's. A sealed directory needs no such check, but
// not every system can seal one.
Status check_is_roots(const PinnedDirectory& directory) {
  const auto refuse = [](const std::string& why) {
    return Status(Code::kFailedPrecondition, why + ". Give the member's files to a user other than root: chown -R");
  };
  if (directory.is_shared()) return refuse("the state belongs to root, but others can write in " + directory.path());
  std::vector<std::string> names;
  KV_RETURN_IF_ERROR(list_directory(directory.path(), &names));
  for (const std::string& name : names)
    if (std::error_code ignored; fs::is_symlink(directory.path() + "/" + name, ignored))
      return refuse(directory.path() + "/" + name + " is a link");
  return {};
}

Status check_is_members(const std::string& data_dir, bool needs_log) {
  for (const std::string& directory : {data_dir, data_dir + "/log", current_state(data_dir)}) {
    const Status readable = check_access(directory, R_OK | X_OK);
    if (readable.code() == Code::kPermissionDenied) return readable;
  }
  std::error_code error;
  if (!fs::is_directory(current_state(data_dir), error))
    return {Code::kNotFound, data_dir + " is not the data directory of a member of kvd"};
  if (needs_log && !fs::is_directory(data_dir + "/log", error))
    return {Code::kDataLoss, data_dir + " has a state but no raft log. Is the disk of --wal-dir mounted?"};
  return needs_log ? check_log_is_not_shared(data_dir) : Status();
}

Status with_way_out(const Status& status, ColdState::Source source) {
  if (status.code() != Code::kDataLoss || source == ColdState::Source::kStateAlone) return status;
  return {
      status.code(),
      status.text() + "\nIf only the raft log is damaged or lost, snapshot save --without-log saves the state alone"};
}

}  // namespace

Status PinnedMember::open(const std::string& data_dir) {
  auto pinned = PinnedDirectory::open(data_dir);
  if (!pinned.ok()) return pinned.status();
  home = *std::move(pinned);
  const std::string name = fs::path(current_state(home->path())).filename();
  is_received = name != "state";
  pinned = PinnedDirectory::open(home->path(), name);
  if (!pinned.ok()) return pinned.status();
  state = *std::move(pinned);
  owner = state->other_owner();
  const auto check = [this](const PinnedDirectory& directory) {
    KV_RETURN_IF_ERROR(directory.seal());
    KV_RETURN_IF_ERROR(check_has_no_device(directory));
    return owner || ::geteuid() != 0 ? Status() : check_is_roots(directory);
  };
  log = find_log();
  // The state alone can still be read.
  if (const Status usable = log.ok() ? check(**log) : Status(); !usable.ok()) log = (*log)->with_name(usable);
  return check(*state);
}

Result<std::unique_ptr<PinnedDirectory>> PinnedMember::find_log() const {
  const std::string name = home->path() + "/log";
  auto found = PinnedDirectory::open(name);
  std::error_code error;
  if (found.status().code() == Code::kFailedPrecondition) {
    // A member may run as root in a user's folder, or reach its log by a mount of its own, as with DynamicUser. No user
    // can make the log of another member name this directory.
    auto real = PinnedDirectory::open(fs::canonical(name, error));
    if (real.ok() && is_log_of((*real)->path(), home->path())) return real;
  }
  if (found.status().code() == Code::kFailedPrecondition)
    return Status(Code::kFailedPrecondition, name +
                                                 ": root does not follow this link before the member has run with it. "
                                                 "Run this as the member's user, or start it once");
  if (!found.ok() || ::geteuid() != 0 || fs::equivalent((*found)->path() + "/..", home->path(), error)) return found;
  // A link of root may be that of a container, or a copy of a user's.
  if (has_state((*found)->path() + "/.."))
    return Status(Code::kFailedPrecondition, name + " leads into the data directory of another member");
  // The child may read all that is in it, so a link must not lead to just any directory of that user.
  if (owner && !fs::exists((*found)->path() + "/kvd.lock", error))
    return Status(Code::kNotFound, name + " leads to no raft log. Is the disk of --wal-dir mounted?");
  return found;
}

// Gives the paths that the operator knows.
Status PinnedMember::explain(Status status) const {
  // An error of the log takes the parent of its path for the data directory.
  if (home)
    status = {status.code(), absl::StrReplaceAll(status.text(), {{"(/proc/self/fd)", "(" + home->path() + ")"}})};
  if (log.ok()) status = (*log)->with_name(status);
  for (const auto* directory : {&state, &home})
    if (*directory) status = (*directory)->with_name(status);
  if (::geteuid() == 0 && absl::StrContains(status.text(), std::strerror(ELOOP)))
    return {Code::kFailedPrecondition, status.text() + ". Root follows no link among a member's files"};
  if (!owner || !absl::StrContains(status.text(), std::strerror(EACCES))) return status;
  return {status.code(),
          status.text() + ". Root has only the rights of the state's owner here, and only to this member's files"};
}

Result<std::string> ColdState::read(const std::string& data_dir, const Options& options, const Reader& reader) {
  KV_RETURN_IF_ERROR(with_way_out(check_is_members(data_dir, options.source == Source::kStateAndLog), options.source));
  PinnedMember member;
  KV_RETURN_IF_ERROR(member.explain(member.open(data_dir)));
  if (etcd_seems_newer(data_dir))
    log_warning("etcd seems to have run on this directory since kvd converted it: its later writes are left out",
                {{"data_dir", data_dir}});
  auto made = ScratchDirectory::make(options.temporary, member.owner);
  if (!made.ok() && !options.temporary.empty()) made = ScratchDirectory::make("", member.owner);
  if (!made.ok()) return member.explain(made.status());
  const ScratchDirectory& scratch = **made;
  const auto load_and_read = [&](const AskParent& ask) -> Result<std::string> {
    ColdState cold(member, scratch.path());
    KV_RETURN_IF_ERROR(with_way_out(cold.load(options.source), options.source));
    return reader(cold, ask);
  };
  auto result = run_as(member.owner, member.reach(scratch.path()), load_and_read, options.answer);
  if (result.ok()) return result;
  std::string text = result.status().text();
  // The tables of the copy are those of the member. Errors of other files may be about the disk of the copy.
  if (absl::StrContains(text, ".sst") && !absl::StrContains(text, std::strerror(ENOSPC)))
    absl::StrReplaceAll({{scratch.path() + "/state", member.state->path()}}, &text);
  return member.explain(scratch.with_name({result.status().code(), std::move(text)}));
}

ColdState::ColdState(const PinnedMember& member, std::string workplace)
    : member_(member), workplace_(std::move(workplace)) {}

const std::string& ColdState::tables() const { return member_.state->path(); }

Status ColdState::load(Source source) {
  const bool needs_log = source == Source::kStateAndLog;
  const std::string& home = member_.home->path();
  const auto& log = member_.log;
  const Status log_held = log.ok() ? hold((*log)->path() + "/kvd.lock", &locks_) : log.status();
  if (needs_log || log_held.code() == Code::kUnavailable) KV_RETURN_IF_ERROR(log_held);
  KV_RETURN_IF_ERROR(hold(member_.state->path() + "/LOCK", &locks_));
  const auto bootstrap = needs_log ? open_log((*log)->path()) : kvdpb::Bootstrap();
  if (!bootstrap.ok()) return bootstrap.status();

  const std::string copy = workplace() + "/state";
  KV_RETURN_IF_ERROR(copy_state(member_.state->path(), copy));
  store::StoreOptions options = store_options(copy);
  options.shared_tables = tables();
  options.flush_on_close = false;
  auto opened = store::Store::open(options);
  if (!opened.ok()) return opened.status();
  state_ = *std::move(opened);
  // A state that was just received may stand beside entries that were never committed.
  if (needs_log && !member_.is_received) KV_RETURN_IF_ERROR(check_same_history(*state_, *log_));
  if (needs_log) KV_RETURN_IF_ERROR(replay(*bootstrap));
  if (state_->applied_index() > 0) return {};
  if (!needs_log) return {Code::kDataLoss, "the state in " + home + " is empty: only the raft log had the data"};
  return {Code::kFailedPrecondition, "the member in " + home + " has never had data. Is its disk mounted?"};
}

Result<kvdpb::Bootstrap> ColdState::open_log(const std::string& path) {
  raft::LogStore::Options log_options;
  log_options.path = path;
  log_options.read_only = true;
  auto log = raft::LogStore::open(log_options);
  if (!log.ok()) return log.status();
  log_ = *std::move(log);
  const auto identity = log_->get_meta(kBootstrapName);
  if (!identity.ok()) return identity.status();
  kvdpb::Bootstrap bootstrap;
  if (!*identity || !bootstrap.ParseFromString(**identity))
    return Status(Code::kDataLoss, "the record of this member's identity in its log is missing or damaged");
  cluster_id_ = bootstrap.cluster_id();
  member_id_ = bootstrap.member_id();
  return bootstrap;
}

ColdState::~ColdState() {
  state_.reset();
  log_.reset();
  for (const int lock : locks_) ::close(lock);
}

Status ColdState::copy_state(const std::string& from, const std::string& to) {
  KV_RETURN_IF_ERROR(make_private_directory(to));
  std::error_code error;
  for (fs::directory_iterator it(from, error), end; !error && it != end; it.increment(error)) {
    const fs::path target = fs::path(to) / it->path().filename();
    const Share share = how_to_share(it->path());
    if (share == Share::kRefer) KV_RETURN_IF_ERROR(append_to_file(target, ""));
    if (share == Share::kCopy) KV_RETURN_IF_ERROR(copy_own_file(it->path(), target));
  }
  if (error) return failed(from, error);
  return {};
}

Status ColdState::replay(const kvdpb::Bootstrap& bootstrap) {
  // A new state may not have been flushed at all. Then its members are those that it began with.
  raft::Configuration configuration = first_records(bootstrap).configuration;
  if (const auto bytes = state_->record(kConfigurationRecord)) {
    const auto found = decode_configuration(*bytes);
    if (!found) return {Code::kDataLoss, "the record of the cluster's configuration is damaged"};
    KV_RETURN_IF_ERROR(check_same_cluster(*state_, bootstrap));
    configuration = *found;
  }
  // It may be all that is left, so it is read all the same.
  if (raft::Index(state_->applied_index()) > log_->last_index())
    log_warning("the log is older than the state: the member's last writes may be missing");
  const auto committed =
      known_commit(*log_, configuration, raft::Index(state_->applied_index()), raft::NodeId(member_id_));
  if (!committed.ok()) return committed.status();

  PendingCalls nobody(1, 1, 0);
  std::atomic<uint64_t> term{0};
  // What the cluster refused because of an alarm is refused here too.
  Alarms alarms;
  alarms.load(*state_, member_id_);
  Applier applier(*state_, nobody, 0, cluster_id_, term, nullptr, nullptr, &alarms);
  for (raft::Index next(state_->applied_index() + 1); next <= *committed;) {
    std::vector<CommittedEntry> entries;
    // Membership changes are skipped: no member takes part in a state that is only read, and a restore begins
    // its own list.
    for (raft::Entry& entry : log_->entries(next, *committed + 1, kReplayBytes))
      entries.push_back({std::move(entry), {}});
    if (entries.empty()) return {Code::kDataLoss, "the log has no entry " + to_string(next)};
    next = entries.back().entry.index + 1;
    KV_RETURN_IF_ERROR(applier.apply(entries));
  }
  return {};
}

Result<store::HashResult> hash_offline(const std::string& path, int64_t revision) {
  if (std::error_code error; fs::is_directory(path, error)) {
    return from_bytes<store::HashResult>(ColdState::read(
        path, {}, [revision](ColdState& cold, const AskParent&) { return to_bytes(cold.state().hash_kv(revision)); }));
  }
  const auto backup = OpenBackup::open(path);
  if (!backup.ok()) return backup.status();
  const auto reader = backup->reader();
  const auto scratch = ScratchDirectory::make("", reader);
  if (!scratch.ok()) return scratch.status();
  auto hash = from_bytes<store::HashResult>(run_as(reader, {.writes = {(*scratch)->path()}}, [&](const AskParent&) {
    return to_bytes(hash_backup(*backup, (*scratch)->path() + "/state", revision));
  }));
  if (!hash.ok()) return backup->with_name((*scratch)->with_name(hash.status()));
  return hash;
}

Status defragment_offline(const std::string& data_dir) {
  std::error_code error;
  if (!fs::is_directory(current_state(data_dir), error))
    return {Code::kNotFound, data_dir + " is not the data directory of a member of kvd"};
  PinnedMember member;
  KV_RETURN_IF_ERROR(member.explain(member.open(data_dir)));
  const auto work = [&member](const AskParent&) { return to_result(defragment(member)); };
  return member.explain(run_as(member.owner, member.reach(member.state->path()), work).status());
}

}  // namespace kv::server
