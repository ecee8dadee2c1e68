#include "discovery.h"

#include "base/url.h"
#include "server/members/identity.h"

namespace kvd {
namespace {

using kv::Code;
using kv::SrvRecord;
using kv::Status;

bool is_own(const SrvRecord& record, const std::vector<std::string>& own_urls) {
  for (const std::string& text : own_urls) {
    const auto url = kv::parse_url(text);
    if (url.ok() && url->port == record.port && kv::is_same_host(url->host, record.host)) return true;
  }
  return false;
}

std::string record_name(bool tls, const std::string& service_name, const std::string& domain) {
  return std::string(tls ? "_etcd-server-ssl" : "_etcd-server") + (service_name.empty() ? "" : "-" + service_name) +
         "._tcp." + domain;
}

}  // namespace

Status take_members(std::span<const SrvRecord> https, std::span<const SrvRecord> http,
                    kv::server::MemberOptions* options) {
  std::map<std::string, std::vector<std::string>> members;
  std::string other_scheme;
  for (const auto& [scheme, records] : {std::pair("https", https), std::pair("http", http)}) {
    for (const SrvRecord& record : records) {
      const std::string url = std::string(scheme) + "://" + record.host + ":" + std::to_string(record.port);
      std::vector<std::string> own_urls = options->initial_advertise_peer_urls;
      const bool own = is_own(record, own_urls);
      // As in etcd, a record can't change this member's scheme. That would let DNS turn TLS off.
      std::erase_if(own_urls, [&](const std::string& one) { return !one.starts_with(url.substr(0, url.find('/'))); });
      if (own && !is_own(record, own_urls)) {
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
