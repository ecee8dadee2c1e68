#include "v2_proxy.h"

#include <algorithm>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/system/files.h"
#include "discovery.h"
#include "gateway.h"
#include "server/cluster/peer_http.h"
#include "service_manager.h"
#include "v2_discovery.h"

namespace kvd {
namespace {

using UrlList = std::vector<std::string>;
using ProxyPause = std::function<bool(int64_t)>;

constexpr int64_t kAskPeerMs = 2000;
constexpr int64_t kAskAgainMs = 1000;

std::string peers_file(const Config& config) { return config.member.data_dir + "/proxy/cluster"; }

kv::Status save_peers(const Config& config, const UrlList& peers) {
  KV_RETURN_IF_ERROR(kv::make_private_directory(config.member.data_dir + "/proxy"));
  nlohmann::json file;
  file["PeerURLs"] = peers;
  return kv::write_file_durably(peers_file(config),
                                file.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace));
}

// The file comes before the flags, because the first members may all have been replaced.
kv::Result<UrlList> first_peers(const Config& config, const ProxyPause& pause) {
  std::string text;
  const kv::Status saved = kv::read_file(peers_file(config), &text);
  if (!saved.ok() && saved.code() != kv::Code::kNotFound) return saved;
  UrlList peers;
  try {
    if (saved.ok()) nlohmann::json::parse(text).at("PeerURLs").get_to(peers);
  } catch (const nlohmann::json::exception&) {
    return kv::invalid_argument(peers_file(config) + " is damaged: remove it");
  }
  if (!peers.empty()) return peers;

  auto members = config.member.initial_cluster;
  if (members.empty() && !config.v2_discovery.empty()) {
    const auto found = ask_v2_discovery(config.v2_discovery, nullptr, [&pause] { return pause(kAskAgainMs); });
    if (!found.ok()) return found.status();
    members = found->members;
  }
  if (!config.discovery_srv.empty()) peers = discover_peer_urls(config.discovery_srv, config.discovery_srv_name);
  for (const auto& [name, urls] : members) peers.insert(peers.end(), urls.begin(), urls.end());
  if (peers.empty())
    return kv::invalid_argument("--proxy needs members, from --initial-cluster, --discovery or --discovery-srv");
  return peers;
}

struct ProxiedCluster {
  UrlList peers;
  UrlList endpoints;
  bool complete = true;  // every member has told its client URLs
};

kv::Result<ProxiedCluster> ask_for_endpoints(const std::string& peer, const std::shared_ptr<kv::tls::Context>& tls) {
  const auto info = kv::server::fetch_members(peer, tls, kAskPeerMs);
  if (!info.ok()) return info.status();
  ProxiedCluster cluster;
  for (const etcdserverpb::Member& member : info->members) {
    cluster.peers.insert(cluster.peers.end(), member.peerurls().begin(), member.peerurls().end());
    if (member.clienturls().empty()) cluster.complete = false;
    for (const std::string& url : member.clienturls())
      if (!member.islearner() && url.starts_with("http://")) cluster.endpoints.push_back(url);
  }
  if (cluster.peers.empty() || cluster.endpoints.empty())
    return kv::Status(kv::Code::kUnavailable, "no member advertises an http:// client URL, and --proxy has no TLS");
  return cluster;
}

void follow_members(const Config& config, UrlList peers, const std::shared_ptr<kv::tls::Context>& tls,
                    const SetEndpoints& set_endpoints, const ProxyPause& pause) {
  ProxiedCluster known;
  size_t turn = 0, failures = 0;
  int64_t wait_ms = 0;
  while (pause(wait_ms)) {
    wait_ms = std::min(kAskAgainMs, config.v2_proxy.refresh_interval_ms);
    const std::string peer = peers[turn++ % peers.size()];
    const auto now = ask_for_endpoints(peer, tls);
    if (!now.ok()) {
      if (++failures <= peers.size())
        kv::log_warning("the proxy can't learn the members", {{"peer", peer}, {"error", now.status().text()}});
      continue;
    }
    failures = 0;
    if (now->peers != known.peers) {
      peers = now->peers;
      if (const kv::Status saved = save_peers(config, peers); !saved.ok())
        kv::log_warning("the proxy can't save the members", {{"error", saved.text()}});
    }
    if (now->endpoints != known.endpoints) set_endpoints(now->endpoints);
    if (known.endpoints.empty()) tell_service_manager("READY=1");
    known = *now;
    if (known.complete) wait_ms = config.v2_proxy.refresh_interval_ms;
  }
  tell_service_manager("STOPPING=1");
}

}  // namespace

bool is_proxy_directory(const std::string& data_dir) {
  std::error_code ignored;
  return std::filesystem::exists(data_dir + "/proxy/cluster", ignored);
}

kv::Status run_v2_proxy(const Config& config, const ProxyPause& pause) {
  // Passing TLS through would skip the checks of certificates that the flags ask for.
  for (const std::string& url : config.server.listen_urls) {
    if (!url.starts_with("http://"))
      return kv::invalid_argument("--proxy serves only http://, not " + url +
                                  ": use `kvd gateway` or `kvd grpc-proxy`");
  }
  const bool read_only = config.v2_proxy.mode == V2Proxy::Mode::kReadOnly;
  kv::log_info("running as a proxy, not as a member", {{"proxy", read_only ? "readonly" : "on"}});
  if (!config.listen_metrics_urls.empty()) kv::log_warning("--listen-metrics-urls has no effect in a proxy");
  if (!config.serves_v2 || !config.serves_json)
    kv::log_warning("--enable-v2 and --enable-grpc-gateway have no effect in a proxy: give them to the members");
  const auto peers = first_peers(config, pause);
  if (!peers.ok()) return peers.status();
  const auto tls = make_tls(config.peer_tls, "peer", config.member.data_dir);
  if (!tls.ok()) return tls.status();
  return run_gateway_during(
      {.listen = config.server.listen_urls, .retry_delay_ms = config.v2_proxy.failure_wait_ms, .only_get = read_only},
      [&](const SetEndpoints& set_endpoints) { follow_members(config, *peers, *tls, set_endpoints, pause); });
}

}  // namespace kvd
