#include "server/cluster/first_members.h"

#include <algorithm>

#include "base/system/dns_service.h"
#include "base/utf8.h"
#include "raft/core/quorum.h"
#include "server/members/identity.h"
#include "server/members/membership.h"

namespace kv::server {
namespace {

std::string joined(const std::vector<std::string>& urls) {
  std::string out;
  for (const std::string& url : urls) out += (out.empty() ? "" : ",") + url;
  return out;
}

bool has_all(const std::vector<std::string>& urls, const std::vector<std::string>& wanted) {
  return std::ranges::all_of(wanted, [&](const std::string& url) {
    return std::ranges::count(urls, url) > 0 ||
           std::ranges::any_of(urls, [&](const std::string& one) { return is_same_url(one, url); });
  });
}

}  // namespace

Result<kvdpb::Bootstrap> first_members(const MemberOptions& options) {
  auto cluster = options.initial_cluster;
  if (cluster.empty()) cluster[options.name] = options.initial_advertise_peer_urls;
  const auto self = cluster.find(options.name);
  if (self == cluster.end()) {
    return Status(Code::kInvalidArgument,
                  "--initial-cluster does not contain this member's --name \"" + options.name + "\"");
  }
  const std::vector<std::string>&listed = self->second, &advertised = options.initial_advertise_peer_urls;
  if (listed.size() != advertised.size() || !has_all(listed, advertised) || !has_all(advertised, listed)) {
    return Status(Code::kInvalidArgument, "--initial-cluster gives \"" + options.name + "\" the peer URLs " +
                                              joined(listed) + ", but --initial-advertise-peer-urls says " +
                                              joined(advertised));
  }
  if (cluster.size() > raft::kMaxMembers) {
    return Status(Code::kInvalidArgument, "the first cluster has " + std::to_string(cluster.size()) +
                                              " members, and the limit is " + std::to_string(raft::kMaxMembers));
  }
  kvdpb::Bootstrap bootstrap;
  std::vector<uint64_t> ids;
  for (const auto& [name, urls] : cluster) {
    if (!is_utf8(name) || !std::ranges::all_of(urls, is_utf8))
      return Status(Code::kInvalidArgument,
                    "the name or a URL of the first member \"" + valid_utf8(name) + "\" is not UTF-8");
    etcdserverpb::Member& member = *bootstrap.add_members();
    member.set_id(member_id(urls, options.initial_cluster_token));
    if (!name.starts_with(kNameless)) member.set_name(name);
    for (const std::string& url : urls) member.add_peerurls(url);
    ids.push_back(member.id());
    if (name == options.name) bootstrap.set_member_id(member.id());
  }
  bootstrap.set_cluster_id(cluster_id(ids));
  return bootstrap;
}

Status write_identity(raft::LogStore& log, const kvdpb::Bootstrap& bootstrap) {
  return log.put_meta(kBootstrapName, bootstrap.SerializeAsString());
}

bool is_first_member(const kvdpb::Bootstrap& bootstrap, uint64_t id) {
  return std::ranges::count(bootstrap.members(), id, &etcdserverpb::Member::id) > 0;
}

Status mark_restored(raft::LogStore& log) { return log.put_meta(kRestoredName, to_string(log.last_index())); }

Status clear_restored(raft::LogStore& log) { return log.put_meta(kRestoredName, ""); }

// An older kvd does not clear the mark.
Result<bool> is_just_restored(const raft::LogStore& log) {
  const auto mark = log.get_meta(kRestoredName);
  if (!mark.ok()) return mark.status();
  return *mark == to_string(log.last_index());
}

FirstRecords first_records(const kvdpb::Bootstrap& bootstrap) {
  FirstRecords first;
  for (const etcdserverpb::Member& member : bootstrap.members()) {
    first.configuration.voters.emplace_back(member.id());
    first.records.emplace_back(member_record(member.id()), member.SerializeAsString());
  }
  std::sort(first.configuration.voters.begin(), first.configuration.voters.end());
  first.records.emplace_back(kConfigurationRecord, encode(first.configuration));
  return first;
}

// A state remembers every member that its cluster has had.
Status check_same_cluster(const store::Store& state, const kvdpb::Bootstrap& bootstrap) {
  const auto is_known = [&state](const etcdserverpb::Member& first) {
    return state.record(member_record(first.id())) || state.record(removed_record(first.id()));
  };
  if (bootstrap.members().empty() || std::ranges::any_of(bootstrap.members(), is_known)) return {};
  return {Code::kDataLoss, "the state and the log are of different clusters: the state's members are " +
                               listed(members(state)) + ". Check --data-dir and --wal-dir"};
}

Status check_same_history(const store::Store& state, const raft::LogStore& log) {
  // A restore keeps the ids of the members, but gives its state a term of its own.
  const raft::Index applied(state.applied_index());
  const raft::Term term(state.applied_term());
  if (!term || log.term(applied).value_or(term) == term) return {};
  return {Code::kDataLoss, "the state and the log are of different histories: they disagree on entry " +
                               to_string(applied) +
                               ". Was only one of them restored? See \"Damaged member\" in docs/runbook.md"};
}

}  // namespace kv::server
