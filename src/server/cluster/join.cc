#include "server/cluster/join.h"

#include <algorithm>
#include <chrono>
#include <iterator>
#include <set>
#include <string>
#include <thread>
#include <utility>

#include "base/log.h"
#include "base/system/dns_service.h"
#include "server/members/membership.h"

namespace kv::server {
namespace {

using Urls = std::vector<std::string>;

constexpr int64_t kPauseMs = 100;

template <typename List>
Urls sorted(const List& list) {
  Urls urls(list.begin(), list.end());
  std::sort(urls.begin(), urls.end());
  return urls;
}

std::string joined(const Urls& urls) {
  std::string out;
  for (const std::string& url : urls) out += (out.empty() ? "" : ",") + url;
  return out;
}

// The flags may have a name where the cluster has an address, or the other way round. etcd accepts that too.
class Spellings {
 public:
  explicit Spellings(const MemberOptions& options) {
    for (const auto& [name, urls] : options.initial_cluster)
      for (const std::string& url : urls) of_cluster_[url] = url;
  }

  // Looks names up only for URLs that one side lacks. The answers are kept, until forget_mismatches().
  void learn(const ClusterInfo& cluster) {
    Urls known;
    for (const etcdserverpb::Member& member : cluster.members)
      known.insert(known.end(), member.peerurls().begin(), member.peerurls().end());
    for (auto& [given, spelling] : of_cluster_) {
      spelling = given;
      if (std::ranges::count(known, given) > 0) continue;
      Urls same;
      std::ranges::copy_if(known, std::back_inserter(same), [&, &url = given](const std::string& one) {
        return !of_cluster_.contains(one) && is_same(url, one);
      });
      if (same.size() == 1) spelling = same.front();
    }
  }

  // A name that was unknown may exist by now.
  void forget_mismatches() {
    std::erase_if(looked_up_, [](const auto& pair) { return !pair.second; });
  }

  const std::string& of(const std::string& url) const { return of_cluster_.at(url); }
  MemberOptions of(MemberOptions options) const {
    for (auto& [name, urls] : options.initial_cluster)
      for (std::string& url : urls) url = of(url);
    return options;
  }

 private:
  bool is_same(const std::string& one, const std::string& other) {
    const auto [answer, is_new] = looked_up_.try_emplace({one, other});
    if (is_new) answer->second = is_same_url(one, other);
    return answer->second;
  }

