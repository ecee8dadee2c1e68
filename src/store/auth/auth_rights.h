// Checks what a request asks for against its user's rights. All access to the key space is checked here: commands when
// they are applied, with the users and roles as the batch has changed them by then; reads on the state that they see.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "base/status.h"
#include "etcdserverpb/rpc.pb.h"
#include "kvdpb/command.pb.h"
#include "store/auth/auth_state.h"
#include "store/auth/lease_holdings.h"

namespace kv::store {

class Rights {
 public:
  // All arguments must outlive it, and `leases` must be of the same state.
  Rights(const AuthState& state, const Identity& who, const LeaseHoldings& leases)
      : state_(state), who_(who), leases_(leases) {}

  Status permit(const etcdserverpb::RangeRequest& request) const;
  // Needs the right to write the key; to write all keys on the lease, because a user who attaches a key to a lease
  // could have the others deleted with it; and to read the key when the previous value is requested.
  Status permit(const etcdserverpb::PutRequest& request) const;
  Status permit(const etcdserverpb::DeleteRangeRequest& request) const;
  // Checks all compares, and all operations of both branches, in nested transactions as well (CVE-2026-33343):
  // whichever branch runs, its answer would reveal something.
  Status permit(const etcdserverpb::TxnRequest& request) const;
  // A call of /v2/keys needs rights for the node that it names and for everything that it may reach below. The answer
  // of a write contains the previous node, so that must be readable too.
  Status permit(const kvdpb::NodeRequest& request) const;
  Status permit_to_list(const kvdpb::NodeRequest& request) const;
  // Ending a lease deletes its keys and its /v2/keys directory with everything below; keeping it alive keeps them.
  Status permit_to_write_lease(int64_t lease) const;
  // Listing a lease's keys counts as reading them (CVE-2023-32082).
  Status permit_to_read_lease(int64_t lease) const;
  // The same for its directory alone.
  Status permit_to_read_directory_on(int64_t lease) const;
  Status permit_to_read_keys(const std::vector<std::string>& keys) const;

 private:
  Status permit_ops(const google::protobuf::RepeatedPtrField<etcdserverpb::RequestOp>& ops) const;

  const AuthState& state_;
  const Identity& who_;
  const LeaseHoldings& leases_;
  mutable std::set<int64_t> writable_leases_;  // already checked: a transaction may name one in each put
};

}  // namespace kv::store
