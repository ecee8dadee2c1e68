#include "server/snapshots/snapshot_receiver.h"

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <utility>

#include "base/log.h"
#include "base/metrics.h"
#include "base/system/thread.h"
#include "server/guards/space_guard.h"
#include "server/snapshots/snapshot_metrics.h"

namespace kv::server {
namespace {

// How many damaged pieces to accept in one fetch. After that, whatever sends or stores them is broken.
constexpr int kMaxDamaged = 5;

Status check_room(const std::string& directory, uint64_t bytes, int64_t min_free_bytes) {
  std::error_code error;
  const auto space = std::filesystem::space(directory, error);
  if (error) return {};
  // The log and the old state are still written. A larger reserve must not keep a member from catching up.
  const uint64_t usual = default_reserve_bytes(space.capacity);
  bytes += min_free_bytes < 0 ? usual : std::min(usual, static_cast<uint64_t>(min_free_bytes));
  if (space.available >= bytes) return {};
  return {Code::kResourceExhausted, "the snapshot needs " + std::to_string(bytes) + " more bytes in " + directory +
                                        ", and " + std::to_string(space.available) + " are free"};
}

// Chooses the size of the next piece. The quickest answer since the last piece of the least size stands for the link's
// delay.
class PieceSize {
 public:
  explicit PieceSize(const SnapshotReceiver::Options& options) : options_(options) {}

  uint32_t bytes() const { return bytes_; }
  void arrived(size_t bytes, int64_t took_ms) {
    quickest_ms_ = bytes_ == options_.least_piece_bytes ? took_ms : std::min(quickest_ms_, took_ms);
    const int64_t transfer_ms = took_ms - quickest_ms_;
    if (transfer_ms > 4 * options_.piece_ms) {
      bytes_ = options_.least_piece_bytes;
    } else if (transfer_ms > options_.piece_ms) {
      bytes_ = std::max(bytes_ / 2, options_.least_piece_bytes);
    } else if (transfer_ms < options_.piece_ms / 2 && bytes == bytes_) {
      bytes_ = std::min(bytes_ * 2, options_.most_piece_bytes);
    }
  }

