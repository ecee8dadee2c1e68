// The member list and its changes.
#include "base/log.h"
#include "server/apply/log_search.h"
#include "server/cluster/force_new_cluster.h"
#include "server/cluster/peer_http.h"
#include "server/local_member.h"
#include "server/members/identity.h"
#include "server/members/removal.h"

namespace kv::server {

void LocalMember::member_list(CallPtr call, std::unique_ptr<MemberListRequest> request, Done<MemberListResponse> done) {
  auto answer = [this, done = std::move(done)](const Status& status) mutable {
    MemberListResponse response;
    if (status.ok()) {
      // etcd leaves the revision out of this header, because members are not keys.
      fill(response.mutable_header());
      response.mutable_header()->clear_revision();
      for (etcdserverpb::Member& member : members(*store_)) {
        // etcd serves only once its introduction is applied, so clients expect a member to know its own URLs.
        if (member.id() == id_) {
          member.set_name(options_.name);
          member.mutable_clienturls()->Assign(options_.advertise_client_urls.begin(),
                                              options_.advertise_client_urls.end());
        }
        *response.add_members() = std::move(member);
      }
    }
    done(status, std::move(response));
  };
  if (!request->linearizable()) return answer(Status());
  CallContext& context = *call;
  read_for(context,
           [call = std::move(call), answer = std::move(answer)](const Status& status) mutable { answer(status); });
}

void LocalMember::introduce_myself() {
  (void)heavy_work_.push([this] { introduce_until_known(); });
}

void LocalMember::introduce_until_known() {
  for (etcdserverpb::Member& member : members(*store_)) {
    if (member.id() != id_) continue;
    const std::vector<std::string> listed(member.clienturls().begin(), member.clienturls().end());
    if (member.name() == options_.name && listed == options_.advertise_client_urls) continue;
    kvdpb::Command command;
    command.mutable_member_attributes()->set_id(id_);
    command.mutable_member_attributes()->set_name(options_.name);
    for (const std::string& url : options_.advertise_client_urls)
      command.mutable_member_attributes()->add_client_urls(url);
    propose_own(std::move(command));
  }
  // While the cluster is being downgraded its version is the target's.
  const std::string version = store_->record(kDowngradeRecord).value_or(std::string(kClusterVersion));
  if (engine_->soft_state().role == raft::Role::kLeader && store_->record(kClusterVersionRecord) != version) {
    kvdpb::Command command;
    command.mutable_cluster_version()->set_version(version);
    propose_own(std::move(command));
  }
}

// ---- changes --------------------------------------------------------------------------------------------------

void LocalMember::start_member_changes() {
  MemberChanges::Options options;
  options.rules = options_.reconfiguration;
  options.patience_ms = options_.election_timeout_ms;
  MemberChangesThread::Ports ports;
  ports.store = store_.get();
  ports.engine = engine_.get();
  ports.peers = &peer_calls_;
  ports.calls = &calls_;
  ports.clock = &Clock::system();
  ports.self = raft::NodeId(id_);
  ports.connected = [this] {
    std::set<uint64_t> connected;
    for (const raft::PeerStats& peer : transport_->stats())
      if (peer.connected) connected.insert(peer.id.value());
    return connected;
  };
  changes_ = std::make_unique<MemberChangesThread>(std::move(options), ports);
}

// etcd leaves the revision out of these headers, because members are not keys.
template <typename Response>
void LocalMember::change_members(const CallContext& call, kvdpb::MembershipRequest request, Done<Response> done) {
  if (Status refused = require_leader(call); !refused.ok()) return done(std::move(refused), {});
  if (request.ByteSizeLong() > options_.max_request_bytes) return done(errors::too_large(), {});
  request.set_user(call.identity.user);
  request.set_auth_revision(call.identity.revision);
  changes_->ask(std::move(request), now_ms() + request_timeout_ms(),
                [this, done = std::move(done)](Status status, kvdpb::MembershipResponse&& changed) mutable {
                  Response response;
                  if (status.ok()) {
                    fill(response.mutable_header());
                    response.mutable_header()->clear_revision();
                    *response.mutable_members() = std::move(*changed.mutable_members());
                    if constexpr (std::is_same_v<Response, MemberAddResponse>)
                      *response.mutable_member() = std::move(*changed.mutable_member());
                  }
                  done(std::move(status), std::move(response));
                });
}

void LocalMember::member_add(CallPtr call, std::unique_ptr<MemberAddRequest> request, Done<MemberAddResponse> done) {
  if (Status bad = check_peer_urls({request->peerurls().begin(), request->peerurls().end()}); !bad.ok())
    return done(std::move(bad), {});
  kvdpb::MembershipRequest change;
  change.set_allocated_add(request.release());
  change_members(*call, std::move(change), std::move(done));
}

void LocalMember::member_remove(CallPtr call, std::unique_ptr<MemberRemoveRequest> request,
                                Done<MemberRemoveResponse> done) {
  kvdpb::MembershipRequest change;
  change.set_allocated_remove(request.release());
  change_members(*call, std::move(change), std::move(done));
}

void LocalMember::member_update(CallPtr call, std::unique_ptr<MemberUpdateRequest> request,
                                Done<MemberUpdateResponse> done) {
  if (Status bad = check_peer_urls({request->peerurls().begin(), request->peerurls().end()}); !bad.ok())
    return done(std::move(bad), {});
  kvdpb::MembershipRequest change;
  change.set_allocated_update(request.release());
  change_members(*call, std::move(change), std::move(done));
}

void LocalMember::member_promote(CallPtr call, std::unique_ptr<MemberPromoteRequest> request,
                                 Done<MemberPromoteResponse> done) {
  kvdpb::MembershipRequest change;
  change.set_allocated_promote(request.release());
  change_members(*call, std::move(change), std::move(done));
}

// ---- what a change means here -----------------------------------------------------------------------------------

raft::Transport::Options LocalMember::peer_port_options() const {
  raft::Transport::Options options;
  options.cluster_id = cluster_id_;
  options.id = raft::NodeId(id_);
  options.listen_urls = options_.listen_peer_urls;
  options.reuse_port = options_.reuse_port;
  options.advertise_urls = options_.initial_advertise_peer_urls;
  options.tls = options_.peer_tls;
  // A handshake lost in a short outage must not keep this member without a leader for several elections.
  options.hello_timeout_ms = std::clamp<int64_t>(options_.election_timeout_ms, 1000, 5000);
  options.check_dialler_names = options_.check_peer_names;
  return options;
}

PeerTable::Ports LocalMember::peer_table_ports() {
  PeerTable::Ports ports;
  ports.add = [this](const raft::PeerAddress& peer) { transport_->add_peer(peer); };
  ports.remove = [this](raft::NodeId peer) { transport_->remove_peer(peer); };
  ports.farewell_ms = kFarewellMs;
  return ports;
}

Result<std::unique_ptr<raft::Transport>> LocalMember::become_the_only_member(const raft::Configuration& configuration) {
  // Each answers before it asks. So of two members that are forced at the same time, at least one finds the other.
  const uint64_t forced_start = random_number() | 1;
  auto answering = answer_while_starting(forced_start);
  if (!answering.ok()) return answering.status();
  KV_RETURN_IF_ERROR(refuse_to_remove_the_living(forced_start));
  etcdserverpb::Member self;
  self.set_id(id_);
  for (const std::string& url : options_.initial_advertise_peer_urls) self.add_peerurls(url);
  KV_RETURN_IF_ERROR(force_new_cluster(*log_, configuration, raft::Index(store_->applied_index()), self));
  delete_removal_note(options_.data_dir);
  return answering;
}

Status LocalMember::find_forced_out(const raft::Configuration& configuration) {
  auto forced = unapplied_force(*log_, configuration, raft::Index(store_->applied_index()), id_);
  if (!forced.ok()) return forced.status();
  forced_out_ = std::move(forced->leave);
  forced_until_ = forced->last;
  if (options_.force_new_cluster) {
    log_warning(
        "starting a new cluster of this member alone; entries that only other members had are lost",
        {{"member", hex_id(id_)}, {"removed_members", forced_out_.size()}, {"index", log_->last_index().value()}});
  }
  return {};
}

void LocalMember::connect_peers() {
  const std::lock_guard lock(peers_mutex_);
  // Read first, so that the list has all changes up to it.
  raft::MemberUrls listed{.index = raft::Index(store_->applied_index())};
  std::set<uint64_t> removed = removed_members(*store_);
  removed.insert(forced_out_.begin(), forced_out_.end());
  const std::vector<etcdserverpb::Member> all = members(*store_);
  for (const etcdserverpb::Member& member : all) {
    if (forced_out_.contains(member.id())) continue;
    std::vector<std::string>& urls = listed.urls[raft::NodeId(member.id())];
    urls.assign(member.peerurls().begin(), member.peerurls().end());
    // A member that joins answers at the URLs in our hello. After `member update`, those of the flags are out of date.
    if (member.id() == id_) transport_->add_peer({raft::NodeId(id_), urls, member.name()});
  }
  peer_table_.follow(id_, all, removed, now_ms());
  transport_->set_member_urls(std::move(listed));
}

void LocalMember::members_changed() {
  connect_peers();
  const std::vector<etcdserverpb::Member> all = members(*store_);
  member_count_ = all.size();
  has_other_voters_ = std::ranges::any_of(all, [this](const auto& one) { return one.id() != id_ && !one.islearner(); });
  look_at_versions_of_peers();
  // Until that index is applied, a removed member that is forced to go on still shows as removed.
  const bool removed = store_->record(removed_record(id_)).has_value();
  if (removed && raft::Index(store_->applied_index()) >= forced_until_)
    was_removed("its removal is in the cluster's log", /*proven=*/true);
  changes_->members_changed();
}

void LocalMember::on_removal(std::function<void()> send_clients_away) {
  const std::lock_guard lock(removal_mutex_);
  send_clients_away_ = std::move(send_clients_away);
}

void LocalMember::was_removed(const std::string& how, bool proven) {
  // Members that were removed by force may be a quorum, and would acknowledge writes during their farewell.
  if (!proven) is_disowned_ = true;
  {
    const std::lock_guard lock(removal_mutex_);
    removal_proven_ = removal_proven_ || proven;
    if (removal_) return;
    removal_ = removed_from_cluster(id_, cluster_id_, options_.data_dir, how);
    removed_ms_ = now_ms();
    // The leader soon ignores this member. Its clients would wait in vain during the farewell, and could lose leases.
    if (send_clients_away_) (void)heavy_work_.push(send_clients_away_);
  }
  if (!proven) stop_if_removed();
}

void LocalMember::stop_if_removed() {
  Status removal;
  bool proven = false;
  {
    const std::lock_guard lock(removal_mutex_);
    if (!removal_ || removal_told_) return;
    // A lone voter has no answers to wait for, and nor has one that has just started.
    const bool has_farewell = removal_proven_ || (has_other_voters_ && is_ready_);
    if (has_farewell && now_ms() < removed_ms_ + kFarewellMs) return;
    // A removed leader's last act is to announce its removal (raft/core/membership.cc), which takes a round. One that
    // was removed by force has nothing to announce, and would lead for ever.
    if (removal_proven_ && engine_->soft_state().role == raft::Role::kLeader) return;
    removal_told_ = true;
    removal = *removal_;
    proven = removal_proven_;
  }
  // Another member's word is not written down: that one may have been forced to be a cluster by mistake.
  if (proven) leave_removal_note(options_.data_dir, removal);
  log_error("this member was removed from its cluster", {{"error", removal.text()}});
  calls_.close(errors::stopped());
  failed_(std::move(removal));
}

// Without a leader, the end of the log is never applied. A new member that would restore the quorum must not wait for
// that.
raft::Index LocalMember::listed_index(raft::Index applied, raft::Index last) {
  if (applied >= last || leader() != 0) return {};
  const std::optional<raft::Term> term = log_->term(last);
  const std::lock_guard lock(tail_mutex_);
  if (searches_tail_ || !term) return {};
  if (tail_.last == last && tail_.term == term) return tail_.about_members <= applied ? last : raft::Index();
  searches_tail_ = heavy_work_.push([this, applied, last, term] {
    const auto names_a_member = [](const kvdpb::Command& command) { return command.has_member_attributes(); };
    const raft::Index found = last_entry_with(*log_, applied, last, names_a_member, /*or_members=*/true);
    const std::lock_guard searched(tail_mutex_);
    searches_tail_ = false;
    if (log_->term(last) == term) tail_ = {last, term, found};
  });
  return {};
}

std::string LocalMember::answer_http(std::string_view path) {
  // Read in this order: what the list shows is at least as new as the applied index says.
  const raft::Index commit = log_->hard_state().commit;
  const raft::Index last = log_->last_index();
  const raft::Index applied(store_->applied_index());
  const raft::Index listed = listed_index(applied, last);
  ClusterInfo cluster{cluster_id_, members(*store_), last, applied, commit, listed};
  cluster.has_seen_cluster = has_seen_cluster_;
  cluster.member_id = id_;
  return answer_peer_http(path, cluster, cluster_version());
}

}  // namespace kv::server
