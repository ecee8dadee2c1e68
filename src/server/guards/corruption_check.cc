#include "server/guards/corruption_check.h"

#include <absl/cleanup/cleanup.h>

#include <algorithm>
#include <future>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "base/log.h"
#include "base/metrics.h"
#include "base/stopwatch.h"
#include "server/apply/applier.h"
#include "server/call/errors.h"
#include "server/guards/maintenance_metrics.h"

namespace kv::server {
namespace {

constexpr int64_t kAskAgainMs = 200;
// An answer can get lost on a stream that is not up yet, so the first timeout is short.
constexpr int64_t kFirstTimeoutMs = 2000;

kvdpb::PeerResponse error_response(const Status& status) {
  kvdpb::PeerResponse response;
  response.set_code(static_cast<int32_t>(status.code()));
  response.set_text(status.text());
  return response;
}

}  // namespace

std::vector<uint64_t> who_differs(const std::vector<MemberHash>& answers, size_t members) {
  std::map<std::optional<uint32_t>, std::vector<uint64_t>> groups;
  for (const MemberHash& answer : answers) groups[answer.hash].push_back(answer.member);
  if (groups.size() <= 1) return {};
  std::vector<uint64_t> differ;
  bool majority = false;
  for (const auto& [hash, group] : groups) {
    if (hash && group.size() > members / 2) {
      majority = true;
    } else {
      differ.insert(differ.end(), group.begin(), group.end());
    }
  }
  if (!majority) return {0};
  return differ;
}

CorruptionCheck::CorruptionCheck(const Options& options) : options_(options), jobs_(options.max_jobs) {}

void CorruptionCheck::start(Ports ports) {
  ports_ = std::move(ports);
  worker_ = std::thread([this] { work(); });
  if (options_.interval_ms > 0 || options_.compacted_interval_ms > 0) watcher_ = std::thread([this] { watch(); });
  if (ports_.first_check_done) first_checker_ = std::thread([this] { check_first(); });
}

void CorruptionCheck::stop() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  changed_.notify_all();
  jobs_.close();
  if (watcher_.joinable()) watcher_.join();
  if (first_checker_.joinable()) first_checker_.join();
  if (worker_.joinable()) worker_.join();
}

bool CorruptionCheck::sleep(int64_t ms) {
  constexpr std::chrono::milliseconds kLongest = std::chrono::years(100);  // the clock overflows at 292
  std::unique_lock lock(mutex_);
  return !changed_.wait_for(lock, std::min(std::chrono::milliseconds(ms), kLongest), [this] { return stopping_; });
}

store::HashPace CorruptionCheck::pace() {
  struct Read {
    int64_t since_ms;
    uint64_t bytes = 0;
  };
  return [this, read = std::make_shared<Read>(Read{ports_.clock->monotonic_ms()})](size_t bytes) {
    if (urgent_.use_count() == 1) read->bytes += bytes;
    const int64_t due_ms = static_cast<int64_t>(read->bytes * 1000 / options_.bytes_per_s);
    return sleep(std::max<int64_t>(0, read->since_ms + due_ms - ports_.clock->monotonic_ms()));
  };
}

// ---- hashes ----

bool CorruptionCheck::push(Job job) { return jobs_.push(std::move(job)); }

void CorruptionCheck::work() {
  name_this_thread("kvd-hash");
  std::vector<Job> jobs;
  while (jobs_.take_all(jobs, std::chrono::steady_clock::time_point::max())) {
    for (Job& job : jobs) std::exchange(job, nullptr)(!sleep(0));
  }
  for (Job& job : jobs) job(true);
}

void CorruptionCheck::hash(int64_t revision, Hashed done) {
  hash(revision, maintenance_metrics().hash_revision_seconds, std::move(done));
}

void CorruptionCheck::hash_all(Hashed done) { hash(0, maintenance_metrics().hash_seconds, std::move(done)); }

void CorruptionCheck::hash(int64_t revision, Histogram& seconds, Hashed done) {
  auto shared = std::make_shared<Hashed>(std::move(done));
  const bool taken = push([this, revision, &seconds, shared, urgent = urgent_](bool stopped) {
    if (stopped) return (*shared)(errors::stopped());
    const auto hashed = hash_now(
        revision, [this](size_t) { return sleep(0); }, seconds);
    if (!hashed.ok()) return (*shared)(hashed.status());
    (*shared)(as_before_compaction(revision, *hashed));
  });
  if (!taken) (*shared)(sleep(0) ? errors::too_many_requests() : errors::stopped());
}

