#include "discovery.h"

#include <algorithm>
#include <set>

#include "base/url.h"
#include "server/members/identity.h"

namespace kvd {
namespace {

using kv::Code;
using kv::SrvRecord;
using kv::Status;

// This member's URLs, with their hosts as the records spell them. Several names may share an address, so only one
// record's host can stand for a URL. Otherwise each member could take all records for its own, and begin alone.
kv::Result<std::vector<kv::Url>> own_urls_in(std::span<const SrvRecord> https, std::span<const SrvRecord> http,
                                             const std::vector<std::string>& advertised) {
  std::vector<kv::Url> own;
  for (const std::string& text : advertised) {
    auto url = kv::parse_url(text);
    if (!url.ok()) continue;
    std::set<std::string> hosts;
    for (const auto& records : {https, http}) {
      for (const SrvRecord& record : records)
        if (url->port == record.port && kv::is_same_host(url->host, record.host)) hosts.insert(record.host);
    }
    if (hosts.size() > 1 && !hosts.contains(url->host)) {
      return kv::invalid_argument("--discovery-srv: the records for " + *hosts.begin() + " and " + *hosts.rbegin() +
                                  " both have an address of " + text +
                                  ": give --initial-advertise-peer-urls the host of this member's own record");
    }
    if (hosts.size() == 1) url->host = *hosts.begin();
    own.push_back(*std::move(url));
  }
  return own;
}

std::string record_name(bool tls, const std::string& service_name, const std::string& domain) {
  return std::string(tls ? "_etcd-server-ssl" : "_etcd-server") + (service_name.empty() ? "" : "-" + service_name) +
         "._tcp." + domain;
}

}  // namespace

Status take_members(std::span<const SrvRecord> https, std::span<const SrvRecord> http,
                    kv::server::MemberOptions* options) {
  const auto own_urls = own_urls_in(https, http, options->initial_advertise_peer_urls);
  if (!own_urls.ok()) return own_urls.status();
  std::map<std::string, std::vector<std::string>> members;
  std::string other_scheme;
  for (const auto& [scheme, records] : {std::pair("https", https), std::pair("http", http)}) {
    for (const SrvRecord& record : records) {
      const std::string url = std::string(scheme) + "://" + record.host + ":" + std::to_string(record.port);
      const auto is_at = [&record](const kv::Url& one) { return one.host == record.host && one.port == record.port; };
      const bool own = std::ranges::any_of(*own_urls, is_at);
      // As in etcd, a record can't change this member's scheme. That would let DNS turn TLS off.
      const auto is_it = [&, wanted = scheme](const kv::Url& one) { return is_at(one) && one.scheme == wanted; };
      if (own && std::ranges::none_of(*own_urls, is_it)) {
        other_scheme = url;
        continue;
      }
      members[own ? options->name : kv::server::kNameless + url].push_back(url);
    }
  }
  const auto self = members.find(options->name);
  if (self == members.end() && !other_scheme.empty()) {
    return kv::invalid_argument("--discovery-srv: the record for this member says " + other_scheme +
                                ", but --initial-advertise-peer-urls has another scheme");
  }
  if (self == members.end()) {
    return kv::invalid_argument("--discovery-srv: no record is for this member: none has the host and port of " +
                                options->initial_advertise_peer_urls.front() + " (--initial-advertise-peer-urls)");
  }
  options->initial_advertise_peer_urls = self->second;
  options->initial_cluster = std::move(members);
  return {};
}

Status discover_members(const std::string& domain, const std::string& service_name,
                        kv::server::MemberOptions* options) {
  const std::string https_name = record_name(true, service_name, domain);
  const std::string http_name = record_name(false, service_name, domain);
  const auto https = kv::look_up_srv(https_name);
  const auto http = kv::look_up_srv(http_name);
  if (https.empty() && http.empty()) {
    return Status(Code::kUnavailable, "--discovery-srv: DNS has no SRV records " + https_name + " and " + http_name +
                                          ", or does not answer");
  }
  return take_members(https, http, options);
}

std::vector<std::string> discover_peer_urls(const std::string& domain, const std::string& service_name) {
  std::vector<std::string> urls;
  for (const bool tls : {true, false}) {
    for (const SrvRecord& record : kv::look_up_srv(record_name(tls, service_name, domain)))
      urls.push_back((tls ? "https://" : "http://") + record.host + ":" + std::to_string(record.port));
  }
  return urls;
}

}  // namespace kvd
