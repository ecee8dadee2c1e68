#include "base/privilege/run_as.h"

#include <absl/cleanup/cleanup.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <poll.h>
#include <pwd.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <climits>
#include <cstdlib>
#include <iostream>
#include <thread>
#include <vector>

#include "base/system/files.h"

namespace kv {
namespace {

constexpr gid_t kNoGroup = 65534;
constexpr size_t kMaxPrintedBytes = 64 << 10;

struct Credentials {
  std::string name;
  uid_t user = 0;
  gid_t group = 0;
  std::vector<gid_t> groups;
};

// Those that the user gets at a login. A file's group proves nothing: `chown USER` leaves it as it was.
Credentials credentials_of(const Owner& owner) {
  std::vector<char> buffer(16 << 10);
  passwd entry{};
  passwd* found = nullptr;
  if (::getpwuid_r(owner.user, &entry, buffer.data(), buffer.size(), &found) != 0 || found == nullptr)
    return {std::to_string(owner.user), owner.user, owner.group == 0 ? kNoGroup : owner.group, {}};
  int count = NGROUPS_MAX;
  std::vector<gid_t> groups(NGROUPS_MAX);
  if (::getgrouplist(entry.pw_name, entry.pw_gid, groups.data(), &count) < 0) count = 0;
  groups.resize(static_cast<size_t>(count));
  return {entry.pw_name, owner.user, entry.pw_gid, std::move(groups)};
}

// One end of the socket between a parent and its child.
class Channel {
 public:
  enum class Kind : uint64_t { kQuestion, kResult };
  struct Message {
    Kind kind = Kind::kResult;
    uint64_t number = 0;  // of a result: its Code
    std::string bytes;    // of a failed one: its text

    Result<std::string> result() && {
      if (number == 0) return std::move(bytes);
      const bool is_code = number <= static_cast<uint64_t>(Code::kUnauthenticated);
      return Status(is_code ? static_cast<Code>(number) : Code::kUnknown, std::move(bytes));
    }
  };

  explicit Channel(int socket) : socket_(socket) {}
  ~Channel() { ::close(socket_); }
  Channel(const Channel&) = delete;
  Channel& operator=(const Channel&) = delete;

  int socket() const { return socket_; }

  bool send(Kind kind, uint64_t number, std::string_view bytes) const {
    const Head head{kind, number, bytes.size()};
    return write({reinterpret_cast<const char*>(&head), sizeof head}) && write(bytes);
  }
  bool send(const Result<std::string>& result) const {
    if (result.ok()) return send(Kind::kResult, 0, *result);
    return send(Kind::kResult, static_cast<uint64_t>(result.status().code()), result.status().text());
  }
  // nullopt if the other end has gone, or sends too much.
  std::optional<Message> receive(size_t max_bytes) const {
    Head head{};
    if (!read(reinterpret_cast<char*>(&head), sizeof head) || head.size > max_bytes) return std::nullopt;
    Message message{head.kind, head.number, std::string(head.size, '\0')};
    if (!read(message.bytes.data(), message.bytes.size())) return std::nullopt;
    return message;
  }

 private:
  struct Head {
    Kind kind;
    uint64_t number;
    uint64_t size;
  };

  bool write(std::string_view bytes) const {
    while (!bytes.empty()) {
      const ssize_t sent = TEMP_FAILURE_RETRY(::send(socket_, bytes.data(), bytes.size(), MSG_NOSIGNAL));
      if (sent < 0) return false;
      bytes.remove_prefix(static_cast<size_t>(sent));
    }
    return true;
  }
  bool read(char* into, size_t size) const {
    for (size_t have = 0; have < size;) {
      const ssize_t got = TEMP_FAILURE_RETRY(::read(socket_, into + have, size - have));
      if (got <= 0) return false;
      have += static_cast<size_t>(got);
    }
    return true;
  }

