#include "accept/socket_guard.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>

#include "accept/heaviest_first.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "base/metrics.h"
#include "base/system/thread.h"

namespace kv {
namespace {

constexpr unsigned kThrottledUnsentBytes = 32 << 10;
constexpr int64_t kThrottledMs = 10'000;
constexpr size_t kPacketBytes = 1 << 10;  // what the kernel adds to a write
constexpr size_t kOrphansPart = 16;       // of the allowance; they can't be reset later
constexpr unsigned kClosedStallMs = 60'000;

Counter& socket_resets() {
  static Counter& counter =
      Metrics::global().counter("kvd_socket_memory_resets_total",
                                "Connections that were reset because the kernel's buffers of sockets were full.");
  return counter;
}

void reset_for_room(int socket) {
  reset_connection(socket);
  socket_resets().add();
}

// About the least time in which the network can deliver `bytes`.
std::chrono::milliseconds time_to_receive(size_t bytes) {
  constexpr size_t kBytesPerMs = 1 << 20;
  return std::chrono::milliseconds(std::clamp<size_t>(bytes / kBytesPerMs, 10, 1000));
}

}  // namespace

// ---- Tickets

SocketGuard::Ticket::Ticket(SocketGuard& guard, int socket, const IpAddress& client) {
  if (!guard.runs_) return;
  guard_ = &guard;
  socket_ = socket;
  guard.add(socket, client);
  // It has been receiving while it waited to be accepted.
  guard.expect(kEmptySocketBytes + buffered_bytes(socket));
}

SocketGuard::Ticket& SocketGuard::Ticket::operator=(Ticket&& other) noexcept {
  end();
  guard_ = std::exchange(other.guard_, nullptr);
  socket_ = other.socket_;
  return *this;
}

void SocketGuard::Ticket::set_client(const IpAddress& client) {
  if (guard_ == nullptr) return;
  Shard& shard = guard_->shard_of(socket_);
  const std::lock_guard lock(shard.mutex);
  shard.sockets.at(socket_).client = client;
}

void SocketGuard::Ticket::set_standing(Standing standing) {
  if (guard_ == nullptr) return;
  Shard& shard = guard_->shard_of(socket_);
  const std::lock_guard lock(shard.mutex);
  shard.sockets.at(socket_).standing = standing;
}

void SocketGuard::Ticket::end() {
  SocketGuard* const guard = std::exchange(guard_, nullptr);
  if (guard == nullptr) return;
  const Socket was = guard->remove(socket_);
  if (would_keep_output(socket_)) return guard->keep_closed(socket_, was.client);
  guard->expect_orphan();
  guard->let_go(socket_);
}

void SocketGuard::Ticket::drop() {
  SocketGuard* const guard = std::exchange(guard_, nullptr);
  if (guard == nullptr) return;
  guard->remove(socket_);
  limit_unsent(socket_, 0);
}

void SocketGuard::add(int socket, const IpAddress& client) {
  Shard& shard = shard_of(socket);
  const std::lock_guard lock(shard.mutex);
  shard.sockets.insert_or_assign(
      socket, Socket{.client = client, .number = ++last_number_, .still_since_ms = Clock::system().monotonic_ms()});
  ++sockets_;
  if (throttles_) limit_unsent(socket, kThrottledUnsentBytes);
}

SocketGuard::Socket SocketGuard::remove(int socket) {
  Shard& shard = shard_of(socket);
  const std::lock_guard lock(shard.mutex);
  --sockets_;
  return shard.sockets.extract(socket).mapped();
}

template <typename Visit>
void SocketGuard::for_each_socket(Visit visit) {
  for (Shard& shard : shards_) {
    const std::lock_guard lock(shard.mutex);
    for (auto& [descriptor, socket] : shard.sockets) visit(descriptor, socket);
  }
}

void SocketGuard::reset(const Holder& holder) {
  Shard& shard = shard_of(holder.descriptor);
  const std::lock_guard lock(shard.mutex);
  const auto found = shard.sockets.find(holder.descriptor);
  if (found != shard.sockets.end() && found->second.number == holder.socket.number) reset_for_room(holder.descriptor);
}

// ---- Looks

size_t SocketGuard::Socket::measure(int descriptor, int64_t now_ms) {
  constexpr uint64_t kStepBytes = 32 << 10;  // a few bytes now and then are no progress
  const size_t bytes = buffered_bytes(descriptor);
  const bool has_little_output = bytes == 0 || (bytes < kStepBytes && !has_buffered_input(descriptor));
  // Older kernels keep a page in reserve for an empty socket.
  if (bytes == 0 || (has_little_output && !would_keep_output(descriptor))) {
    still_since_ms = now_ms;
    return bytes;
  }
  // A distant watcher of short events always has some under way. It moves if it has taken all that it had before.
  const Traffic traffic = traffic_of(descriptor);
  if (traffic.both() >= moved_bytes + kStepBytes || (has_little_output && traffic.acknowledged >= written_bytes)) {
    moved_bytes = traffic.both();
    written_bytes = traffic.acknowledged + output_bytes(descriptor);
    still_since_ms = now_ms;
  }
  return bytes;
}

// Time counts most. Otherwise a large answer on its way would go before thousands of small hoarders.
size_t SocketGuard::Socket::weight(size_t bytes, int64_t now_ms) const {
  constexpr int64_t kTickMs = 100, kLongestMs = 3000;
  constexpr size_t kFactor = 8;
  const auto ticks = static_cast<size_t>(1 + std::clamp<int64_t>(now_ms - still_since_ms, 0, kLongestMs) / kTickMs);
  const size_t of_standing = standing == Standing::kPriority ? 1
                             : standing == Standing::kUser   ? kFactor
                                                             : kFactor * kFactor;
  return bytes * ticks * ticks * of_standing;
}

SocketGuard& SocketGuard::global() {
  static auto* const guard = new SocketGuard;  // tickets may end while the process exits
  return *guard;
}

SocketGuard::~SocketGuard() {
  while (!closed_.empty()) close_kept(closed_.take_next());
}

std::jthread SocketGuard::run(Options options) {
  options_ = std::move(options);
  (void)socket_resets();  // shown from the start
  runs_ = true;
  return std::jthread([this](const std::stop_token& stop) {
    name_this_thread("kvd-sockets");
    while (!stop.stop_requested()) {
      std::unique_lock lock(look_mutex_);
      const size_t left = look();
      lock.unlock();
      pause(stop, time_to_receive(left));
    }
  });
}

void SocketGuard::expect(size_t bytes) {
  const auto growth = static_cast<int64_t>(bytes + kPacketBytes);
  if (credit_bytes_.fetch_sub(growth, std::memory_order_relaxed) > growth) return;
  const std::lock_guard lock(look_mutex_);
  if (credit_bytes_ <= 0) look();
}

// A wave of closes must be noticed. That needs no look at the other sockets, which costs a system call for each.
void SocketGuard::expect_orphan() {
  if (closes_until_count_.fetch_sub(1, std::memory_order_relaxed) <= 1)
    count_orphans(machine_tcp(), options_.allowance(sockets_));
}

void SocketGuard::count_orphans(const std::optional<MachineTcp>& machine, size_t allowance) {
  const size_t most_bytes = allowance / kOrphansPart;
  has_many_orphans_ = machine && machine->closed_bytes > most_bytes;
  closes_until_count_ = static_cast<int64_t>(most_bytes / 4 / kOrphanBytes);
}

size_t SocketGuard::look() {
  const size_t allowance = options_.allowance(sockets_);
  const std::optional<MachineTcp> machine = machine_tcp();
  count_orphans(machine, allowance);
  // A system call for each socket is needed only if the whole machine holds much.
  const size_t throttle_bytes = allowance - allowance / 4;
  size_t bytes = machine ? machine->buffered_bytes : SIZE_MAX;
  std::vector<Holder> holders;
  if (bytes > throttle_bytes) {
    bytes = 0;
    const int64_t now_ms = Clock::system().monotonic_ms();
    for_each_socket([&](int descriptor, Socket& socket) {
      if (const size_t own = socket.measure(descriptor, now_ms); own > 0)
        bytes += holders.emplace_back(Holder{descriptor, socket, own}).bytes;
    });
  }
  throttle(bytes > throttle_bytes);
  if (bytes > allowance) bytes = reset_heaviest(holders, bytes, allowance);
  const size_t left = allowance - std::min(allowance, bytes);
  credit_bytes_ = static_cast<int64_t>(std::max(left / 4, allowance / 16));
  return left;
}

void SocketGuard::throttle(bool is_needed) {
  const int64_t now_ms = Clock::system().monotonic_ms();
  if (is_needed) throttle_until_ms_ = now_ms + kThrottledMs;
  const bool throttles = now_ms < throttle_until_ms_;
  if (throttles_.exchange(throttles) == throttles) return;
  for_each_socket(
      [&](int descriptor, const Socket&) { limit_unsent(descriptor, throttles ? kThrottledUnsentBytes : 0); });
}

size_t SocketGuard::reset_heaviest(std::vector<Holder>& holders, size_t bytes, size_t allowance) {
  std::vector<HeaviestFirst<Holder>::Item> items;
  items.reserve(holders.size());
  const int64_t now_ms = Clock::system().monotonic_ms();
  for (Holder& one : holders) items.push_back({&one, one.socket.client.origin(), one.socket.weight(one.bytes, now_ms)});
  HeaviestFirst<Holder> order(items);
  while (bytes > allowance - allowance / 8) {
    const Holder* const heaviest = order.take();
    if (heaviest == nullptr) break;
    bytes -= heaviest->bytes;
    reset(*heaviest);
    static LogLimit limit;
    if (const auto suppressed = limit.next())
      log_warning("the kernel's buffers of sockets are full: resetting a connection of the host that holds the most",
                  {{"client", heaviest->socket.client.name()},
                   {"bytes", heaviest->bytes},
                   {"allowance_bytes", allowance},
                   {"suppressed", *suppressed}});
  }
  return bytes;
}

// ---- Closed sockets

void SocketGuard::keep_closed(int socket, const IpAddress& client) {
  const std::lock_guard lock(closed_mutex_);
  if (!closed_.empty() && closed_.size() >= options_.max_closed) {
    const int goes = closed_.take_first_to_go(client.origin());
    if (would_keep_output(goes)) reset_for_room(goes);
    close_kept(goes);
  }
  const int kept = options_.max_closed > 0 ? ::fcntl(socket, F_DUPFD_CLOEXEC, 0) : -1;
  if (kept < 0) return reset_for_room(socket);
  // As after close(): the peer gets the end of the output, and a reset if it sends more.
  (void)::shutdown(kept, SHUT_RDWR);
  limit_stall(kept, kClosedStallMs);
  add(kept, client);
  closed_.add(client.origin(), kept);
  has_closed_.notify_one();
}

// Even without output, a closed socket stays for a minute if its peer does not acknowledge the end.
void SocketGuard::let_go(int socket) const {
  if (has_buffered_input(socket)) return reset_connection(socket);
  if (!has_many_orphans_) return;
  (void)::shutdown(socket, SHUT_WR);  // a client that reads to the end then sees no error
  reset_connection(socket);
}

void SocketGuard::close_kept(int socket) {
  remove(socket);
  let_go(socket);
  ::close(socket);
}

void SocketGuard::pause(const std::stop_token& stop, std::chrono::milliseconds time) {
  constexpr std::chrono::milliseconds kWithClosed{100};
  const auto began = std::chrono::steady_clock::now();
  std::unique_lock lock(closed_mutex_);
  if (!has_closed_.wait_until(lock, stop, began + time, [this] { return !closed_.empty(); })) return;
  has_closed_.wait_until(lock, stop, began + std::min(time, kWithClosed), [] { return false; });
  closed_.remove_if([this](int socket) {
    if (would_keep_output(socket)) return false;
    close_kept(socket);
    return true;
  });
}

}  // namespace kv
