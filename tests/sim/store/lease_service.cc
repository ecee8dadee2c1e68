#include "sim/store/lease_service.h"

#include <utility>

#include "sim/store/store_service.h"

namespace kv::sim {

using raft::NodeId;
using server::LeaseCalls;

namespace {

constexpr int64_t kPatienceMs = 2'000;

// The time of a client's request: a field that no member knows, but that travels with the request.
constexpr int kAskedUs = 1000;

void note_asked_us(kvdpb::PeerRequest& request, uint64_t asked_us) {
  request.GetReflection()->MutableUnknownFields(&request)->AddVarint(kAskedUs, asked_us);
}

uint64_t asked_us(const kvdpb::PeerRequest& request) {
  const auto& fields = request.GetReflection()->GetUnknownFields(request);
  KV_CHECK(fields.field_count() == 1 && fields.field(0).number() == kAskedUs, "a question lost when it was asked");
  return fields.field(0).varint();
}

}  // namespace

LeaseService::LeaseService(SimNode* node, StoreStateMachine* state, StoreWorld* world)
    : node_(node),
      state_(state),
      world_(world),
      random_(seed_for(world->cluster->options().seed, 3000 + node->id().value())) {}

void LeaseService::started() {
  calls_ = std::make_unique<LeaseCalls>(LeaseCalls::Options{.lessor = world_->options.lessor});
}

void LeaseService::crashed() { calls_.reset(); }

void LeaseService::soft_state_changed(const raft::SoftState& soft, raft::Term term) {
  Work work;
  calls_->soft_state_changed(soft, term, &work);
}

// ---- the log ------------------------------------------------------------------------------------------------

std::vector<store::Lease> LeaseService::leases() const {
  std::vector<store::Lease> leases = state_->store().leases();
  if (broken() == Break::kForgetLeases) leases.clear();
  if (broken() != Break::kLeadFromCheckpoint) return leases;
  for (store::Lease& lease : leases) {
    if (const auto rest = world_->rests_seen.find(lease.id); rest != world_->rests_seen.end())
      lease.remaining_s = rest->second;
  }
  return leases;
}

void LeaseService::leases_changed(const server::LeaseNews& news) {
  server::LeaseNews told = news;
  if (broken() == Break::kResolveEarly) told.resolved = UINT64_MAX >> 1;
  if (!calls_->applied(told, now_ms())) return;
  Work work;
  calls_->take_over(calls_->prepare(news.term, leases()), now_ms(), &work);
  world_->leases.leads(calls_->counts_in(), node_->id(), raft::Index(state_->store().applied_index()),
                       world_->cluster->events().now_us());
  world_->note(node_->id(), mix(101, calls_->counts_in().value()),
               [&] { return "counts the time of leases from now on"; });
}

// ---- questions ----------------------------------------------------------------------------------------------

void LeaseService::keep_alive(int64_t lease, uint64_t asked_us, Reply reply) {
  auto question = std::make_unique<LeaseCalls::Question>();
  question->request.mutable_lease_keep_alive()->set_id(lease);
  note_asked_us(question->request, asked_us);
  question->expires_ms = now_ms() + kPatienceMs;
  question->done = [reply = std::move(reply)](const Status& status, kvdpb::PeerResponse&& response) {
    reply(status.ok() ? response.lease_keep_alive().ttl() : -1);
  };
  Work work;
  calls_->ask(std::move(question), now_ms(), &work);
  carry_out(std::move(work));
}

void LeaseService::serve(kvdpb::PeerRequest&& request, int64_t expires_ms, server::PeerCalls::Reply reply) {
  Work work;
  calls_->ask(LeaseCalls::peer_question(std::move(request), expires_ms, std::move(reply)), now_ms(), &work);
  carry_out(std::move(work));
}

void LeaseService::carry_out(Work&& work) {
  propose(work);
  if (work.confirm_round) {
    node_->confirm([this](const Status& status) {
      Work next;
      calls_->round_over(status, decision_ms(), &next);
      carry_out(std::move(next));
    });
  }
  for (QuestionPtr& question : work.confirm) confirm(std::move(question));
  for (auto& [leader, question] : work.ask) ask_leader(leader, std::move(question));
  // No client here asks for the keys on a lease.
  KV_CHECK(work.add_keys.empty(), "a question that nobody asks");
  for (LeaseCalls::Answer& answer : work.answer)
    answer.question->done(std::move(answer.status), std::move(answer.response));
}

// For Break::kIgnoreNotedRest: an answer while the state still has a remaining time from before the question.
std::optional<LeaseCalls::Answer> LeaseService::answer_early(QuestionPtr& question) {
  if (broken() != Break::kIgnoreNotedRest || !calls_->counts_in()) return std::nullopt;
  for (const store::Lease& lease : state_->store().leases()) {
    if (lease.id != question->lease() || lease.remaining_s == 0) continue;
    kvdpb::PeerResponse response;
    response.mutable_lease_keep_alive()->set_id(lease.id);
    response.mutable_lease_keep_alive()->set_ttl(lease.ttl_s);
    return LeaseCalls::Answer{std::move(question), Status(), std::move(response)};
  }
  return std::nullopt;
}

void LeaseService::confirm(QuestionPtr question) {
  auto shared = std::make_shared<QuestionPtr>(std::move(question));
  const auto answered = [this, shared](const Status& status) {
    Work work;
    if (auto early = answer_early(*shared)) {
      work.answer.push_back(*std::move(early));
    } else {
      calls_->confirmed(std::move(*shared), status, now_ms(), &work);
    }
    for (const LeaseCalls::Answer& answer : work.answer) judge(answer);
    carry_out(std::move(work));
  };
  broken() == Break::kUnconfirmedKeepAlive ? answered(Status()) : node_->confirm(answered);
}

// A leader has decided about a keep-alive.
void LeaseService::judge(const LeaseCalls::Answer& answer) {
  if (!answer.status.ok()) return;
  const int64_t id = answer.response.lease_keep_alive().id();
  const int64_t ttl_s = answer.response.lease_keep_alive().ttl();
  const raft::Index applied(state_->store().applied_index());
  world_->note(node_->id(), mix(102, mix(static_cast<uint64_t>(id), static_cast<uint64_t>(ttl_s))), [&] {
    return "is asked to keep lease " + std::to_string(id) + " alive: " + (ttl_s > 0 ? "renewed" : "unknown");
  });
  if (ttl_s > 0) {
    world_->leases.keep_alive_answered(id, applied, asked_us(answer.question->request));
  } else {
    world_->leases.told_unknown(id, applied);
  }
}

void LeaseService::ask_leader(NodeId leader, QuestionPtr question) {
  const kvdpb::PeerRequest request = question->request;
  const int64_t expires_ms = question->expires_ms;
  auto shared = std::make_shared<QuestionPtr>(std::move(question));
  node_->peers().call(leader, request, expires_ms, [this, shared](Status way, kvdpb::PeerResponse&& response) {
    Work work;
    calls_->leader_answered(std::move(*shared), std::move(way), std::move(response), now_ms(), &work);
    carry_out(std::move(work));
  });
}

// ---- what a leader decides ----------------------------------------------------------------------------------

void LeaseService::ticked() {
  if (calls_->next_ms() > decision_ms()) return;
  Work work;
  calls_->tick(decision_ms(), &work);
  carry_out(std::move(work));
}

void LeaseService::propose(const Work& work) {
  for (const kvdpb::Command& command : work.propose) {
    const uint64_t number =
        command.has_lease_expiry() ? command.lease_expiry().number() : command.lease_checkpoints().number();
    world_->leases.decided(work.term, number, world_->cluster->events().now_us());
    for (const auto& checkpoint : command.lease_checkpoints().checkpoints()) {
      if (checkpoint.remaining_ttl() > 0) world_->rests_seen[checkpoint.id()] = checkpoint.remaining_ttl();
    }
    kvdpb::Batch batch;
    *batch.add_commands() = command;
    std::string data = batch.SerializeAsString();
    world_->note(node_->id(), mix(103, number), [&] { return "decides: " + command.ShortDebugString(); });
    if (broken() == Break::kLoseExpiry && command.has_lease_expiry()) continue;
    // A copy that arrives too late, through any member: a leader's decision must not outlive its term.
    const bool too_late = chance(random_, world_->options.stale_ppm) || broken() == Break::kExpiryOfAnyTerm;
    if (too_late && world_->cluster->faults_on()) world_->propose_later(work.term, data);
    // The copy does harm only if the decision itself was lost: then the lease is renewed meanwhile.
    if (broken() == Break::kExpiryOfAnyTerm && random_.one_in(2)) continue;
    if (node_->core().is_leader() && node_->core().term() == work.term) (void)node_->propose(std::move(data));
  }
}

}  // namespace kv::sim