  const int socket_;
};

Status call_failed(const std::string& what) { return {Code::kInternal, what + ": " + std::strerror(errno)}; }

bool is_input_file(int fd) {
  struct stat found {};
  return ::fstat(fd, &found) == 0 && S_ISREG(found.st_mode) &&
         (::fcntl(fd, F_GETFL) & (O_ACCMODE | O_PATH)) == O_RDONLY && ::fcntl(fd, F_GETFD) == FD_CLOEXEC;
}

// Root's terminal, sockets and directories, the files that it writes, and all that its shell has passed on. The owner's
// links could lead to them by /proc/self. Their numbers stay taken, so that no pinned path leads elsewhere.
Status drop_roots_files(const Reach& reach, int socket, int printed) {
  if (::chdir("/") != 0) return call_failed("chdir");
  std::vector<std::string> names;
  KV_RETURN_IF_ERROR(list_directory("/proc/self/fd", &names));
  for (const std::string& name : names) {
    const int fd = std::atoi(name.c_str());
    const bool stays = fd == socket || reach.has_descriptor(fd) || (fd > STDERR_FILENO && is_input_file(fd));
    if (!stays && ::dup2(printed, fd) < 0) ::close(fd);  // an inherited one may be above the limit of open files
  }
  return {};
}

Status become(const Credentials& who) {
  if (::setsid() < 0) return call_failed("setsid");
  if (::setgroups(who.groups.size(), who.groups.data()) != 0 || ::setresgid(who.group, who.group, who.group) != 0 ||
      ::setresuid(who.user, who.user, who.user) != 0) {
    return {Code::kPermissionDenied,
            "root can't act as the owner " + who.name + ": " + std::strerror(errno) + ". Run this as that user"};
  }
  // A change of user leaves the capabilities in place under SECBIT_NO_SETUID_FIXUP or SECBIT_KEEP_CAPS.
  const __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
  const std::array<__user_cap_data_struct, _LINUX_CAPABILITY_U32S_3> none{};
  if (::syscall(SYS_capset, &header, none.data()) != 0) return call_failed("capset");
  // The user must not read this memory, which is a copy of root's.
  if (::prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) != 0 || ::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0)
    return call_failed("prctl");
  ::umask(077);  // unlike root, the owner needs its bits
  return {};
}

// PR_SET_PDEATHSIG does nothing if the parent lacks CAP_KILL. The thread inherits the limits of its caller.
void end_with_parent(int socket) {
  std::thread([socket] {
    for (pollfd closed{.fd = socket, .events = POLLRDHUP}; ::poll(&closed, 1, -1) <= 0;) {
    }
    ::_exit(1);
  }).detach();
}

// No exception may unwind into the parent's code.
[[noreturn]] void be_child(const Credentials& who, const Channel& channel, int printed, Reach reach,
                           const OwnersWork& work) noexcept {
  const AskParent ask = [&channel](uint64_t number, std::string_view bytes) {
    auto answer = channel.send(Channel::Kind::kQuestion, number, bytes) ? channel.receive(SIZE_MAX) : std::nullopt;
    if (!answer) ::_exit(1);
    return std::move(*answer).result();
  };
  Status ready = drop_roots_files(reach, channel.socket(), printed);
  if (ready.ok()) ready = become(who);
  reach.reads.emplace_back("/etc/passwd");  // errors name users
  if (ready.ok()) ready = limit_to(reach);
  if (ready.ok()) end_with_parent(channel.socket());
  ::_exit(channel.send(ready.ok() ? work(ask) : ready) ? 0 : 1);
}

// Takes the socket. nullopt if the child ends without a result.
std::optional<Result<std::string>> serve_child(int socket, const AskParent& answer) {
  const Channel channel(socket);
  while (auto message = channel.receive(kMaxChildBytes)) {
    if (message->kind != Channel::Kind::kQuestion) return std::move(*message).result();
    if (!channel.send(answer(message->number, message->bytes))) break;
  }
  return std::nullopt;
}

void show_printed(int printed) {
  std::string text(kMaxPrintedBytes, '\0');
  text.resize(static_cast<size_t>(std::max<ssize_t>(::pread(printed, text.data(), text.size(), 0), 0)));
  std::cerr << text;
}

Result<std::string> run_in_child(const Credentials& who, const Reach& reach, const OwnersWork& work,
                                 const AskParent& answer) {
  (void)landlock_version();  // in the child, the owner could kill the process that asks, and so turn Landlock off
  const int printed = ::memfd_create("printed", MFD_CLOEXEC);
  if (printed < 0) return call_failed("memfd_create");
  const absl::Cleanup close_printed = [printed] { ::close(printed); };
  std::array<int, 2> ends{};
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) != 0) return call_failed("socketpair");
  const pid_t child = ::fork();
  if (child == 0) be_child(who, Channel(ends[1]), printed, reach, work);
  const Status forked = child > 0 ? Status() : call_failed("fork");
  ::close(ends[1]);
  auto result = serve_child(ends[0], answer);
  KV_RETURN_IF_ERROR(forked);
  int status = 0;
  TEMP_FAILURE_RETRY(::waitpid(child, &status, 0));
  show_printed(printed);
  if (result) return *std::move(result);
  return Status(Code::kAborted, "the process that worked as " + who.name + " has ended: " +
                                    (WIFSIGNALED(status) ? ::strsignal(WTERMSIG(status)) : "it gave no result"));
}

}  // namespace

Result<std::string> run_as(const std::optional<Owner>& owner, const Reach& reach, const OwnersWork& work,
                           const AskParent& answer) {
  const AskParent refuse = [](uint64_t, std::string_view) { return invalid_argument("no question was expected"); };
  const AskParent& chosen = answer ? answer : refuse;
  return owner ? run_in_child(credentials_of(*owner), reach, work, chosen) : work(chosen);
}

bool can_run_as(const Owner& owner) {
  if (::access("/proc/self/fd", F_OK) != 0) return false;
  // The owner can kill that child, but can't cause this code.
  return run_as(owner, {}, [](const AskParent&) { return std::string(); }).status().code() != Code::kPermissionDenied;
}

}  // namespace kv
