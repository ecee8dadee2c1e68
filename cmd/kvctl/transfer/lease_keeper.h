// Keeps all leases of a cluster alive, for as long as it lives. It finds new ones within half a second, and waits for a
// cluster that does not run yet.
#pragma once

#include <cstdint>
#include <set>
#include <thread>

#include "client/client.h"

namespace kv::kvctl {

class LeaseKeeper {
 public:
  // `cluster` must outlive it. The leases in `except` are left alone. So are all others, from twenty seconds after
  // the lease `sign` has ended until it is back: another run has cut over, and this one may never learn of it.
  LeaseKeeper(Client& cluster, std::set<int64_t> except, int64_t sign);

  // Gives every lease its whole time again, and waits for the answers. Any thread.
  Status renew_all(const client::CallOptions& call) const;

 private:
  Result<std::vector<int64_t>> list(const client::CallOptions& call) const;
  void keep(const std::stop_token& stop) const;

  Client& cluster_;
  const std::set<int64_t> except_;
  const int64_t sign_;
  std::jthread thread_;
};

}  // namespace kv::kvctl
