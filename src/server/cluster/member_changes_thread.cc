#include "server/cluster/member_changes_thread.h"

#include <utility>

#include "server/call/errors.h"
#include "server/members/membership.h"

namespace kv::server {

using Question = MemberChanges::Question;
using QuestionPtr = MemberChanges::QuestionPtr;
using Work = MemberChanges::Work;

namespace {

MemberChanges::Options with_ids(MemberChanges::Options options) {
  options.new_id = [](const kvdpb::MembershipRequest& request, const std::vector<std::string>& urls) {
    return new_member_id(urls, request.origin(), request.call());
  };
  return options;
}

// Without a user, the gate of the member that was asked has decided alone.
Status permit(const store::Store& store, const kvdpb::MembershipRequest& request) {
  const store::Identity who{request.user(), request.auth_revision()};
  return who.nobody() ? Status() : store.auth()->permit_root(who);
}

}  // namespace

MemberChangesThread::MemberChangesThread(MemberChanges::Options options, const Ports& ports)
    : ports_(ports),
      changes_(with_ids(std::move(options)),
               {.applied_index = [store = ports.store] { return raft::Index(store->applied_index()); },
                .members = [store = ports.store] { return members(*store); },
                .removed = [store = ports.store] { return removed_members(*store); },
                .connected = ports.connected,
                .permit = [store = ports.store](const auto& request) { return permit(*store, request); }},
               *ports.calls) {
  thread_.start("kvd-changes", {.clock = ports.clock, .in_order = nullptr, .carry_out = [this](Work&& work) {
                                  carry_out(std::move(work));
                                }});
}

void MemberChangesThread::stop() {
  if (stopped_.exchange(true)) return;
  thread_.input([this](int64_t, Work* work) { changes_.stop(work); });
  thread_.stop();
}

void MemberChangesThread::soft_state_changed(raft::SoftState soft, raft::Term term) {
  thread_.input([&](int64_t now_ms, Work* work) { changes_.soft_state_changed(soft, term, now_ms, work); });
}

void MemberChangesThread::members_changed() {
  thread_.input([&](int64_t, Work*) { changes_.members_changed(); });
}

void MemberChangesThread::state_replaced() {
  thread_.input([&](int64_t, Work*) { changes_.state_replaced(); });
}

void MemberChangesThread::ask(kvdpb::MembershipRequest request, int64_t expires_ms, Done done) {
  auto shared = std::make_shared<Done>(std::move(done));
  Completion completion = [shared](Status status, google::protobuf::Message* response) {
    if (!status.ok()) return (*shared)(std::move(status), {});
    (*shared)(Status(), std::move(*static_cast<kvdpb::MembershipResponse*>(response)));
  };
  const auto number = ports_.calls->add(request.ByteSizeLong(), expires_ms, completion);
  if (!number.ok()) return (*shared)(number.status(), {});
  auto question = std::make_unique<Question>();
  question->request = std::move(request);
  question->request.set_origin(ports_.self.value());
  question->request.set_call(*number);
  question->expires_ms = expires_ms;
  thread_.input([&](int64_t now_ms, Work* work) { changes_.ask(std::move(question), now_ms, work); });
}

void MemberChangesThread::serve(kvdpb::MembershipRequest request, int64_t expires_ms, PeerCalls::Reply reply) {
  thread_.input([&](int64_t now_ms, Work* work) {
    changes_.serve(std::move(request), expires_ms, std::move(reply), now_ms, work);
  });
}

void MemberChangesThread::carry_out(Work&& work) {
  for (auto& [leader, question] : work.ask) ask_leader(leader, std::move(question));
  for (const MemberChanges::End& ended : work.end) end(ended);
  for (MemberChanges::End& refused : work.confirm) confirm(std::move(refused));
  for (auto& [reply, response] : work.reply) reply(std::move(response));
  if (work.read) read(work.step);
  if (work.look) look(work.step);
  if (work.propose) propose(work.step, *std::move(work.propose));
  if (work.heir) ports_.engine->run([heir = *work.heir](raft::Core& core) { core.transfer_leadership(heir); });
}

void MemberChangesThread::ask_leader(raft::NodeId leader, QuestionPtr question) {
  const kvdpb::MembershipRequest request = question->request;
  const int64_t expires_ms = question->expires_ms;
  // Shared, because it must be copyable.
  auto shared = std::make_shared<QuestionPtr>(std::move(question));
  auto answered = [this, shared](const Status& way, kvdpb::PeerResponse&& answer) {
    thread_.input([&](int64_t now_ms, Work* work) {
      changes_.leader_answered(std::move(*shared), way, std::move(answer), now_ms, work);
    });
  };
  if (leader == ports_.self) {
    return serve(request, expires_ms,
                 [answered](kvdpb::PeerResponse&& answer) { answered(Status(), std::move(answer)); });
  }
  kvdpb::PeerRequest asked;
  *asked.mutable_membership() = request;
  ports_.peers->call(leader, asked, expires_ms, answered);
}

void MemberChangesThread::end(const MemberChanges::End& ended) {
  kvdpb::MembershipResponse response = ended.response;
  for (Completion& completion : ports_.calls->take({ended.question->request.call()}))
    if (completion) completion(ended.status, ended.status.ok() ? &response : nullptr);
}

void MemberChangesThread::confirm(MemberChanges::End&& refused) {
  auto shared = std::make_shared<MemberChanges::End>(std::move(refused));
  Engine::ReadReady ready = [this, shared](const Status& read) {
    thread_.input([&](int64_t, Work* work) { changes_.refusal_confirmed(std::move(*shared), read, work); });
  };
  if (const Status refusal = ports_.engine->read(ready); !refusal.ok()) ready(refusal);
}

void MemberChangesThread::read(uint64_t step) {
  Engine::ReadReady ready = [this, step](const Status& status) {
    thread_.input([&](int64_t now_ms, Work* work) { changes_.read_over(step, status, now_ms, work); });
  };
  if (const Status refused = ports_.engine->read(ready); !refused.ok()) ready(refused);
}

void MemberChangesThread::look(uint64_t step) {
  ports_.engine->run(
      [this, step](raft::Core& core) { thread_.input([&](int64_t, Work*) { changes_.looked(step, core.status()); }); });
}

void MemberChangesThread::propose(uint64_t step, MemberChanges::Proposal&& proposal) {
  ports_.engine->run([this, step, proposal = std::move(proposal)](raft::Core& core) {
    const Result<raft::Index> index = proposal.make(core);
    thread_.input([&](int64_t now_ms, Work* work) { changes_.proposed(step, index, now_ms, work); });
  });
}

}  // namespace kv::server
