// Checks a data directory before anything is written into it. A member that finds no data of its own starts a new,
// empty cluster. It must not do that where another program keeps its data, or clients that use it lose theirs.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace kv::server {

// InvalidArgument when this process may not use `data_dir` or something in it that a member needs. The text names the
// owner and the command that fixes it. Ok when it does not exist yet and can be created. Changes nothing.
Status check_rights(const std::string& data_dir);

// Whether users other than its owner can rename and delete files in `data_dir`.
bool others_may_write(const std::string& data_dir);

// Whether file systems, snapshots, quotas and file servers create that name in the root of a volume.
bool is_of_volume(std::string_view name);

// Whether `path` is `directory`, or is reached through it, also by links. Neither needs to exist.
bool lies_within(const std::string& path, const std::string& directory);

// Whether `path` lies within `directory`, and that has no files yet, at any depth. Those of a new volume do not count,
// nor `own_files` and their rotations.
bool is_prepared_for(const std::string& directory, const std::string& path,
                     const std::vector<std::string>& own_files = {});

// etcd's part of a data directory. Operators remove it after a takeover, so kvd keeps nothing there.
inline std::string etcd_directory(const std::string& data_dir) { return data_dir + "/member"; }

// Whether `path` lies within a part of the data directory that kvd replaces or removes, such as the state.
bool is_within_own_files(const std::string& data_dir, const std::string& path);

// Whether a new log goes below `log_dir`. Not if that is empty, is the data directory, or lies within etcd's directory
// or kvd's own files.
bool uses_log_dir(const std::string& data_dir, const std::string& log_dir);

// InvalidArgument if a new member would begin beside a log of etcd in `log_dir`.
Status check_no_log_of_etcd(const std::string& data_dir, const std::string& log_dir);

// Whether the raft log in the directory `log` was last used through a link of this data directory.
bool is_log_of(const std::string& log, const std::string& data_dir);

// Keeps the raft log below `log_dir`, for example on a disk of its own: DATA_DIR/log becomes a link to LOG_DIR/log. A
// log that is already in the data directory stays there, with a warning. Creates both directories if necessary.
// Does nothing unless uses_log_dir().
Status place_log(const std::string& data_dir, const std::string& log_dir);

// Warns if an older kvd has put the log where it may be removed, or else if `log_dir` is not used because of where
// it lies.
void warn_of_log_dir(const std::string& data_dir, const std::string& log_dir);

// Records in a log outside of `data_dir` that it belongs there. Call it while the log is locked. A failure is logged.
void claim_log(const std::string& data_dir);

// Whether a member has started in `data_dir`. That start may have been refused before it knew its cluster.
bool has_log(const std::string& data_dir);
// What the log in `data_dir` says about its member. kNone: no start has got that far. kUnproven: it has its first
// members, but was not allowed to vote yet. A log that can't be read counts as kProven if there is a state beside it.
// Changes nothing, and takes about as long as opening the log.
enum class RecordedIdentity : uint8_t { kNone, kUnproven, kProven };
RecordedIdentity recorded_identity(const std::string& data_dir);
// Whether it has only the empty log of a start that did not learn its identity.
bool is_left_by_refused_start(const std::string& data_dir);

// Removes what an ended member has left and does not need to start: copies for backups and for other members, and a
// snapshot that it was fetching. Returns whether it found any. Does nothing while another process uses the directory.
// Call it before this process opens the log.
Result<bool> remove_leftovers(const std::string& data_dir);
// The same for the tables of an interrupted flush or merge. It reads the log, and removes nothing from a state that is
// too short for it.
Result<bool> remove_unused_tables(const std::string& data_dir);

// Where the copies for backups are made.
inline std::string backup_directory(const std::string& data_dir) { return data_dir + "/backup"; }
inline constexpr std::string_view kScheduledCheckpoint = "scheduled";  // the others have numbers
// The paths of those copies in `directory`. Anything else there is an operator's, perhaps finished backups.
std::vector<std::string> backup_checkpoints(const std::string& directory);

// Ok when `data_dir` has a member's data, is empty, or does not exist. Files that volumes have by default
// (lost+found, names that begin with a dot) do not count. Also ok for etcd's data, which is taken over at the
// start (server/data/etcd_data.h). InvalidArgument: it has other files, which the text names, an unfinished
// restore, or the log of another data directory. Changes nothing.
// `own_paths` are further files and directories that this process writes to. They may be in the directory, also
// below others if those have no other files.
Status check_data_directory(const std::string& data_dir, const std::vector<std::string>& own_paths = {});

// Part of that check. A member repeats it once it has a log. A restore looks for a log after it has made its sign, so
// at least one of them notices the other.
Status check_no_restore(const std::string& data_dir);
// InvalidArgument if another data directory has last used its log. A copy, or one that was put aside, keeps the link of
// --wal-dir.
Status check_log_is_not_shared(const std::string& data_dir);

// The data directory for the setting `given`, which may be empty. It falls back to KVD_DEFAULT_DATA_DIR, or else to "".
//
// etcd's default is NAME.etcd in the working directory, and its images work in /var/lib/etcd or in /. A volume that was
// meant for those is used, unless kvd has data in its own place. So is an empty one that is the working directory.
// Otherwise the member would start empty, without users, and lose its writes with the container.
//
// Without `may_open_log`, any log counts as kvd's data, also the empty one of a refused start.
std::string locate_data_directory(const std::string& given, const std::string& member_name, bool may_open_log = true);

}  // namespace kv::server
