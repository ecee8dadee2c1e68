// Lets root hand work on another user's files to a child process that is that user.
//
// The kernel then judges every path, so no link or rename of that user reaches more than the user could. And a crafted
// file that takes over its parser wins no right of root. This is the privilege separation of OpenSSH (Provos, Friedl
// and Honeyman, "Preventing Privilege Escalation", 2003).
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <cstring>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>

#include "base/privilege/reach.h"
#include "base/status.h"

namespace kv {

struct Owner {
  uid_t user = 0;
  gid_t group = 0;  // counts only if the system does not know the user, and never if it is root's
};

// The most that a child can send at once, in a question, a result or an error.
inline constexpr size_t kMaxChildBytes = 16 << 20;

// A question of the child, for a step that needs root. The parent must not trust the arguments.
using AskParent = std::function<Result<std::string>(uint64_t number, std::string_view bytes)>;
using OwnersWork = std::function<Result<std::string>(const AskParent& ask)>;

// Returns what `work` returns. `answer` runs in the calling thread, once for each question.
//
// Without an owner, this is a plain call. With one, `work` runs in a copy of this process:
// - Its changes to memory are lost, and it has no other thread. So it can't use RocksDB or gRPC if this process has.
// - It can't become root again, has no terminal, and ends with its parent.
// - It can open only what is within `reach`, if the system has Landlock. Its working directory is "/".
// - It keeps the descriptors in `reach`, and those of regular files that were opened for reading with O_CLOEXEC.
// - What it prints appears on std::cerr when it has ended.
//
// Needs /proc. PermissionDenied if the system refuses the change of user. Aborted if the child crashes or is killed.
Result<std::string> run_as(const std::optional<Owner>& owner, const Reach& reach, const OwnersWork& work,
                           const AskParent& answer = {});

// False if this process lacks /proc, CAP_SETUID or CAP_SETGID, or its user namespace lacks that user.
bool can_run_as(const Owner& owner);

// For work that has only a status.
inline Result<std::string> to_result(const Status& status) {
  return status.ok() ? Result<std::string>(std::string()) : status;
}

// These pass a struct of numbers from the child to its parent.
template <typename T>
requires std::is_trivially_copyable_v<T> Result<std::string> to_bytes(const Result<T>& result) {
  if (!result.ok()) return result.status();
  return std::string(reinterpret_cast<const char*>(&*result), sizeof(T));
}

template <typename T>
requires std::is_trivially_copyable_v<T> Result<T> from_bytes(const Result<std::string>& bytes) {
  if (!bytes.ok()) return bytes.status();
  if (bytes->size() != sizeof(T)) return Status(Code::kInternal, "a child process has sent an invalid result");
  T value;
  std::memcpy(&value, bytes->data(), sizeof value);
  return value;
}

}  // namespace kv
