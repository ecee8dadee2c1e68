#include "server/snapshots/snapshot_receiver.h"

#include <algorithm>
#include <chrono>
#include <deque>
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
  const std::optional<DiskRoom> room = disk_room(directory);
  if (!room || room->total_bytes == 0) return {};
  // The log and the old state are still written. A larger reserve must not keep a member from catching up.
  const uint64_t usual = default_reserve_bytes(room->total_bytes);
  bytes += min_free_bytes < 0 ? usual : std::min(usual, static_cast<uint64_t>(min_free_bytes));
  if (room->free_bytes >= bytes) return {};
  return {Code::kResourceExhausted, "the snapshot needs " + std::to_string(bytes) + " more bytes in " + directory +
                                        ", and " + std::to_string(room->free_bytes) + " are free"};
}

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
  // The state has its place now. So the member must not go on with the old one, as it does after Unavailable.
  if (!next.ok())
    return next.status().code() == Code::kUnavailable ? Status(Code::kInternal, next.status().text()) : next.status();
  transfer.complete();
  log_info("snapshot fetched", {{"peer", hex_id(offer.from.value())},
                                {"index", placed->meta.index.value()},
                                {"took_ms", ports_.clock->monotonic_ms() - began_ms}});
  return FetchedState{std::move(placed->meta), *std::move(next)};
}

Status SnapshotReceiver::receive(const Offer& offer, IncomingSnapshot& incoming) {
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
  KV_RETURN_IF_ERROR(give_up_without_room(offer.from, manifest.id(), incoming));
  log_info("fetching a snapshot", {{"peer", hex_id(offer.from.value())},
                                   {"index", manifest.index()},
                                   {"missing_bytes", incoming.bytes_missing()},
                                   {"resumed", goes_on}});
  KV_RETURN_IF_ERROR(receive_pieces(offer.from, manifest, incoming));
  close(offer.from, manifest.id());
  return {};
}

Status SnapshotReceiver::receive_pieces(raft::NodeId from, const kvdpb::SnapshotManifest& manifest,
                                        IncomingSnapshot& incoming) {
  static Counter& received = Metrics::global().counter("kvd_snapshot_received_bytes_total",
                                                       "Bytes of snapshots that were fetched from other members");
  PieceWindow window(manifest, options_.window);
  std::deque<std::future<Answer>> answers;
  int damaged = 0;
  int64_t progress_ms = ports_.clock->monotonic_ms();
  while (const auto wanted = incoming.next()) {
    if (!window.expects(wanted->name, wanted->offset)) {  // a piece was lost or refused, or the fetch is resumed
      window.restart_at(wanted->name, wanted->offset);
      answers.clear();
    }
    while (auto read = window.ask(ports_.clock->monotonic_ms())) {
      kvdpb::PeerRequest request;
      *request.mutable_snapshot_read() = *std::move(read);
      answers.push_back(call(from, request, options_.answer_ms));
    }
    const auto [response, arrived_ms] = answers.front().get();
    answers.pop_front();
    window.arrived(arrived_ms);
    if (!response.ok()) {
      KV_RETURN_IF_ERROR(
          wait_to_repeat(from, response.status(), progress_ms + options_.answer_ms + options_.give_up_ms));
      continue;
    }
    if (response->code() != 0) return {static_cast<Code>(response->code()), response->text()};
    const Status added = incoming.add(response->snapshot_piece());
    progress_ms = ports_.clock->monotonic_ms();
    if (!added.ok()) {
      log_warning("refused a piece of a snapshot", {{"error", added.text()}});
      if (added.code() != Code::kDataLoss || ++damaged > kMaxDamaged) return added;
      continue;
    }
    received.add(response->snapshot_piece().data().size());
    if (incoming.next()) KV_RETURN_IF_ERROR(give_up_without_room(from, manifest.id(), incoming));
  }
  return {};
}

Status SnapshotReceiver::give_up_without_room(raft::NodeId from, uint64_t id, IncomingSnapshot& incoming) {
  const Status room = check_room(paths_.data_dir(), incoming.bytes_missing(), options_.min_free_bytes);
  if (room.ok()) return {};
  // The next copy may be smaller, and this member needs the room meanwhile.
  close(from, id);
  KV_RETURN_IF_ERROR(incoming.drop());
  (void)pause(4 * options_.after_failure_ms);  // each copy costs the sender a flush
  return room;
}

void SnapshotReceiver::close(raft::NodeId from, uint64_t id) {
  kvdpb::PeerRequest request;
  request.mutable_snapshot_close()->set_id(id);
  (void)ask(from, request, options_.answer_ms);
}

std::future<SnapshotReceiver::Answer> SnapshotReceiver::call(raft::NodeId from, const kvdpb::PeerRequest& request,
                                                             int64_t answer_ms) {
  using Response = Result<kvdpb::PeerResponse>;
  std::promise<Answer> promise;
  std::future<Answer> answer = promise.get_future();
  ports_.peers->call(
      from, request, ports_.clock->monotonic_ms() + answer_ms,
      [clock = ports_.clock, promise = std::move(promise)](const Status& status,
                                                           kvdpb::PeerResponse&& response) mutable {
        promise.set_value({status.ok() ? Response(std::move(response)) : Response(status), clock->monotonic_ms()});
      });
  return answer;
}

Result<kvdpb::PeerResponse> SnapshotReceiver::ask(raft::NodeId from, const kvdpb::PeerRequest& request,
                                                  int64_t answer_ms) {
  const int64_t give_up_ms = ports_.clock->monotonic_ms() + answer_ms + options_.give_up_ms;
  while (true) {
    Answer answer = call(from, request, answer_ms).get();
    if (answer.response.ok()) return std::move(answer.response);
    KV_RETURN_IF_ERROR(wait_to_repeat(from, answer.response.status(), give_up_ms));
  }
}

Status SnapshotReceiver::wait_to_repeat(raft::NodeId from, const Status& failure, int64_t give_up_ms) {
  if (const raft::NodeId leader = ports_.leader(); leader && leader != from) {
    return {Code::kUnavailable, "member " + hex_id(from.value()) + " can't be reached, and " + hex_id(leader.value()) +
                                    " is the leader now"};
  }
  if (ports_.clock->monotonic_ms() >= give_up_ms) return failure;
  return pause(options_.retry_ms) ? Status() : Status(Code::kUnavailable, "this member is stopping");
}

}  // namespace kv::server