// etcd hashes during each compaction. kvd's compaction does not read all keys, so it keeps what clients were told.
store::HashResult CorruptionCheck::as_before_compaction(int64_t asked, const store::HashResult& now) {
  constexpr size_t kAnswersKept = 10;
  if (now.hash_revision > now.compact_revision) {
    answered_[now.hash_revision] = now;
    if (answered_.size() > kAnswersKept) answered_.erase(answered_.begin());
    return now;
  }
  store::HashResult answer = now;
  if (const auto before = answered_.find(asked); before != answered_.end()) {
    answer.hash = before->second.hash;
    answer.compact_revision = before->second.compact_revision;
  }
  return answer;
}

Result<store::HashResult> CorruptionCheck::hash_now(int64_t revision, const store::HashPace& pace,
                                                    Histogram& seconds) const {
  const Stopwatch hashing;
  auto hashed = ports_.store->hash_kv(revision, pace);
  if (hashed.ok()) seconds.observe(hashing.seconds());
  return hashed;
}

// A peer asks again while a long hash is made. Those questions get that hash, and later ones a new one.
Result<store::HashResult> CorruptionCheck::hash_for_peer(int64_t revision, int64_t asked_ms) {
  std::erase_if(served_, [asked_ms](const auto& one) { return one.second.done_ms <= asked_ms; });
  if (const auto made = served_.find(revision); made != served_.end()) return made->second.hash;
  auto hashed = hash_now(revision, pace(), maintenance_metrics().hash_revision_seconds);
  if (hashed.ok()) served_[revision] = {*hashed, ports_.clock->monotonic_ms()};
  return hashed;
}

void CorruptionCheck::serve(const kvdpb::StateHashRequest& request, PeerCalls::Reply reply) {
  auto shared = std::make_shared<PeerCalls::Reply>(std::move(reply));
  const bool taken = push([this, request, shared, urgent = request.urgent() ? urgent_ : nullptr,
                           asked_ms = ports_.clock->monotonic_ms()](bool stopped) {
    if (stopped) return (*shared)(error_response(errors::stopped()));
    kvdpb::PeerResponse response;
    kvdpb::StateHash& answer = *response.mutable_state_hash();
    // In this order, so that the revision is at least the one at that index.
    const uint64_t applied = ports_.store->applied_index();
    answer.set_revision(ports_.store->revision().value());
    if (answer.revision() < request.revision() && applied >= request.applied_index()) {
      answer.set_falls_short(true);
      return (*shared)(std::move(response));
    }
    const auto hashed = hash_for_peer(request.revision(), asked_ms);
    if (!hashed.ok()) return (*shared)(error_response(hashed.status()));
    answer.set_hash(hashed->hash);
    answer.set_compact_revision(hashed->compact_revision);
    (*shared)(std::move(response));
  });
  if (!taken) (*shared)(error_response(errors::too_many_requests()));
}

// ---- comparing ----

// Shared with callbacks that may outlive the wait.
struct CorruptionCheck::Asked {
  std::mutex mutex;  // guards members
  struct Member {
    raft::NodeId id;
    bool waiting = false;                  // for its answer
    bool over = false;                     // no further answer is expected
    bool slow = false;                     // it got the question but did not answer in time
    int64_t timeout_ms = kFirstTimeoutMs;  // of a question; doubles when it is slow
    std::optional<MemberHash> answer{};
    std::string trouble{};  // why there is none
  };
  std::vector<Member> members;
};