 private:
  const SnapshotReceiver::Options& options_;
  uint32_t bytes_ = options_.least_piece_bytes;
  int64_t quickest_ms_ = INT64_MAX;
};

}  // namespace

void SnapshotReceiver::start(Ports ports) {
  ports_ = std::move(ports);
  thread_ = std::thread([this] { run(); });
}

void SnapshotReceiver::fetch(const raft::SnapshotMeta& offered, raft::NodeId from) {
  {
    const std::lock_guard lock(mutex_);
    KV_CHECK(!offer_, "one snapshot at a time");
    offer_ = Offer{offered, from};
  }
  changed_.notify_all();
}

void SnapshotReceiver::stop() {
  {
    const std::lock_guard lock(mutex_);
    stopped_ = true;
  }
  changed_.notify_all();
  if (thread_.joinable()) thread_.join();
}

bool SnapshotReceiver::stopped() const {
  const std::lock_guard lock(mutex_);
  return stopped_;
}

bool SnapshotReceiver::pause(int64_t ms) {
  std::unique_lock lock(mutex_);
  return !changed_.wait_for(lock, std::chrono::milliseconds(ms), [this] { return stopped_; });
}

void SnapshotReceiver::run() {
  name_this_thread("kvd-snap-recv");
  std::unique_lock lock(mutex_);
  while (true) {
    changed_.wait(lock, [this] { return stopped_ || offer_; });
    if (stopped_) return;
    const Offer offer = *offer_;
    lock.unlock();
    Result<FetchedState> state = work_off(offer);
    lock.lock();
    if (stopped_) return;
    offer_.reset();
    lock.unlock();
    ports_.fetched(std::move(state));
    lock.lock();
  }
}

Result<FetchedState> SnapshotReceiver::work_off(const Offer& offer) {
  const int64_t began_ms = ports_.clock->monotonic_ms();
  SnapshotTransfer transfer(snapshots_received_from(offer.from));
  const Stopwatch saving;
  IncomingSnapshot incoming(paths_, ports_.hook);
  // The state is not in place yet: whatever goes wrong, the leader may offer again.
  const auto again = [](const Status& why) { return Status(Code::kUnavailable, why.text()); };
  if (const Status received = receive(offer, incoming); !received.ok()) {
    if (received.code() != Code::kUnavailable) (void)pause(options_.after_failure_ms);
    return again(received);
  }
  const Stopwatch placing;
  auto placed = incoming.finish();
  snapshot_metrics().place_seconds.observe(placing.seconds());
  if (!placed.ok()) {
    // It is not known whether it was renamed (a failed sync is not retried). The next start will find out.
    return placed.status().code() == Code::kDataLoss ? again(placed.status()) : placed.status();
  }
  snapshot_metrics().save_seconds.observe(saving.seconds());
  auto next = ports_.store->open_next(placed->path);
  if (!next.ok()) return next.status();
  transfer.complete();
  log_info("snapshot fetched", {{"peer", hex_id(offer.from.value())},
                                {"index", placed->meta.index.value()},
                                {"took_ms", ports_.clock->monotonic_ms() - began_ms}});
  return FetchedState{std::move(placed->meta), *std::move(next)};
}

Status SnapshotReceiver::receive(const Offer& offer, IncomingSnapshot& incoming) {
  static Counter& received = Metrics::global().counter("kvd_snapshot_received_bytes_total",
                                                       "Bytes of snapshots that were fetched from other members");
  kvdpb::PeerRequest open;
  open.mutable_snapshot_open()->set_min_index(offer.meta.index.value());
  open.mutable_snapshot_open()->set_have(incoming.begun());
  const auto opened = ask(offer.from, open, options_.open_ms);
  if (!opened.ok()) return opened.status();
  if (opened->code() != 0) return {static_cast<Code>(opened->code()), opened->text()};
  const kvdpb::SnapshotManifest& manifest = opened->snapshot_manifest();
  if (manifest.index() < offer.meta.index.value()) return {Code::kUnavailable, "the snapshot is older than offered"};
  const bool goes_on = manifest.id() == incoming.begun();
  KV_RETURN_IF_ERROR(incoming.begin(manifest));
  kvdpb::PeerRequest close;
  close.mutable_snapshot_close()->set_id(manifest.id());
  const auto give_up_without_room = [&]() -> Status {
    const Status room = check_room(paths_.data_dir(), incoming.bytes_missing(), options_.min_free_bytes);
    if (room.ok()) return {};
    // The next copy may be smaller, and this member needs the room meanwhile.
    (void)ask(offer.from, close, options_.answer_ms);
    KV_RETURN_IF_ERROR(incoming.drop());
    (void)pause(4 * options_.after_failure_ms);  // each copy costs the sender a flush
    return room;
  };
  KV_RETURN_IF_ERROR(give_up_without_room());
  log_info("fetching a snapshot", {{"peer", hex_id(offer.from.value())},
                                   {"index", manifest.index()},
                                   {"missing_bytes", incoming.bytes_missing()},
                                   {"resumed", goes_on}});

  int damaged = 0;
  PieceSize size(options_);
  while (const auto wanted = incoming.next()) {
    kvdpb::PeerRequest question;
    auto* read = question.mutable_snapshot_read();
    read->set_id(manifest.id());
    read->set_name(wanted->name);
    read->set_offset(wanted->offset);
    read->set_max_bytes(size.bytes());
    const int64_t asked_ms = ports_.clock->monotonic_ms();
    const auto answer = ask(offer.from, question, options_.answer_ms);
    if (!answer.ok()) return answer.status();
    if (answer->code() != 0) return {static_cast<Code>(answer->code()), answer->text()};
    size.arrived(answer->snapshot_piece().data().size(), ports_.clock->monotonic_ms() - asked_ms);
    const Status added = incoming.add(answer->snapshot_piece());
    if (!added.ok()) {
      log_warning("refused a piece of a snapshot", {{"error", added.text()}});
      if (added.code() != Code::kDataLoss || ++damaged > kMaxDamaged) return added;
      continue;
    }
    received.add(answer->snapshot_piece().data().size());
    if (incoming.next()) KV_RETURN_IF_ERROR(give_up_without_room());
  }
  (void)ask(offer.from, close, options_.answer_ms);
  return {};
}

Result<kvdpb::PeerResponse> SnapshotReceiver::ask(raft::NodeId from, kvdpb::PeerRequest request, int64_t answer_ms) {
  struct Answer {
    std::mutex mutex;
    std::condition_variable come;
    std::optional<Result<kvdpb::PeerResponse>> result;
  };
  const int64_t give_up_ms = ports_.clock->monotonic_ms() + answer_ms + options_.give_up_ms;
  while (!stopped()) {
    const auto answer = std::make_shared<Answer>();
    ports_.peers->call(from, request, ports_.clock->monotonic_ms() + answer_ms,
                       [answer](Status status, kvdpb::PeerResponse&& response) {
                         {
                           const std::lock_guard lock(answer->mutex);
                           if (status.ok()) {
                             answer->result.emplace(std::move(response));
                           } else {
                             answer->result.emplace(std::move(status));
                           }
                         }
                         answer->come.notify_one();
                       });
    {
      // The call ends with its answer, its timeout, a broken stream, or when this member stops.
      std::unique_lock lock(answer->mutex);
      answer->come.wait(lock, [&] { return answer->result.has_value(); });
      if (answer->result->ok()) return std::move(*answer->result);
    }
    if (const raft::NodeId leader = ports_.leader(); leader && leader != from) {
      return Status(Code::kUnavailable, "member " + hex_id(from.value()) + " can't be reached, and " +
                                            hex_id(leader.value()) + " is the leader now");
    }
    if (ports_.clock->monotonic_ms() >= give_up_ms) return answer->result->status();
    if (!pause(options_.retry_ms)) break;
    // The link may have become too slow for the piece.
    if (request.has_snapshot_read()) request.mutable_snapshot_read()->set_max_bytes(options_.least_piece_bytes);
  }
  return Status(Code::kUnavailable, "this member is stopping");
}

}  // namespace kv::server
