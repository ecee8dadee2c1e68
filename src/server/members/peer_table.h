// Keeps the transport's peers in step with the member list. A removed member keeps its streams for a moment, so that it
// still hears of its removal and gets the answer to its own call.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <set>
#include <string>
#include <vector>

#include "etcdserverpb/rpc.pb.h"
#include "raft/transport/transport.h"

namespace kv::server {

class PeerTable {
 public:
  struct Ports {
    std::function<void(const raft::PeerAddress&)> add;  // or change its URLs or name
    std::function<void(raft::NodeId)> remove;
    int64_t farewell_ms = 1000;
  };
  explicit PeerTable(Ports ports) : ports_(std::move(ports)) {}

  // A member in `members` that is not `self` is a peer. One in `removed` is refused. What has not changed since the
  // last call costs nothing. Members removed before the first call are refused at once. Any thread.
  void follow(uint64_t self, const std::vector<etcdserverpb::Member>& members, const std::set<uint64_t>& removed,
              int64_t now_ms);
  // Refuses removed members once their farewell time is over. Any thread.
  void expire(int64_t now_ms);
  // For the log. Empty when it is not known. Any thread.
  std::string name_of(uint64_t id) const;

 private:
  const Ports ports_;
  mutable std::mutex mutex_;  // guards all below, and calls of the ports
  std::map<uint64_t, raft::PeerAddress> peers_;
  std::map<uint64_t, int64_t> leaving_;  // until when they keep their streams
  std::set<uint64_t> refused_;
  bool first_ = true;
};

}  // namespace kv::server
