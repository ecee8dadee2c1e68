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

#include "client/registry.h"
#include "proxy/upstream/upstream.h"

namespace kv::proxy {

struct ListedProxy {
  std::string name;  // never empty: Go's client takes a member without a name for one that has not started
  std::string address;
};

// This process, under the name of its host.
ListedProxy this_proxy(std::string address);
// In the form that etcd's proxies write. They can't list any proxy while one has another form.
client::ServiceEndpoint registration_of(const ListedProxy& proxy);

// Any thread. It must outlive the upstream's stop().
class ProxyList {
 public:
  using Then = std::function<void(const std::vector<ListedProxy>&)>;

  explicit ProxyList(std::string service) : prefix_(std::move(service) + '/') {}

  // Calls `then` once, on any thread. The list may be a second old. If the cluster does not answer, or the first keys
  // take more than a megabyte, it is the last known one for 30 s, and then empty.
  void get(Upstream& upstream, Then then);

 private:
  void answered(const Status& status, const std::string& bytes);

  const std::string prefix_;
  std::mutex mutex_;  // guards all below
  std::vector<ListedProxy> proxies_;
  std::chrono::steady_clock::time_point fresh_until_{};
  std::chrono::steady_clock::time_point valid_until_{};
  std::vector<Then> waiting_;  // for the read that is under way
};

}  // namespace kv::proxy
