// Maintenance.Snapshot: sends a backup of the member's state while the member keeps serving. The format is the one
// that etcd's clients expect (server/data/etcd_backup.h), or, on request, our own (store/backup/backup_file.h),
// which costs less.
//
// First a checkpoint of the state is made, in a directory of its own. Its files are hard links, so it costs a flush
// and hardly any space. The backup is read from there, piece by piece, as fast as the client takes it. A slow client
// costs disk space (files that the state itself would have deleted meanwhile), and memory for one piece and for what
// may be queued.
#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <string_view>
#include <thread>

#include "base/system/thread.h"
#include "etcdserverpb/rpc.pb.h"
#include "server/call/call.h"
#include "store/backup/backup_file.h"

namespace kv::server {

class Backups {
 public:
  struct Options {
    std::string directory;        // for the checkpoints; start() removes those that it finds
    std::string storage_version;  // reported to clients
    size_t streams_max = 4;       // at a time; beyond: "etcdserver: too many requests"
    // Size of one response. Clients that limit how much is sent ahead take about one per round trip.
    size_t blob_bytes = 1 << 20;
    size_t queued_bytes_max = 2 << 20;  // of one stream, in its client's front end
    size_t extra_bytes_max = SIZE_MAX;  // of all streams, see serve(); one alone may take more
  };
  // Makes a checkpoint of the state at `path` and says what is in it.
  using Checkpoint = std::function<Result<store::BackupInfo>(const std::string& path)>;
  using Responses = Sink<etcdserverpb::SnapshotResponse>;

  // What a client sends as metadata to get our own format.
  static constexpr std::string_view kFormatKey = "kvd-backup-format";
  static constexpr std::string_view kOwnFormat = "1";

  Backups(Options options, Checkpoint checkpoint);
  ~Backups();
  Backups(const Backups&) = delete;
  Backups& operator=(const Backups&) = delete;

  // Removes what a crash has left behind, and starts the thread that reads.
  Status start();
  // Streams end with "etcdserver: server stopped". No other thread may be in serve() afterwards.
  void stop();

  // `sink` is finished exactly once. `extra_bytes`: the memory that it takes to open a copy of this state. Any thread.
  void serve(CallPtr call, std::shared_ptr<Responses> sink, size_t extra_bytes = 0);
  // About what the streams take now, beside what their front ends have queued. Any thread.
  size_t memory_bytes() const;

 private:
  struct Stream;
  void work();
  Status begin(Stream& stream);
  // Continues once the checkpoint is made.
  static Status open(Stream& stream, const store::BackupInfo& info);
  // Sends until enough is queued. True when the stream goes on.
  bool send(Stream& stream);
  void end(const std::shared_ptr<Stream>& stream);

  const Options options_;
  const Checkpoint checkpoint_;
  // Holds a stream at most once. Shared, because a front end may still call its callback when everything else is gone.
  const std::shared_ptr<Inbox<std::shared_ptr<Stream>>> turns_;
  mutable std::mutex mutex_;  // guards the three below
  bool stopped_ = true;
  size_t extra_bytes_ = 0;  // of all streams
  std::set<std::shared_ptr<Stream>> streams_;
  uint64_t made_ = 0;  // checkpoints so far; the thread's own
  std::thread thread_;
};

}  // namespace kv::server
