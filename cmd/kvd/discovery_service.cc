#include "discovery_service.h"

#include <charconv>
#include <string>
#include <utility>

#include "base/log.h"
#include "client/client.h"
#include "server/members/identity.h"

namespace kvd {
namespace {

kv::Result<int64_t> size_of_cluster(kv::Client& service, const std::string& key) {
  const auto found = service.get(key);
  if (!found.ok()) return found.status();
  const std::string text = found->kvs.empty() ? "" : found->kvs.front().value;
  int64_t size = 0;
  if (std::from_chars(text.data(), text.data() + text.size(), size).ptr != text.data() + text.size() || size < 1)
    return kv::invalid_argument("the key " + key + " must hold the number of members");
  return size;
}

// Unavailable while members are missing.
kv::Status register_and_list(kv::Client& service, const std::string& token, kv::server::MemberOptions* options) {
  const std::string root = "/_etcd/registry/" + token, folder = root + "/members/";
  const auto size = size_of_cluster(service, root + "/_config/size");
  if (!size.ok()) return size.status();
  const auto first = service.get(folder, {.range_end = kv::client::prefix_end(folder),
                                          .limit = *size,
                                          .sort_order = kv::client::SortOrder::kAscend,
                                          .sort_target = kv::client::SortTarget::kCreateRevision});
  if (!first.ok()) return first.status();
  const std::string own_key = folder + kv::hex_id(kv::server::member_id(options->initial_advertise_peer_urls, token));
  std::string all;
  bool registered = false;
  for (const kv::client::KeyValue& member : first->kvs) {
    all += (all.empty() ? "" : ",") + member.value;
    registered |= member.key == own_key;
    if (member.key != own_key && member.value.starts_with(options->name + "="))
      return kv::invalid_argument("another member has registered with the same --name: " + member.value);
  }
  if (std::ssize(first->kvs) < *size) {
    std::string own;
    for (const std::string& url : options->initial_advertise_peer_urls)
      own += (own.empty() ? "" : ",") + options->name + "=" + url;
    if (!registered) KV_RETURN_IF_ERROR(service.put(own_key, own).status());
    return {kv::Code::kUnavailable, std::to_string(first->kvs.size() + (registered ? 0 : 1)) + " of " +
                                        std::to_string(*size) + " members have registered"};
  }
  if (!registered) return kv::invalid_argument("the cluster is full (" + all + "): use `kvctl member add`");
  auto members = kv::server::parse_initial_cluster(all);
  if (!members.ok()) return members.status();
  if (std::ssize(*members) != *size) return kv::invalid_argument("each member needs a name of its own: " + all);
  options->initial_cluster = *std::move(members);
  options->initial_cluster_token = token;
  return {};
}

}  // namespace

kv::Status ask_discovery_service(const DiscoveryService& service, const std::function<bool()>& pause,
                                 kv::server::MemberOptions* options) {
  kv::client::ClientOptions settings{.endpoints = service.endpoints,
                                     .tls = {.always = !service.insecure_transport,
                                             .ca_file = service.cacert,
                                             .cert_file = service.cert,
                                             .key_file = service.key,
                                             .insecure_skip_verify = service.insecure_skip_tls_verify},
                                     .user = service.user,
                                     .password = service.password};
  settings.receive_bytes_max = 4 << 20;
  settings.connection_bytes_max = 16 << 20;
  settings.read_ahead = false;
  const auto client = kv::Client::create(settings);
  std::string told;
  do {
    const kv::Status status = client.ok() ? register_and_list(**client, service.token, options) : client.status();
    if (status.ok()) return {};
    if (status.code() != kv::Code::kUnavailable && status.code() != kv::Code::kDeadlineExceeded)
      return kv::invalid_argument("--discovery-endpoints: " + status.text());
    if (std::exchange(told, status.text()) != status.text())
      kv::log_info("waiting for the discovery service", {{"why", told}});
  } while (pause());
  return {kv::Code::kCanceled, "stopped while waiting for the discovery service"};
}

}  // namespace kvd
