// What kvd does when its disk is full in spite of all checks. A member whose log or state can't be written must end:
// what is in memory but not on the disk can't be trusted any more, and no failed write or sync is ever retried as if
// nothing had happened. So a new process replaces this one. It logs that it waits for free space, and then starts as
// after a crash: it reads what is on the disk, and the log decides. Meanwhile it neither serves nor votes, and a
// supervisor sees no crash loop.
#pragma once

#include <csignal>
#include <string>

#include "server/cluster/options.h"

namespace kvd {

// Waits until half of --min-free-bytes (see server/guards/space_guard.h), and at least a megabyte, is free on the disks
// of the state and of the log: with less a member can't start. It first removes what the last process has left. Logs
// once that it waits. Returns 0 when there is room, or the number of the stop signal that arrived meanwhile; these
// signals must be blocked.
int wait_for_room(const kv::server::MemberOptions& member, const sigset_t& stop_signals);

// Replaces the process with the same program and the same arguments. Any thread; all others end. It waits a second
// first, so that a disk that is full again at once causes no busy loop.
// `config_text`: what it reads as its --config-file, if it has one. `has_started`: the member has run in this process
// image.
[[noreturn]] void begin_anew(char* const* argv, const std::string& config_text, bool has_started);
// Whether the member has run in an earlier image of this process.
bool has_started_before();

}  // namespace kvd
