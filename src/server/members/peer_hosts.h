// Keeps the hosts that the other members connect from over a restart. They pass a flood at the peer port, and a member
// that has just started could not otherwise tell them from strangers (docs/formats.md, "The data directory").
#pragma once

#include <string>

#include "raft/transport/transport.h"

namespace kv::server {

// One thread at a time. The file is only a hint, so no error stops the member.
class PeerHosts {
 public:
  explicit PeerHosts(const std::string& data_dir) : path_(data_dir + "/log/PEER_HOSTS") {}

  // Empty if the file is missing. A damaged one is read up to the first invalid number.
  raft::PeerOrigins load();
  // Writes and syncs the file if `origins` differ from those of the last call.
  void save(const raft::PeerOrigins& origins);

 private:
  const std::string path_;
  raft::PeerOrigins saved_;
};

}  // namespace kv::server
