// Says in words why a member has no leader: which members it can't reach, and which of the others is ahead. For the log
// and for /health. Any thread.
#pragma once

#include <cstdint>
#include <map>
#include <mutex>
#include <set>
#include <string>
#include <vector>

#include "etcdserverpb/rpc.pb.h"

namespace kv::server {

class QuorumReport {
 public:
  // A member has reported its commit index.
  void heard(uint64_t member, uint64_t index);
  // Forgets all, because there is a leader.
  void clear();

  // `reached` includes this member.
  std::string text(const std::vector<etcdserverpb::Member>& members, const std::set<uint64_t>& reached) const;
  // Whether to log this text now. An ordinary election is not logged: the first line is due `patience_ms` after the
  // first call. Further ones are due when the text changes, and twice a minute.
  bool due(const std::string& text, int64_t now_ms, int64_t patience_ms);

 private:
  mutable std::mutex mutex_;  // guards all below
  std::map<uint64_t, uint64_t> indexes_;
  std::string logged_;
  int64_t next_ms_ = 0;  // 0: there was a leader until now
};

}  // namespace kv::server
