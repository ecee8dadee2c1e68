// Leases: keys that are put with a lease are deleted with it, when it expires or is revoked.
//
//   Result<LeaseGrantResponse> lease = client.lease_grant(10s);
//   if (!lease.ok()) return lease.status();
//   client.put("/services/mail/1", "10.0.0.7:25", {.lease = lease->id});
//   KeepAlive alive = client.keep_alive(lease->id, {.ttl = lease->ttl, .on_lost = [](const Status&) { ... }});
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <vector>

#include "base/status.h"
#include "client/model/types.h"
#include "client/model/wait.h"

namespace kv::client {

struct LeaseGrantResponse {
  ResponseHeader header{};
  int64_t id = 0;
  std::chrono::seconds ttl{0};  // the server may have raised it
};

struct LeaseRevokeResponse {
  ResponseHeader header{};
};

struct LeaseKeepAliveResponse {
  ResponseHeader header{};
  int64_t id = 0;
  std::chrono::seconds ttl{0};  // from now on
};

struct LeaseTimeToLiveResponse {
  ResponseHeader header{};
  int64_t id = 0;
  std::chrono::seconds ttl{0};  // what is left; negative: there is no such lease
  std::chrono::seconds granted_ttl{0};
  std::vector<std::string> keys{};
};

struct LeaseListResponse {
  ResponseHeader header{};
  std::vector<int64_t> ids{};
};

struct KeepAliveOptions {
  // The lease's TTL. Zero: not known; the lease then counts as lost if the first keep-alive isn't answered within
  // the call timeout.
  std::chrono::seconds ttl{0};
  // These run on the client's callback thread (see WatchCallbacks).
  std::function<void(const LeaseKeepAliveResponse&)> on_alive{};
  std::function<void(const Status&)> on_lost{};  // the last call
  // When the grant was sent: until the first answer, the TTL counts from then. None: from now.
  std::optional<std::chrono::steady_clock::time_point> granted_at{};
};

struct KeptLease;
class KeepAliveStream;

// Keeps a lease alive for as long as this object lives: it sends a keep-alive at once, and then every third of the TTL.
// All leases of a client share one stream, which moves to another endpoint when it breaks or gives no answer for a
// third of a TTL. Does not revoke the lease at the end.
//
// A lease counts as lost when the server doesn't know it (NotFound), and when a whole TTL has passed since the last
// answered keep-alive was *sent* (DeadlineExceeded). The server starts counting later, so it doesn't end the lease
// before this object says so, as long as this machine's clock isn't slower than the leader's. The time from then to the
// program's next instruction is not covered: see "What a lock promises" in docs/client.md.
//
// Any thread may call any function, except moving and destroying.
class KeepAlive {
 public:
  KeepAlive(std::shared_ptr<KeepAliveStream> stream, std::shared_ptr<KeptLease> lease);
  // No callback runs after it returns, except one that it is called from.
  ~KeepAlive();
  KeepAlive(KeepAlive&&) noexcept = default;
  KeepAlive& operator=(KeepAlive&&) noexcept;

  int64_t lease() const;
  bool lost() const;
  // Why the lease is lost; nothing while it isn't.
  std::optional<Status> why_lost() const;
  // It gets a stop request when the lease is lost. That happens on the keep-alive thread, so a std::stop_callback
  // must not block.
  std::stop_token lost_token() const;
  // Returns ok once the lease is lost.
  Status wait_lost(const Wait& wait = {}) const;

 private:
  void close();

  std::shared_ptr<KeepAliveStream> stream_;
  std::shared_ptr<KeptLease> lease_;
};

}  // namespace kv::client
