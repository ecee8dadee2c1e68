#include "proxy/proxy_list.h"

#include "base/log.h"
#include "base/log_limit.h"
#include "client/model/types.h"
#include "client/registry.h"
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

}  // namespace

void ProxyList::get(Upstream& upstream, Then then) {
  std::unique_lock lock(mutex_);
  if (std::chrono::steady_clock::now() < fresh_until_) {
    const std::vector<std::string> known = addresses_;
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
  std::vector<std::string> addresses;
  for (const mvccpb::KeyValue& kv : response.kvs()) {
    if (kv.value().size() > kMaxValueBytes) continue;
    const auto endpoint = client::parse_endpoint(kv.value());
    if (endpoint && endpoint->address.size() <= kMaxAddressBytes) addresses.push_back(endpoint->address);
  }
  std::unique_lock lock(mutex_);
  const auto now = std::chrono::steady_clock::now();
  if (is_read) valid_until_ = now + kKeptFor;
  if (is_read || now >= valid_until_) addresses_ = is_read ? std::move(addresses) : std::vector<std::string>();
  const std::vector<std::string> known = addresses_;
  fresh_until_ = now + kFreshFor;
  const std::vector<Then> waiting = std::exchange(waiting_, {});
  lock.unlock();
  for (const Then& then : waiting) then(known);
}

}  // namespace kv::proxy
