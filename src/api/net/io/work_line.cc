#include "api/net/io/work_line.h"

#include <chrono>
#include <deque>
#include <list>
#include <utility>

namespace kv::api {

// All but `line` belongs to the thread.
struct WorkLine::Call {
  explicit Call(std::shared_ptr<WorkLine> of_connection) : line(std::move(of_connection)) {}

  const std::shared_ptr<WorkLine> line;
  std::list<IoThread::Work> waiting;
  bool has_left = false;
};

class WorkLine::Backlog final : public TurnMember {
 public:
  explicit Backlog(const WorkLine& line)
      : thread_(*line.thread_), origin_(line.origin_), client_(line.client_), debt_(line.debt_) {}

  // The work may own its call.
  ~Backlog() override {
    for (const auto& call : turns_) (void)std::exchange(call->waiting, {});
  }

  void add(std::shared_ptr<Call> call, IoThread::Work work) {
    call->waiting.push_back(std::move(work));
    turns_.push_back(std::move(call));
    thread_.line_up(*this);
  }

  void go_on() override {
    thread_.begin_slice(std::chrono::milliseconds(1));
    do {
      const std::shared_ptr<Call> call = std::move(turns_.front());
      turns_.pop_front();
      if (call->has_left) continue;
      IoThread::Work work = std::move(call->waiting.front());
      call->waiting.pop_front();
      work();
    } while (!turns_.empty() && thread_.has_time());
    if (!turns_.empty()) thread_.line_up(*this);
  }
  void end_of_turn() override {}
  void abandon() override {}
  const Origin& origin() const override { return origin_; }
  TurnDebt* debt() const override { return debt_.get(); }
  bool has_priority() const override { return client_ && client_->has_priority; }
  bool is_vouched() const override { return client_ && client_->is_vouched.load(std::memory_order_relaxed); }
  uint64_t user() const override { return client_ ? client_->user.load(std::memory_order_relaxed) : 0; }

 private:
  IoThread& thread_;
  const Origin origin_;
  const std::shared_ptr<const ClientRecord> client_;
  const std::shared_ptr<TurnDebt> debt_;
  std::deque<std::shared_ptr<Call>> turns_;  // one for each piece of work
};

void WorkLine::run_or_keep(std::shared_ptr<Call> call, IoThread::Work work) {
  if (call->has_left) return thread_->run_when_free(std::move(work));
  std::shared_ptr<Backlog> backlog = backlog_.lock();
  const bool is_of_probe = client_ && client_->probes.load(std::memory_order_relaxed);
  if (!backlog && (is_of_probe || thread_->has_time())) return work();
  if (!backlog) backlog_ = backlog = std::make_shared<Backlog>(*this);
  backlog->add(std::move(call), std::move(work));
}

CallLine::CallLine(std::shared_ptr<WorkLine> line) : call_(std::make_shared<WorkLine::Call>(std::move(line))) {}

void CallLine::post(IoThread::Work work) const {
  call_->line->thread_->post(
      [call = call_, work = std::move(work)]() mutable { call->line->run_or_keep(call, std::move(work)); });
}

void CallLine::leave() const {
  call_->has_left = true;
  for (IoThread::Work& work : std::exchange(call_->waiting, {})) call_->line->thread_->leave_over(std::move(work));
}

}  // namespace kv::api
