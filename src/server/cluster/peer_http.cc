#include "server/cluster/peer_http.h"

#include <boost/asio/buffer.hpp>
#include <boost/beast/http.hpp>
#include <boost/json/src.hpp>
#include <charconv>
#include <optional>
#include <stdexcept>

#include "base/log.h"
#include "raft/transport/transport_query.h"
#include "server/call/versions.h"

namespace kv::server {
namespace {

namespace asio = boost::asio;
namespace http = boost::beast::http;
namespace json = boost::json;
using boost::system::error_code;

constexpr std::string_view kClusterIdHeader = "X-Etcd-Cluster-ID";
// For a member that begins without data (raft/core/first_start.h).
constexpr std::string_view kLastIndexHeader = "X-Kvd-Last-Index";
constexpr std::string_view kAppliedIndexHeader = "X-Kvd-Applied-Index";
constexpr std::string_view kCommitIndexHeader = "X-Kvd-Commit-Index";
constexpr std::string_view kListedIndexHeader = "X-Kvd-Listed-Index";
constexpr std::string_view kForcedStartHeader = "X-Kvd-Forced-Start";
constexpr std::string_view kMemberIdHeader = "X-Kvd-Member-ID";
constexpr std::string_view kSeenClusterHeader = "X-Kvd-Seen-Cluster";
// Limit for a response. A member list takes some kilobytes.
constexpr size_t kMaxResponseBytes = 1 << 20;

std::string response(std::string_view status, std::string_view type, const ClusterInfo& cluster,
                     const std::string& body) {
  std::string out = "HTTP/1.1 ";
  out.append(status).append("\r\nContent-Type: ").append(type).append("\r\n");
  out.append(kClusterIdHeader).append(": ").append(hex_id(cluster.cluster_id));
  out.append("\r\n").append(kLastIndexHeader).append(": ").append(to_string(cluster.last_index));
  out.append("\r\n").append(kAppliedIndexHeader).append(": ").append(to_string(cluster.applied_index));
  out.append("\r\n").append(kCommitIndexHeader).append(": ").append(to_string(cluster.commit_index));
  out.append("\r\n").append(kListedIndexHeader).append(": ").append(to_string(cluster.listed_index));
  if (cluster.forced_start != 0)
    out.append("\r\n").append(kForcedStartHeader).append(": ").append(std::to_string(cluster.forced_start));
  if (cluster.member_id != 0)
    out.append("\r\n").append(kMemberIdHeader).append(": ").append(std::to_string(cluster.member_id));
  if (cluster.has_seen_cluster) out.append("\r\n").append(kSeenClusterHeader).append(": 1");
  out += "\r\nContent-Length: " + std::to_string(body.size()) + "\r\nConnection: close\r\n\r\n" + body;
  return out;
}

template <typename Urls>
json::array list(const Urls& urls) {
  json::array out;
  for (const std::string& url : urls) out.emplace_back(url);
  return out;
}

json::value value_of(const etcdserverpb::Member& member) {
  json::object out;
  out["id"] = member.id();
  out["peerURLs"] = list(member.peerurls());
  if (member.islearner()) out["isLearner"] = true;
  if (!member.name().empty()) out["name"] = member.name();
  if (member.clienturls_size() > 0) out["clientURLs"] = list(member.clienturls());
  return out;
}

Status nonsense(const std::string& what) { return {Code::kUnavailable, "invalid answer to GET /members: " + what}; }

bool take_strings(const json::object& from, std::string_view name,
                  google::protobuf::RepeatedPtrField<std::string>* to) {
  const json::value* const found = from.if_contains(name);
  if (found == nullptr) return true;
  if (!found->is_array()) return false;
  for (const json::value& item : found->get_array()) {
    if (!item.is_string()) return false;
    *to->Add() = std::string(item.get_string());
  }
  return true;
}

bool read_member(const json::value& from, etcdserverpb::Member* to) {
  if (!from.is_object()) return false;
  const json::object& object = from.get_object();
  const json::value* const id = object.if_contains("id");
  if (id == nullptr) return false;
  error_code error;
  to->set_id(id->to_number<uint64_t>(error));
  if (error || to->id() == 0) return false;
  if (const json::value* const name = object.if_contains("name")) {
    if (!name->is_string()) return false;
    to->set_name(std::string(name->get_string()));
  }
  if (const json::value* const learner = object.if_contains("isLearner")) {
    if (!learner->is_bool()) return false;
    to->set_islearner(learner->get_bool());
  }
  return take_strings(object, "peerURLs", to->mutable_peerurls()) &&
         take_strings(object, "clientURLs", to->mutable_clienturls());
}

// 0 where the header is missing; nullopt where it is not a number.
std::optional<raft::Index> read_index(const http::response<http::string_body>& response, std::string_view name) {
  const std::string text(response[name]);
  if (text.empty()) return raft::Index(0);
  uint64_t index = 0;
  const auto [end, wrong] = std::from_chars(text.data(), text.data() + text.size(), index);
  if (wrong != std::errc() || end != text.data() + text.size()) return std::nullopt;
  return raft::Index(index);
}

Result<ClusterInfo> read(const http::response<http::string_body>& response) {
  if (response.result() != http::status::ok) return nonsense("HTTP status " + std::to_string(response.result_int()));
  ClusterInfo info;
  const std::string id(response[kClusterIdHeader]);
  const auto [end, wrong] = std::from_chars(id.data(), id.data() + id.size(), info.cluster_id, 16);
  if (id.empty() || wrong != std::errc() || end != id.data() + id.size()) return nonsense("no cluster id");
  error_code error;
  const json::value body = json::parse(response.body(), error);
  if (error || !body.is_array()) return nonsense("the body is not a list");
  for (const json::value& item : body.get_array()) {
    etcdserverpb::Member member;
    if (!read_member(item, &member)) return nonsense("the list contains an invalid member");
    info.members.push_back(std::move(member));
  }
  const auto last = read_index(response, kLastIndexHeader);
  const auto applied = read_index(response, kAppliedIndexHeader);
  const auto commit = read_index(response, kCommitIndexHeader);
  const auto listed = read_index(response, kListedIndexHeader);
  if (!last || !applied || !commit || !listed) return nonsense("an index is not a number");
  info.last_index = *last;
  info.applied_index = *applied;
  info.commit_index = *commit;
  info.listed_index = *listed;
  info.forced_start = read_index(response, kForcedStartHeader).value_or(raft::Index(0)).value();
  info.member_id = read_index(response, kMemberIdHeader).value_or(raft::Index(0)).value();
  info.has_seen_cluster = response[kSeenClusterHeader] == "1";
  if (info.members.empty()) return nonsense("the list is empty");
  return info;
}

}  // namespace

std::string answer_peer_http(std::string_view path, const ClusterInfo& cluster, std::string_view cluster_version) {
  if (path == "/members") {
    json::array all;
    for (const etcdserverpb::Member& member : cluster.members) all.push_back(value_of(member));
    return response("200 OK", "application/json", cluster, json::serialize(all) + "\n");
  }
  if (path == "/version") {
    json::object versions;
    versions["etcdserver"] = std::string(kServerVersion);
    versions["etcdcluster"] = std::string(cluster_version);
    return response("200 OK", "application/json", cluster, json::serialize(versions));
  }
  return response("404 Not Found", "text/plain; charset=utf-8", cluster, "404 page not found\n");
}

Result<ClusterInfo> read_members_response(std::string_view text) {
  http::response_parser<http::string_body> parser;
  parser.body_limit(kMaxResponseBytes);
  parser.eager(true);
  error_code error;
  try {
    parser.put(asio::buffer(text.data(), text.size()), error);
  } catch (const std::length_error&) {  // Beast throws for a trailer field of 64 KiB
    return nonsense("a field is too long");
  }
  if (!error) parser.put_eof(error);
  if (error) return nonsense(error.message());
  return read(parser.get());
}

Result<ClusterInfo> fetch_members(const std::string& url, const std::shared_ptr<tls::Context>& tls,
                                  int64_t timeout_ms) {
  const auto response = raft::ask_peer(url, "/members", tls, timeout_ms);
  if (!response.ok()) return response.status();
  return read_members_response(*response);
}

}  // namespace kv::server
