// How many client connections an embedded member may have. They must not use up the files that it needs itself, or
// those of its program and of other members in the process.
#pragma once

#include <cstddef>

namespace kv::embed {

// Takes about a third of the descriptors that earlier shares have left, until it is destroyed. Raises the process's
// soft limit of open files first, as Go does for an embedded etcd. Any thread.
class ConnectionShare {
 public:
  // `wanted` is the highest number of connections that the member would use.
  explicit ConnectionShare(size_t wanted);
  ~ConnectionShare();
  ConnectionShare(const ConnectionShare&) = delete;
  ConnectionShare& operator=(const ConnectionShare&) = delete;

  // At least 16.
  size_t connections() const { return connections_; }

 private:
  size_t connections_ = 0;
  size_t files_ = 0;  // descriptors
};

}  // namespace kv::embed
