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
#include "base/system/access.h"
#include "base/system/files.h"
#include "raft/log/log_store.h"
#include "server/apply/alarms.h"
#include "server/apply/applier.h"
#include "server/call/pending_calls.h"
#include "server/cluster/first_members.h"
#include "server/data/data_directory.h"
#include "server/data/etcd_snapshot.h"
#include "server/data/known_commit.h"
#include "server/members/membership.h"
#include "server/snapshots/snapshot_files.h"

namespace kv::server {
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

// Tables never change, so the copy refers to them. The rest is small and is copied. Left out are RocksDB's lock, its
// text log, and write-ahead logs, of which the state has none.
enum class Share : uint8_t { kLink, kCopy, kLeave };
Share how_to_share(const fs::path& file) {
  const std::string name = file.filename();
  if (file.extension() == ".sst") return Share::kLink;
  if (name == "LOCK" || name.starts_with("LOG") || file.extension() == ".log") return Share::kLeave;
  return Share::kCopy;
}

// Root keeps its rights in a state of its own. A group that may write there must not get another file copied by a link.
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

std::string usual_temporary_folder() {
  std::error_code error;
  const fs::path usual = fs::temp_directory_path(error);
  return error ? "/tmp" : usual.string();
}

Result<std::string> make_temporary_directory(const std::string& parent) {
  std::string path = fs::path(parent) / "kvd-XXXXXX";
  if (::mkdtemp(path.data()) != nullptr) return path;
  return Status(Code::kInternal, "can't create a temporary directory like " + path + ": " + std::strerror(errno) +
                                     ". Set TMPDIR to use another place");
}

Status with_hint(const Status& status, const OwnerRights& rights) {
  if (!rights.is_taken() || !absl::StrContains(status.text(), std::strerror(EACCES))) return status;
  return {status.code(), status.text() + ". Root has only the rights of the state's owner here"};
}

Status defragment(const PinnedMember& member) {
  std::vector<int> locks;
  const absl::Cleanup unlock = [&] { std::ranges::for_each(locks, ::close); };
  KV_RETURN_IF_ERROR(hold(member.log_path() + "/kvd.lock", &locks));
  raft::LogStore::Options options;
  options.path = member.log_path();
  options.read_only = true;
  // The log may be on a disk that is not mounted here. If it is there, it shows whether the state is damaged.
  const auto log = raft::LogStore::open(options);
  if (log.ok()) KV_RETURN_IF_ERROR(check_log_continues_state(**log, member.state->path()));
  if (!log.ok() && absl::StrContains(log.status().text(), std::strerror(EACCES))) return log.status();
  const auto opened = store::Store::open(store_options(member.state->path()));
  std::atomic<bool> never{false};
  return opened.ok() ? (*opened)->defragment(never) : opened.status();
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
  // The owner may not be able to walk there: the member may do so by a further group, or by a mount of its own.
  pinned = PinnedDirectory::open(home->path() + "/log");
  if (pinned.ok()) log = *std::move(pinned);
  return {};
}

Status PinnedMember::with_names(Status status) const {
  for (const auto* directory : {&log, &state, &home})
    if (*directory) status = (*directory)->with_name(status);
  return status;
}

Result<std::unique_ptr<ColdState>> ColdState::open(const std::string& data_dir, const std::string& temporary,
                                                   Source source) {
  const bool needs_log = source == Source::kStateAndLog;
  for (const std::string& directory : {data_dir, data_dir + "/log", current_state(data_dir)}) {
    const Status readable = check_access(directory, R_OK | X_OK);
    if (readable.code() == Code::kPermissionDenied) return readable;
  }
  std::error_code error;
  if (!fs::is_directory(current_state(data_dir), error))
    return Status(Code::kNotFound, data_dir + " is not the data directory of a member of kvd");
  if (needs_log && !fs::is_directory(data_dir + "/log", error))
    return Status(Code::kDataLoss, data_dir + " has a state but no raft log. Is the disk of --wal-dir mounted?");
  if (needs_log) KV_RETURN_IF_ERROR(check_log_is_not_shared(data_dir));

  std::unique_ptr<ColdState> cold(new ColdState());
  Status opened = cold->enter(data_dir, temporary);
  if (opened.ok()) opened = cold->load(source);
  if (opened.ok()) return cold;
  return cold->with_names(opened);
}

Status ColdState::with_names(Status status) const {
  if (status.ok()) return status;
  if (rights_) status = with_hint(status, *rights_);
  // The tables of the copy are those of the member. Errors of other files may be about the disk of the copy.
  if (workplace_ && absl::StrContains(status.text(), ".sst") &&
      !absl::StrContains(status.text(), std::strerror(ENOSPC)))
    status = {status.code(), absl::StrReplaceAll(status.text(), {{workplace() + "/state", member_.state->path()}})};
  for (const auto* directory : {&workplace_, &temporary_, &folder_})
    if (*directory) status = (*directory)->with_name(status);
  return member_.with_names(status);
}

Status ColdState::enter(const std::string& data_dir, const std::string& temporary) {
  KV_RETURN_IF_ERROR(member_.open(data_dir));
  const Status made = make_workplace(temporary);
  if (made.ok() || temporary.empty()) return made;
  remove_workplace();
  return make_workplace("");
}

Status ColdState::load(Source source) {
  const bool needs_log = source == Source::kStateAndLog;
  const std::string& home = member_.home->path();
  const std::string log = member_.log_path();
  const Status log_held = hold(log + "/kvd.lock", &locks_);
  if (needs_log || log_held.code() == Code::kUnavailable) KV_RETURN_IF_ERROR(log_held);
  KV_RETURN_IF_ERROR(hold(member_.state->path() + "/LOCK", &locks_));
  const auto bootstrap = needs_log ? open_log(log) : kvdpb::Bootstrap();
  if (!bootstrap.ok()) return bootstrap.status();

  const std::string copy = workplace() + "/state";
  KV_RETURN_IF_ERROR(copy_state(member_.state->path(), copy));
  store::StoreOptions options = store_options(copy);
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
  remove_workplace();
  for (const int lock : locks_) ::close(lock);
}

Status ColdState::make_workplace(const std::string& temporary) {
  auto folder = PinnedDirectory::open(temporary.empty() ? usual_temporary_folder() : temporary);
  if (!folder.ok()) return {folder.status().code(), folder.status().text() + ". Set TMPDIR to use another place"};
  folder_ = *std::move(folder);
  const auto made = make_temporary_directory(folder_->path());
  if (!made.ok()) return made.status();
  temporary_directory_ = *made;
  // That may be in a folder of another user, who can exchange the directory.
  auto outer = PinnedDirectory::open(folder_->path(), fs::path(*made).filename());
  if (!outer.ok()) return outer.status();
  KV_RETURN_IF_ERROR((*outer)->lock_others_out());
  std::error_code error;
  if (!fs::is_empty((*outer)->path(), error)) return {Code::kFailedPrecondition, *made + " was exchanged"};
  temporary_ = *std::move(outer);
  if (::mkdir((temporary_->path() + "/work").c_str(), 0700) != 0)
    return failed(*made, {errno, std::generic_category()});
  auto inner = PinnedDirectory::open(temporary_->path(), "work");
  if (!inner.ok()) return inner.status();
  workplace_ = *std::move(inner);
  auto rights = OwnerRights::take(*member_.state, workplace_.get());
  if (!rights.ok()) return rights.status();
  rights_ = *std::move(rights);
  if (::mkdir((workplace() + "/state").c_str(), 0700) == 0) return {};
  return {Code::kInternal,
          "can't write in " + *made + ": " + std::strerror(errno) + ". Set TMPDIR to use another place"};
}

// Root removes no tree by its name, since that may lead elsewhere by now.
void ColdState::remove_workplace() {
  std::error_code ignored;
  if (std::vector<std::string> names; workplace_ && list_directory(workplace(), &names).ok())
    for (const std::string& name : names) fs::remove_all(workplace() + "/" + name, ignored);
  rights_.reset();
  workplace_.reset();
  if (temporary_) ::rmdir((temporary_->path() + "/work").c_str());
  temporary_.reset();
  if (!temporary_directory_.empty()) ::rmdir(std::exchange(temporary_directory_, "").c_str());
}

Status ColdState::copy_state(const std::string& from, const std::string& to) {
  std::error_code error;
  const fs::path absolute = fs::absolute(from, error);
  if (error) return failed(from, error);
  for (fs::directory_iterator it(absolute, error), end; !error && it != end; it.increment(error)) {
    const fs::path target = fs::path(to) / it->path().filename();
    const Share share = how_to_share(it->path());
    if (share == Share::kLink) fs::create_symlink(it->path(), target, error);
    if (share == Share::kCopy) KV_RETURN_IF_ERROR(copy_own_file(it->path(), target));
    if (error) return failed(it->path(), error);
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
  std::error_code error;
  if (fs::is_directory(path, error)) {
    auto cold = ColdState::open(path);
    if (!cold.ok()) return cold.status();
    auto hash = (*cold)->state().hash_kv(revision);
    if (!hash.ok()) return (*cold)->with_names(hash.status());
    return hash;
  }
  // Not beside the file: that may be a folder of another user, who can put a link in the directory's place.
  const auto directory = make_temporary_directory(usual_temporary_folder());
  if (!directory.ok()) return directory.status();
  const absl::Cleanup remove = [&] { fs::remove_all(*directory, error); };
  const std::string state_path = *directory + "/state";
  if (is_etcd_snapshot(path)) {
    const auto converted =
        convert_etcd_snapshot(path, state_path, {.skip_hash_check = !has_etcd_hash(path), .records = {}});
    if (!converted.ok()) return converted.status();
  } else {
    auto file = store::BackupFile::open(path);
    if (!file.ok()) return file.status();
    if (!fs::create_directory(state_path, error)) return failed(state_path, error);
    KV_RETURN_IF_ERROR((*file)->extract(state_path));
  }
  auto state = store::Store::open(store_options(state_path));
  if (!state.ok()) return state.status();
  return (*state)->hash_kv(revision);
}

Status defragment_offline(const std::string& data_dir) {
  std::error_code error;
  if (!fs::is_directory(current_state(data_dir), error))
    return {Code::kNotFound, data_dir + " is not the data directory of a member of kvd"};
  PinnedMember member;
  KV_RETURN_IF_ERROR(member.with_names(member.open(data_dir)));
  const auto rights = OwnerRights::take(*member.state);
  return member.with_names(rights.ok() ? with_hint(defragment(member), **rights) : rights.status());
}

}  // namespace kv::server
