#include "kvctl/transfer/lease_keeper.h"

#include <atomic>
#include <chrono>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "kvctl/transfer/repeater.h"

namespace kv::kvctl {

LeaseKeeper::LeaseKeeper(Client& cluster, std::set<int64_t> except, int64_t sign)
    : cluster_(cluster),
      except_(std::move(except)),
      sign_(sign),
      thread_([this](const std::stop_token& stop) { keep(stop); }) {}

Result<std::vector<int64_t>> LeaseKeeper::list(const client::CallOptions& call) const {
  auto leases = cluster_.lease_list(call);
  if (!leases.ok()) return leases.status();
  std::erase_if(leases->ids, [this](int64_t id) { return except_.contains(id); });
  return std::move(leases->ids);
}

void LeaseKeeper::keep(const std::stop_token& stop) const {
  constexpr std::chrono::milliseconds kInterval{500};  // the shortest lease lasts two seconds
  constexpr std::chrono::seconds kWithoutSign{20};     // a cut-over that was killed holds its turn for ten seconds
  std::map<int64_t, client::KeepAlive> kept;
  std::optional<std::chrono::steady_clock::time_point> sign_seen;
  while (!stop.stop_requested()) {
    auto ids = list({.stop = stop});
    const auto sign = cluster_.lease_time_to_live(sign_, false, {.stop = stop});
    const auto now = std::chrono::steady_clock::now();
    if (sign.ok() && sign->granted_ttl.count() > 0) sign_seen = now;
    if (sign.ok() && ids.ok() && sign_seen && now - *sign_seen > kWithoutSign) {
      kept.clear();
      ids->clear();
    }
    // A lease also counts as lost while its cluster is down. Then the cluster still has it afterwards.
    std::erase_if(kept, [](const auto& lease) { return lease.second.lost(); });
    for (const int64_t id : ids.ok() ? *ids : std::vector<int64_t>())
      if (!kept.contains(id)) kept.emplace(id, cluster_.keep_alive(id));
    std::this_thread::sleep_for(ids.ok() ? kInterval : kPause);
  }
}

Status LeaseKeeper::renew_all(const client::CallOptions& call) const {
  const auto ids = list(call);
  if (!ids.ok()) return ids.status();
  std::vector<std::atomic<bool>> answered(ids->size());
  std::vector<client::KeepAlive> sent;
  for (size_t i = 0; i < ids->size(); ++i)
    sent.push_back(cluster_.keep_alive((*ids)[i], {.on_alive = [&answered, i](const auto&) { answered[i] = true; }}));
  for (size_t i = 0; i < sent.size(); ++i) {
    while (!answered[i]) {
      if (const auto why = sent[i].why_lost()) return *why;
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
  }
  return {};
}

}  // namespace kv::kvctl
