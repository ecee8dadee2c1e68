#include "kvctl/transfer/repeater.h"

#include <string>
#include <thread>
#include <utility>

namespace kv::kvctl {
namespace {

using std::chrono::steady_clock;

constexpr size_t kSentMax = 128;
constexpr size_t kSentBytesMax = 16 << 20;

}  // namespace

bool may_pass(const Status& failure) {
  return failure.code() == Code::kAborted || failure.code() == Code::kUnavailable ||
         failure.code() == Code::kDeadlineExceeded;
}

Status patiently(const std::stop_token& stop, steady_clock::time_point deadline, const std::function<Status()>& work) {
  const auto give_up = std::min(deadline, steady_clock::now() + kDownMax);
  while (true) {
    const Status done = work();
    if (done.ok() || !may_pass(done) || steady_clock::now() > give_up) return done;
    if (stop.stop_requested()) return {Code::kCanceled, "interrupted"};
    std::this_thread::sleep_for(kPause);
  }
}

Status Repeater::add(int64_t revision, client::Txn txn, size_t bytes) {
  while (sent_.size() >= kSentMax || (!sent_.empty() && bytes_ + bytes > kSentBytesMax))
    KV_RETURN_IF_ERROR(take_answer());
  if (sent_.empty()) moved_ = steady_clock::now();
  bytes_ += bytes;
  send(sent_.emplace_back(Sent{.revision = revision, .txn = std::move(txn), .bytes = bytes}));
  return {};
}

Status Repeater::finish() {
  while (!sent_.empty()) KV_RETURN_IF_ERROR(take_answer());
  return {};
}

void Repeater::send(Sent& sent) {
  client::CallOptions call = call_;
  call.metadata.emplace_back("at-revision", std::to_string(sent.revision - 1));
  sent.answer = async_.commit(sent.txn, call);
}

void Repeater::drop_first() {
  revision_ = sent_.front().revision;
  moved_ = steady_clock::now();
  bytes_ -= sent_.front().bytes;
  sent_.pop_front();
}

Status Repeater::take_answer() {
  const auto answer = sent_.front().answer.get();
  if (!answer.ok()) return go_on_after(answer.status());
  const int64_t revision = sent_.front().revision;
  if (answer->header.revision != revision) {
    return {Code::kDataLoss, "the changes of revision " + std::to_string(revision) + " left the destination at " +
                                 std::to_string(answer->header.revision) + ": it is not a copy of the source"};
  }
  drop_first();
  return {};
}

// Whatever happened to the others, the destination says which of them it has.
Status Repeater::go_on_after(const Status& failure) {
  for (Sent& sent : sent_) {
    if (sent.answer.valid()) sent.answer.wait();
  }
  if (call_.stop.stop_requested()) return {Code::kCanceled, "interrupted"};
  if (!may_pass(failure) || steady_clock::now() - moved_ > kDownMax) return failure;
  const auto now = destination_.get("x", {.count_only = true}, call_);
  if (!now.ok() && !may_pass(now.status())) return now.status();
  while (now.ok() && !sent_.empty() && sent_.front().revision <= now->header.revision) drop_first();
  std::this_thread::sleep_for(kPause);
  for (Sent& sent : sent_) send(sent);
  return {};
}

}  // namespace kv::kvctl
