#include "client/stm.h"

#include <algorithm>
#include <chrono>
#include <random>
#include <utility>

#include "base/random.h"
#include "client/queue.h"

namespace kv::client {
namespace {

using std::chrono::milliseconds;

// How many times an unanswered commit is sent again.
constexpr int kResends = 5;
// A transaction that lost to others pauses, so that one of many gets through: up to this long times its losses.
constexpr uint64_t kPauseMs = 5;
constexpr int kPauseGrowth = 10;

bool is_compacted(const Status& status) {
  return status.text() == "etcdserver: mvcc: required revision has been compacted";
}
bool is_future(const Status& status) {
  return status.text() == "etcdserver: mvcc: required revision is a future revision";
}

std::optional<KeyValue> first_of(GetResponse&& response) {
  if (response.kvs.empty()) return std::nullopt;
  return std::move(response.kvs.front());
}

}  // namespace

Result<const Stm::Found*> Stm::read(std::string_view key) {
  if (!failed_.ok()) return failed_;
  if (const auto at = reads_.find(key); at != reads_.end()) return &at->second;
  if (const auto at = known_.find(key); at != known_.end()) {
    return &reads_.insert(known_.extract(at)).position->second;
  }
  // The first read is linearizable and says which state this run sees. That state is the same on every member, so later
  // reads need not ask the leader, unless their member hasn't reached it yet.
  auto got = client_.get(key, {.revision = revision_, .serializable = revision_ != 0}, call_);
  if (!got.ok() && is_future(got.status())) got = client_.get(key, {.revision = revision_}, call_);
  if (!got.ok()) {
    outdated_ = revision_ != 0 && is_compacted(got.status());
    failed_ = got.status();
    return failed_;
  }
  if (revision_ == 0) revision_ = got->header.revision;
  return &reads_.emplace(std::string(key), first_of(*std::move(got))).first->second;
}

Result<std::optional<std::string>> Stm::get(std::string_view key) {
  if (const auto at = writes_.find(key); at != writes_.end()) return at->second.value;
  const auto found = read(key);
  if (!found.ok()) return found.status();
  const Found& kv = **found;
  return kv ? std::optional(kv->value) : std::nullopt;
}

Result<int64_t> Stm::mod_revision(std::string_view key) {
  const auto found = read(key);
  if (!found.ok()) return found.status();
  const Found& kv = **found;
  return kv ? kv->mod_revision : 0;
}

void Stm::put(std::string_view key, std::string_view value, int64_t lease) {
  writes_.insert_or_assign(std::string(key), Write{std::string(value), lease});
}

void Stm::remove(std::string_view key) { writes_.insert_or_assign(std::string(key), Write{}); }

// The runs of one transact().
class StmRunner {
 public:
  StmRunner(Client& client, const StmOptions& options) : stm_(client), options_(options) {}

  Result<StmResponse> run(const std::function<Status(Stm&)>& body) {
    for (StmResponse response;;) {
      // Checks the deadline and the stop before each run, and pauses after a run that lost to others.
      if (Status s = pause(response.runs); !s.ok()) return s;
      stm_.call_ = call_within(options_.wait);
      if (stm_.revision_ == 0) {
        if (const Status s = prefetch(); !s.ok()) {
          if (!keeps_trying(s)) return s;
          continue;
        }
      }
      ++response.runs;
      const Status said = body(stm_);
      if (stm_.outdated_ || (!stm_.failed_.ok() && keeps_trying(stm_.failed_))) {
        forget();
        stm_.revision_ = 0;
        continue;
      }
      if (!stm_.failed_.ok()) return stm_.failed_;
      if (!said.ok()) return said;
      const auto done = commit(response.header);
      if (!done.ok()) return done.status();
      if (*done) return response;
    }
  }

 private:
  void forget() {
    stm_.known_.clear();
    stm_.reads_.clear();
    stm_.writes_.clear();
    stm_.failed_ = {};
    stm_.outdated_ = false;
  }

  // After a read that failed: for as long as the caller has said, if it has.
  bool keeps_trying(const Status& status) const {
    const bool has_limit = options_.wait.deadline != std::chrono::steady_clock::time_point::max();
    return has_limit && worth_repeating(status) && pause_within(options_.wait).ok();
  }

