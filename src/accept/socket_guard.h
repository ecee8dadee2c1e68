// Limits the memory that the kernel holds for the connections of clients. One socket can buffer megabytes in each
// direction, also after it was closed. With cgroup v2 that counts for the container, and can get the process killed.
//
// The guard measures all sockets that have a ticket, and does nothing while they hold little. Otherwise:
//
// 1. Above three quarters of their allowance, sockets take only a little unsent output. The rest stays in the process,
//    where its owner counts it, or is not made yet.
// 2. Above the allowance, connections are reset in the order of HeaviestFirst. Those that stand still weigh more, and
//    those of users and priority clients less.
//
// The kernel would keep a closed socket's output out of reach. So the guard keeps such a socket until it is empty.
// docs/design.md, "Memory", has the reasons.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <array>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <thread>
#include <utility>
#include <vector>

#include "accept/by_origin.h"
#include "accept/ip_address.h"
#include "base/keyed_hash.h"
#include "base/system/socket_buffers.h"

namespace kv {

// Any thread.
class SocketGuard {
 public:
  struct Options {
    // The bytes that the sockets may buffer now, given their number. Called at each look, from any thread.
    std::function<size_t(size_t sockets)> allowance;
    // How many closed sockets it may keep. Each takes a descriptor. Beyond that, the host with most loses its oldest.
    size_t max_closed = 0;
  };
  enum class Standing : uint8_t { kStranger, kUser, kPriority };

  // Puts a TCP socket under the guard. It must end before the socket is closed. One thread at a time.
  class Ticket {
   public:
    Ticket() = default;
    // Does nothing unless the guard runs. `client` is whom the socket works for; it need not be its peer.
    Ticket(SocketGuard& guard, int socket, const IpAddress& client);
    Ticket(Ticket&& other) noexcept : guard_(std::exchange(other.guard_, nullptr)), socket_(other.socket_) {}
    Ticket& operator=(Ticket&& other) noexcept;
    ~Ticket() { end(); }

    void set_client(const IpAddress& client);
    void set_standing(Standing standing);
    // Call it after each write. It may take milliseconds: a writer that outruns the guard's thread looks by itself.
    void wrote(size_t bytes) const {
      if (guard_ != nullptr) guard_->expect(bytes);
    }
    // The socket is about to be closed. Its peer still gets the output that waits.
    void end();
    // The socket needs no guard from now on, or closing it will reset it.
    void drop();

   private:
    SocketGuard* guard_ = nullptr;
    int socket_ = -1;
  };

  // That of this process.
  static SocketGuard& global();
  SocketGuard() = default;
  // All tickets must have ended.
  ~SocketGuard();

  // It runs until the returned thread is destroyed. Call it once, before the first ticket is needed.
  [[nodiscard]] std::jthread run(Options options);

 private:
  struct Socket {
    IpAddress client;
    uint64_t number;  // descriptors are reused
    int64_t still_since_ms;    // when a look last saw it empty, or saw that it had moved on
    uint64_t moved_bytes = 0;  // by then
    uint64_t written_bytes = 0;  // the same
    Standing standing = Standing::kStranger;

    // Returns what it holds.
    size_t measure(int descriptor, int64_t now_ms);
    size_t weight(size_t bytes, int64_t now_ms) const;
  };
  // A look locks one at a time, so it hardly delays connections that come and go.
  struct Shard {
    std::mutex mutex;  // guards `sockets`, and keeps their descriptors open
    absl::flat_hash_map<int, Socket, KeyedHash> sockets;
  };
  struct Holder {
    int descriptor;
    Socket socket;
    size_t bytes;
  };

  Shard& shard_of(int socket) { return shards_[static_cast<size_t>(socket) % shards_.size()]; }
  void add(int socket, const IpAddress& client);
  Socket remove(int socket);
  template <typename Visit>
  void for_each_socket(Visit visit);
  // Unless it has been closed meanwhile.
  void reset(const Holder& holder);

  // The sockets may have grown by `bytes`.
  void expect(size_t bytes);
  // A socket is about to be closed, and the kernel may keep it.
  void expect_orphan();
  void count_orphans(const std::optional<MachineTcp>& machine, size_t allowance);
  // Returns what is left of the allowance. This and the next two need look_mutex_.
  size_t look();
  void throttle(bool is_needed);
  // Returns the bytes that are left.
  size_t reset_heaviest(std::vector<Holder>& holders, size_t bytes, size_t allowance);

  void keep_closed(int socket, const IpAddress& client);
  void let_go(int socket) const;  // that is about to be closed
  void close_kept(int socket);
  void pause(const std::stop_token& stop, std::chrono::milliseconds time);

  Options options_;
  std::atomic<bool> runs_{false};
  std::array<Shard, 64> shards_;
  std::atomic<size_t> sockets_{0};
  std::atomic<uint64_t> last_number_{0};
  std::atomic<int64_t> credit_bytes_{0};  // of growth, until the next look
  std::atomic<int64_t> closes_until_count_{0};
  std::atomic<bool> throttles_{false};
  std::atomic<bool> has_many_orphans_{false};

  std::mutex look_mutex_;  // guards throttle_until_ms_
  int64_t throttle_until_ms_ = 0;

  std::mutex closed_mutex_;  // guards closed_; taken before a shard's
  std::condition_variable_any has_closed_;
  ByOrigin<int> closed_;
};

}  // namespace kv
