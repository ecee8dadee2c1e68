#include "server/leases/lease_calls.h"

#include <algorithm>
#include <iterator>
#include <set>

#include "base/log.h"
#include "base/metrics.h"
#include "server/call/errors.h"

namespace kv::server {
namespace {

// A question that found no leader to answer it is asked again after this long, or as soon as there is another leader.
constexpr int64_t kRetryMs = 50;
// A question that waits for the log is checked again after this long in any case. The log wakes it sooner.
constexpr int64_t kLogRetryMs = 1000;
// Without a leader, all questions are checked together this often. One whose client has left must free its call.
constexpr int64_t kSweepMs = 100;

Counter& renewals() {
  static Counter& counter = Metrics::global().counter("etcd_debugging_lease_renewed_total", "Keep-alives that counted");
  return counter;
}

void count(const LeaseNews& news) {
  (void)renewals();  // shown from the start, like the others
  static Counter& granted = Metrics::global().counter("etcd_debugging_lease_granted_total", "Leases granted");
  static Counter& revoked = Metrics::global().counter("etcd_debugging_lease_revoked_total", "Leases revoked");
  static Counter& expired =
      Metrics::global().counter("etcd_debugging_server_lease_expired_total", "The total number of expired leases.");
  static Histogram& ttls = Metrics::global().histogram(
      "etcd_debugging_lease_ttl_total", "The TTLs of granted leases, in seconds", Histogram::exponential(1, 2, 24));
  for (const LeaseEvent& event : news.events) {
    switch (event.kind) {
      case LeaseEvent::Kind::kGranted:
        granted.add();
        ttls.observe(static_cast<double>(event.lease.ttl_s));
        break;
      case LeaseEvent::Kind::kExpired: expired.add(); [[fallthrough]];
      case LeaseEvent::Kind::kRevoked: revoked.add(); break;
      case LeaseEvent::Kind::kCheckpointed: break;
    }
  }
}

}  // namespace

// ---- who leads, and what the log did ----

void LeaseCalls::soft_state_changed(const raft::SoftState& soft, raft::Term term, Work* work) {
  leader_ = soft.leader;
  leading_ = soft.role == raft::Role::kLeader ? term : raft::Term();
  if (lessor_.term() && lessor_.term() != leading_)
    work->discard = std::make_unique<Lessor>(std::exchange(lessor_, Lessor(options_.lessor)));
  to_clear_.clear();
  retry_all_ = true;
}

bool LeaseCalls::applied(const LeaseNews& news, int64_t now_ms) {
  count(news);
  if (!leading_ || stopped_) return false;
  notice_pause(now_ms);
  // With an entry of its own term, all that earlier leaders committed is applied.
  if (lessor_.term() != leading_) return news.term == leading_;
  std::set<int64_t> touched;
  for (const LeaseEvent& event : news.events) {
    switch (event.kind) {
      case LeaseEvent::Kind::kGranted: lessor_.granted(event.lease, now_ms); continue;
      case LeaseEvent::Kind::kRevoked:
      case LeaseEvent::Kind::kExpired: lessor_.revoked(event.lease.id); break;
      case LeaseEvent::Kind::kCheckpointed: lessor_.checkpointed(event.lease.id, event.lease.remaining_s); break;
    }
    if (!waiting_.empty()) touched.insert(event.lease.id);
  }
  if (news.term == lessor_.term()) lessor_.resolved(news.resolved);
  if (touched.empty()) return false;
  for (const QuestionPtr& question : waiting_) {
    if (touched.contains(question->lease())) question->retry_ms = next_retry_ms_ = 0;
  }
  return false;
}

std::unique_ptr<Lessor> LeaseCalls::prepare(raft::Term term, const std::vector<store::Lease>& leases) const {
  auto prepared = std::make_unique<Lessor>(options_.lessor);
  prepared->lead(term, leases, /*now_ms=*/0);
  return prepared;
}

void LeaseCalls::take_over(std::unique_ptr<Lessor> prepared, int64_t now_ms, Work* work) {
  if (prepared->term() != leading_ || stopped_) {
    work->discard = std::move(prepared);
    return;
  }
  notice_pause(now_ms);
  lessor_ = std::move(*prepared);
  lessor_.begin_later(now_ms);
  log_info("this leader now expires leases", {{"term", leading_.value()}, {"leases", lessor_.size()}});
  retry_all_ = true;
}

int64_t LeaseCalls::remaining_ms(int64_t id, int64_t now_ms) const {
  const auto remaining = lessor_.remaining(id, now_ms);
  return remaining ? remaining->ms : 0;
}

// ---- questions ----

LeaseCalls::QuestionPtr LeaseCalls::peer_question(kvdpb::PeerRequest&& request, int64_t expires_ms,
                                                  absl::AnyInvocable<void(kvdpb::PeerResponse&&)> reply) {
  auto question = std::make_unique<Question>();
  question->request = std::move(request);
  question->expires_ms = expires_ms;
  question->of_peer = true;
  question->done = [reply = std::move(reply)](const Status& status, kvdpb::PeerResponse&& response) mutable {
    response.set_code(static_cast<int32_t>(status.code()));
    response.set_text(status.text());
    reply(std::move(response));
  };
  return question;
}

void LeaseCalls::ask(QuestionPtr question, int64_t now_ms, Work* work) {
  if (stopped_) return work->answer.push_back({std::move(question), errors::stopped(), {}});
  if (question->call && question->call->cancelled())
    return work->answer.push_back({std::move(question), errors::canceled(), {}});
  if (now_ms >= question->expires_ms) {
    Status trouble = question->last_trouble.ok() ? errors::timed_out() : question->last_trouble;
    return work->answer.push_back({std::move(question), std::move(trouble), {}});
  }
  if (leading_) {
    if (question->request.has_lease_keep_alive()) lessor_.keep_alive_waits(question->lease());
    return work->confirm.push_back(std::move(question));
  }
  if (question->of_peer) {
    // The member that asked looks for the leader again; a chain of members that ask each other leads nowhere.
    kvdpb::PeerResponse response;
    response.set_ask_again(true);
    return work->answer.push_back({std::move(question), errors::not_leader(), std::move(response)});
  }
  if (!leader_) {
    const int64_t retry_ms = question->call ? (now_ms / kSweepMs + 1) * kSweepMs : Lessor::kNever;
    return wait(std::move(question), retry_ms, errors::no_leader(), work);
  }
  work->ask.emplace_back(leader_, std::move(question));
}

void LeaseCalls::leader_answered(QuestionPtr question, Status way, kvdpb::PeerResponse&& response, int64_t now_ms,
                                 Work* work) {
  if (!way.ok()) return wait(std::move(question), now_ms + kRetryMs, std::move(way), work);
  if (response.ask_again()) return wait(std::move(question), now_ms + kRetryMs, errors::timed_out(), work);
  const bool fits = response.code() != 0 || response.has_lease_keep_alive() == question->request.has_lease_keep_alive();
  Status status(Code::kInternal, "etcdserver: the leader's answer makes no sense");
  if (fits && response.code() >= 0 && response.code() <= 16) {
    status = Status(static_cast<Code>(response.code()), response.text());
  } else {
    response.Clear();
  }
  work->answer.push_back({std::move(question), std::move(status), std::move(response)});
}

void LeaseCalls::confirmed(QuestionPtr question, Status status, int64_t now_ms, Work* work) {
  notice_pause(now_ms);
  const bool is_keep_alive = question->request.has_lease_keep_alive();
  if (is_keep_alive) lessor_.keep_alive_waited(question->lease(), !status.ok(), now_ms);
  if (!status.ok()) return work->answer.push_back({std::move(question), std::move(status), {}});
  is_keep_alive ? keep_alive(std::move(question), now_ms, work) : time_to_live(std::move(question), now_ms, work);
}

void LeaseCalls::keep_alive(QuestionPtr question, int64_t now_ms, Work* work) {
  if (!lessor_.term()) return wait(std::move(question), now_ms + kRetryMs, errors::timed_out(), work);
  const int64_t id = question->lease();
  kvdpb::PeerResponse response;
  auto* answered = response.mutable_lease_keep_alive();
  answered->set_id(id);
  switch (lessor_.renew(id, now_ms)) {
    case Lessor::Renewal::kRenewed:
      answered->set_ttl(lessor_.remaining(id, now_ms)->ttl_s);
      renewals().add();
      return work->answer.push_back({std::move(question), Status(), std::move(response), /*renewed_here=*/true});
    case Lessor::Renewal::kUnknown: return work->answer.push_back({std::move(question), Status(), std::move(response)});
    case Lessor::Renewal::kMustClear: to_clear_.push_back(id); break;
    case Lessor::Renewal::kExpiring: break;
  }
  wait(std::move(question), now_ms + kLogRetryMs, errors::timed_out(), work);
}

void LeaseCalls::time_to_live(QuestionPtr question, int64_t now_ms, Work* work) {
  if (!lessor_.term()) return wait(std::move(question), now_ms + kRetryMs, errors::leader_changed(), work);
  const auto remaining = lessor_.remaining(question->lease(), now_ms);
  const bool keys = question->request.lease_time_to_live().keys();
  kvdpb::PeerResponse response;
  auto* answered = response.mutable_lease_time_to_live();
  answered->set_id(question->lease());
  answered->set_ttl(remaining ? remaining->ms / 1000 : -1);
  if (remaining) answered->set_grantedttl(remaining->ttl_s);
  for (const int64_t id : question->request.more_leases()) {
    const auto more = lessor_.remaining(id, now_ms);
    response.add_more_ttls(more ? more->ms / 1000 : -1);
    response.add_more_granted_ttls(more ? more->ttl_s : 0);
  }
  (remaining && keys ? work->add_keys : work->answer).push_back({std::move(question), Status(), std::move(response)});
}

void LeaseCalls::wait(QuestionPtr question, int64_t retry_ms, Status trouble, Work* work) {
  if (stopped_) return work->answer.push_back({std::move(question), errors::stopped(), {}});
  if (waiting_.size() >= options_.max_questions)
    return work->answer.push_back({std::move(question), errors::too_many_requests(), {}});
  question->retry_ms = retry_ms;
  question->last_trouble = std::move(trouble);
  next_retry_ms_ = std::min({next_retry_ms_, retry_ms, question->expires_ms});
  waiting_.push_back(std::move(question));
}

// ---- time ----

// A pause usually ends the term, which renews all leases. It does not if the others have no quorum meanwhile.
void LeaseCalls::notice_pause(int64_t now_ms) {
  const int64_t since_ms = std::exchange(awake_ms_, now_ms);
  if (now_ms - since_ms > options_.pause_ms) lessor_.stood_still(since_ms, now_ms - since_ms);
}

int64_t LeaseCalls::next_ms() const {
  if (stopped_) return Lessor::kNever;
  if (retry_all_ || !to_clear_.empty()) return 0;
  const bool stays_awake = lessor_.size() > 0;
  const int64_t next = std::min(next_retry_ms_, stays_awake ? awake_ms_ + options_.pause_ms / 2 : Lessor::kNever);
  if (round_asked_) return next;
  return std::min(next, std::max(lessor_.next_ms(), round_not_before_ms_));
}

void LeaseCalls::tick(int64_t now_ms, Work* work) {
  notice_pause(now_ms);
  std::list<QuestionPtr> due;
  const bool all = std::exchange(retry_all_, false);
  if (all || next_retry_ms_ <= now_ms) {
    next_retry_ms_ = Lessor::kNever;
    for (auto it = waiting_.begin(); it != waiting_.end();) {
      const auto question = it++;
      const int64_t due_ms = std::min((*question)->retry_ms, (*question)->expires_ms);
      if (all || due_ms <= now_ms) {
        due.splice(due.end(), waiting_, question);
      } else {
        next_retry_ms_ = std::min(next_retry_ms_, due_ms);
      }
    }
  }
  if (!to_clear_.empty()) propose(lessor_.clear(std::exchange(to_clear_, {}), now_ms), work);
  // A lease's end is proposed only while leadership is confirmed, just as a keep-alive is answered.
  if (!round_asked_ && now_ms >= round_not_before_ms_ && lessor_.is_due(now_ms)) {
    round_asked_ = work->confirm_round = true;
  }
  for (QuestionPtr& question : due) ask(std::move(question), now_ms, work);
}

void LeaseCalls::round_over(const Status& status, int64_t now_ms, Work* work) {
  round_asked_ = false;
  if (stopped_) return;
  notice_pause(now_ms);
  if (status.ok()) {
    propose(lessor_.due(now_ms), work);
  } else {
    round_not_before_ms_ = now_ms + kRetryMs;
  }
}

void LeaseCalls::propose(std::vector<kvdpb::Command>&& commands, Work* work) {
  work->term = lessor_.term();
  work->propose.insert(work->propose.end(), std::make_move_iterator(commands.begin()),
                       std::make_move_iterator(commands.end()));
}

void LeaseCalls::stop(Work* work) {
  stopped_ = true;
  lessor_.resign();
  for (QuestionPtr& question : std::exchange(waiting_, {}))
    work->answer.push_back({std::move(question), errors::stopped(), {}});
}

}  // namespace kv::server