  Status pause(int runs) {
    if (runs <= 1) return pause_within(options_.wait, milliseconds(0));
    const uint64_t longest = kPauseMs * static_cast<uint64_t>(std::min(runs - 1, kPauseGrowth));
    return pause_within(options_.wait, milliseconds(random_.below(longest + 1)));
  }

  Status prefetch() {
    if (options_.prefetch.empty()) return {};
    std::vector<Op> gets;
    for (const std::string& key : options_.prefetch) gets.push_back(get_op(key));
    auto got = stm_.client_.commit(Txn().then(std::move(gets)), stm_.call_);
    if (!got.ok()) return got.status();
    stm_.revision_ = got->header.revision;
    for (size_t i = 0; i < options_.prefetch.size(); ++i) take(stm_.reads_, options_.prefetch[i], got->responses, i);
    return {};
  }

  static void take(std::map<std::string, Stm::Found, std::less<>>& to, const std::string& key,
                   std::vector<OpResponse>& responses, size_t at) {
    auto* got = at < responses.size() ? std::get_if<GetResponse>(&responses[at].answer) : nullptr;
    if (got != nullptr) to.insert_or_assign(key, first_of(std::move(*got)));
  }

  Txn transaction() const {
    std::vector<Compare> unchanged;
    std::vector<Op> again;
    for (const auto& [key, found] : stm_.reads_) {
      unchanged.push_back(compare_mod_revision(key, Comparison::kEqual, found ? found->mod_revision : 0));
      again.push_back(get_op(key));
    }
    std::vector<Op> writes;
    for (const auto& [key, write] : stm_.writes_) {
      if (stm_.revision_ != 0 && !stm_.reads_.contains(key)) {
        unchanged.push_back(compare_mod_revision(key, Comparison::kLess, stm_.revision_ + 1));
      }
      writes.push_back(write.value ? put_op(key, *write.value, {.lease = write.lease}) : remove_op(key));
    }
    return std::move(Txn().when(std::move(unchanged)).then(std::move(writes)).otherwise(std::move(again)));
  }

  // Whether the commit makes one of its own compares fail for good. A key that was absent can be so again.
  bool takes_effect_once() const {
    return std::ranges::any_of(stm_.reads_,
                               [this](const auto& read) { return read.second && stm_.writes_.contains(read.first); });
  }

  // True when it is done, false when others were faster: the next run then starts from their result.
  Result<bool> commit(ResponseHeader& header) {
    if (stm_.writes_.empty()) {
      // All that was read is of one state, which was the newest after transact() was called: nothing to compare.
      header.revision = stm_.revision_;
      return true;
    }
    const Txn txn = transaction();
    std::optional<Status> unknown;  // what became of an earlier one
    for (int sent = 0;; ++sent) {
      auto done = stm_.client_.commit(txn, call_within(options_.wait));
      if (done.ok() && done->succeeded) {
        header = done->header;
        return true;
      }
      if (done.ok()) {
        // The cause may be the earlier commit itself.
        if (unknown) return *unknown;
        begin_again(*std::move(done));
        return false;
      }
      if (!unknown && worth_repeating(done.status())) unknown = done.status();
      if (!takes_effect_once() || !worth_repeating(done.status()) || sent == kResends ||
          !pause_within(options_.wait).ok()) {
        return unknown ? *unknown : done.status();
      }
    }
  }

  void begin_again(TxnResponse&& state) {
    std::vector<std::string> keys;
    for (const auto& [key, found] : stm_.reads_) keys.push_back(key);
    forget();
    stm_.revision_ = keys.empty() ? 0 : state.header.revision;
    for (size_t i = 0; i < keys.size(); ++i) take(stm_.known_, keys[i], state.responses, i);
    // The caller of transact() asked for these, not the body.
    for (const std::string& key : options_.prefetch) {
      if (const auto at = stm_.known_.find(key); at != stm_.known_.end()) stm_.reads_.insert(stm_.known_.extract(at));
    }
  }

  Stm stm_;
  const StmOptions& options_;
  Random random_{std::random_device()()};
};

Result<StmResponse> transact(Client& client, const std::function<Status(Stm&)>& body, const StmOptions& options) {
  return StmRunner(client, options).run(body);
}

}  // namespace kv::client
