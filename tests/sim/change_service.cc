#include "change_service.h"

#include <memory>
#include <set>
#include <string>
#include <utility>

#include "digest.h"
#include "kvdpb/command.pb.h"
#include "sim_node.h"

namespace kv::sim {

using raft::NodeId;
using server::MemberChanges;

namespace {

constexpr int64_t kPatienceMs = 5'000;

MemberChanges::Options options_of(const Surroundings* world) {
  MemberChanges::Options options;
  options.patience_ms = static_cast<int64_t>(world->options->core.election_ticks * world->options->tick_us / 1000);
  options.new_id = [world](const kvdpb::MembershipRequest&, const std::vector<std::string>& urls) {
    return world->id_for(urls.front()).value();
  };
  return options;
}

etcdserverpb::Member member(NodeId id, const std::string& url, bool learner, bool started) {
  etcdserverpb::Member member;
  member.set_id(id.value());
  member.set_islearner(learner);
  if (started) member.set_name("n" + to_string(id));  // etcd's sign of a member that has started
  member.add_peerurls(url);
  return member;
}

}  // namespace

ChangeService::ChangeService(SimNode* node, Surroundings* world, server::PendingCalls* calls, server::PeerCalls* peers)
    : node_(node), world_(world), calls_(calls), peers_(peers), changes_(options_of(world), state(), *calls) {}

MemberChanges::State ChangeService::state() const {
  const bool all_started = world_->options->broken == Break::kTakeAllForStarted;
  return {
      .applied_index = [node = node_] { return node->state().applied().index; },
      .members =
          [node = node_, world = world_, all_started] {
            const raft::Configuration& now = node->state().applied().configuration;
            std::vector<etcdserverpb::Member> members;
            for (const NodeId id : now.voters)
              members.push_back(member(id, world->url_of(id), false, all_started || world->has_started(id)));
            for (const NodeId id : now.learners)
              members.push_back(member(id, world->url_of(id), true, world->has_started(id)));
            return members;
          },
      .removed =
          [node = node_, world = world_] {
            const raft::SnapshotMeta& applied = node->state().applied();
            return world->changes->removed(applied.index, applied.configuration);
          },
      .connected =
          [node = node_, world = world_] {
            std::set<uint64_t> connected;
            for (const raft::PeerStatus& peer : node->core().status().peers)
              if (world->connected(node->id(), peer.id)) connected.insert(peer.id.value());
            return connected;
          },
  };
}

template <typename Input>
void ChangeService::input(Input&& give) {
  Work work;
  give(node_->now_ms(), &work);
  carry_out(std::move(work));
}

void ChangeService::soft_state_changed(const raft::SoftState& soft, raft::Term term) {
  input([&](int64_t now_ms, Work* work) { changes_.soft_state_changed(soft, term, now_ms, work); });
}

void ChangeService::ticked() {
  if (changes_.next_ms() > node_->now_ms()) return;
  input([&](int64_t now_ms, Work* work) { changes_.tick(now_ms, work); });
}

void ChangeService::applied(const raft::Entry& entry) {
  const auto change = raft::decode_config_change(*entry.data);
  kvdpb::MemberChange asked;
  if (change && asked.ParseFromString(change->context) && asked.origin() == node_->id().value()) {
    kvdpb::MembershipResponse response;
    *response.mutable_member() = asked.member();
    for (server::Completion& completion : calls_->take({asked.call()}))
      if (completion) completion(Status(), &response);
  }
  changes_.members_changed();
}

// ---- which member is asked ----------------------------------------------------------------------------------

void ChangeService::ask(kvdpb::MembershipRequest request, Answered answered) {
  const int64_t expires_ms = node_->now_ms() + kPatienceMs;
  const uint64_t self = node_->id().value();
  auto number = std::make_shared<uint64_t>(0);
  const NodeId named(request.has_promote() ? request.promote().id() : request.remove().id());
  const bool was_listed = raft::is_member(node_->state().applied().configuration, named);
  server::Completion completion = [world = world_, self, number, named, was_listed, answered = std::move(answered)](
                                      const Status& status, google::protobuf::Message* response) {
    world->changes->answered({self, *number}, status);
    if (was_listed && status.code() == Code::kNotFound) world->changes->not_found(named);
    const auto* made = static_cast<const kvdpb::MembershipResponse*>(response);
    answered(status, NodeId(made != nullptr ? made->member().id() : 0));
  };
  const auto call = calls_->add(request.ByteSizeLong(), expires_ms, completion);
  KV_CHECK(call.ok(), "there is room for all simulated calls");
  *number = *call;
  auto question = std::make_unique<MemberChanges::Question>();
  question->request = std::move(request);
  question->request.set_origin(self);
  question->request.set_call(*call);
  question->expires_ms = expires_ms;
  input([&](int64_t now_ms, Work* work) { changes_.ask(std::move(question), now_ms, work); });
}

void ChangeService::serve(kvdpb::MembershipRequest&& request, int64_t expires_ms, server::PeerCalls::Reply reply) {
  input([&](int64_t now_ms, Work* work) {
    changes_.serve(std::move(request), expires_ms, std::move(reply), now_ms, work);
  });
}

void ChangeService::ask_leader(NodeId leader, MemberChanges::QuestionPtr question) {
  kvdpb::MembershipRequest request = question->request;
  const int64_t expires_ms = question->expires_ms;
  auto shared = std::make_shared<MemberChanges::QuestionPtr>(std::move(question));
  const auto answered = [this, shared](const Status& way, kvdpb::PeerResponse&& answer) {
    input([&](int64_t now_ms, Work* work) {
      changes_.leader_answered(std::move(*shared), way, std::move(answer), now_ms, work);
    });
  };
  if (leader == node_->id()) {
    return serve(std::move(request), expires_ms,
                 [answered](kvdpb::PeerResponse&& answer) { answered(Status(), std::move(answer)); });
  }
  kvdpb::PeerRequest asked;
  *asked.mutable_membership() = std::move(request);
  peers_->call(leader, asked, expires_ms, answered);
}

void ChangeService::end(const MemberChanges::End& ended) {
  kvdpb::MembershipResponse response = ended.response;
  for (server::Completion& completion : calls_->take({ended.question->request.call()}))
    if (completion) completion(ended.status, ended.status.ok() ? &response : nullptr);
}

// ---- what is to be done -------------------------------------------------------------------------------------

void ChangeService::carry_out(Work&& work) {
  for (auto& [leader, question] : work.ask) ask_leader(leader, std::move(question));
  for (const MemberChanges::End& ended : work.end) end(ended);
  for (MemberChanges::End& refused : work.confirm) {
    auto shared = std::make_shared<MemberChanges::End>(std::move(refused));
    const auto confirmed = [this, shared](const Status& read) {
      input([&](int64_t, Work* next) { changes_.refusal_confirmed(std::move(*shared), read, next); });
    };
    world_->options->broken == Break::kBelieveRefusal ? confirmed(Status()) : node_->confirm(confirmed);
  }
  for (auto& [reply, response] : work.reply) reply(std::move(response));
  if (work.read) {
    const auto over = [this, step = work.step](const Status& status) {
      input([&](int64_t now_ms, Work* next) { changes_.read_over(step, status, now_ms, next); });
    };
    world_->options->broken == Break::kDecideOnOldList ? over(Status()) : node_->confirm(over);
  }
  if (work.look) changes_.looked(work.step, node_->core().status());
  if (work.propose) propose(work.step, *work.propose);
  if (work.heir) node_->hand_over(*work.heir);
}

void ChangeService::propose(uint64_t step, const MemberChanges::Proposal& proposal) {
  MemberChanges::Proposal made = proposal;
  const Result<raft::Index> index = node_->propose_change(made);
  // A second time, like a driver that mistakes a lost leader for a lost change.
  if (world_->options->broken == Break::kChangeTwice && index.ok()) {
    node_->later(50'000, [this, made]() mutable {
      made.term = node_->core().term();
      (void)node_->propose_change(made);
    });
  }
  input([&](int64_t now_ms, Work* work) { changes_.proposed(step, index, now_ms, work); });
}

}  // namespace kv::sim
