// The one request that makes a given revision in etcd. etcd limits the operations and bytes of a transaction, but one
// revision may have deleted any number of keys.
#pragma once

#include <chrono>
#include <cstdint>
#include <span>

#include "client/client.h"

namespace kv::kvctl {

// Exists in etcd from the first revision until the cut-over.
inline constexpr int64_t kFenceLease = 0x6b766d67'00000003;

struct EtcdRevision {
  client::Txn txn{};
  int64_t revoked_lease = 0;  // not 0: revoke this lease instead
  std::chrono::seconds its_ttl{0};
};

// `etcd` is at the revision before, and is only read. With events, the transaction does nothing if it arrives twice
// in a row. A request that has timed out may arrive much later: it does nothing once kFenceLease is revoked.
Result<EtcdRevision> plan_revision(Client& source, Client& etcd, int64_t revision,
                                   std::span<const client::Event> events, const client::CallOptions& call);

}  // namespace kv::kvctl
