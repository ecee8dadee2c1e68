#include "server/data/etcd_data.h"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <cerrno>
#include <charconv>
#include <cstring>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/checksum.h"
#include "base/log.h"
#include "base/system/files.h"
#include "raft/log/log_store.h"
#include "server/apply/alarms.h"
#include "server/cluster/first_members.h"
#include "server/data/data_directory.h"
#include "server/data/etcd_log.h"
#include "server/data/etcd_members.h"
#include "server/data/etcd_numbers.h"
#include "server/data/etcd_snapshot.h"
#include "server/data/etcd_trial.h"
#include "server/members/membership.h"
#include "server/snapshots/snapshot_files.h"
#include "store/backup/bolt_file.h"

namespace kv::server {
namespace {

namespace fs = std::filesystem;
using nlohmann::json;

constexpr uint64_t kBesideBytes = 64 << 20;
constexpr size_t kSliceBytes = 4 << 20;  // of entries that are written at once

Status damaged(const std::string& what) { return {Code::kDataLoss, "etcd's database: " + what + " can't be read"}; }

json parse(std::string_view text) { return json::parse(text, nullptr, /*allow_exceptions=*/false); }

bool is_there(const std::string& path) {
  std::error_code error;
  return fs::exists(path, error);
}

// False also when the disk does not tell.
bool is_missing(const std::string& path) {
  std::error_code error;
  return !fs::exists(path, error) && !error;
}

// What etcd's database says about the cluster.
struct Cluster {
  std::vector<etcdserverpb::Member> members;
  std::set<uint64_t> in_conf_state;  // since 3.5
  raft::Configuration configuration;
  raft::Index applied;        // up to where the database has applied etcd's log; 0: it does not say yet
  raft::Term applied_term;    // of that entry; 0: it does not say
  bool is_versioned = false;  // since 3.6. A restore by an older etcd may keep the term of another cluster
  std::vector<std::pair<std::string, std::string>> records;  // for the state
};

Status read_members(const store::BoltFile& file, Cluster* cluster) {
  return file.each("members", [&](std::string_view id, std::string_view value) -> Status {
    etcdserverpb::Member member;
    uint64_t number = 0;
    if (std::from_chars(id.data(), id.data() + id.size(), number, 16).ec != std::errc() || number == 0)
      return damaged("a member's id");
    const json found = parse(value);
    try {
      if (found.value("id", number) != number) return damaged("a member's id");
      member.set_name(found.value("name", ""));
      for (const auto& url : found.value("peerURLs", std::vector<std::string>())) member.add_peerurls(url);
      for (const auto& url : found.value("clientURLs", std::vector<std::string>())) member.add_clienturls(url);
      member.set_islearner(found.value("isLearner", false));
    } catch (const json::exception&) {
      return damaged("a member");
    }
    member.set_id(number);
    cluster->members.push_back(std::move(member));
    return {};
  });
}

Status read_meta(const store::BoltFile& file, Cluster* cluster) {
  return file.each("meta", [&](std::string_view key, std::string_view value) -> Status {
    if (key == "consistent_index") {
      if (value.size() != sizeof(uint64_t) || from_big_endian(value) > INT64_MAX) return damaged("the applied index");
      cluster->applied = raft::Index(from_big_endian(value));
    }
    if (key == "term" && value.size() == sizeof(uint64_t)) cluster->applied_term = raft::Term(from_big_endian(value));
    if (key == "storageVersion") cluster->is_versioned = true;
    if (key != "confState") return {};
    const json state = parse(value);
    try {
      for (const char* list : {"voters", "learners"})
        if (state.contains(list) && !state[list].is_null())
          cluster->in_conf_state.merge(state[list].get<std::set<uint64_t>>());
    } catch (const json::exception&) {
      return damaged("the configuration");
    }
    return {};
  });
}

// etcd changes one member at a time, so its configuration is never a joint one.
Status settle_members(const EtcdLog& log, Cluster* cluster) {
  auto members = current_etcd_members(std::move(cluster->members), cluster->in_conf_state, log, cluster->applied);
  if (!members.ok()) return members.status();
  cluster->members = *std::move(members);
  raft::Configuration& configuration = cluster->configuration;
  for (const etcdserverpb::Member& member : cluster->members) {
    (member.islearner() ? configuration.learners : configuration.voters).emplace_back(member.id());
    cluster->records.emplace_back(member_record(member.id()), member.SerializeAsString());
  }
  if (configuration.voters.empty()) return damaged("the list of voting members");
  cluster->records.emplace_back(kConfigurationRecord, encode(configuration));
  return {};
}

// After settle_members().
Status read_rest(const store::BoltFile& file, Cluster* cluster) {
  KV_RETURN_IF_ERROR(file.each("members_removed", [&](std::string_view id, std::string_view) -> Status {
    uint64_t number = 0;
    if (std::from_chars(id.data(), id.data() + id.size(), number, 16).ec != std::errc())
      return damaged("a removed member's id");
    // A restore by etcd 3.4 keeps these, and may give one of their ids to a member again.
    if (std::ranges::count(cluster->members, number, &etcdserverpb::Member::id) > 0) return {};
    etcdserverpb::Member gone;
    gone.set_id(number);
    cluster->records.emplace_back(removed_record(number), gone.SerializeAsString());
    return {};
  }));
  return file.each("alarm", [&](std::string_view key, std::string_view) -> Status {
    etcdserverpb::AlarmMember alarm;
    if (!alarm.ParseFromArray(key.data(), static_cast<int>(key.size()))) return damaged("an alarm");
    cluster->records.emplace_back(alarm_record(alarm.alarm(), alarm.memberid()), "");
    return {};
  });
}

// etcd holds such a lock on its database as long as it runs.
class Lock {
 public:
  explicit Lock(const std::string& path) : fd_(::open(path.c_str(), O_RDONLY | O_CLOEXEC)) {}
  ~Lock() {
    if (fd_ >= 0) ::close(fd_);
  }
  Lock(const Lock&) = delete;
  Lock& operator=(const Lock&) = delete;
  bool take() const { return fd_ >= 0 && ::flock(fd_, LOCK_SH | LOCK_NB) == 0; }
  // False only if another process has it. Some file systems can't lock a directory.
  bool take_alone() const { return ::flock(fd_, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK; }

 private:
  const int fd_;
};

Status make_log(const std::string& path, const EtcdLog& etcd, const Cluster& cluster, raft::Index applied) {
  raft::LogStore::Options options;
  options.path = path;
  options.prepare_files = false;
  options.cache_bytes = options.memtable_bytes = kSliceBytes;
  auto log = raft::LogStore::open(options);
  if (!log.ok()) return log.status();
  kvdpb::Bootstrap bootstrap;
  bootstrap.set_cluster_id(etcd.cluster_id);
  bootstrap.set_member_id(etcd.member_id);
  for (const etcdserverpb::Member& member : cluster.members) *bootstrap.add_members() = member;
  KV_RETURN_IF_ERROR(write_identity(**log, bootstrap));
  KV_RETURN_IF_ERROR((*log)->truncate_prefix({applied, etcd.applied_term, cluster.configuration}));
  raft::HardState hard_state = etcd.hard_state;
  hard_state.commit = std::max(hard_state.commit, applied);
  // etcd writes entries before their term, so a crash can part them. It has given no vote in that term then.
  if (!etcd.entries.empty() && etcd.entries.back().term > hard_state.term)
    hard_state = {etcd.entries.back().term, raft::NodeId(0), hard_state.commit};
  std::vector<raft::Entry> slice;
  size_t bytes = 0;
  for (const EtcdEntryPlace& place : etcd.entries) {
    auto entry = place.read();
    if (!entry.ok()) return entry.status();
    slice.push_back(*std::move(entry));
    if ((bytes += place.size) < kSliceBytes) continue;
    KV_RETURN_IF_ERROR((*log)->write(std::nullopt, std::exchange(slice, {}), /*sync=*/false));
    bytes = 0;
  }
  return (*log)->write(hard_state, slice, /*sync=*/true);
}

// In the log's directory, so that it comes and goes with the log.
constexpr const char* kEtcdMarkFile = "/ETCD_MARK";
constexpr const char* kUncomparedFile = "/ETCD_UNCOMPARED";

// The first two pages of the database count its transactions, and etcd commits one whenever it starts. Unlike the
// file's time, they stay the same in a copy.
Result<std::string> mark_of_database(const std::string& database) {
  constexpr size_t kLargestPageBytes = 64 << 10;
  std::string head;
  KV_RETURN_IF_ERROR(read_file_part(database, 0, 2 * kLargestPageBytes, &head));
  return std::to_string(checksum(head)) + "\n";
}

// Where things are made until everything is complete.
struct Places {
  std::string state;
  std::string trial;
  std::string log;
};

Status convert(const std::string& database, const std::string& wal, const Places& places) {
  const auto file = store::BoltFile::open(database);
  if (!file.ok()) return file.status();
  Cluster cluster;
  KV_RETURN_IF_ERROR(read_members(**file, &cluster));
  KV_RETURN_IF_ERROR(read_meta(**file, &cluster));
  const raft::Index applied = cluster.applied;
  // An index of 0 alone does not prove that: etcd 3.4 writes the index with the first change of a key.
  if (cluster.members.empty()) {
    return {Code::kFailedPrecondition, database +
                                           " is empty: etcd was stopped before it applied its log. Start etcd on the "
                                           "directory once more, wait until it serves, and stop it"};
  }
  const auto log = read_etcd_log(wal, applied, fs::path(database).parent_path());
  if (!log.ok()) return log.status();
  // The log still has a deposed leader's entry in that place.
  if (cluster.is_versioned && log->hard_state.commit < applied && cluster.applied_term != raft::Term(0) &&
      cluster.applied_term != log->applied_term)
    return etcd_log_is_behind(wal, applied);
  KV_RETURN_IF_ERROR(settle_members(*log, &cluster));
  KV_RETURN_IF_ERROR(read_rest(**file, &cluster));
  if (log->has_v2_keys)
    log_warning("etcd has keys of its v2 API, which are not converted: docs/from-etcd.md says how to copy them");
  if (log->has_v2_auth)
    log_warning("etcd has users of its v2 API, which are not converted: only those of v3 protect /v2");
  const auto converted = convert_etcd_snapshot(database, places.state,
                                               {.skip_hash_check = true,
                                                .continues_log = true,
                                                .applied_term = log->applied_term.value(),
                                                .records = std::move(cluster.records)});
  if (!converted.ok()) return converted.status();
  // Otherwise the whole log would be applied a second time.
  if (applied == raft::Index(0) && converted->revision > 1) return damaged("the applied index");
  const auto read_entry = [&log](size_t i) { return log->entries[i].read(); };
  KV_RETURN_IF_ERROR(try_etcd_entries(places.state, log->entries.size(), read_entry, places.trial));
  KV_RETURN_IF_ERROR(remove_durably(places.trial));
  KV_RETURN_IF_ERROR(make_log(places.log, *log, cluster, applied));
  KV_RETURN_IF_ERROR(sync_path(database));  // an etcd that was killed may have left its last write in the page cache
  const auto mark = mark_of_database(database);
  if (!mark.ok()) return mark.status();
  KV_RETURN_IF_ERROR(write_file_durably(places.log + kEtcdMarkFile, *mark));
  KV_RETURN_IF_ERROR(write_file_durably(places.log + kUncomparedFile, ""));
  log_info("read etcd's data",
           {{"revision", converted->revision}, {"applied_index", applied.value()}, {"entries", log->entries.size()}});
  KV_RETURN_IF_ERROR(sync_tree(places.state));
  return sync_tree(places.log);
}

}  // namespace

bool is_etcd_data(const std::string& data_dir) {
  if (!is_there(data_dir + "/member/snap/db") || has_log(data_dir)) return false;
  // A state without a log belongs to a kvd member that has lost its log, unless a takeover was interrupted.
  return !is_there(current_state(data_dir)) || is_there(data_dir + "/converting");
}

bool may_be_etcd_data(const std::string& data_dir) {
  if (is_missing(data_dir + "/member/snap/db") || has_log(data_dir)) return false;
  return !is_there(current_state(data_dir)) || !is_missing(data_dir + "/converting");
}

Status take_over_etcd_data(const std::string& data_dir, const std::string& wal_dir) {
  const std::string database = data_dir + "/member/snap/db";
  const Lock directory(data_dir + "/member/snap");
  if (!directory.take_alone() || !is_etcd_data(data_dir))
    return {Code::kUnavailable, data_dir + " is in use by another process, which converts etcd's data"};
  const Lock lock(database);
  if (!lock.take()) {
    return {Code::kFailedPrecondition,
            "etcd is running on " + data_dir + ": stop it first. kvd then continues with its data"};
  }
  if (is_within_own_files(data_dir, wal_dir))
    return {Code::kInvalidArgument, "kvd needs the place of --wal-dir " + wal_dir +
                                        " for its own files: move etcd's log elsewhere, and change the flag"};
  const std::string log_home = uses_log_dir(data_dir, wal_dir) ? wal_dir : data_dir;
  if (!wal_dir.empty() && is_there(wal_dir + "/log/CURRENT"))
    return {Code::kInvalidArgument,
            wal_dir + "/log is the raft log of another member: choose another directory for --wal-dir"};
  const std::vector<std::string> temporary = {data_dir + "/converting", log_home + "/converting"};
  const auto clear = [&]() -> Status {
    for (const std::string& path : temporary) KV_RETURN_IF_ERROR(remove_durably(path));
    return {};
  };
  // The start would put it in the place of the converted state.
  if (const std::string received = current_state(data_dir); received != data_dir + "/state")
    return {Code::kFailedPrecondition,
            received + " is a state of kvd, whose log is gone. etcd's data is not converted beside it"};
  // Left from an interrupted takeover. The temporary directories prove that, so they go last: see is_etcd_data().
  KV_RETURN_IF_ERROR(remove_durably(data_dir + "/state"));
  KV_RETURN_IF_ERROR(clear());
  std::error_code error;
  const uint64_t bytes = fs::file_size(database, error);
  const fs::space_info space = fs::space(data_dir, error);
  if (!error && space.capacity > 0 && space.available < 2 * bytes + kBesideBytes) {
    // Not ResourceExhausted: the daemon would begin anew at once, and again, because it has enough space to start.
    return {Code::kFailedPrecondition, "the disk of " + data_dir + " has " + std::to_string(space.available >> 20) +
                                           " MiB free, and converting etcd's data needs up to " +
                                           std::to_string((2 * bytes + kBesideBytes) >> 20) + " MiB"};
  }
  log_info("converting etcd's data", {{"data_dir", data_dir}, {"bytes", bytes}});
  for (const std::string& path : temporary) KV_RETURN_IF_ERROR(make_private_directory(path));
  const Places places = {
      .state = temporary[0] + "/state", .trial = temporary[0] + "/trial", .log = temporary[1] + "/log"};
  const Status made = convert(database, wal_dir.empty() ? data_dir + "/member/wal" : wal_dir, places);
  if (!made.ok()) {
    (void)clear();
    return made;
  }
  KV_RETURN_IF_ERROR(rename_durably(places.state, data_dir + "/state"));
  KV_RETURN_IF_ERROR(place_log(data_dir, wal_dir));
  // An older kvd may have made the link, but no log.
  if (log_home == data_dir && !wal_dir.empty() && fs::is_symlink(data_dir + "/log", error))
    KV_RETURN_IF_ERROR(remove_durably(data_dir + "/log"));
  // The log comes last: a directory with a log is complete.
  KV_RETURN_IF_ERROR(rename_durably(places.log, log_home + "/log"));
  KV_RETURN_IF_ERROR(clear());
  log_info("converted etcd's data; the original files are unchanged", {{"directory", etcd_directory(data_dir)}});
  return {};
}

bool awaits_comparison(const std::string& data_dir) { return is_there(data_dir + "/log" + kUncomparedFile); }

Status note_comparison(const std::string& data_dir) { return remove_durably(data_dir + "/log" + kUncomparedFile); }

bool etcd_seems_newer(const std::string& data_dir) {
  std::error_code error;
  const auto written = std::filesystem::last_write_time(data_dir + "/member/snap/db", error);
  return !error && written > std::filesystem::last_write_time(data_dir + "/log" + kEtcdMarkFile, error) && !error;
}

Status resume_after_takeover(const std::string& data_dir) {
  const std::string database = data_dir + "/member/snap/db", file = data_dir + "/log" + kEtcdMarkFile;
  if (!is_there(database)) return {};
  if (!is_there(file) && has_log(data_dir) && recorded_identity(data_dir) != RecordedIdentity::kProven) {
    return {Code::kInvalidArgument,
            data_dir +
                " has etcd's data, and what a start of kvd has left that never took part. To convert etcd's data, move "
                "log and state out of that directory, and log out of --wal-dir. To go on without etcd's data, move "
                "member out of it"};
  }
  if (!is_there(file)) {
    log_warning(
        "etcd's data is ignored, because kvd has its own in this directory. To convert etcd's, move log, state "
        "and any state-* away",
        {{"directory", etcd_directory(data_dir)}});
    return {};
  }
  // A crash may have left it. Should the log ever be missing, it would cause a second takeover, of outdated data.
  if (is_there(data_dir + "/converting")) KV_RETURN_IF_ERROR(remove_durably(data_dir + "/converting"));
  std::string then;
  KV_RETURN_IF_ERROR(read_file(file, &then));
  const auto now = mark_of_database(database);
  if (!now.ok()) return now.status();
  if (*now == then) return {};
  return {Code::kInvalidArgument,
          "etcd has run on " + data_dir +
              " since kvd converted it, so their data may differ. To go on with etcd's data, move log, state and any "
              "state-* out of that directory, and log out of --wal-dir, on all members. To go on with kvd's, move "
              "member out of it"};
}

}  // namespace kv::server
