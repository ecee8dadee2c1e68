// --resolver-prefix: the addresses of the proxies that are registered in the cluster.
//
// Clients may write below that prefix too. So the list is read when it is needed, and only its beginning: a cache of
// all keys there would have no bound.
#pragma once

#include <chrono>
#include <functional>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "proxy/upstream/upstream.h"

namespace kv::proxy {

// Any thread. It must outlive the upstream's stop().
class ProxyList {
 public:
  using Then = std::function<void(const std::vector<std::string>& addresses)>;

  explicit ProxyList(std::string service) : prefix_(std::move(service) + '/') {}

  // Calls `then` once, on any thread. The list may be a second old. If the cluster does not answer, or the first keys
  // take more than a megabyte, it is the last known one for 30 s, and then empty.
  void get(Upstream& upstream, Then then);

 private:
  void answered(const Status& status, const std::string& bytes);

  const std::string prefix_;
  std::mutex mutex_;  // guards all below
  std::vector<std::string> addresses_;
  std::chrono::steady_clock::time_point fresh_until_{};
  std::chrono::steady_clock::time_point valid_until_{};
  std::vector<Then> waiting_;  // for the read that is under way
};

}  // namespace kv::proxy
