#include "kvctl/transfer/lease_copy.h"

#include <algorithm>
#include <functional>
#include <iterator>
#include <thread>
#include <utility>
#include <vector>

#include "kvctl/text/go_format.h"
#include "kvctl/transfer/repeater.h"
#include "server/call/errors.h"

namespace kv::kvctl {
namespace {

using std::chrono::steady_clock;

constexpr std::chrono::seconds kMatchEvery{10};
constexpr std::chrono::seconds kPassMax{2};
constexpr auto kNoDeadline = steady_clock::time_point::max();
constexpr size_t kLeasesAtOnce = 32;  // so that they share the destination's syncs
// For a lease that ended before its TTL could be read. Its keys' deletion is about to arrive.
constexpr std::chrono::seconds kEndedLeaseTtl{60};

Status too_many_lease_changes() { return {Code::kAborted, "too many leases began or ended at the last moment"}; }

// Runs `work` for each lease, on several threads. It ends with the first error, or at the deadline.
Status for_each_lease(const std::set<int64_t>& ids, steady_clock::time_point deadline,
                      const std::function<Status(int64_t)>& work) {
  std::mutex mutex;  // guards the next two
  auto next = ids.begin();
  Status failure;
  const auto run = [&] {
    std::unique_lock lock(mutex);
    while (failure.ok() && next != ids.end()) {
      const int64_t id = *next++;
      lock.unlock();
      const Status done = steady_clock::now() < deadline ? work(id) : too_many_lease_changes();
      lock.lock();
      if (failure.ok()) failure = done;
    }
  };
  std::vector<std::jthread> threads;
  while (threads.size() < std::min(ids.size(), kLeasesAtOnce)) threads.emplace_back(run);
  threads.clear();
  return failure;
}

std::set<int64_t> without(std::set<int64_t> all, const std::set<int64_t>& some) {
  std::erase_if(all, [&some](int64_t id) { return some.contains(id); });
  return all;
}

}  // namespace

Status LeaseCopy::list() {
  const auto leases = copy_.lease_list(call_);
  if (!leases.ok()) return leases.status();
  ids_ = {leases->ids.begin(), leases->ids.end()};
  std::erase_if(ids_, [this](int64_t id) { return destination_.uses_lease(id); });
  std::erase_if(ttls_, [this](const auto& one) { return !ids_.contains(one.first); });
  return {};
}

// Several threads may run it at once.
Status LeaseCopy::grant(int64_t id) {
  const auto there = source_.lease_time_to_live(id, false, call_);
  if (!there.ok() && there.status().code() != Code::kNotFound) return there.status();
  const bool known = there.ok() && there->granted_ttl > std::chrono::seconds::zero();
  const auto granted = copy_.lease_grant(known ? there->granted_ttl : kEndedLeaseTtl, id, destination_.change_call());
  if (!granted.ok() && !granted.status().text().ends_with("lease already exists")) return granted.status();
  const std::lock_guard lock(mutex_);
  ids_.insert(id);
  ttls_.erase(id);
  if (!known) ttls_[id] = {.matches = false};  // the source may grant the id again
  if (known && granted.ok()) ttls_[id] = {.granted = there->granted_ttl, .revision = there->header.revision};
  return {};
}

// A cluster raises a TTL that is too short for its election timeout.
Result<bool> LeaseCopy::is_same_ttl(std::chrono::seconds there, std::chrono::seconds here) {
  if (here <= there) return here == there;
  if (!shortest_ttl_) {
    const auto probe = copy_.lease_grant(std::chrono::seconds(1), 0, destination_.change_call());
    if (!probe.ok()) return probe.status();
    shortest_ttl_ = probe->ttl;
    (void)copy_.lease_revoke(probe->id, destination_.change_call());  // or else match() does
  }
  return here <= *shortest_ttl_;
}

// Grants a lease again if its TTL is not the source's. With keys it stays, because their deletion would be a revision.
Status LeaseCopy::match_ttl(int64_t id) {
  const auto there = source_.lease_time_to_live(id, false, call_);
  if (!there.ok()) return there.status().code() == Code::kNotFound ? Status() : there.status();
  Ttl& ttl = ttls_[id];
  const bool ended = there->granted_ttl <= std::chrono::seconds::zero();
  const bool as_before = ttl.matches && ttl.granted == there->granted_ttl;
  ttl = {.granted = there->granted_ttl, .revision = there->header.revision, .matches = ended || as_before};
  if (ttl.matches) return {};
  const auto had = copy_.lease_time_to_live(id, false, call_);
  if (!had.ok() && had.status().code() != Code::kNotFound) return had.status();
  if (!had.ok() || had->granted_ttl <= std::chrono::seconds::zero()) return grant(id);
  const auto same = is_same_ttl(ttl.granted, had->granted_ttl);
  if (!same.ok()) return same.status();
  ttl.matches = *same;
  if (ttl.matches) return {};

  KV_RETURN_IF_ERROR(destination_.finish());
  const auto revoked = revoke_if_empty(id);
  return revoked.ok() && *revoked ? grant(id) : revoked.status();
}

// The revocation names the revision at which the lease had no keys, because another run may be adding some.
Result<bool> LeaseCopy::revoke_if_empty(int64_t id) {
  const auto now = copy_.get("x", {.count_only = true}, call_);
  if (!now.ok()) return now.status();
  const auto here = copy_.lease_time_to_live(id, true, call_);
  if (!here.ok() && here.status().code() != Code::kNotFound) return here.status();
  if (here.ok() && !here->keys.empty()) return false;
  const auto revoked = copy_.lease_revoke(id, destination_.change_call(now->header.revision));
  if (!revoked.ok() && revoked.status().code() != Code::kNotFound) return revoked.status();
  return true;
}

Status LeaseCopy::match_ttls() {
  for (const int64_t id : std::set(ids_)) KV_RETURN_IF_ERROR(match_ttl(id));
  return {};
}

Status LeaseCopy::check_ttls() {
  for (const int64_t id : std::set(ids_)) {
    const auto differs = [&] { return ttls_.contains(id) && !ttls_[id].matches; };
    if (differs()) KV_RETURN_IF_ERROR(match_ttl(id));
    if (differs()) return not_a_copy("the lease " + hex(static_cast<uint64_t>(id)) + " has another TTL there");
  }
  return {};
}

Status LeaseCopy::prepare_for(std::span<const client::Event> revision) {
  in_use_.clear();
  for (const client::Event& event : revision) {
    if (event.kv.lease != 0) in_use_.insert(event.kv.lease);
    KV_RETURN_IF_ERROR(learn(event.kv.lease, event.kv.version == 1 ? event.kv.mod_revision : 0));
  }
  return {};
}

// Changes with the lease must wait for it, however long a cluster is without a leader. `used_at`: the revision that
// creates a key with it, if there is one. The id may then be that of a new lease.
Status LeaseCopy::learn(int64_t id, int64_t used_at) {
  if (id == 0) return {};
  if (const auto ttl = ttls_.find(id);
      ids_.contains(id) &&
      (used_at == 0 || (ttl != ttls_.end() && ttl->second.matches && ttl->second.revision >= used_at)))
    return {};
  const auto attempt = [&] { return ids_.contains(id) ? match_ttl(id) : grant(id); };
  Status learned = patiently(call_.stop, kNoDeadline, attempt);
  if (learned != server::errors::too_many_leases()) return learned;
  // The source had room for it, so others have ended. One that a later change still needs is granted again.
  KV_RETURN_IF_ERROR(destination_.finish());
  const auto there = source_.lease_list(call_);
  if (!there.ok()) return there.status();
  KV_RETURN_IF_ERROR(
      revoke_ended(without(without(ids_, {there->ids.begin(), there->ids.end()}), in_use_), kNoDeadline));
  return patiently(call_.stop, kNoDeadline, attempt);
}

Status LeaseCopy::revoke_ended(const std::set<int64_t>& ids, steady_clock::time_point deadline) {
  return for_each_lease(ids, deadline, [this](int64_t id) {
    const auto revoked = revoke_if_empty(id);
    const std::lock_guard lock(mutex_);
    if (revoked.ok() && *revoked) ids_.erase(id);
    return revoked.status();
  });
}

// Leases make no events of their own. One that has ended is revoked once its keys are gone, which changes nothing else.
Status LeaseCopy::match(steady_clock::time_point deadline) {
  // In this order, because another run may be granting new leases.
  KV_RETURN_IF_ERROR(list());
  const auto there = source_.lease_list(call_);
  if (!there.ok()) return there.status();
  const std::set<int64_t> known(there->ids.begin(), there->ids.end());
  // Changes that use an ended lease may still be on their way. Under steady writes, it is revoked at the next pass.
  Ended ended{.ids = without(ids_, known), .revision = there->header.revision};
  const size_t ended_count = ended.ids.size();
  std::set<int64_t> due;
  if (ended.revision <= destination_.revision()) {
    due = std::exchange(ended.ids, {});
  } else if (ended_.revision <= destination_.revision()) {
    std::ranges::set_intersection(ended.ids, ended_.ids, std::inserter(due, due.end()));
  }
  if (ended.revision <= destination_.revision() || ended_.revision <= destination_.revision())
    ended_ = std::move(ended);

  const std::set<int64_t> missing = without(known, ids_);
  differed_ = ended_count + missing.size();
  const Status revoked = revoke_ended(due, deadline);
  if (!revoked.ok() && !may_pass(revoked)) return revoked;
  const Status granted = for_each_lease(
      missing, deadline, [&](int64_t id) { return patiently(call_.stop, deadline, [&] { return grant(id); }); });
  matched_at_ = steady_clock::now();
  const bool room_comes = granted == server::errors::too_many_leases() && due.size() < ended_count;
  return granted.ok() || room_comes ? revoked : granted;
}

Status LeaseCopy::follow(bool may_take_long) {
  if (steady_clock::now() - matched_at_ <= kMatchEvery) return {};
  KV_RETURN_IF_ERROR(destination_.finish());
  // Changes of keys and users wait meanwhile. So very many leases take several passes, with as much time between.
  const Status matched = match(may_take_long ? kNoDeadline : steady_clock::now() + kPassMax);
  if (matched == too_many_lease_changes()) matched_at_ -= kMatchEvery - kPassMax;
  return may_pass(matched) ? Status() : matched;
}

}  // namespace kv::kvctl
