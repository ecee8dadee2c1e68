// Limits the files that a process can open, wherever links lead it. Uses Landlock (Linux 5.19).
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

// Lasts for good, in the calling thread and those that it starts. Needs PR_SET_NO_NEW_PRIVS. The process can still
// look at the names and attributes of other files. Does nothing if the system lacks Landlock or forbids it.
Status limit_to(const Reach& reach);

}  // namespace kv
