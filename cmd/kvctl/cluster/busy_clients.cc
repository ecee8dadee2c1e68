#include "kvctl/cluster/busy_clients.h"

#include <algorithm>

namespace kv::kvctl {
namespace {

constexpr size_t kMostRows = 10;

}  // namespace

void BusyClients::listen(const std::string& endpoint, const std::stop_token& stop) {
  const auto count = [this](std::vector<client::AnsweredCall>&& calls, int64_t dropped) {
    const std::lock_guard lock(mutex_);
    for (const client::AnsweredCall& call : calls) {
      // The calls that are reported stand for the dropped ones too.
      const double weight = 1 + static_cast<double>(dropped) / static_cast<double>(calls.size());
      calls_[{call.address, call.author}][call.method.substr(call.method.rfind('/') + 1)] += weight;
    }
    return Status();
  };
  const Status end = client_.monitor(endpoint, "", "", count, stop);
  const std::lock_guard lock(mutex_);
  ended_[endpoint] = end;
}

Result<std::vector<BusyClient>> BusyClients::look(const std::vector<MemberSample>& members) {
  std::unique_lock lock(mutex_);
  const auto calls = std::exchange(calls_, {});
  const auto ended = std::exchange(ended_, {});
  lock.unlock();
  const auto now = std::chrono::steady_clock::now();
  const double seconds = std::chrono::duration<double>(now - std::exchange(when_, now)).count();
  for (const auto& [endpoint, why] : ended) listeners_.erase(endpoint);
  for (const MemberSample& member : members) {
    if (!member.status || member.is_login_withheld || listeners_.contains(member.endpoint)) continue;
    listeners_.emplace(member.endpoint,
                       [this, endpoint = member.endpoint](const std::stop_token& stop) { listen(endpoint, stop); });
  }
  if (calls.empty() && !ended.empty() && !ended.begin()->second.ok()) return ended.begin()->second;

  std::vector<BusyClient> busy;
  for (const auto& [who, methods] : calls) {
    const auto most = std::ranges::max_element(methods, {}, [](const auto& method) { return method.second; });
    BusyClient one{.address = who.first, .author = who.second, .mostly = most->first};
    for (const auto& [method, times] : methods) one.calls_per_s += times / seconds;
    busy.push_back(std::move(one));
  }
  std::ranges::stable_sort(busy, std::greater(), &BusyClient::calls_per_s);
  busy.resize(std::min(busy.size(), kMostRows));
  return busy;
}

Result<std::vector<ListedLease>> leases_that_end_next(Client& client, const client::CallOptions& call) {
  constexpr size_t kMostAsked = 100;
  const auto all = client.lease_list(call);
  if (!all.ok()) return all.status();
  std::vector<ListedLease> leases;
  for (size_t i = 0; i < std::min(all->ids.size(), kMostAsked); ++i) {
    const auto lease = client.lease_time_to_live(all->ids[i], /*keys=*/false, call);
    if (!lease.ok()) return lease.status();
    if (lease->ttl.count() >= 0) leases.push_back({.id = lease->id, .left = lease->ttl, .ttl = lease->granted_ttl});
  }
  std::ranges::stable_sort(leases, {}, &ListedLease::left);
  leases.resize(std::min(leases.size(), kMostRows));
  for (ListedLease& lease : leases) {
    // Without the right to read them, its keys are not shown.
    const auto found = client.lease_time_to_live(lease.id, /*keys=*/true, call);
    if (!found.ok()) continue;
    lease.keys = found->keys.size();
    if (!found->keys.empty()) lease.first_key = *std::ranges::min_element(found->keys);
  }
  return leases;
}

void add_watchers(Client& client, size_t limit, const client::CallOptions& call, ClusterSample& sample) {
  std::vector<ListedWatcher> watchers;
  int64_t count = 0;
  for (const MemberSample& member : sample.members) {
    if (!member.status || member.is_login_withheld) continue;
    const std::string name = member_name(sample, member.status->header.member_id);
    auto served = client.watchers(member.endpoint, static_cast<int64_t>(limit), call);
    if (!served.ok()) {
      const Status& why = served.status();
      const bool unknown = why.code() == Code::kUnimplemented;
      sample.watchers = Status(why.code(), name + ": " + (unknown ? "this server does not tell them" : why.text()));
      return;
    }
    count += served->count;
    for (client::ServedWatch& watch : served->watchers) watchers.push_back({.member = name, .watch = std::move(watch)});
  }
  std::ranges::stable_sort(watchers, std::greater(), [](const ListedWatcher& listed) {
    return std::pair(listed.watch.behind, listed.watch.queued_bytes);
  });
  watchers.resize(std::min(watchers.size(), limit));
  sample.unlisted_watchers = count - static_cast<int64_t>(watchers.size());
  sample.watchers = std::move(watchers);
}

}  // namespace kv::kvctl
