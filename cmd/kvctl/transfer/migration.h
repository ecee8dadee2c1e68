// Moves clients' data from a cluster that is in use to another one, without a pause: kvctl migrate.
//
// The destination was restored from a backup of the source, and follows it (`kvctl snapshot restore --follow`): no one
// else can change it, and its leases do not expire. Every change of the source is repeated there, with the same
// revision. To cut over, the source is closed to writes, what is left is repeated and compared, and the destination is
// opened. So at no moment do both accept writes.
//
// The destination may also be etcd, which can't refuse other writes. They end the migration (restored_etcd.cc).
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string>
#include <utility>

#include "client/auth.h"
#include "client/client.h"
#include "kvctl/transfer/destination.h"
#include "kvctl/transfer/lease_copy.h"
#include "kvctl/transfer/user_follower.h"

namespace kv::kvctl {

class Migration {
 public:
  // With so few changes missing, the source is closed for a fraction of a second.
  static constexpr int64_t kNearly = 500;

  struct Side {
    std::unique_ptr<Client> client;
    std::unique_ptr<client::Auth> auth;
  };
  struct Options {
    std::string folder;  // where a backup may be stored for a moment, if users have changed
    bool to_etcd = false;
    bool cuts_over = false;  // the caller is going to call cut_over()
    // After this time, a cut-over that has not opened the destination gives up and opens the source again.
    std::chrono::nanoseconds closed_max{};
  };
  Migration(Side from, Side to, Options options, client::CallOptions call);

  enum class Start : uint8_t { kFollows, kIsOver };
  // Checks that the destination follows. kIsOver: it has taken over already.
  Result<Start> begin();
  // Ok if a destination that does not follow has taken over from this source. `has_followed`: this run has seen it
  // follow.
  Status confirm_end(bool has_followed);
  // Repeats what has changed, for about a second or until there is nothing more.
  Status step();

  // Why the last step repeated nothing: a cluster did not answer, or another run has the turn. Empty: it does not wait.
  const std::string& waits() const { return waits_; }
  int64_t revision() const { return destination_->revision(); }
  // Revisions of the source that the destination lacks, as of the last step.
  int64_t behind() const { return std::max<int64_t>(newest_ - revision(), 0); }

  struct CutOver {
    int64_t revision = 0;  // the last one of the source
    int64_t keys = 0;
    std::chrono::milliseconds closed{};  // for how long neither cluster accepted writes
  };
  // After an error that says so, the source accepts writes again, and step() can go on.
  Result<CutOver> cut_over();

 private:
  Status check_it_was_for_kvd();
  Status check_destination_members();
  Status find_position();
  Result<bool> get_ready();
  Status skip_to(int64_t revision);
  Result<client::WatchResponse> next_changes(std::chrono::steady_clock::time_point deadline);
  Result<bool> source_is_closed(const client::CallOptions& call);
  Status check_not_closed_for_another();
  Status check_destination_alarms();
  Status check_source_refuses_writes();
  Status compare(int64_t revision, int64_t* keys);
  Status note_source(const client::ResponseHeader& header);
  Status look();
  Status repeat(const client::WatchResponse& changes);
  Status catch_up();
  Status keep_pace();
  Status disarm();
  void reopen_when_late(const std::stop_token& done);
  Status reopen_source(const Status& why);
  Result<CutOver> finish_closed();
  Status open_destination();

  const Side from_;
  const Side to_;
  const Options options_;
  const client::CallOptions call_;
  client::Alarm closed_{};  // with which this run closes the source; set by the first cut_over()
  const std::unique_ptr<Destination> destination_;
  LeaseCopy leases_;
  UserFollower users_;
  std::optional<client::Watcher> watcher_;  // none: the position must be found first
  std::string waits_;
  int64_t added_ = 0;       // the last revision that was given to the destination
  int64_t newest_ = 0;      // the source's revision, as of `looked_`
  uint64_t source_id_ = 0;  // of its cluster; 0: not known yet
  std::chrono::steady_clock::time_point looked_{};
  bool cuts_over_ = false;  // from now on
  // kOpened: the destination is open, or may be, so the source must stay closed. kLate: it must not be opened.
  enum class Outcome : uint8_t { kUndecided, kOpened, kLate };
  std::mutex outcome_mutex_;  // guards outcome_ while the source is closed
  Outcome outcome_ = Outcome::kUndecided;

  bool may_close_later_ = false;  // a request that closes the source had no answer
};

}  // namespace kv::kvctl
