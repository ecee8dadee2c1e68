#include "server/cluster/first_start_inquiry.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/clock.h"
#include "base/log.h"
#include "base/system/thread.h"
#include "server/cluster/first_members.h"

namespace kv::server {
namespace {

constexpr int64_t kFirstPauseMs = 20;
constexpr int64_t kLongestPauseMs = 500;
// Members of an earlier cluster at this address call within this time, since they try a closed port every 200 ms.
constexpr int64_t kListenMs = 300;
// How often the log names the members that have not answered.
constexpr int64_t kTellEveryMs = 10'000;

int64_t now_ms() { return Clock::system().monotonic_ms(); }

std::vector<raft::NodeId> others_of(const kvdpb::Bootstrap& self) {
  std::vector<raft::NodeId> others;
  for (const etcdserverpb::Member& member : self.members())
    if (member.id() != self.member_id()) others.emplace_back(member.id());
  return others;
}

}  // namespace

raft::FirstStart::Testimony testimony_about(uint64_t id, const ClusterInfo& cluster) {
  const auto self = std::find_if(cluster.members.begin(), cluster.members.end(),
                                 [id](const etcdserverpb::Member& member) { return member.id() == id; });
  return {.listed = self != cluster.members.end(),
          .took_part = self != cluster.members.end() && took_part(*self),
          .last_index = cluster.last_index,
          .applied_index = cluster.applied_index,
          .has_seen_cluster = cluster.has_seen_cluster};
}

FirstStartInquiry::FirstStartInquiry(const kvdpb::Bootstrap& self, Options options, Done done)
    : self_(self),
      options_(std::move(options)),
      done_(std::move(done)),
      first_start_(others_of(self), now_ms(), options_.patience_ms),
      thread_([this] { run(); }) {}

void FirstStartInquiry::stop() {
  {
    const std::lock_guard lock(mutex_);
    stopped_ = true;
  }
  stop_.notify_all();
  if (thread_.joinable() && thread_.get_id() != std::this_thread::get_id()) thread_.join();
}

bool FirstStartInquiry::pause(int64_t ms) {
  std::unique_lock lock(mutex_);
  return !stop_.wait_for(lock, std::chrono::milliseconds(ms), [this] { return stopped_; });
}

void FirstStartInquiry::run() {
  name_this_thread("kvd-first-start");
  int64_t pause_ms = kFirstPauseMs;
  int64_t tell_ms = now_ms() + options_.patience_ms;
  if (options_.has_seen_cluster) first_start_.saw_cluster();
  if (!pause(kListenMs)) return;
  while (true) {
    const bool had_seen_cluster = first_start_.has_seen_cluster();
    Status status = ask_all();
    if (first_start_.has_seen_cluster() && !had_seen_cluster) {
      // A service manager starts a refused member again, perhaps while those that have refused it are down.
      if (Status recorded = options_.record_seen_cluster(); status.ok()) status = std::move(recorded);
    }
    if (!pause(0)) return;
    if (!status.ok()) return done_(std::move(status));
    switch (const raft::FirstStart::Verdict verdict = first_start_.verdict(now_ms())) {
      case raft::FirstStart::Verdict::kBegin: return done_(Status());
      case raft::FirstStart::Verdict::kTookPart:
      case raft::FirstStart::Verdict::kWasRemoved: return done_(refusal(verdict));
      case raft::FirstStart::Verdict::kWait: break;
    }
    if (now_ms() >= tell_ms) {
      tell_why_it_waits();
      tell_ms = now_ms() + kTellEveryMs;
    }
    if (!pause(pause_ms)) return;
    pause_ms = std::min(2 * pause_ms, kLongestPauseMs);
  }
}

Status FirstStartInquiry::ask_all() {
  for (const etcdserverpb::Member& other : self_.members())
    if (other.id() != self_.member_id() && pause(0)) KV_RETURN_IF_ERROR(ask(other));
  first_start_.set_sees_cluster(static_cast<bool>(options_.peer_with_history()));
  return {};
}

Status FirstStartInquiry::check_not_in(const ClusterInfo& other_cluster, const std::string& url) const {
  if (options_.restored_at) return {};  // it is meant to leave its old cluster
  const auto& own = std::ranges::find(self_.members(), self_.member_id(), &etcdserverpb::Member::id)->peerurls();
  for (const etcdserverpb::Member& member : other_cluster.members) {
    if (!took_part(member) || std::ranges::find_first_of(member.peerurls(), own) == member.peerurls().end()) continue;
    return {Code::kInvalidArgument,
            url + " belongs to cluster " + hex_id(other_cluster.cluster_id) + ", whose member " + hex_id(member.id()) +
                " has this member's peer URL. But " + options_.data_dir +
                " holds no data. Is its disk mounted? If its data is lost, run `kvctl member remove` and `kvctl member "
                "add`, and start it with the settings that the latter prints. To begin an empty cluster instead, stop "
                "all members of that one, and start all first members of the new one"};
  }
  return {};
}

Status FirstStartInquiry::ask(const etcdserverpb::Member& other) {
  std::string why;
  for (const std::string& url : other.peerurls()) {
    const auto cluster = fetch_members(url, options_.tls, options_.answer_ms);
    if (!cluster.ok()) {
      // The certificates of removed members are revoked. That must not let them begin a cluster of their own.
      if (cluster.status().code() == Code::kPermissionDenied && !options_.restored_at) first_start_.saw_cluster();
      why = url + ": " + cluster.status().text();
    } else if (cluster->cluster_id != self_.cluster_id()) {
      if (!options_.restored_at && std::ranges::any_of(cluster->members, took_part)) first_start_.saw_cluster();
      KV_RETURN_IF_ERROR(check_not_in(*cluster, url));
      why = url + " belongs to cluster " + hex_id(cluster->cluster_id) + ", this member to " +
            hex_id(self_.cluster_id()) +
            "; --initial-cluster and --initial-cluster-token must be the same on all members. To join that cluster, "
            "run `kvctl member add` and start with --initial-cluster-state=existing";
    } else if (cluster->member_id != other.id() && is_first_member(self_, cluster->member_id)) {
      why = url + " leads to member " + hex_id(cluster->member_id);  // which must not count twice
    } else {
      raft::FirstStart::Testimony testimony = testimony_about(self_.member_id(), *cluster);
      // A member that has nothing but the backup is as new as one without data.
      if (testimony.last_index <= options_.restored_at) testimony.last_index = {};
      first_start_.answered(raft::NodeId(other.id()), testimony);
      why = url + " is still applying its log";
      break;
    }
  }
  why_[raft::NodeId(other.id())] = other.name() + " (" + why + ")";
  return {};
}

void FirstStartInquiry::tell_why_it_waits() const {
  std::string who;
  for (const raft::NodeId id : first_start_.silent()) {
    const auto why = why_.find(id);
    who += (who.empty() ? "" : ", ") + (why == why_.end() ? hex_id(id.value()) : why->second);
  }
  log_warning(options_.restored_at
                  ? "this member was restored: asking the other members whether it was in the cluster before"
                  : "this member has no data: asking the other members whether it was in the cluster before",
              {{"answers_needed", first_start_.needed()}, {"no_answer_from", who}});
  if (const raft::NodeId peer = options_.peer_with_history()) {
    log_warning(
        "this cluster exists already, so this member does not begin it again. Is its disk mounted? If it does not get "
        "in, replace it: run `kvctl member remove` and `kvctl member add`. If the cluster is meant to begin again, "
        "stop the member that knows it",
        {{"data_dir", options_.data_dir}, {"known_to", hex_id(peer.value())}});
  } else if (first_start_.has_seen_cluster()) {
    log_warning(
        "this member has met a cluster before, so it begins a new one only together with all first members. To begin "
        "without some, stop that cluster and make this data directory anew",
        {{"data_dir", options_.data_dir}});
  } else if (const raft::NodeId witness = first_start_.witness()) {
    log_warning(
        "another member has met a cluster before, so this one begins a new one only together with all first members. "
        "Is its disk mounted? See \"A new member waits\" in docs/runbook.md",
        {{"data_dir", options_.data_dir}, {"other_member", hex_id(witness.value())}});
  }
}

Status FirstStartInquiry::refusal(raft::FirstStart::Verdict verdict) const {
  const std::string id = hex_id(self_.member_id());
  if (verdict == raft::FirstStart::Verdict::kWasRemoved) {
    return {Code::kInvalidArgument,
            "member " + id + " was removed from cluster " + hex_id(self_.cluster_id()) +
                ". Add this member again with `kvctl member add` and start it with --initial-cluster-state=existing"};
  }
  if (options_.restored_at) {
    return {Code::kInvalidArgument,
            "member " + id + " has already taken part in cluster " + hex_id(self_.cluster_id()) + ", but " +
                options_.data_dir +
                " holds only the backup that it began with. It can't come back like that, because acknowledged writes "
                "could be lost. Remove it with `kvctl member remove " +
                id +
                "`, add it again with `kvctl member add`, and start it on an empty directory with "
                "--initial-cluster-state=existing. To go back to the backup instead, stop and restore all members "
                "before you start one"};
  }
  return {Code::kInvalidArgument,
          "member " + id + " has already been bootstrapped, but " + options_.data_dir +
              " holds no data. Is its disk mounted? A member that lost its data can't come back under its id, because "
              "acknowledged writes could be lost. Remove it with `kvctl member remove " +
              id + "`, add it again with `kvctl member add`, and start it with --initial-cluster-state=existing"};
}

}  // namespace kv::server
