// Keeps a member from beginning a second history beside its cluster's: on an empty disk, on an older copy of its disk,
// or by force. docs/design.md has the cases.
#include <algorithm>
#include <chrono>
#include <thread>

#include "accept/ip_address.h"
#include "base/log.h"
#include "base/url.h"
#include "raft/core/configuration.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/first_members.h"
#include "server/cluster/force_new_cluster.h"
#include "server/cluster/peer_http.h"
#include "server/local_member.h"
#include "server/members/removal.h"

namespace kv::server {
namespace {

constexpr int64_t kDoubtMs = 10 * 60'000;  // see stop_if_founded_again()

// Whether only this machine can use that peer URL, and each of its users can.
bool is_open_to_local_users(const std::string& peer_url) {
  const Result<Url> url = parse_url(peer_url);
  if (!url.ok() || url->secure()) return false;
  const std::optional<IpAddress> address = IpAddress::of_host(url->host);
  return address ? address->origin().is_loopback() : url->host == "localhost";
}

Status older_copy(uint64_t witness, const std::string& data_dir) {
  return {Code::kFailedPrecondition,
          data_dir + " is an older copy: member " + hex_id(witness) +
              " knows what this cluster has done since. Is the right disk mounted? See \"A member stops beside its "
              "cluster\" in docs/runbook.md. To go back to this copy, and lose the newer writes, "
              "stop the others for good, and start once with --force-new-cluster"};
}

// The members that the state or the rest of the log names. One may be there with several lists of URLs.
Result<std::vector<etcdserverpb::Member>> named_members(const store::Store& store, const raft::LogStore& log) {
  auto named = members_named_after(log, raft::Index(store.applied_index()));
  if (named.ok()) std::ranges::move(members(store), std::back_inserter(*named));
  return named;
}

// A member's port is closed for a moment, when its transport takes over from answer_while_starting().
Result<ClusterInfo> fetch_members_twice(const std::string& url, const std::shared_ptr<tls::Context>& tls,
                                        int64_t timeout_ms) {
  const int64_t began_ms = Clock::system().monotonic_ms();
  auto answer = fetch_members(url, tls, timeout_ms);
  if (answer.ok() || Clock::system().monotonic_ms() - began_ms >= timeout_ms) return answer;
  std::this_thread::sleep_for(std::chrono::milliseconds(200));
  return fetch_members(url, tls, timeout_ms);
}

}  // namespace

// ---- before the member takes part ----

Status LocalMember::ask_others(const JudgeAnswer& judge) const {
  const int64_t answer_ms = std::max<int64_t>(3000, answer_time_ms(options_.election_timeout_ms));
  const auto others = named_members(*store_, *log_);
  if (!others.ok()) return others.status();
  std::set<std::string> asked;
  for (const etcdserverpb::Member& other : *others) {
    if (other.id() == id_) continue;
    for (const std::string& url : other.peerurls()) {
      if (!asked.insert(url).second) continue;
      const auto answer = fetch_members_twice(url, options_.peer_tls, answer_ms);
      if (answer.ok() && answer->cluster_id == cluster_id_) KV_RETURN_IF_ERROR(judge(other.id(), url, *answer));
    }
  }
  return {};
}

// Listens at the peer port until the result is destroyed, and answers only what ask_others() asks.
Result<std::unique_ptr<raft::Transport>> LocalMember::answer_while_starting(uint64_t forced_start) const {
  const auto named = named_members(*store_, *log_);
  if (!named.ok()) return named.status();
  raft::Transport::Options options = peer_port_options();
  for (const etcdserverpb::Member& member : *named)
    options.expected_urls.insert(options.expected_urls.end(), member.peerurls().begin(), member.peerurls().end());
  options.answers_only_http = true;
  const ClusterInfo cluster{.cluster_id = cluster_id_,
                            .members = members(*store_),
                            .last_index = log_->last_index(),
                            .applied_index = raft::Index(store_->applied_index()),
                            .commit_index = log_->hard_state().commit,
                            .forced_start = forced_start};
  options.answer_http = [cluster, version = cluster_version()](std::string_view path) {
    return answer_peer_http(path, cluster, version);
  };
  return raft::Transport::start(
      options, [](std::vector<raft::Message>&&) {}, [](raft::NodeId) {});
}

// The others would stop at once, and what only they have would be lost.
Status LocalMember::refuse_to_remove_the_living(uint64_t forced_start) const {
  return ask_others([forced_start](uint64_t other, const std::string& url, const ClusterInfo& answer) -> Status {
    if (answer.forced_start == forced_start) return {};  // this member has taken over that one's address
    // etcd's members don't say how far they are. A trial with a copy of their data may go on beside them.
    if (answer.last_index == raft::Index()) return {};
    return {Code::kFailedPrecondition, "--force-new-cluster would remove member " + hex_id(other) + ", which runs at " +
                                           url +
                                           ", and lose what only it has: start without the flag, or stop that member. "
                                           "Only one member may get the flag"};
  });
}

// The only voter is a quorum by itself, so no election would tell it that its learners have been promoted. But nothing
// is committed without it. So if one of them has committed more than this log holds, this log is an older copy.
Status LocalMember::refuse_older_copy(const raft::Configuration& configuration) const {
  const std::vector self{raft::NodeId(id_)};
  if (configuration.voters != self) return {};
  const auto last = last_configuration(*log_, configuration, raft::Index(store_->applied_index()));
  if (!last.ok()) return last.status();
  if (last->voters != self || last->joint() || last->learners.empty()) return {};
  return ask_others([&](uint64_t other, const std::string&, const ClusterInfo& answer) -> Status {
    if (!raft::is_learner(*last, raft::NodeId(other)) || answer.commit_index <= log_->last_index()) return {};
    if (std::ranges::count(answer.members, id_, &etcdserverpb::Member::id) == 0)
      return removed_from_cluster(id_, cluster_id_, options_.data_dir, reported_by(other));
    const Status status = older_copy(other, options_.data_dir);
    leave_removal_note(options_.data_dir, status);
    return status;
  });
}

Status LocalMember::saw_cluster() {
  has_seen_cluster_ = true;
  return record_seen_cluster(*log_, cluster_id_);
}

void LocalMember::was_disowned(raft::NodeId by) {
  is_disowned_ = true;  // before the wait for the disk
  // On an empty disk this can come before the inquiry of the first start, which must know of it at the next one.
  if (const Status stored = saw_cluster(); !stored.ok())
    log_warning("can't record that this member has met its cluster", {{"error", stored.text()}});
  was_removed(reported_by(by.value()), /*proven=*/false);
}

void LocalMember::begin_when_proven(kvdpb::Bootstrap bootstrap) {
  FirstStartInquiry::Options options;
  options.data_dir = options_.data_dir;
  options.restored_at = log_->last_index();
  options.tls = options_.peer_tls;
  options.answer_ms = answer_time_ms(options_.election_timeout_ms);
  options.patience_ms = 3 * options_.election_timeout_ms;
  options.has_seen_cluster = has_seen_cluster_ || (options_.must_exist && bootstrap.unproven());
  options.record_seen_cluster = [this] { return saw_cluster(); };
  options.peer_with_history = [this] { return peer_with_history(); };
  const kvdpb::Bootstrap self = bootstrap;
  first_start_ = std::make_unique<FirstStartInquiry>(
      self, std::move(options), [this, bootstrap = std::move(bootstrap)](Status verdict) mutable {
        if (!verdict.ok()) {
          log_error("this member must not join the cluster", {{"error", verdict.text()}});
          return failed_(std::move(verdict));
        }
        // On disk before the first vote: from then on this member has promises to keep.
        const bool was_restored = !bootstrap.unproven();
        bootstrap.set_unproven(false);
        Status written = doubt_founding(bootstrap);
        if (written.ok()) written = was_restored ? clear_restored(*log_) : write_identity(*log_, bootstrap);
        if (!written.ok()) return failed_(std::move(written));
        begins_without_state_ = false;
        log_info("first start: this member may vote now", {{"member", hex_id(id_)}, {"cluster", hex_id(cluster_id_)}});
        engine_->take_part();
      });
}

raft::NodeId LocalMember::peer_with_history() const {
  constexpr int64_t kDialsAgainMs = 3000;  // a refused member does so several times a second
  if (const raft::NodeId caller(old_caller_.load()); caller && now_ms() - old_caller_ms_ < kDialsAgainMs) return caller;
  const std::vector<raft::PeerStats> peers = transport_->stats();
  const auto found = std::ranges::find_if(peers, &raft::PeerStats::has_history);
  return found != peers.end() ? found->id : raft::NodeId();
}

// ---- while it runs ----

Status LocalMember::doubt_founding(const kvdpb::Bootstrap& bootstrap, std::optional<int64_t> left_ms) {
  const int64_t for_ms = std::min(left_ms.value_or(kDoubtMs), kDoubtMs);
  founders_ = static_cast<size_t>(bootstrap.members_size());
  doubts_founding_until_ms_ = now_ms() + for_ms;
  // A later start would not know that it was restored, and would stop for the cluster that it was meant to leave.
  return was_just_restored_ ? Status() : record_end_of_doubt(*log_, Clock::system().wall_ms() + for_ms);
}

// A first start may end at once, for a port that is taken or a disk that is full.
Status LocalMember::resume_doubt(const kvdpb::Bootstrap& bootstrap) {
  const auto end_ms = end_of_doubt_ms(*log_);
  if (!end_ms.ok()) return end_ms.status();
  const int64_t wall_ms = Clock::system().wall_ms();
  if (*end_ms == 0) return {};
  if (*end_ms <= wall_ms) return record_end_of_doubt(*log_, 0);  // the clock may be set back later
  // After a crash, only the log may know of a member that was added.
  const auto named = named_members(*store_, *log_);
  if (!named.ok()) return named.status();
  const auto is_first = [&](const auto& member) { return is_first_member(bootstrap, member.id()); };
  has_resumed_doubt_ = std::ranges::all_of(*named, is_first);
  return has_resumed_doubt_ ? doubt_founding(bootstrap, *end_ms - wall_ms) : Status();
}

// A cluster that was restored has other ids than the flags give, and so has a member that was moved or replaced. But a
// member that was just restored is meant to leave its old cluster.
void LocalMember::was_greeted(const raft::Greeting& greeting) {
  if (!greeting.is_of_this_cluster && was_just_restored_) return;
  if (greeting.is_for_earlier_member) {
    old_caller_ms_ = now_ms();
    old_caller_ = greeting.by.value();
  }
  stop_if_founded_again(greeting);
}

// If all first members lose their disks, none is left to tell them that they have begun this cluster before. But the
// members that they added then still call them. Strangers could do so too, so this holds only for some minutes after
// the first start, and until the members change.
void LocalMember::stop_if_founded_again(const raft::Greeting& greeting) {
  if (now_ms() > doubts_founding_until_ms_) return;
  // One of several may lag behind the addition of the caller. Other clusters had their say before it began, and must
  // not stop a whole cluster that has only taken over their addresses.
  if (founders_ > 1 && !(greeting.is_for_earlier_member && greeting.is_of_this_cluster)) return;
  // After a restart this may be an older copy of the caller's own cluster, which stop_if_gone_back() explains.
  if (has_resumed_doubt_ && !greeting.is_for_earlier_member) return;
  if (store_->record(member_record(greeting.by.value()))) return;
  doubts_founding_until_ms_ = 0;
  // After a crash, only the log may know of a removal.
  if (members(*store_).size() > founders_ || !removed_members(*store_).empty() || !forced_out_.empty()) return;
  // Default flags give such a URL. Only this machine can be in that cluster, and its users must not get past a login.
  if (founders_ == 1 && (store_->auth_enabled() || catch_up_.replays_auth_enable()) &&
      std::ranges::all_of(options_.initial_advertise_peer_urls, is_open_to_local_users)) {
    return log_warning("a local process claims to know this new member from an earlier cluster: is its disk mounted?",
                       {{"data_dir", options_.data_dir}, {"peer", hex_id(greeting.by.value())}});
  }
  const Status status(Code::kFailedPrecondition,
                      "member " + hex_id(id_) + " began a new cluster, since " + options_.data_dir +
                          " held no data, or only a backup. But member " + hex_id(greeting.by.value()) +
                          " knows it from a cluster that exists. Is its disk mounted? If it is meant to be a separate "
                          "cluster, stop that member or remove this address from its cluster, and delete " +
                          options_.data_dir +
                          "/REMOVED. Otherwise see \"A member stops beside its cluster\" in docs/runbook.md");
  // The note may get lost while the log stays. The next start then doubts anew, however late it comes.
  if (!was_just_restored_) (void)record_end_of_doubt(*log_, INT64_MAX);
  leave_removal_note(options_.data_dir, status);
  fail(status);
}

// The only voter has applied the addition of each member that can know its incarnation. So one that it does not list
// has joined after this copy of its disk was made. But --force-new-cluster leaves such members behind on purpose.
void LocalMember::stop_if_gone_back() {
  if (!has_secret_incarnation_ || !is_ready_ || has_other_voters_) return;
  for (const raft::PeerStats& peer : transport_->stats()) {
    if (!peer.knows_this_log || store_->record(member_record(peer.id.value()))) continue;
    const std::set<uint64_t> removed = removed_members(*store_);
    if (removed.contains(peer.id.value()) || (!removed.empty() && may_have_been_forced(*log_))) continue;
    // The members may just have changed.
    const auto leaves_it_alone = [this](const auto& one) {
      return one.id() == id_ ? !one.islearner() : one.islearner();
    };
    if (!std::ranges::all_of(members(*store_), leaves_it_alone)) return;
    has_secret_incarnation_ = false;
    const Status status = older_copy(peer.id.value(), options_.data_dir);
    leave_removal_note(options_.data_dir, status);
    return fail(status);
  }
}

}  // namespace kv::server
