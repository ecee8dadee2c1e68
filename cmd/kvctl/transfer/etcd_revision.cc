#include "kvctl/transfer/etcd_revision.h"

#include <algorithm>
#include <iterator>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "kvctl/transfer/destination.h"

namespace kv::kvctl {
namespace {

using Events = std::span<const client::Event>;

// etcd's defaults allow this much.
constexpr size_t kEtcdOpsMax = 128;
constexpr size_t kEtcdBytesMax = 1 << 20;

bool is_deletion(const client::Event& event) { return event.type == client::EventType::kDelete; }

// One of their keys that existed before their revision, or null.
const std::string* older_key(Events events) {
  std::set<std::string_view> created;
  for (const client::Event& event : events) {
    if (!is_deletion(event) && event.kv.version == 1) created.insert(event.kv.key);
    if (!created.contains(event.kv.key)) return &event.kv.key;
  }
  return nullptr;
}

// Fails without kFenceLease, and leaves no key: etcd allows to put and delete one at once in nested transactions.
std::vector<client::Op> fence() {
  constexpr std::string_view kKey = "\xffkvctl-migrate";
  return {client::txn_op(client::Txn().then({client::put_op(kKey, "", {.lease = kFenceLease})})),
          client::txn_op(client::Txn().then({client::remove_op(kKey)}))};
}

// etcd adds up the lengths of lists that are inside each other, so four levels of 32 hold a million operations.
std::vector<client::Op> nested(std::vector<client::Op> ops) {
  constexpr size_t kWidth = kEtcdOpsMax / 4;
  if (ops.size() < kEtcdOpsMax) return ops;  // the fence has a list of one
  while (ops.size() > kWidth) {
    std::vector<client::Op> groups;
    for (size_t i = 0; i < ops.size(); i += kWidth) {
      const auto group = std::span(ops).subspan(i, std::min(kWidth, ops.size() - i));
      groups.push_back(client::txn_op(client::Txn().then({group.begin(), group.end()})));
    }
    ops = std::move(groups);
  }
  return ops;
}

// Sets the lease of `plan`, if the events delete exactly the keys of one, and it has ended. A revocation has no guard:
// if it were delayed, it would delete later keys of a lease that goes on.
Status find_revoked_lease(Client& source, Client& etcd, Events events, const client::CallOptions& call,
                          EtcdRevision* plan) {
  if (!std::ranges::all_of(events, is_deletion)) return {};
  const auto first = etcd.get(events.front().kv.key, {}, call);
  if (!first.ok() || first->kvs.empty() || first->kvs.front().lease == 0) return first.status();
  const auto there = source.lease_time_to_live(first->kvs.front().lease, false, call);
  if (!there.ok() || there->granted_ttl.count() > 0) return there.status();
  auto lease = etcd.lease_time_to_live(first->kvs.front().lease, true, call);
  if (!lease.ok()) return lease.status();
  std::ranges::sort(lease->keys);
  const auto same = [](const std::string& key, const client::Event& event) { return key == event.kv.key; };
  if (std::equal(lease->keys.begin(), lease->keys.end(), events.begin(), events.end(), same))
    *plan = {.revoked_lease = lease->id, .its_ttl = lease->granted_ttl};
  return {};
}

// How many events at the front of `rest` one operation can make: deletions with no other key between them. etcd refuses
// a range that covers a key which is put. And such a key may be new, so that another one would take its place in the
// count.
Result<size_t> run_length(Client& etcd, Events rest, Events all, const client::CallOptions& call) {
  if (!is_deletion(rest.front())) return size_t{1};
  const std::string& first = rest.front().kv.key;
  const std::string* next_put = nullptr;
  for (const client::Event& event : all)
    if (!is_deletion(event) && event.kv.key >= first && (!next_put || event.kv.key < *next_put))
      next_put = &event.kv.key;
  size_t least = 1, most = 1;
  while (most < rest.size() && is_deletion(rest[most]) && rest[most].kv.key > rest[most - 1].kv.key &&
         (!next_put || rest[most].kv.key < *next_put))
    ++most;
  for (size_t tried = most; least < most; tried = (least + most + 1) / 2) {
    const auto keys = etcd.get(first, {.range_end = rest[tried - 1].kv.key + '\0', .count_only = true}, call);
    if (!keys.ok()) return keys.status();
    if (static_cast<size_t>(keys->count) == tried)
      least = tried;
    else
      most = tried - 1;
  }
  return least;
}

}  // namespace

Result<EtcdRevision> plan_revision(Client& source, Client& etcd, int64_t revision, Events events,
                                   const client::CallOptions& call) {
  // etcd makes no revision without a change.
  if (events.empty()) return EtcdRevision{.txn = client::Txn().then(fence())};
  EtcdRevision plan;
  const bool large = events.size() > kEtcdOpsMax || bytes_of(events) > kEtcdBytesMax;
  if (large) KV_RETURN_IF_ERROR(find_revoked_lease(source, etcd, events, call, &plan));
  if (plan.revoked_lease != 0) return plan;
  std::vector<client::Op> ops;
  for (Events rest = events; !rest.empty();) {
    const auto length = large && ops.size() < kEtcdOpsMax ? run_length(etcd, rest, events, call) : Result<size_t>(1);
    if (!length.ok()) return length.status();
    ops.push_back(*length == 1
                      ? op_of(rest.front())
                      : client::remove_op(rest.front().kv.key, {.range_end = rest[*length - 1].kv.key + '\0'}));
    rest = rest.subspan(*length);
  }
  // A key that exists and is older than this revision will never be so again. A new key may be missing again.
  const std::string* const older = older_key(events);
  const std::string& key = older != nullptr ? *older : events.front().kv.key;
  plan.txn.when({client::compare_mod_revision(key, client::Comparison::kLess, revision)});
  if (older != nullptr) {
    plan.txn.when({client::compare_version(key, client::Comparison::kGreater, 0)});
  } else {
    std::ranges::move(fence(), std::back_inserter(ops));
  }
  plan.txn.then(nested(std::move(ops)));
  return plan;
}

}  // namespace kv::kvctl
