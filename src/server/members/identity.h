// A member's identity: ids are derived from addresses as in etcd, so that all first members agree on the cluster
// without communicating. Also parses the lists that describe a cluster on a command line.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "base/url.h"

namespace kv::server {

// "http://a:1,http://b:2": each checked by check_url, and without a slash at its end.
Result<std::vector<std::string>> parse_url_list(std::string_view text);

// "m1=http://a:2380,m2=http://b:2380,m2=http://c:2380": a name may appear several times.
// "=http://d:2380" is a member without a name: `member add` lists a member this way that was added but has not started.
// Its key is kNameless and its URL.
inline constexpr char kNameless = '=';
Result<std::map<std::string, std::vector<std::string>>> parse_initial_cluster(std::string_view text);

// The first eight bytes of SHA-1 over the sorted peer URLs and the cluster's token, as etcd computes a first
// member's id; never 0.
uint64_t member_id(std::vector<std::string> peer_urls, std::string_view cluster_token);

// The first eight bytes of SHA-1 over the first members' ids, sorted, big endian.
uint64_t cluster_id(std::vector<uint64_t> member_ids);

}  // namespace kv::server
