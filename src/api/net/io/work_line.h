// Work that other threads post for one connection. Thousands of its streams may be woken together, and the thread's
// inbox takes no turns. So what finds no time there waits in the thread's line, as one member.
#pragma once

#include <memory>
#include <utility>

#include "api/net/io/io_thread.h"
#include "base/memory_budget.h"

namespace kv::api {

class WorkLine {
 public:
  // The work of a client that has proved a user waits in the users' line, like its connection. It is charged to the
  // connection's `debt`. Both pointers may be null.
  WorkLine(IoThread& thread, const Origin& origin, std::shared_ptr<const ClientRecord> client,
           std::shared_ptr<TurnDebt> debt = nullptr)
      : thread_(thread.shared_from_this()), origin_(origin), client_(std::move(client)), debt_(std::move(debt)) {}

 private:
  friend class CallLine;
  class Backlog;
  struct Call;
  void run_or_keep(std::shared_ptr<Call> call, IoThread::Work work);

  const std::shared_ptr<IoThread> thread_;
  const Origin origin_;
  const std::shared_ptr<const ClientRecord> client_;
  const std::shared_ptr<TurnDebt> debt_;
  std::weak_ptr<Backlog> backlog_;  // owned by the thread's line: its work may own this object
};

// One call's part of its connection's line.
class CallLine {
 public:
  explicit CallLine(std::shared_ptr<WorkLine> line);

  // Runs `work` on the thread, in the order of posting, also after the call has closed. Any thread.
  void post(IoThread::Work work) const;
  // The call has closed. Its work keeps memory that no connection counts any more, so it must not wait behind a crowd
  // that takes more. It leaves the line (IoThread::run_when_free). On the thread; runs nothing at once.
  void leave() const;

 private:
  const std::shared_ptr<WorkLine::Call> call_;
};

}  // namespace kv::api
