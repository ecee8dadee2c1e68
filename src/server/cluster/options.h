// A member's options at its start. cmd/kvd fills them from flags, tests and embedders by hand.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "archive/schedule.h"
#include "base/disk/spare_room.h"
#include "server/guards/auto_compaction.h"
#include "server/members/reconfiguration.h"

namespace kv::tls {
class Context;
}

namespace kv::server {

// The memory of a lease at the leader, which any member may become.
inline constexpr size_t kLeaseMemoryBytes = 320;

struct MemberOptions {
  std::string name = "default";
  std::string data_dir = "kvd.data";
  std::string log_dir;                 // the raft log goes below it, see place_log(); empty: into data_dir
  std::vector<std::string> own_paths;  // of logs and backups; a new data_dir may contain them

  std::vector<std::string> listen_peer_urls = {"http://localhost:2380"};
  std::vector<std::string> initial_advertise_peer_urls = {"http://localhost:2380"};
  // For https peer URLs, ours and the others'; see raft::Transport::Options.
  std::shared_ptr<tls::Context> peer_tls;
  bool check_peer_names = true;
  bool reuse_port = false;  // other processes may listen on the peer port as well (SO_REUSEPORT)
  std::vector<std::string> advertise_client_urls = {"http://localhost:2379"};

  // name -> peer URLs of all first members, including this one. Empty: this one alone. Read only when the data
  // directory is new. Afterwards the members are known from the log.
  std::map<std::string, std::vector<std::string>> initial_cluster;
  std::string initial_cluster_token = "etcd-cluster";
  // --initial-cluster-state existing: never begin a new cluster, whatever the data directory holds.
  bool must_exist = false;

  ReconfigurationRules reconfiguration;
  // Makes this member with its data a cluster of its own, and removes all others. For a quorum that is lost for good.
  bool force_new_cluster = false;

  int64_t heartbeat_interval_ms = 100;
  int64_t election_timeout_ms = 1000;
  bool pre_vote = true;
  // The first election after a start comes nearly one election timeout sooner. Needs pre_vote.
  bool initial_election_tick_advance = false;

  // When the raft log is truncated, and how much of it is kept (server/replica/log_truncation.h).
  uint64_t snapshot_count = 10'000;
  uint64_t snapshot_catchup_entries = 5'000;
  // Newest log entries kept in memory, truncated or not: a follower behind by less needs neither disk nor snapshot.
  size_t log_cache_bytes = 16 << 20;

  size_t max_request_bytes = 1536 * 1024;  // one proposal, encoded
  size_t max_key_bytes = SIZE_MAX;         // of a key that a client writes, root included
  size_t max_bound_bytes = SIZE_MAX;       // no further long key is accepted beyond it: see StoreStats::bound_bytes
  size_t max_unmerged_scan_bytes = SIZE_MAX;  // likewise
  size_t max_auth_bytes = SIZE_MAX;        // of the memory of all users and roles
  // ... and that a user without the root role writes. A block of a table may have 32 times the size of its keys
  // (store/tables/block_policy.h), and every read near those keys pays for the whole block.
  size_t max_user_key_bytes = 4 << 10;
  size_t max_txn_ops = 128;
  size_t max_leases = 0;           // 0: no limit
  size_t max_backups = 4;          // that clients receive at a time
  size_t spare_read_threads = 16;  // see LongReads
  // How often an idle watcher that asked for it is told the store's progress; up to a tenth longer, at random.
  int64_t watch_progress_interval_ms = 600'000;
  size_t watch_chunk_bytes = 1 << 20;  // see WatchHubOptions
  size_t watch_copies_bytes = 16 << 20;
  size_t watch_large_bytes = 32 << 20;
  // How many calls may wait for their proposal, and their bytes. Beyond either: "etcdserver: too many requests".
  size_t max_pending_calls = 1 << 16;
  size_t max_pending_bytes = 256 << 20;
  size_t max_bytes_under_way = 16 << 20;   // see ReplicaOptions
  size_t max_bytes_sent_ahead = 48 << 20;  // to a follower that has not confirmed them

  // How users' tokens are made and checked: "simple", or "jwt," and its options (server/auth/jwt.h).
  std::string auth_token = "simple";
  int64_t auth_token_ttl_ms = 300'000;  // of a simple token that is not used
  int bcrypt_cost = 10;                 // 4 to 31; each step doubles what a password costs, to compare and to guess
  size_t auth_min_password_bytes = 1;

  // Limit of the state's size; 0 or less: none. Beyond it the NOSPACE alarm stops writes (server/guards/space_guard.h).
  int64_t quota_bytes = 0;
  // Space to keep free on data_dir's disk, by the same alarm. Negative: depends on the disk's size. 0: not checked.
  int64_t min_free_bytes = -1;
  std::shared_ptr<SpareRoom> spare_room = std::make_shared<SpareRoom>();  // the member keeps it up to date
  // Compare states with the other members before serving, and, as the leader, at this interval (0: never).
  bool corrupt_check_at_start = false;
  int64_t corrupt_check_interval_ms = 0;
  // The same, but only if history was compacted since the last time.
  int64_t compact_hash_check_interval_ms = 0;
  // Calls that take longer than this to apply or to read are logged; 0: none.
  int64_t slow_call_ms = 100;

  AutoCompactionPolicy auto_compaction;
  // As in store::StoreOptions.
  size_t compaction_batch = 64;
  int64_t compaction_pause_ms = -1;
  // The leader regularly records the remaining time of leases, so that its successor need not start them anew.
  bool lease_checkpoints = true;
  int64_t lease_checkpoint_interval_ms = 300'000;

  // Made by the leader.
  archive::Schedule backups;
  // Each change of a key is recorded with its author and time.
  bool record_authors = false;

  size_t write_buffer_bytes = 64 << 20;
  bool store_saves_memory = false;  // see StoreOptions
  size_t block_cache_bytes = 32 << 20;
  // As in store::StoreOptions and raft::LogStore::Options.
  size_t recent_bytes = 8 << 20;
  size_t head_cache_bytes = 8 << 20;
  size_t read_cache_bytes = 8 << 20;
  size_t log_memtable_bytes = 8 << 20;
  // Writes nothing that the previous version can't read, unless the state already has such data.
  bool keep_data_format = false;

  // How many threads one member's pipeline uses: 1 (log and apply on the engine's own thread), 3 (one each), or 0:
  // chosen by the number of cores. On two cores one thread is faster by a quarter (docs/design.md).
  int pipeline_threads = 0;
  bool unsafe_no_fsync = false;
};

}  // namespace kv::server
