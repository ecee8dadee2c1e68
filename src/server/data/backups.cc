#include "server/data/backups.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstring>
#include <filesystem>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/stopwatch.h"
#include "base/system/files.h"
#include "base/system/memory_brake.h"
#include "server/call/errors.h"
#include "server/data/backup_checkpoint.h"
#include "server/data/data_directory.h"
#include "server/data/etcd_backup.h"
#include "server/guards/maintenance_metrics.h"

namespace kv::server {

using etcdserverpb::SnapshotResponse;
using SteadyClock = std::chrono::steady_clock;

struct Backups::Stream {
  CallPtr call;
  std::shared_ptr<Responses> sink;
  std::string directory;  // empty: no checkpoint yet
  std::unique_ptr<store::BackupBytes> bytes;
  size_t extra_bytes = 0;
  Stopwatch since_begun;
};

Backups::Backups(Options options, Checkpoint checkpoint)
    : options_(std::move(options)),
      checkpoint_(std::move(checkpoint)),
      turns_(std::make_shared<Inbox<std::shared_ptr<Stream>>>(options_.streams_max)) {}

Backups::~Backups() { stop(); }

Status Backups::start() {
  for (const std::string& checkpoint : backup_checkpoints(options_.directory)) {
    KV_RETURN_IF_ERROR(remove_durably(checkpoint));
    log_info("removed the files of an interrupted backup", {{"directory", checkpoint}});
  }
  (void)::rmdir(options_.directory.c_str());  // if it is empty
  const std::lock_guard lock(mutex_);
  stopped_ = false;
  thread_ = std::thread([this] { work(); });
  return {};
}

void Backups::stop() {
  {
    const std::lock_guard lock(mutex_);
    stopped_ = true;
  }
  turns_->close();
  // Never started: the files in the directory are not ours.
  if (!thread_.joinable()) return;
  thread_.join();
  std::set<std::shared_ptr<Stream>> left;
  {
    const std::lock_guard lock(mutex_);
    left = streams_;
  }
  for (const auto& stream : left) {
    stream->sink->finish(errors::stopped());
    end(stream);
  }
  (void)::rmdir(options_.directory.c_str());
}

void Backups::serve(CallPtr call, std::shared_ptr<Responses> sink, size_t extra_bytes) {
  auto stream = std::make_shared<Stream>();
  stream->call = std::move(call);
  stream->sink = std::move(sink);
  Status refused;
  {
    const std::lock_guard lock(mutex_);
    if (stopped_) {
      refused = errors::stopped();
    } else if (streams_.size() >= options_.streams_max ||
               (!streams_.empty() && extra_bytes_ + extra_bytes > options_.extra_bytes_max)) {
      refused = errors::too_many_requests();
    } else {
      streams_.insert(stream);
      extra_bytes_ += stream->extra_bytes = extra_bytes;
    }
  }
  if (!refused.ok()) return stream->sink->finish(std::move(refused));
  // After stop() the push is refused, and stop() ends the stream.
  (void)turns_->push(std::move(stream));
}

size_t Backups::memory_bytes() const {
  // Measured in etcd's format, with values of a megabyte. Most of it is blocks of the tables that are being read.
  constexpr size_t kStreamBytes = 9 << 20;
  const std::lock_guard lock(mutex_);
  return streams_.size() * kStreamBytes + extra_bytes_;
}

void Backups::work() {
  name_this_thread("kvd-backup");
  std::vector<std::shared_ptr<Stream>> turns;
  while (turns_->take_all(turns, SteadyClock::time_point::max())) {
    for (auto& stream : turns) {
      if (stream->call->cancelled()) {
        stream->sink->finish(errors::canceled());
        end(stream);
        continue;
      }
      MemoryBrake::global().wait();
      if (!stream->bytes) {
        if (Status status = begin(*stream); !status.ok()) {
          if (status.code() != Code::kCanceled) log_warning("backup failed", {{"error", status.text()}});
          stream->sink->finish(std::move(status));
          end(stream);
          continue;
        }
      }
      if (!send(*stream)) {
        end(stream);
        continue;
      }
      stream->sink->on_drained(options_.queued_bytes_max / 2,
                               [turns = turns_, stream] { (void)turns->push(std::shared_ptr<Stream>(stream)); });
    }
  }
}

Status Backups::open(Stream& stream, const store::BackupInfo& info) {
  const auto& metadata = stream.call->metadata;
  const std::pair<std::string, std::string> own{kFormatKey, kOwnFormat};
  const auto take = [&](auto bytes) {
    if (bytes.ok()) stream.bytes = *std::move(bytes);
    return bytes.status();
  };
  return std::find(metadata.begin(), metadata.end(), own) != metadata.end()
             ? take(encode_backup(stream.directory, info))
             : take(open_etcd_backup(stream.directory, [call = stream.call] { return call->cancelled(); }));
}

Status Backups::begin(Stream& stream) {
  // The directory exists only while it holds a checkpoint. A member that makes no backups has no such directory.
  if (::mkdir(options_.directory.c_str(), 0700) != 0 && errno != EEXIST)
    return {Code::kInternal, "backup: " + options_.directory + ": " + std::strerror(errno)};
  // The operator may have files there.
  struct stat other {};
  do stream.directory = options_.directory + "/" + std::to_string(++made_);
  while (::lstat(stream.directory.c_str(), &other) == 0);
  auto info = checkpoint_(stream.directory);
  if (!info.ok()) return info.status();
  KV_RETURN_IF_ERROR(open(stream, *info));
  log_info("sending a backup", {{"client", stream.call->peer},
                                {"revision", info->revision},
                                {"applied_index", info->applied_index},
                                {"bytes", stream.bytes->size_bytes()}});
  return {};
}

bool Backups::send(Stream& stream) {
  SnapshotResponse response;
  response.set_version(options_.storage_version);
  do {
    if (Status status = stream.bytes->read(options_.blob_bytes, response.mutable_blob()); !status.ok()) {
      if (status.code() != Code::kCanceled)
        log_error("backup failed: can't read the state", {{"error", status.text()}});
      stream.sink->finish(std::move(status));
      return false;
    }
    // As in etcd, the checksum at the end is not counted.
    const uint64_t rest = stream.bytes->remaining_bytes();
    response.set_remaining_bytes(rest > store::kBackupSumBytes ? rest - store::kBackupSumBytes : 0);
    if (!stream.sink->write(response)) return false;
    if (rest == 0) {
      const double seconds = stream.since_begun.seconds();
      maintenance_metrics().backup_seconds.observe(seconds);
      log_info("backup sent", {{"client", stream.call->peer},
                               {"bytes", stream.bytes->size_bytes()},
                               {"took_ms", static_cast<int64_t>(seconds * 1000)}});
      stream.sink->finish({});
      return false;
    }
  } while (stream.sink->queued_bytes() < options_.queued_bytes_max);
  return true;
}

void Backups::end(const std::shared_ptr<Stream>& stream) {
  stream->bytes.reset();
  if (!stream->directory.empty()) {
    std::error_code error;
    std::filesystem::remove_all(stream->directory, error);
    if (error) log_warning("can't remove a checkpoint", {{"directory", stream->directory}, {"error", error.message()}});
  }
  const std::lock_guard lock(mutex_);
  if (streams_.erase(stream) > 0) extra_bytes_ -= stream->extra_bytes;
}

}  // namespace kv::server
