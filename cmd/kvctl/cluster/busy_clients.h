// Which clients call most, which leases end next, and which watchers are behind: three lists of `top`.
#pragma once

#include <chrono>
#include <map>
#include <mutex>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "client/client.h"
#include "kvctl/print/top_report.h"

namespace kv::kvctl {

// Counts the calls that the members report, as `monitor` shows them. One thread at a time.
class BusyClients {
 public:
  // The client must outlive it.
  explicit BusyClients(Client& client) : client_(client) {}

  // The busiest since the last look, or why they are not known. Begins to listen to `members` that it does not hear
  // yet.
  Result<std::vector<BusyClient>> look(const std::vector<MemberSample>& members);

 private:
  void listen(const std::string& endpoint, const std::stop_token& stop);

  Client& client_;
  std::chrono::steady_clock::time_point when_ = std::chrono::steady_clock::now();
  std::mutex mutex_{};  // guards the two below
  // By address and user, then by method.
  std::map<std::pair<std::string, std::string>, std::map<std::string, double>> calls_{};
  std::map<std::string, Status> ended_{};  // by endpoint
  std::map<std::string, std::jthread> listeners_{};
};

// Those with the least time left. With more than a hundred leases, of the hundred that the member lists first.
Result<std::vector<ListedLease>> leases_that_end_next(Client& client, const client::CallOptions& call);

// Adds the watchers of the members that have answered to `sample`: at most `limit`, the furthest behind first.
void add_watchers(Client& client, size_t limit, const client::CallOptions& call, ClusterSample& sample);

}  // namespace kv::kvctl
