#include "kvctl/transfer/mirror.h"

#include <chrono>
#include <cstdio>
#include <optional>
#include <set>
#include <span>
#include <tuple>
#include <utility>
#include <vector>

#include "kvctl/text/go_format.h"

namespace kv::kvctl {
namespace {

constexpr int64_t kPageKeys = 1000;
constexpr size_t kCopyBytes = 512 << 10;  // of one transaction; etcd takes 1.5 MiB by default
constexpr auto kAskProgress = std::chrono::seconds(1);

// As in etcdctl, a call waits for as long as its cluster is down. But a write that was sent is never repeated: the
// first one could still take effect after later ones.
client::CallOptions patiently(const MirrorOptions& options) {
  return {.timeout = std::chrono::milliseconds::max(), .stop = options.stop, .wait_for_ready = true};
}

// A wrong address must be noticed at once. The user may lack the right to this read.
Status check_reachable(Client& cluster, const MirrorOptions& options) {
  const Status read = cluster.get("x", {.count_only = true}, options.call).status();
  return read.code() == Code::kUnavailable || read.code() == Code::kDeadlineExceeded ? read : Status();
}

std::string first_key(const MirrorOptions& options) {
  return options.prefix.empty() ? std::string(1, '\0') : options.prefix;
}
std::string range_end(const MirrorOptions& options) {
  return options.prefix.empty() ? std::string(1, '\0') : client::prefix_end(options.prefix);
}

// How many of the first keys go into one transaction: at least one.
size_t batch_size(std::span<const client::KeyValue> kvs, const MirrorOptions& options) {
  size_t count = 0;
  for (size_t bytes = 0; count < kvs.size() && count < static_cast<size_t>(options.max_txn_ops); ++count) {
    bytes += options.dest_prefix.size() + kvs[count].key.size() + kvs[count].value.size();
    if (bytes > kCopyBytes && count > 0) break;
  }
  return count;
}

Status put_together(Client& destination, std::span<const client::KeyValue> kvs, const MirrorOptions& options) {
  std::vector<client::Op> ops;
  for (const client::KeyValue& kv : kvs) {
    const auto there = mirrored_key(options, kv.key);
    if (!there.ok()) return there.status();
    // The largest value that a put may have is too large for a transaction.
    if (kvs.size() == 1) return destination.put(*there, kv.value, {}, patiently(options)).status();
    ops.push_back(client::put_op(*there, kv.value));
  }
  return destination.commit(client::Txn().then(std::move(ops)), patiently(options)).status();
}

Status copy_page(Client& destination, std::span<const client::KeyValue> kvs, MirrorOptions options,
                 MirrorProgress& progress) {
  while (!kvs.empty()) {
    if (options.stop.stop_requested()) return {Code::kCanceled, "interrupted"};
    const size_t count = batch_size(kvs, options);
    const Status put = put_together(destination, kvs.first(count), options);
    // The destination may have lower limits than the default ones.
    if (count > 1 && (put.code() == Code::kInvalidArgument || put.code() == Code::kResourceExhausted)) {
      options.max_txn_ops = static_cast<int64_t>(count / 2);
      continue;
    }
    KV_RETURN_IF_ERROR(put);
    progress.copied.fetch_add(static_cast<int64_t>(count), std::memory_order_relaxed);
    kvs = kvs.subspan(count);
  }
  return {};
}

// Copies all keys as they are at one revision, and returns that revision.
Result<int64_t> copy_all(Client& source, Client& destination, const MirrorOptions& options, MirrorProgress& progress) {
  client::GetOptions page{.range_end = range_end(options), .limit = kPageKeys};
  std::string key = first_key(options);
  while (true) {
    const auto read = source.get(key, page, patiently(options));
    if (read.status().code() == Code::kResourceExhausted && page.limit > 1) {  // the values are too large for so many
      page.limit = std::max<int64_t>(page.limit / 8, 1);
      continue;
    }
    if (!read.ok()) return read.status();
    if (page.revision == 0) {
      page.revision = read->header.revision;
      progress.keys = read->count;
    }
    KV_RETURN_IF_ERROR(copy_page(destination, read->kvs, options, progress));
    if (!read->more || read->kvs.empty()) return page.revision;
    key = read->kvs.back().key + '\0';
    size_t bytes = 0;
    for (const client::KeyValue& kv : read->kvs) bytes += kv.value.size();
    if (bytes < kCopyBytes) page.limit = std::min<int64_t>(2 * page.limit, kPageKeys);
  }
}

// The events of one response: whole revisions, in order.
Status copy_events(Client& destination, const MirrorOptions& options, const std::vector<client::Event>& events,
                   MirrorProgress& progress) {
  for (size_t begin = 0; begin < events.size();) {
    const int64_t revision = events[begin].kv.mod_revision;
    std::vector<client::Op> ops;
    std::set<std::string_view> keys;  // a revision may change a key twice, but a plain transaction may not
    size_t end = begin, bytes = 0;
    while (end < events.size() && events[end].kv.mod_revision == revision &&
           ops.size() < static_cast<size_t>(options.max_txn_ops)) {
      // Puts with ignore_value make revisions that are larger than any request.
      constexpr size_t kUsualMaxRequestBytes = 1536 << 10, kOpBytes = 16;
      bytes += kOpBytes + options.dest_prefix.size() + events[end].kv.key.size() + events[end].kv.value.size();
      if (!ops.empty() && bytes > kUsualMaxRequestBytes) break;
      if (!keys.insert(events[end].kv.key).second) break;
      const client::Event& event = events[end++];
      const auto key = mirrored_key(options, event.kv.key);
      if (!key.ok()) return key.status();
      ops.push_back(event.type == client::EventType::kDelete ? client::remove_op(*key)
                                                             : client::put_op(*key, event.kv.value));
    }
    const bool one_put = ops.size() == 1 && events[begin].type != client::EventType::kDelete;
    KV_RETURN_IF_ERROR(one_put ? put_together(destination, {&events[begin].kv, 1}, options)
                               : destination.commit(client::Txn().then(std::move(ops)), patiently(options)).status());
    progress.copied.fetch_add(static_cast<int64_t>(end - begin), std::memory_order_relaxed);
    begin = end;
    if (end < events.size() && events[end].kv.mod_revision == revision) continue;
    // Not the header's revision: that is the source's newest, also while the watch is far behind.
    progress.revision = revision;
    progress.next = revision + 1;
    if (options.stop.stop_requested()) return {Code::kCanceled, "interrupted"};
  }
  return {};
}

// nullopt: no member says its version now.
std::optional<bool> progress_is_reliable(Client& source, const client::CallOptions& call) {
  std::optional<bool> reliable;
  for (const std::string& endpoint : source.endpoints()) {
    const auto status = source.status(endpoint, call);
    if (status.ok() && !reports_progress_in_order(status->version)) return false;
    // Only newer versions ask for a right to this call.
    if (status.ok() || status.status().code() == Code::kPermissionDenied) reliable = true;
  }
  return reliable;
}

}  // namespace

Result<std::string> mirrored_key(const MirrorOptions& options, const std::string& key) {
  if (!key.starts_with(options.prefix))
    return Status(Code::kDataLoss, "the source has sent the key " + go_quote(key) + ", which lacks the prefix");
  return options.dest_prefix + key.substr(options.prefix.size());
}

bool reports_progress_in_order(const std::string& version) {
  int major = 0, minor = 0, patch = 0;
  if (std::sscanf(version.c_str(), "%4d.%4d.%4d", &major, &minor, &patch) != 3) return false;
  return std::tuple(major, minor, patch) >= std::tuple(3, 5, 13) || (major == 3 && minor == 4 && patch >= 31);
}

Status mirror(Client& source, Client& destination, const MirrorOptions& options, MirrorProgress& progress) {
  int64_t start = options.revision;
  if (start > 1) {
    progress.revision = start - 1;
    progress.next = start;
  }
  for (Client* const cluster : {&source, &destination}) KV_RETURN_IF_ERROR(check_reachable(*cluster, options));
  if (start <= 1) {
    const auto copied_at = copy_all(source, destination, options, progress);
    if (!copied_at.ok()) return copied_at.status();
    start = *copied_at + 1;
  }
  progress.keys = 0;
  progress.revision = start - 1;
  progress.next = start;
  client::Watcher watcher =
      source.watch(first_key(options), {.range_end = range_end(options), .start_revision = start});
  std::optional<bool> reliable;
  while (true) {
    const auto next = watcher.next({.deadline = std::chrono::steady_clock::now() + kAskProgress, .stop = options.stop});
    if (!next.ok() && next.status().code() == Code::kDeadlineExceeded && !watcher.end()) {
      if (!reliable) reliable = progress_is_reliable(source, options.call);
      if (reliable == true) watcher.request_progress();  // nothing has changed: this says up to where
      continue;
    }
    if (!next.ok()) return next.status();
    if (Status failed = copy_events(destination, options, next->events, progress); !failed.ok()) return failed;
    if (next->progress() && reliable == true) progress.revision = next->header.revision;
  }
}

}  // namespace kv::kvctl
