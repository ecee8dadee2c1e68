#include "server/replica/apply_pipeline.h"

#include <utility>

namespace kv::server {

ApplyPipeline::ApplyPipeline(Applier& applier)
    : applier_(applier),
      answer_stage_("kvd-answers",
                    [this](std::vector<Step>&& steps) {
                      for (Step& step : steps) answer(std::move(step));
                    }),
      commit_stage_("kvd-commit", [this](std::vector<Step>&& steps) {
        for (Step& step : steps) commit(std::move(step));
      }) {}

void ApplyPipeline::apply(std::vector<CommittedEntry>&& entries, absl::AnyInvocable<void(Status)> done) {
  entries_ = std::make_shared<const std::vector<CommittedEntry>>(std::move(entries));
  Status status = failure();
  if (status.ok()) status = applier_.apply(*entries_, this);
  entries_.reset();
  if (!status.ok()) drain();  // the entries before these may still succeed
  fail(status);

  std::unique_lock lock(mutex_);
  if (batches_ + ends_ == 0) {
    status = failure_;
    lock.unlock();
    return done(std::move(status));
  }
  ++ends_;
  lock.unlock();
  commit_stage_.push({.done = std::move(done)});
}

Status ApplyPipeline::hand_over(Applier::BatchPtr batch) {
  {
    std::unique_lock lock(mutex_);
    step_finished_.wait(lock, [this] { return batches_ < kDepth; });
    KV_RETURN_IF_ERROR(failure_);
    ++batches_;
  }
  commit_stage_.push({.batch = std::move(batch), .entries = entries_});
  return {};
}

void ApplyPipeline::drain() {
  std::unique_lock lock(mutex_);
  step_finished_.wait(lock, [this] { return batches_ + ends_ == 0; });
}

void ApplyPipeline::commit(Step&& step) {
  const Status status = step.batch ? applier_.commit(*step.batch) : Status();
  if (status.ok()) return answer_stage_.push(std::move(step));
  fail(status);
  finished(&batches_);
}

void ApplyPipeline::answer(Step&& step) {
  if (!step.batch) {
    step.done(failure());
    return finished(&ends_);
  }
  applier_.answer(*step.batch);
  step = {};
  finished(&batches_);
}

void ApplyPipeline::finished(size_t* count) {
  {
    const std::lock_guard lock(mutex_);
    --*count;
  }
  step_finished_.notify_one();
}

Status ApplyPipeline::failure() const {
  const std::lock_guard lock(mutex_);
  return failure_;
}

void ApplyPipeline::fail(const Status& status) {
  const std::lock_guard lock(mutex_);
  if (failure_.ok()) failure_ = status;
}

}  // namespace kv::server
