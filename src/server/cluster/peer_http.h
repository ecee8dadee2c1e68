// What a member answers to non-members on its peer port, in plain HTTP as etcd does: GET /members and GET /version. A
// joining member gets the member list this way, since it has no id yet to say hello with.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "etcdserverpb/rpc.pb.h"
#include "raft/types.h"

namespace kv::tls {
class Context;
}

namespace kv::server {

// What the peers of a cluster say about it.
struct ClusterInfo {
  uint64_t cluster_id = 0;
  std::vector<etcdserverpb::Member> members;
  // How far the answering member has got. Members of earlier versions and etcd's don't say so.
  raft::Index last_index;      // of its raft log
  raft::Index applied_index;   // `members` is the list as of this entry
  raft::Index commit_index;    // as its log has it
  raft::Index listed_index{};  // the entries after `applied_index`, up to this one, would not change `members`
  uint64_t forced_start = 0;   // a random number, while the member decides whether it may be forced
  // Before it had data (raft/core/first_start.h).
  bool has_seen_cluster = false;
  // Of the answering member, since a stale name can lead to another one. 0: it does not say.
  uint64_t member_id = 0;
};

// Every member announces its client URLs through the log as soon as it knows a leader. A first member has its name
// from the beginning.
inline bool took_part(const etcdserverpb::Member& member) { return member.clienturls_size() > 0; }

// A complete HTTP/1.1 response to a GET of `path`.
std::string answer_peer_http(std::string_view path, const ClusterInfo& cluster, std::string_view cluster_version);

// Parses a complete response to GET /members. The text of an error says what is wrong with it.
Result<ClusterInfo> read_members_response(std::string_view response);

// How long to wait for fetch_members(). It takes three round trips, and an election timeout should be ten.
constexpr int64_t answer_time_ms(int64_t election_timeout_ms) {
  return std::clamp<int64_t>(election_timeout_ms, 1000, 5000);
}

// Asks the member at `url` ("http://host:port"; https needs `tls`) for /members. Blocks for at most `timeout_ms`.
// Unavailable when no member answers there. PermissionDenied when one refuses the certificate as revoked.
Result<ClusterInfo> fetch_members(const std::string& url, const std::shared_ptr<tls::Context>& tls, int64_t timeout_ms);

}  // namespace kv::server