std::vector<MemberHash> CorruptionCheck::ask(const std::vector<raft::NodeId>& others, const store::HashResult& own,
                                             Deadline deadline_ms, bool urgent) {
  auto asked = std::make_shared<Asked>();
  for (const raft::NodeId id : others) asked->members.push_back({.id = id});
  kvdpb::PeerRequest question;
  question.mutable_state_hash()->set_revision(own.hash_revision);
  question.mutable_state_hash()->set_applied_index(own.applied_index);
  question.mutable_state_hash()->set_urgent(urgent);
  int64_t give_up_ms = ports_.clock->monotonic_ms() + options_.answer_timeout_ms;
  const auto answered = [asked, own](size_t i, const Status& status, const kvdpb::PeerResponse& response) {
    const std::lock_guard lock(asked->mutex);
    Asked::Member& member = asked->members[i];
    member.waiting = false;
    member.slow = status == errors::timed_out();
    const kvdpb::StateHash& hash = response.state_hash();
    if (!status.ok()) {
      member.trouble = status.text();
    } else if (response.code() != 0) {
      member.trouble = response.text();
      // A member that is behind may reach the revision soon. A compacted revision or a damaged table does not come
      // back.
      member.over = response.text() == "etcdserver: mvcc: required revision has been compacted" ||
                    response.code() == static_cast<int>(Code::kDataLoss);
    } else if (hash.falls_short()) {
      member.answer = MemberHash{member.id.value(), std::nullopt};
    } else if (hash.compact_revision() != own.compact_revision) {
      member.trouble = "its history is compacted up to another revision";
      member.over = true;
    } else {
      member.answer = MemberHash{member.id.value(), hash.hash()};
    }
    member.over |= member.answer.has_value();
  };
  bool going_on = true;
  while (going_on) {
    const std::optional<int64_t> until_ms = deadline_ms();
    if (!until_ms) return {};
    std::vector<std::pair<size_t, int64_t>> again;  // which members, until when
    bool waiting = false;
    {
      const std::lock_guard lock(asked->mutex);
      const int64_t now_ms = ports_.clock->monotonic_ms();
      if (*until_ms == INT64_MAX) give_up_ms = now_ms + options_.answer_timeout_ms;  // the wait has not begun
      for (size_t i = 0; i < asked->members.size(); ++i) {
        Asked::Member& member = asked->members[i];
        const int64_t ask_until_ms = member.slow ? give_up_ms : *until_ms;
        if (!member.waiting && !member.over && (now_ms < ask_until_ms || member.trouble.empty())) {
          member.waiting = true;
          if (member.slow) member.timeout_ms = std::min(2 * member.timeout_ms, options_.answer_timeout_ms);
          again.emplace_back(i, std::min(give_up_ms, now_ms + member.timeout_ms));
        }
        waiting |= member.waiting;
      }
    }
    if (!waiting) break;
    for (const auto& [place, expires_ms] : again) {
      ports_.peers->call(others[place], question, expires_ms,
                         [answered, i = place](const Status& status, kvdpb::PeerResponse&& response) {
                           answered(i, status, response);
                         });
    }
    going_on = sleep(kAskAgainMs);
  }
  std::vector<MemberHash> answers;
  const std::lock_guard lock(asked->mutex);
  for (const Asked::Member& member : asked->members) {
    if (member.answer) {
      answers.push_back(*member.answer);
    } else {
      log_warning("can't compare a member's state",
                  {{"member", hex_id(member.id.value())}, {"revision", own.hash_revision}, {"error", member.trouble}});
    }
  }
  return answers;
}

Status CorruptionCheck::check_at_start(int64_t patience_ms) {
  const std::vector<raft::NodeId> others = ports_.others();
  if (others.empty()) return {};
  checks_at_start_ = true;
  const absl::Cleanup over = [this] { checks_at_start_ = false; };
  // Nothing is applied yet. So the question is known before the hash, and all members hash at the same time.
  store::HashResult state;
  state.hash_revision = ports_.store->revision().value();
  state.compact_revision = ports_.store->stats().compact_revision;
  state.applied_index = ports_.store->applied_index() + (ports_.store->record(kPartRecord) ? 1 : 0);
  log_info("comparing this member's state with the other members'", {{"revision", state.hash_revision}});
  const std::shared_future<Result<store::HashResult>> hashing = std::async(std::launch::async, [&] {
    name_this_thread("kvd-own-hash");
    return hash_now(
        state.hash_revision, [this](size_t) { return sleep(0); }, maintenance_metrics().hash_revision_seconds);
  });
  int64_t until_ms = INT64_MAX;  // the others may start while this member hashes
  const auto deadline = [&]() -> std::optional<int64_t> {
    if (hashing.wait_for(std::chrono::seconds(0)) != std::future_status::ready) return until_ms;
    until_ms = std::min(until_ms, ports_.clock->monotonic_ms() + patience_ms);
    return hashing.get().ok() ? std::optional(until_ms) : std::nullopt;
  };
  const auto answers = ask(others, state, deadline, /*urgent=*/true);
  const auto& own = hashing.get();
  if (!own.ok()) return own.status();
  size_t agree = 1;
  std::string differ;
  for (const MemberHash& answer : answers) {
    if (answer.hash == own->hash) {
      ++agree;
    } else {
      differ += (differ.empty() ? "" : ", ") + hex_id(answer.member);
    }
  }
  if (differ.empty()) {
    log_info("compared this member's state with the other members'",
             {{"revision", own->hash_revision}, {"equal_members", agree}});
    return {};
  }
  if (agree > (others.size() + 1) / 2) {
    log_error("another member's state differs from the majority's",
              {{"members", differ}, {"revision", own->hash_revision}, {"equal_members", agree}});
    return {};
  }
  return {Code::kDataLoss,
          "member " + hex_id(ports_.self.value()) + " found data inconsistency with peers: at revision " +
              std::to_string(own->hash_revision) + " its state differs from that of " + differ +
              ", and no majority agrees with it. Remove this member and add it again, or restore a backup"};
}

