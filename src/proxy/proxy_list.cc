#include "proxy/proxy_list.h"

#include <unistd.h>

#include <climits>
#include <nlohmann/json.hpp>

#include "base/log.h"
#include "base/log_limit.h"
#include "base/utf8.h"
#include "client/model/types.h"
#include "etcdserverpb/rpc.pb.h"

namespace kv::proxy {
namespace {

constexpr int64_t kMaxProxies = 1000;
constexpr size_t kMaxAddressBytes = 300;  // a host name and a port
// A proxy's own entry is shorter. This thread carries all calls, and the time to parse can be quadratic in the size.
constexpr size_t kMaxValueBytes = 1 << 10;
constexpr std::chrono::seconds kFreshFor{1};
constexpr std::chrono::seconds kKeptFor{30};
constexpr std::chrono::seconds kTimeout{2};

using nlohmann::json;

// The metadata is a JSON string, which holds JSON again.
std::string name_of(const client::ServiceEndpoint& endpoint) {
  const json text = json::parse(endpoint.metadata, nullptr, /*allow_exceptions=*/false);
  const json fields = text.is_string() ? json::parse(text.get<std::string>(), nullptr, false) : json();
  const auto name = fields.find("name");
  return name != fields.end() && name->is_string() && *name != "" ? name->get<std::string>() : endpoint.address;
}

}  // namespace

ListedProxy this_proxy(std::string address) {
  char host[HOST_NAME_MAX + 1] = {};
  const bool has_name = ::gethostname(host, HOST_NAME_MAX) == 0 && host[0] != '\0' && is_utf8(host);
  return {.name = has_name ? host : "proxy", .address = std::move(address)};
}

client::ServiceEndpoint registration_of(const ListedProxy& proxy) {
  return {.address = proxy.address, .metadata = json(json{{"name", proxy.name}}.dump()).dump()};
}

void ProxyList::get(Upstream& upstream, Then then) {
  std::unique_lock lock(mutex_);
  if (std::chrono::steady_clock::now() < fresh_until_) {
    const std::vector<ListedProxy> known = proxies_;
    lock.unlock();
    return then(known);
  }
  waiting_.push_back(std::move(then));
  if (waiting_.size() > 1) return;
  lock.unlock();
  etcdserverpb::RangeRequest read;
  read.set_key(prefix_);
  read.set_range_end(client::prefix_end(prefix_));
  read.set_limit(kMaxProxies);
  read.set_serializable(true);
  upstream.call({.path = "/etcdserverpb.KV/Range",
                 .bytes = read.SerializeAsString(),
                 .timeout = kTimeout,
                 .reads_only = true,
                 .may_be_long = true},
                [this](const Status& status, const std::string& bytes) { answered(status, bytes); });
}

void ProxyList::answered(const Status& status, const std::string& bytes) {
  etcdserverpb::RangeResponse response;
  const bool is_read = status.ok() && response.ParseFromString(bytes);
  static LogLimit limit;
  if (!is_read && limit.next())
    log_warning("can't read the list of proxies", {{"prefix", prefix_}, {"error", status.text()}});
  std::vector<ListedProxy> proxies;
  for (const mvccpb::KeyValue& kv : response.kvs()) {
    if (kv.value().size() > kMaxValueBytes) continue;
    const auto endpoint = client::parse_endpoint(kv.value());
    if (endpoint && endpoint->address.size() <= kMaxAddressBytes)
      proxies.push_back({name_of(*endpoint), endpoint->address});
  }
  std::unique_lock lock(mutex_);
  const auto now = std::chrono::steady_clock::now();
  if (is_read) valid_until_ = now + kKeptFor;
  if (is_read || now >= valid_until_) proxies_ = is_read ? std::move(proxies) : std::vector<ListedProxy>();
  const std::vector<ListedProxy> known = proxies_;
  fresh_until_ = now + kFreshFor;
  const std::vector<Then> waiting = std::exchange(waiting_, {});
  lock.unlock();
  for (const Then& then : waiting) then(known);
}

}  // namespace kv::proxy
