// Work that other threads post for one connection. Thousands of its streams may be woken together, and the thread's
// inbox takes no turns. So what finds no time there waits in the thread's line, as one member.
#pragma once

#include <memory>

#include "api/net/io/io_thread.h"

namespace kv::api {

class WorkLine : public std::enable_shared_from_this<WorkLine> {
 public:
  WorkLine(IoThread& thread, const Origin& origin) : thread_(thread.shared_from_this()), origin_(origin) {}

  // Runs `work` on the thread, in the order of posting, also after the connection has closed. Any thread.
  void post(IoThread::Work work);

 private:
  class Backlog;
  void run_or_keep(IoThread::Work work);

  const std::shared_ptr<IoThread> thread_;
  const Origin origin_;
  std::weak_ptr<Backlog> backlog_;  // owned by the thread's line: its work may own this object
};

}  // namespace kv::api
