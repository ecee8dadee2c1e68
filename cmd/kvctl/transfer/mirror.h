// Copies keys to another cluster and keeps copying changes: kvctl make-mirror.
#pragma once

#include <atomic>
#include <cstdint>
#include <stop_token>
#include <string>

#include "client/client.h"

namespace kv::kvctl {

struct MirrorOptions {
  std::string prefix{};       // what is copied; empty: all keys
  std::string dest_prefix{};  // replaces `prefix` at the destination
  int64_t revision = 0;       // begin with the changes of this revision; 0 or 1: with a copy of all current keys
  int64_t max_txn_ops = 128;  // at the destination, in one transaction; at least 1

  client::CallOptions call{};  // for the first contact with each cluster; later calls wait while one is down
  std::stop_token stop{};
};

// How far a mirror is, for other threads.
struct MirrorProgress {
  std::atomic<int64_t> copied{0};    // puts and deletions
  std::atomic<int64_t> keys{0};      // that the first copy has to put; 0 once it is complete
  std::atomic<int64_t> revision{0};  // of the source: everything up to it is at the destination; 0: not yet
  // From here on, or from 0, another mirror can go on. Unlike `revision`, it never relies on what a server says about
  // its progress.
  std::atomic<int64_t> next{0};
};

// The name at the destination of `key`. DataLoss unless it begins with options.prefix: the source was not asked for it.
Result<std::string> mirrored_key(const MirrorOptions& options, const std::string& key);

// False for versions of etcd whose watches may report a revision before its events: before 3.4.31 and 3.5.13.
bool reports_progress_in_order(const std::string& version);

// Runs until something fails or a stop is requested (Canceled), and returns that error. The first copy puts many
// keys in one transaction. After it, each revision of the source is one transaction, or several when it has more than
// max_txn_ops changes. Leases are not copied: a mirrored key lives until its deletion is mirrored.
Status mirror(Client& source, Client& destination, const MirrorOptions& options, MirrorProgress& progress);

}  // namespace kv::kvctl
