#include "api/net/io/work_line.h"

#include <chrono>
#include <deque>
#include <utility>

namespace kv::api {

class WorkLine::Backlog final : public TurnMember {
 public:
  explicit Backlog(const WorkLine& line) : thread_(*line.thread_), origin_(line.origin_), client_(line.client_) {}

  void add(IoThread::Work work) {
    waiting_.push_back(std::move(work));
    thread_.line_up(*this);
  }

  void go_on() override {
    thread_.begin_slice(std::chrono::milliseconds(1));
    do {
      std::exchange(waiting_.front(), nullptr)();
      waiting_.pop_front();
    } while (!waiting_.empty() && thread_.has_time());
    if (!waiting_.empty()) thread_.line_up(*this);
  }
  void end_of_turn() override {}
  void abandon() override {}
  const Origin& origin() const override { return origin_; }
  bool has_user() const override { return client_ && client_->user_seen.load(std::memory_order_relaxed); }

 private:
  IoThread& thread_;
  const Origin origin_;
  const std::shared_ptr<const ClientRecord> client_;
  std::deque<IoThread::Work> waiting_;
};

void WorkLine::post(IoThread::Work work) {
  thread_->post([self = shared_from_this(), work = std::move(work)]() mutable { self->run_or_keep(std::move(work)); });
}

void WorkLine::run_or_keep(IoThread::Work work) {
  std::shared_ptr<Backlog> backlog = backlog_.lock();
  const bool is_of_probe = client_ && client_->probes.load(std::memory_order_relaxed);
  if (!backlog && (is_of_probe || thread_->has_time())) return work();
  if (!backlog) backlog_ = backlog = std::make_shared<Backlog>(*this);
  backlog->add(std::move(work));
}

}  // namespace kv::api