void CorruptionCheck::watch() {
  name_this_thread("kvd-corrupt-check");
  const auto after = [this](int64_t interval_ms) {
    return interval_ms > 0 ? ports_.clock->monotonic_ms() + interval_ms : INT64_MAX;
  };
  int64_t next_ms = after(options_.interval_ms), look_ms = after(options_.compacted_interval_ms);
  int64_t checked = ports_.store->stats().compact_revision;
  while (sleep(std::max<int64_t>(std::min(next_ms, look_ms) - ports_.clock->monotonic_ms(), 0))) {
    const int64_t now_ms = ports_.clock->monotonic_ms(), compacted = ports_.store->stats().compact_revision;
    const bool due = now_ms >= next_ms || (now_ms >= look_ms && compacted != checked);
    if (due && ports_.leads()) {
      check();
      checked = compacted;
    }
    if (now_ms >= next_ms) next_ms = after(options_.interval_ms);
    if (now_ms >= look_ms) look_ms = after(options_.compacted_interval_ms);
  }
}

// A member may be down or compact just then. So it is repeated, ever more rarely.
void CorruptionCheck::check_first() {
  constexpr int64_t kFirstPauseMs = 5000, kLongestPauseMs = 3'600'000;
  name_this_thread("kvd-first-check");
  for (int64_t pause_ms = kFirstPauseMs;; pause_ms = std::min(2 * pause_ms, kLongestPauseMs)) {
    while (!ports_.caught_up())
      if (!sleep(kAskAgainMs)) return;
    if (check()) return ports_.first_check_done();
    if (!sleep(pause_ms)) return;
  }
}

bool CorruptionCheck::check() {
  static Counter& checks =
      Metrics::global().counter("kvd_corruption_checks_total", "Comparisons of the members' states by this member");
  const std::vector<raft::NodeId> others = ports_.others();
  if (others.empty()) return true;
  const auto own = hash_now(0, pace(), maintenance_metrics().hash_revision_seconds);
  if (!own.ok()) {
    log_warning("can't hash this member's state", {{"error", own.status().text()}});
    return false;
  }
  const auto deadline = [until_ms = ports_.clock->monotonic_ms() + options_.behind_ms] { return until_ms; };
  auto answers = ask(others, *own, deadline, /*urgent=*/false);
  const size_t compared = answers.size();
  answers.push_back({ports_.self.value(), own->hash});
  checks.add();
  const auto differ = who_differs(answers, others.size() + 1);
  for (const MemberHash& answer : differ.empty() ? std::vector<MemberHash>() : answers) {
    log_error("members' states differ",
              {{"member", hex_id(answer.member)},
               {"revision", own->hash_revision},
               {"compact_revision", own->compact_revision},
               {"hash", answer.hash ? std::to_string(*answer.hash) : "revision not reached"}});
  }
  for (const uint64_t member : differ) {
    if (member == 0) log_error("no majority of members agrees: treating the whole cluster as corrupt");
    ports_.corrupt(member);
  }
  if (differ.empty()) {
    log_info(compared == others.size() ? "compared the members' states: no difference"
                                       : "compared only some members' states",
             {{"revision", own->hash_revision}, {"compared_members", compared + 1}, {"members", others.size() + 1}});
  }
  return !differ.empty() || compared == others.size();
}

}  // namespace kv::server