  std::map<std::string, std::string> of_cluster_;  // by the URL in the flags
  std::map<std::pair<std::string, std::string>, bool> looked_up_;
};

}  // namespace

Result<kvdpb::Bootstrap> place_in(const ClusterInfo& cluster, const MemberOptions& options) {
  const auto own = options.initial_cluster.find(options.name);
  if (own == options.initial_cluster.end())
    return invalid_argument("--initial-cluster does not contain this member's --name \"" + options.name + "\"");
  const Urls own_urls = sorted(own->second);
  const auto self = std::find_if(cluster.members.begin(), cluster.members.end(),
                                 [&](const auto& member) { return sorted(member.peerurls()) == own_urls; });
  if (self == cluster.members.end()) {
    return invalid_argument("cluster " + hex_id(cluster.cluster_id) + " has no member with the peer URLs " +
                            joined(own_urls) + ": add this one first with `kvctl member add " + options.name +
                            " --peer-urls=" + joined(own_urls) + "`; its members are " + listed(cluster.members));
  }
  // Compares single URLs, not lists of them. A member that has not started yet has no name, so it is unknown which URLs
  // of --initial-cluster belong to it.
  std::set<std::string> others;
  for (const auto& [name, urls] : options.initial_cluster) others.insert(urls.begin(), urls.end());
  for (const etcdserverpb::Member& member : cluster.members) {
    for (const std::string& url : member.peerurls()) {
      if (others.erase(url) == 0) {
        return invalid_argument("--initial-cluster does not list the peer URL " + url + " of member " +
                                hex_id(member.id()) + "; the cluster's members are " + listed(cluster.members));
      }
    }
  }
  if (!others.empty()) {
    return invalid_argument("--initial-cluster lists " + *others.begin() + ", which no member of cluster " +
                            hex_id(cluster.cluster_id) + " has: " + listed(cluster.members));
  }
  if (took_part(*self)) {
    return invalid_argument("member " + hex_id(self->id()) + " (\"" + self->name() +
                            "\") was in the cluster before, but " + options.data_dir +
                            " holds no data: a member that lost its data can't come back under its id. "
                            "Remove it with `kvctl member remove " +
                            hex_id(self->id()) + "` and add it again");
  }
  // The others would wait for its answer, and it for their leader.
  if (!self->name().empty() && std::ranges::none_of(cluster.members, took_part)) {
    return invalid_argument("cluster " + hex_id(cluster.cluster_id) +
                            " has not begun yet, and this is one of its first members. Start it with "
                            "--initial-cluster-state=new, or again when the others serve");
  }
  kvdpb::Bootstrap bootstrap;
  bootstrap.set_cluster_id(cluster.cluster_id);
  bootstrap.set_member_id(self->id());
  return bootstrap;
}

void JoinAnswers::add(const std::string& url, ClusterInfo answer) {
  const auto [known, is_new] = by_url_.try_emplace(url);
  Answer& kept = known->second;
  if (is_new || kept.cluster.cluster_id != answer.cluster_id || !kept.cluster.last_index) {
    kept.first_last_index = answer.last_index;
    kept.first_commit_index = answer.commit_index;
  }
  // A log may also become shorter. What is removed then was never committed.
  kept.first_last_index = std::min(kept.first_last_index, answer.last_index);
  kept.cluster = std::move(answer);
}

Status JoinAnswers::check_enough(const ClusterInfo& newest, uint64_t self) const {
  const auto other_voters = std::ranges::count_if(
      newest.members, [self](const auto& member) { return !member.islearner() && member.id() != self; });
  const auto counts = [&](uint64_t member, const std::string& url) {
    const auto found = by_url_.find(url);
    if (found == by_url_.end()) return false;
    const auto& [cluster, last, commit] = found->second;
    if (cluster.member_id != 0 && cluster.member_id != member) return false;
    const raft::Index must_apply = other_voters == 1 ? commit : last;
    return cluster.cluster_id == newest.cluster_id && cluster.last_index &&
           std::max(cluster.applied_index, cluster.listed_index) >= must_apply;
  };
  size_t voters = 0;
  Urls silent;
  for (const etcdserverpb::Member& member : newest.members) {
    if (member.islearner()) continue;
    ++voters;
    const auto has_answered_at = [&](const std::string& url) { return counts(member.id(), url); };
    if (member.id() == self || std::ranges::none_of(member.peerurls(), has_answered_at))
      silent.push_back(hex_id(member.id()));
  }
  if (silent.size() <= voters / 2) return {};
  return {Code::kUnavailable, "member " + hex_id(self) +
                                  " has no data, and too few others confirm that it never had any. The voters " +
                                  joined(silent) +
                                  " could have acknowledged writes that the rest lack. Start the others of them first. "
                                  "If they are lost for good, give --force-new-cluster to a member that is left"};
}

Result<kvdpb::Bootstrap> JoinAnswers::place(const MemberOptions& options) const {
  // A URL may lead to another cluster.
  std::map<uint64_t, const ClusterInfo*> newest;
  for (const auto& [url, answer] : by_url_) {
    const ClusterInfo*& known = newest[answer.cluster.cluster_id];
    if (known == nullptr || known->applied_index < answer.cluster.applied_index) known = &answer.cluster;
  }
  Status misfit;
  for (const auto& [id, cluster] : newest) {
    auto place = place_in(*cluster, options);
    if (!place.ok()) {
      misfit = place.status();
      continue;
    }
    KV_RETURN_IF_ERROR(check_enough(*cluster, place->member_id()));
    return place;
  }
  return misfit;
}

Result<kvdpb::Bootstrap> join_cluster(const MemberOptions& options, const std::shared_ptr<tls::Context>& tls,
                                      int64_t patience_ms, bool* has_met_cluster) {
  if (options.initial_cluster.empty())
    return invalid_argument(
        "--initial-cluster-state=existing needs --initial-cluster, with the peer URLs of every member");
  Urls peers;
  for (const auto& [name, urls] : options.initial_cluster)
    if (name != options.name) peers.insert(peers.end(), urls.begin(), urls.end());
  JoinAnswers answers;
  Spellings spellings(options);
  Status misfit;
  std::string silent;
  const auto until = std::chrono::steady_clock::now() + std::chrono::milliseconds(patience_ms);
  for (bool is_first_round = true;; is_first_round = false) {
    silent.clear();
    spellings.forget_mismatches();
    for (const std::string& url : peers) {
      auto cluster = fetch_members(url, tls, std::max<int64_t>(2000, answer_time_ms(options.election_timeout_ms)));
      if (!cluster.ok()) {
        silent += (silent.empty() ? "" : "; ") + url + ": " + cluster.status().text();
        continue;
      }
      if (has_met_cluster != nullptr && std::ranges::any_of(cluster->members, took_part)) *has_met_cluster = true;
      spellings.learn(*cluster);
      answers.add(spellings.of(url), *std::move(cluster));
      auto place = answers.place(spellings.of(options));
      if (place.ok()) return place;
      misfit = place.status();
    }
    // Silent members may have taken all the time, and a busy one counts only at its second answer.
    const bool needs_second_round = is_first_round && misfit.code() == Code::kUnavailable;
    if (std::chrono::steady_clock::now() >= until && !needs_second_round) break;
    std::this_thread::sleep_for(std::chrono::milliseconds(kPauseMs));
  }
  if (!misfit.ok()) return misfit;
  return Status(Code::kUnavailable, "can't get the member list from any peer URL of --initial-cluster: " +
                                        (silent.empty() ? "it lists no other member" : silent));
}

}  // namespace kv::server
