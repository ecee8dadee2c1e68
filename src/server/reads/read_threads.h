// Where a read goes on that its caller's thread can't finish at once.
//
// A read is first tried with Effort::kMemory. If it is short, but needs the disk, it is repeated on a thread that only
// serves such reads. So it waits neither behind lists nor for their memory. All others are long reads.
#pragma once

#include <optional>
#include <utility>

#include "server/reads/long_answer.h"
#include "server/reads/long_reads.h"
#include "store/files/read_limit.h"

namespace kv::server {

using store::Effort;

// Any thread. It must outlive its calls.
class ReadThreads {
 public:
  explicit ReadThreads(LongReads& long_reads) : long_reads_(long_reads) {}

  // `attempt(effort, room, done)` reads. It either calls `done` and returns nullopt, or returns the effort that it
  // needs. That is kAny if the room is full. `needed`: what the attempt with kMemory has returned.
  template <typename Attempt, typename Response>
  void go_on(Effort needed, CallPtr call, Attempt attempt, Done<Response> done) {
    if (needed == Effort::kAny) {
      if (call->only_short) return done(errors::canceled(), {});
      auto whole = [attempt = std::move(attempt)](store::AnswerRoom* room, Done<Response>& answer) {
        return !attempt(Effort::kAny, room, answer);
      };
      auto begin = [this, call, whole = std::move(whole), done = std::move(done)]() mutable {
        make_long_answer(long_reads_, std::move(call), std::move(whole), std::move(done));
      };
      return call->returns_few_keys ? begin() : call->begin_long_read(std::move(begin));
    }
    disk_reads_.add_for(call->identity.user, call,
                        [this, call, attempt = std::move(attempt), done = std::move(done)](const Status& turn) mutable {
                          if (!turn.ok()) return done(turn, {});
                          auto brief = store::AnswerRoom::brief();
                          if (attempt(Effort::kDisk, &brief, done))
                            go_on(Effort::kAny, std::move(call), std::move(attempt), std::move(done));
                        });
  }

  // For a check, which makes no answer. It never waits behind lists: a lease may depend on it.
  LongReads& with(Effort effort) { return effort == Effort::kAny ? long_checks_ : disk_reads_; }

  // As LongReads::spare_memory(). Long checks are left out: they read no values.
  void spare_memory(bool on) {
    long_reads_.spare_memory(on);
    disk_reads_.spare_memory(on);
  }

  // As LongReads::stop(), for all kinds.
  void stop(const Status& why) {
    disk_reads_.stop(why);
    long_checks_.stop(why);
    long_reads_.stop(why);
  }

 private:
  LongReads& long_reads_;
  LongReads long_checks_{/*threads=*/2, /*spare_threads=*/4};
  LongReads disk_reads_{/*threads=*/4, /*spare_threads=*/4, /*lines_per_connection=*/8};
};

}  // namespace kv::server
