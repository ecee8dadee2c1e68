// Limits the files that a process can open, wherever links lead it.
//
// A user's rights alone are not enough. Root can open a directory that its owner has no path to, such as the volume of
// a container. From there, ".." would lead to the volumes of other containers with the same user id.
#pragma once

#include <string>
#include <vector>

#include "base/status.h"

namespace kv {

// Files, and directories with all that is below them. No other user may be able to change where their paths lead, so
// most are those of a PinnedPath. One that can't be opened is left out.
struct Reach {
  bool has_descriptor(int fd) const;

  std::vector<std::string> writes{};
  std::vector<std::string> reads{};
};

// -1 if the system lacks Landlock or forbids it. The first call may start a process.
int landlock_version();

// Lasts for good, in the calling thread and those that it starts. Needs PR_SET_NO_NEW_PRIVS. The process can still
// look at the names and attributes of other files. Does nothing without Landlock's version 2 (Linux 5.19).
Status limit_to(const Reach& reach);

// Opens the directory anew, with O_PATH, on a mount that is attached nowhere. Below that descriptor, opening a device
// fails with EACCES, and following a link fails with ELOOP. ".." does not lead out. realpath(3) takes the directory for
// "/", so it must not be used on such a path.
//
// Unimplemented if this process may never do that: without CAP_SYS_ADMIN, or before Linux 5.14. Another user may have
// caused any other error.
Result<int> open_sealed(int directory);

}  // namespace kv
