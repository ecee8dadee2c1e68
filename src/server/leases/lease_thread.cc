#include "server/leases/lease_thread.h"

#include <algorithm>
#include <thread>
#include <utility>

#include "server/call/errors.h"

namespace kv::server {

using Question = LeaseCalls::Question;
using QuestionPtr = LeaseCalls::QuestionPtr;
using Work = LeaseCalls::Work;

void LeaseThread::start(const Ports& ports) {
  ports_ = ports;
  thread_.start("kvd-leases", {.clock = ports.clock,
                               .in_order = [this](Work& work) { propose(work); },
                               .carry_out = [this](Work&& work) { carry_out(std::move(work)); }});
  running_ = true;
}

void LeaseThread::stop() {
  if (!running_.exchange(false)) return;
  thread_.input([this](int64_t, Work* work) { calls_.stop(work); });
  thread_.stop();
}

void LeaseThread::soft_state_changed(raft::SoftState soft, raft::Term term) {
  if (!running_) return;
  thread_.input([&](int64_t, Work* work) { calls_.soft_state_changed(soft, term, work); });
}

void LeaseThread::applied(const LeaseNews& news) {
  if (!running_) return;
  if (!news.events.empty()) grants_->applied(news, ports_.store->lease_count());
  bool takes_over = false;
  thread_.input([&](int64_t now_ms, Work*) { takes_over = calls_.applied(news, now_ms); });
  if (!takes_over) return;
  // Without the lock, which raft's thread and the I/O threads take too.
  std::unique_ptr<Lessor> prepared = calls_.prepare(news.term, ports_.store->leases());
  thread_.input([&](int64_t now_ms, Work* work) { calls_.take_over(std::move(prepared), now_ms, work); });
}

std::vector<int64_t> LeaseThread::lease_ids() const {
  const std::vector<store::Lease> leases = ports_.store->leases();
  const int64_t now_ms = ports_.clock->monotonic_ms();
  std::vector<std::pair<int64_t, int64_t>> by_end;
  by_end.reserve(leases.size());
  // Applying and keep-alives wait for the same lock, so it is held for a slice at a time.
  constexpr size_t kSlice = 1024;
  while (by_end.size() < leases.size()) {
    const size_t end = std::min(by_end.size() + kSlice, leases.size());
    thread_.look([&] {
      for (size_t i = by_end.size(); i < end; ++i)
        by_end.emplace_back(calls_.remaining_ms(leases[i].id, now_ms), leases[i].id);
    });
    std::this_thread::yield();
  }
  std::sort(by_end.begin(), by_end.end());
  std::vector<int64_t> ids;
  for (const auto& [remaining_ms, id] : by_end) ids.push_back(id);
  return ids;
}

void LeaseThread::ask(kvdpb::PeerRequest request, CallPtr call, int64_t expires_ms, Done done) {
  auto question = std::make_unique<Question>();
  // Counting by caller costs time, so it begins when a quarter of the places is taken.
  const size_t waiting = questions_++;
  question->counted = CallerShares::Place(&questions_);
  if (call && waiting >= max_questions_ / 4) {
    question->place = shares_.take(Caller(*call), max_questions_ - std::min(waiting, max_questions_));
    if (!question->place) return done(errors::too_many_requests(), {});
  }
  question->request = std::move(request);
  question->call = std::move(call);
  question->expires_ms = expires_ms;
  question->done = std::move(done);
  thread_.input([&](int64_t now_ms, Work* work) { calls_.ask(std::move(question), now_ms, work); });
}

void LeaseThread::serve(kvdpb::PeerRequest request, int64_t expires_ms, PeerCalls::Reply reply) {
  auto question = LeaseCalls::peer_question(std::move(request), expires_ms, std::move(reply));
  thread_.input([&](int64_t now_ms, Work* work) { calls_.ask(std::move(question), now_ms, work); });
}

void LeaseThread::carry_out(Work&& work) {
  if (work.discard) (void)ports_.run_slowly([discarded = std::move(work.discard)] {});
  if (work.confirm_round) confirm_round();
  for (QuestionPtr& question : work.confirm) confirm(std::move(question));
  for (auto& [leader, question] : work.ask) ask_leader(leader, std::move(question));
  for (LeaseCalls::Answer& answer : work.add_keys) add_keys(std::move(answer));
  for (LeaseCalls::Answer& answer : work.answer) {
    if (answer.renewed_here) answer.response.set_auth_revision(ports_.store->auth()->revision());
    answer.question->done(std::move(answer.status), std::move(answer.response));
  }
}

void LeaseThread::confirm(QuestionPtr question) {
  const Caller caller = question->call ? Caller(*question->call) : Caller::elsewhere(question->request.caller());
  // Shared, because it must still be there when the read is refused.
  auto shared = std::make_shared<QuestionPtr>(std::move(question));
  Engine::ReadReady ready = [this, shared](Status status) {
    thread_.input(
        [&](int64_t now_ms, Work* work) { calls_.confirmed(std::move(*shared), std::move(status), now_ms, work); });
  };
  if (Status refused = ports_.engine->read(ready, caller); !refused.ok()) ready(std::move(refused));
}

void LeaseThread::confirm_round() {
  Engine::ReadReady ready = [this](const Status& status) {
    thread_.input([&](int64_t now_ms, Work* work) { calls_.round_over(status, now_ms, work); });
  };
  if (Status refused = ports_.engine->read(ready); !refused.ok()) ready(std::move(refused));
}

void LeaseThread::ask_leader(raft::NodeId leader, QuestionPtr question) {
  kvdpb::PeerRequest request = question->request;
  if (question->call) request.set_caller(Caller(*question->call).number());
  const int64_t expires_ms = question->expires_ms;
  auto shared = std::make_shared<QuestionPtr>(std::move(question));
  ports_.peers->call(leader, std::move(request), expires_ms,
                     [this, shared](Status way, kvdpb::PeerResponse&& response) {
                       thread_.input([&](int64_t now_ms, Work* work) {
                         calls_.leader_answered(std::move(*shared), std::move(way), std::move(response), now_ms, work);
                       });
                     });
}

// Only members of earlier versions ask the leader for keys.
void LeaseThread::add_keys(LeaseCalls::Answer&& answer) {
  auto shared = std::make_shared<LeaseCalls::Answer>(std::move(answer));
  const bool taken = ports_.run_slowly([this, shared] {
    // That thread has other duties, and a client may ask hundreds of times and leave.
    const LeaseCalls::Question& question = *shared->question;
    if (question.call && question.call->cancelled()) return shared->question->done(errors::canceled(), {});
    if (ports_.clock->monotonic_ms() >= question.expires_ms) return shared->question->done(errors::timed_out(), {});
    store::AnswerRoom room(64 << 20);  // more than fits in a message between members
    auto keys = ports_.store->lease_keys(shared->question->lease(), &room);
    if (!keys.ok()) return shared->question->done(keys.status(), {});
    if (room.full()) return shared->question->done(errors::no_memory_for_answer(), {});
    for (std::string& key : *keys) shared->response.mutable_lease_time_to_live()->add_keys(std::move(key));
    shared->question->done(Status(), std::move(shared->response));
  });
  if (!taken) shared->question->done(errors::too_many_requests(), {});
}

void LeaseThread::propose(const Work& work) {
  for (const kvdpb::Command& command : work.propose) {
    kvdpb::Batch batch;
    *batch.add_commands() = command;
    if (ports_.record_authors && command.has_lease_expiry()) {
      batch.mutable_commands(0)->set_author("expired lease");
      batch.mutable_commands(0)->set_time_ms(ports_.clock->wall_ms());
    }
    ports_.engine->run(
        [term = work.term, data = std::make_shared<const std::string>(batch.SerializeAsString())](raft::Core& core) {
          if (core.is_leader() && core.term() == term) (void)core.propose(data);
        });
  }
}

}  // namespace kv::server
