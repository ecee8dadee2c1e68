// Applies entries on three threads. While the caller's thread applies one batch, kvd-commit writes the batch before it
// to the store, and kvd-answers completes the calls of the batch before that.
//
// The applier decides which batches take this way: large ones that change only keys (server/apply/applier.h).
#pragma once

#include <absl/functional/any_invocable.h>

#include <condition_variable>
#include <cstddef>
#include <memory>
#include <mutex>
#include <vector>

#include "base/status.h"
#include "server/apply/applier.h"
#include "server/replica/stages.h"

namespace kv::server {

class ApplyPipeline final : private Applier::Pipeline {
 public:
  // Batches that are handed over and not answered yet, at most. The caller's thread waits beyond that.
  static constexpr size_t kDepth = 4;

  // `applier` must outlive the pipeline. The threads start when they are first needed. The destructor finishes what
  // was handed over.
  explicit ApplyPipeline(Applier& applier);

  // As Applier::apply(), but it may return early. `done` is called with the result, on this thread or another, and in
  // the order of the calls. After an error nothing more is applied. One thread.
  //
  // By then the store shows the entries, and their calls are answered. The replica relies on both: after a change of
  // leaders it proposes again what still waits.
  void apply(std::vector<CommittedEntry>&& entries, absl::AnyInvocable<void(Status)> done);

  // Waits until all that was handed over is written and answered, and each `done` was called. The same thread.
  void drain() override;

 private:
  // A batch, or the end of a call of apply().
  struct Step {
    Applier::BatchPtr batch;
    std::shared_ptr<const std::vector<CommittedEntry>> entries;  // which the batch refers to
    absl::AnyInvocable<void(Status)> done;
  };

  Status hand_over(Applier::BatchPtr batch) override;
  void commit(Step&& step);
  void answer(Step&& step);
  void finished(size_t* count);
  Status failure() const;
  void fail(const Status& status);

  Applier& applier_;
  std::shared_ptr<const std::vector<CommittedEntry>> entries_;  // of the current call of apply()

  mutable std::mutex mutex_;  // guards the next four
  std::condition_variable step_finished_;
  size_t batches_ = 0;  // under way
  size_t ends_ = 0;
  Status failure_;

  // Declared last, and in this order, so that each thread ends before what it uses is destroyed.
  Stage<Step> answer_stage_;
  Stage<Step> commit_stage_;
};

}  // namespace kv::server
