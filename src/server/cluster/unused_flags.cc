#include "server/cluster/unused_flags.h"

#include <set>

#include "base/log.h"
#include "server/cluster/first_members.h"
#include "server/members/membership.h"

namespace kv::server {
namespace {

std::set<std::string> peer_urls(const std::vector<etcdserverpb::Member>& members) {
  std::set<std::string> urls;
  for (const etcdserverpb::Member& member : members) urls.insert(member.peerurls().begin(), member.peerurls().end());
  return urls;
}

}  // namespace

std::optional<UnusedFlags> unused_flags(const MemberOptions& options, const kvdpb::Bootstrap& began,
                                        const std::vector<etcdserverpb::Member>& members) {
  // A joining member did not record the members that its flags named then.
  if (options.initial_cluster.empty() || began.members().empty()) return std::nullopt;
  const std::vector<etcdserverpb::Member> first(began.members().begin(), began.members().end());
  std::vector<etcdserverpb::Member> given;
  for (const auto& [name, urls] : options.initial_cluster) {
    etcdserverpb::Member& member = given.emplace_back();
    member.set_name(name);
    for (const std::string& url : urls) member.add_peerurls(url);
  }
  if (peer_urls(given) == peer_urls(first)) {
    MemberOptions as_listed = options;  // so that no name is looked up
    as_listed.initial_advertise_peer_urls = as_listed.initial_cluster[options.name];
    if (as_listed.initial_advertise_peer_urls.empty()) return std::nullopt;
    const auto again = first_members(as_listed);
    // A restored cluster has an id of its own; its members don't.
    if (!again.ok() || again->member_id() == began.member_id() ||
        options.initial_cluster_token == MemberOptions().initial_cluster_token) {
      return std::nullopt;
    }
    return UnusedFlags{
        .text = "--initial-cluster-token is not used: the cluster in this data directory was created with another one",
        .directory = "cluster " + hex_id(began.cluster_id()),
        .flags = options.initial_cluster_token};
  }
  if (peer_urls(given) == peer_urls(members)) return std::nullopt;
  return UnusedFlags{.text =
                         "--initial-cluster is not used: this data directory belongs to a cluster with other members. "
                         "To start a new cluster, delete the directory",
                     .directory = listed(members.empty() ? first : members),
                     .flags = listed(given)};
}

}  // namespace kv::server
