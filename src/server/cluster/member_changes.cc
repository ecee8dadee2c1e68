#include "server/cluster/member_changes.h"

#include <algorithm>
#include <tuple>

#include "base/log.h"
#include "base/metrics.h"
#include "kvdpb/command.pb.h"
#include "server/call/errors.h"
#include "server/members/identity.h"

namespace kv::server {
namespace {

using kvdpb::MembershipRequest;

// A question that found no leader to answer it is asked again after this long, or as soon as there is another leader.
constexpr int64_t kAgainMs = 50;
// How often a cluster that seems unhealthy is looked at again.
constexpr int64_t kLookAgainMs = 20;

template <typename Urls>
std::vector<std::string> strings(const Urls& urls) {
  return {urls.begin(), urls.end()};
}

Status verdict(const ClusterView& view, const ReconfigurationRules& rules, const MembershipRequest& request) {
  switch (request.change_case()) {
    case MembershipRequest::kAdd: return check_add(view, rules, request.add());
    case MembershipRequest::kRemove: return check_remove(view, rules, request.remove().id());
    case MembershipRequest::kPromote: return check_promote(view, rules, request.promote().id());
    case MembershipRequest::kUpdate:
      return check_update(view, request.update().id(), strings(request.update().peerurls()));
    case MembershipRequest::CHANGE_NOT_SET: break;
  }
  return errors::not_served();
}

// Readable text for the log.
struct ChangeWords {
  std::string change;
  std::string member;  // its id
  std::string peer_urls;
};
template <typename Urls>
std::string joined(const Urls& urls) {
  std::string out;
  for (const std::string& url : urls) out += (out.empty() ? "" : ",") + url;
  return out;
}
ChangeWords words(const MembershipRequest& request, uint64_t added) {
  switch (request.change_case()) {
    case MembershipRequest::kAdd:
      return {request.add().islearner() ? "add learner" : "add", added != 0 ? hex_id(added) : "new",
              joined(request.add().peerurls())};
    case MembershipRequest::kRemove: return {"remove", hex_id(request.remove().id()), ""};
    case MembershipRequest::kPromote: return {"promote", hex_id(request.promote().id()), ""};
    case MembershipRequest::kUpdate:
      return {"update", hex_id(request.update().id()), joined(request.update().peerurls())};
    case MembershipRequest::CHANGE_NOT_SET: break;
  }
  return {"none", "", ""};
}

kvdpb::PeerResponse refusal(const Status& status, bool ask_again) {
  kvdpb::PeerResponse response;
  response.set_code(static_cast<int32_t>(status.code()));
  response.set_text(status.text());
  response.set_ask_again(ask_again);
  return response;
}

etcdserverpb::Member new_member(const MembershipRequest& request, const MemberChanges::NewId& new_id) {
  auto urls = strings(request.add().peerurls());
  std::sort(urls.begin(), urls.end());
  etcdserverpb::Member member;
  member.set_id(new_id(request, urls));
  member.set_islearner(request.add().islearner());
  for (const std::string& url : urls) member.add_peerurls(url);
  return member;
}

// What goes into the log for a change of raft's configuration.
raft::ConfigChange config_change(const MembershipRequest& request, const etcdserverpb::Member& added) {
  kvdpb::MemberChange context;
  context.set_origin(request.origin());
  context.set_call(request.call());
  raft::ConfigChange change;
  if (request.has_add()) {
    *context.mutable_member() = added;
    change.changes = {
        {added.islearner() ? raft::ChangeType::kAddLearner : raft::ChangeType::kAddVoter, raft::NodeId(added.id())}};
  } else if (request.has_promote()) {
    change.changes = {{raft::ChangeType::kAddVoter, raft::NodeId(request.promote().id())}};
  } else {
    change.changes = {{raft::ChangeType::kRemove, raft::NodeId(request.remove().id())}};
  }
  change.context = context.SerializeAsString();
  return change;
}

// New peer URLs change nothing for raft, so they go through the log as a command. An entry that changes the
// configuration to itself is not valid.
raft::Payload update_command(const MembershipRequest& request) {
  kvdpb::Batch batch;
  kvdpb::Command& command = *batch.add_commands();
  command.set_origin(request.origin());
  command.set_call(request.call());
  // The gate of the member that was asked has already checked the caller.
  command.set_by_member(true);
  *command.mutable_member_update() = request.update();
  return std::make_shared<const std::string>(batch.SerializeAsString());
}

// The member that can take over: the reachable voter whose log agrees furthest with the leader's.
std::optional<raft::NodeId> heir(const ClusterView& view) {
  uint64_t heir = 0, furthest = 0;
  for (const etcdserverpb::Member& member : view.members) {
    const auto match = view.match.find(member.id());
    if (member.islearner() || !view.reachable.contains(member.id()) || match == view.match.end()) continue;
    if (heir == 0 || match->second > furthest) std::tie(heir, furthest) = std::pair(member.id(), match->second);
  }
  return heir == 0 ? std::nullopt : std::optional(raft::NodeId(heir));
}

}  // namespace

Result<raft::Index> MemberChanges::Proposal::make(raft::Core& core) const {
  if (!core.is_leader() || core.term() != term) return errors::leader_changed();
  if (request.has_update()) return core.propose(update_command(request));
  return core.propose_change(config_change(request, added));
}

// ---- the member that was asked --------------------------------------------------------------------------------

void MemberChanges::ask(QuestionPtr question, int64_t now_ms, Work* work) {
  if (!calls_.waits(question->request.call())) return;  // its change has been applied, or it has expired
  if (stopped_) return work->end.push_back({std::move(question), errors::stopped(), {}});
  if (!leader_) return wait(std::move(question), now_ms, work);
  if (question->attempts++ == 0) question->state = states_;
  work->ask.emplace_back(leader_, std::move(question));
}

void MemberChanges::leader_answered(QuestionPtr question, const Status& way, kvdpb::PeerResponse&& answer,
                                    int64_t now_ms, Work* work) {
  // The first attempt of an update may have been made, and another update since: it must not be made again. All other
  // changes are refused the second time.
  if (!way.ok() && question->request.has_update()) return work->end.push_back({std::move(question), way, {}});
  if (!way.ok() || answer.ask_again()) return wait(std::move(question), now_ms, work);
  if (answer.code() != 0) {
    const bool known = answer.code() > 0 && answer.code() <= static_cast<int32_t>(Code::kUnauthenticated);
    Status refused(known ? static_cast<Code>(answer.code()) : Code::kInternal, answer.text());
    // A busy leader has not looked at the change, and may still have an earlier attempt to decide.
    if (question->attempts > 1 && refused == errors::too_many_requests())
      return wait(std::move(question), now_ms, work);
    auto& end = question->attempts == 1 ? work->end : work->confirm;
    return end.push_back({std::move(question), std::move(refused), {}});
  }
  // The change is applied on the leader, and will be here. But a removed member may not hear of it any more.
  const MembershipRequest& request = question->request;
  if (request.has_remove() && request.remove().id() == request.origin())
    work->end.push_back({std::move(question), Status(), std::move(*answer.mutable_membership())});
}

void MemberChanges::refusal_confirmed(End&& refused, const Status& read, Work* work) {
  if (!read.ok()) refused.status = errors::timed_out();
  if (refused.question->state != states_) refused.status = errors::state_replaced();
  work->end.push_back(std::move(refused));
}

void MemberChanges::wait(QuestionPtr question, int64_t now_ms, Work* work) {
  if (stopped_) return work->end.push_back({std::move(question), errors::stopped(), {}});
  if (waiting_.size() >= options_.max_waiting) {
    // Once a leader was asked, the outcome is unknown.
    const Status status = question->attempts == 0 ? errors::too_many_requests() : errors::timed_out();
    return work->end.push_back({std::move(question), status, {}});
  }
  question->retry_ms = now_ms + kAgainMs;
  waiting_.push_back(std::move(question));
}

// ---- the leader -----------------------------------------------------------------------------------------------

void MemberChanges::serve(MembershipRequest request, int64_t expires_ms, Reply reply, int64_t now_ms, Work* work) {
  if (stopped_ || decisions_.size() >= options_.max_waiting) {
    const Status refused = stopped_ ? errors::stopped() : errors::too_many_requests();
    work->reply.emplace_back(std::move(reply), refusal(refused, /*ask_again=*/false));
    return;
  }
  // A member asks again when it does not know what became of its first attempt, which may still be here. If both were
  // decided, one could be refused and the other made.
  if (Decision* const first = find(request)) {
    work->reply.emplace_back(std::exchange(first->reply, std::move(reply)), refusal(errors::timed_out(), true));
    return;
  }
  Decision& decision = decisions_.emplace_back();
  decision.request = std::move(request);
  decision.expires_ms = expires_ms;
  decision.reply = std::move(reply);
  decide(now_ms, work);
}

MemberChanges::Decision* MemberChanges::find(const MembershipRequest& request) {
  const auto same = [&](const Decision& decision) {
    return decision.request.origin() == request.origin() && decision.request.call() == request.call();
  };
  if (under_way_ && same(*under_way_)) return &*under_way_;
  const auto found = std::ranges::find_if(decisions_, same);
  return found != decisions_.end() ? &*found : nullptr;
}

void MemberChanges::decide(int64_t now_ms, Work* work) {
  while (!under_way_ && !decisions_.empty()) {
    under_way_ = std::move(decisions_.front());
    decisions_.pop_front();
    under_way_->term = leading_;
    under_way_->unhealthy_until_ms = std::min(under_way_->expires_ms, now_ms + options_.patience_ms);
    work->step = ++step_;
    // The member that asked looks for the leader again; a chain of members that ask each other leads nowhere.
    if (!leading_) {
      work->reply.emplace_back(std::move(under_way_->reply), refusal(errors::not_leader(), /*ask_again=*/true));
      under_way_.reset();
    } else {
      work->read = true;
    }
  }
}

void MemberChanges::read_over(uint64_t step, const Status& status, int64_t now_ms, Work* work) {
  if (!is_now(step)) return;
  status.ok() ? look(work) : finish(status, now_ms, work);
}

void MemberChanges::look(Work* work) {
  under_way_->look_ms = kNever;
  work->step = ++step_;
  work->look = true;
}

void MemberChanges::looked(uint64_t step, raft::CoreStatus status) {
  if (is_now(step)) under_way_->seen = std::move(status);
}

ClusterView MemberChanges::view(const raft::CoreStatus& status) const {
  ClusterView view;
  view.members = state_.members();
  view.removed = state_.removed();
  view.self = status.id.value();
  view.last_index = status.last_index.value();
  const std::set<uint64_t> connected = state_.connected();
  for (const raft::PeerStatus& peer : status.peers) {
    view.match[peer.id.value()] = peer.match.value();
    if (peer.recently_active && connected.contains(peer.id.value())) view.reachable.insert(peer.id.value());
  }
  return view;
}

void MemberChanges::judge(int64_t now_ms, Work* work) {
  const raft::CoreStatus status = *std::exchange(under_way_->seen, std::nullopt);
  if (status.soft_state.role != raft::Role::kLeader || status.term != under_way_->term)
    return finish(errors::leader_changed(), now_ms, work);
  under_way_->view = view(status);
  Status refused = state_.permit ? state_.permit(under_way_->request) : Status();
  if (refused.ok()) refused = verdict(under_way_->view, options_.rules, under_way_->request);
  if (refused == errors::unhealthy() && now_ms < under_way_->unhealthy_until_ms) {
    under_way_->look_ms = now_ms + kLookAgainMs;
    return;
  }
  if (!refused.ok()) {
    const ChangeWords what = words(under_way_->request, 0);
    log_warning(
        "refused a change of members",
        {{"change", what.change}, {"member", what.member}, {"peer_urls", what.peer_urls}, {"error", refused.text()}});
    return finish(refused, now_ms, work);
  }
  if (under_way_->request.has_add()) {
    *under_way_->response.mutable_member() = new_member(under_way_->request, options_.new_id);
    const uint64_t id = under_way_->response.member().id();
    // An earlier attempt of the call has added this member, which was removed or given other URLs since.
    if (under_way_->view.removed.contains(id) || under_way_->view.find(id) != nullptr)
      return finish(errors::member_not_found(), now_ms, work);
  }
  hand_over_or_propose(now_ms, work);
}

// A leader that is to be removed lets another one do it, so that it holds no writes when it goes. When no member can
// take over in time, it removes itself (thesis 4.2.2).
void MemberChanges::hand_over_or_propose(int64_t now_ms, Work* work) {
  const MembershipRequest& request = under_way_->request;
  const bool leaves = request.has_remove() && request.remove().id() == under_way_->view.self;
  const auto next = leaves ? heir(under_way_->view) : std::nullopt;
  if (!next) return propose(work);
  log_info("transferring leadership before this member is removed", {{"to", hex_id(next->value())}});
  under_way_->heir_until_ms = std::min(under_way_->expires_ms, now_ms + options_.patience_ms);
  work->step = ++step_;
  work->heir = next;
}

void MemberChanges::propose(Work* work) {
  under_way_->heir_until_ms = kNever;
  work->step = ++step_;
  work->propose = {under_way_->term, under_way_->request, under_way_->response.member()};
}

void MemberChanges::proposed(uint64_t step, const Result<raft::Index>& index, int64_t now_ms, Work* work) {
  if (!is_now(step)) return;
  if (!index.ok()) return finish(index.status(), now_ms, work);
  under_way_->proposed = *index;
  state_changed_ = true;  // it may be applied already
}

void MemberChanges::finish_if_applied(int64_t now_ms, Work* work) {
  state_changed_ = false;
  if (!under_way_ || !under_way_->proposed || state_.applied_index() < *under_way_->proposed) return;
  kvdpb::MembershipResponse& response = under_way_->response;
  for (etcdserverpb::Member& member : state_.members()) *response.add_members() = std::move(member);
  static Counter& promoted =
      Metrics::global().counter("etcd_server_learner_promote_successes",
                                "The total number of successful learner promotions while this member is leader.");
  if (under_way_->request.has_promote()) promoted.add();
  const ChangeWords what = words(under_way_->request, response.member().id());
  log_info("members changed", {{"change", what.change},
                               {"member", what.member},
                               {"peer_urls", what.peer_urls},
                               {"members", response.members_size()},
                               {"index", under_way_->proposed->value()}});
  finish(Status(), now_ms, work);
}

void MemberChanges::finish(const Status& status, int64_t now_ms, Work* work) {
  kvdpb::PeerResponse response;
  if (status.ok()) {
    *response.mutable_membership() = std::move(under_way_->response);
  } else {
    const bool leads_still = leading_ == under_way_->term;
    const bool may_be_made = under_way_->proposed && under_way_->request.has_update();  // see leader_answered()
    const bool ask_again = !leads_still || status == errors::leader_changed();
    response = refusal(status, ask_again && !may_be_made);
  }
  work->reply.emplace_back(std::move(under_way_->reply), std::move(response));
  under_way_.reset();
  decide(now_ms, work);
}

// ---- who leads, and time --------------------------------------------------------------------------------------

void MemberChanges::soft_state_changed(const raft::SoftState& soft, raft::Term term, int64_t now_ms, Work* work) {
  leader_ = soft.leader;
  leading_ = soft.role == raft::Role::kLeader ? term : raft::Term();
  retry_all_ = true;
  if (under_way_ && under_way_->term != leading_) finish(errors::leader_changed(), now_ms, work);
}

int64_t MemberChanges::next_ms() const {
  if (stopped_) return kNever;
  if (retry_all_) return 0;
  int64_t next = kNever;
  for (const QuestionPtr& question : waiting_) next = std::min(next, question->retry_ms);
  if (under_way_ && (under_way_->seen || (under_way_->proposed && state_changed_))) return 0;
  if (under_way_) next = std::min({next, under_way_->expires_ms, under_way_->look_ms, under_way_->heir_until_ms});
  return next;
}

void MemberChanges::tick(int64_t now_ms, Work* work) {
  std::list<QuestionPtr> due;
  const bool all = std::exchange(retry_all_, false);
  for (auto it = waiting_.begin(); it != waiting_.end();) {
    const auto question = it++;
    if (all || (*question)->retry_ms <= now_ms) due.splice(due.end(), waiting_, question);
  }
  for (QuestionPtr& question : due) ask(std::move(question), now_ms, work);
  if (!under_way_) return;
  if (under_way_->proposed && state_changed_) finish_if_applied(now_ms, work);
  if (!under_way_) return;
  if (under_way_->expires_ms <= now_ms) return finish(errors::timed_out(), now_ms, work);
  if (under_way_->seen) return judge(now_ms, work);
  if (under_way_->look_ms <= now_ms) return look(work);
  if (under_way_->heir_until_ms <= now_ms) propose(work);
}

void MemberChanges::stop(Work* work) {
  stopped_ = true;
  for (QuestionPtr& question : std::exchange(waiting_, {}))
    work->end.push_back({std::move(question), errors::stopped(), {}});
  if (under_way_) decisions_.push_front(*std::exchange(under_way_, std::nullopt));
  for (Decision& decision : std::exchange(decisions_, {}))
    work->reply.emplace_back(std::move(decision.reply), refusal(errors::stopped(), /*ask_again=*/true));
}

}  // namespace kv::server
