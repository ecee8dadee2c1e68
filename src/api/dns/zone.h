// The names of a zone are the keys below a prefix, label by label from the right: with the zone kvd.local for
// /services/, a.web.kvd.local is the key /services/web/a, and web.kvd.local all keys /services/web/... with it.
// SkyDNS's keys have that form, too: skydns.local for /skydns/local/skydns/.
//
// A value is an address, alone or in a JSON object: 10.0.0.7, 10.0.0.7:8080, {"host":"10.0.0.7","port":8080} as SkyDNS
// writes it, or {"Addr":"10.0.0.7:8080"} as etcd's client libraries do.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/dns/message.h"
#include "base/status.h"
#include "etcdserverpb/rpc.pb.h"

namespace kv::api::dns {

struct Zone {
  Name domain{};
  std::string prefix{};  // ends with '/'

  // "kvd.local=/services/,skydns.local=/skydns/local/skydns/"
  static Result<std::vector<Zone>> parse(std::string_view text);
};

// The one with the longest domain that `name` is in; null: none.
const Zone* zone_of(const std::vector<Zone>& zones, const Name& name);

// Whether a label stands for any one part of a key.
inline bool is_wildcard(std::string_view label) { return label == "*" || label == "any"; }

// What is registered under a key.
struct Service {
  Name name{};         // of the key
  std::string host{};  // an address, or a name; empty: the value is only a text
  uint16_t port = 0;
  uint16_t priority = 10;
  uint16_t weight = 100;
  uint32_t ttl_s = 10;
  std::string text{};  // SkyDNS's field, or else the whole value
};
Service read_service(const Zone& zone, std::string_view key, const std::string& value);
// nullopt if its host is an address.
std::optional<Name> host_name(const Service& service);

// Leaves the record out if there is one that differs at most in its TTL.
void add_once(std::vector<Record>& records, Record record);

// Answers a query for a name in the zone. `found`: the keys that the name stands for (search.h).
// `with_hosts` gets the services that have a host: those that are names are for the caller to follow (lookup.h).
Answer answer_from(const Zone& zone, const Query& query, const etcdserverpb::RangeResponse& found,
                   std::vector<Service>* with_hosts = nullptr);
// The answer for names that carry an address themselves, which are the targets of some SRV records; nullopt for others.
std::optional<Answer> answer_address_name(const Zone& zone, const Query& query);

}  // namespace kv::api::dns
