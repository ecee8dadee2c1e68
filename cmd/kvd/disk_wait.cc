#include "disk_wait.h"

#include <fcntl.h>
#include <linux/close_range.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <optional>
#include <utility>

#include "base/log.h"
#include "kvd/settings/config_file.h"
#include "server/data/data_directory.h"
#include "server/guards/space_guard.h"

namespace kvd {
namespace {

constexpr uint64_t kLeastBytes = 1 << 20;
constexpr int kSecondsBetweenRemovals = 60;  // of unfinished tables
constexpr const char* kStartedVariable = "_KVD_HAS_STARTED";
constexpr const char* kRestartedVariable = "_KVD_HAS_RESTARTED";

// The free space for the directory or, if it doesn't exist yet, for the nearest one above it.
std::optional<kv::DiskRoom> room_for(const std::string& directory) {
  std::error_code error;
  std::filesystem::path path = std::filesystem::absolute(directory, error);
  while (!error && !std::filesystem::exists(path, error) && path.has_relative_path()) path = path.parent_path();
  return error ? std::nullopt : kv::disk_room(path);
}

struct Shortage {
  std::string directory;
  kv::DiskRoom room;
  uint64_t needed_bytes;
};

std::optional<Shortage> find_shortage(const kv::server::MemberOptions& member) {
  std::error_code ignored;
  const std::string link = member.data_dir + "/log";
  const std::string log =
      !kv::server::uses_log_dir(member.data_dir, member.log_dir) || std::filesystem::exists(link, ignored)
          ? link
          : member.log_dir;
  for (const std::string& directory : {member.data_dir, log}) {
    const auto room = room_for(directory);
    if (!room || room->total_bytes == 0) continue;
    const uint64_t reserve = directory != log && member.min_free_bytes >= 0
                                 ? static_cast<uint64_t>(member.min_free_bytes)
                                 : kv::server::log_reserve_bytes(room->total_bytes, member.min_free_bytes);
    const uint64_t needed = std::max(kLeastBytes, reserve / 2);
    if (room->free_bytes < needed) return Shortage{directory, *room, needed};
  }
  return std::nullopt;
}

bool remove_tables(const std::string& data_dir) {
  const kv::Result<bool> removed = kv::server::remove_unused_tables(data_dir);
  if (!removed.ok()) {
    kv::log_warning("can't remove unfinished tables", {{"error", removed.status().text()}});
    return false;
  }
  if (*removed) kv::log_warning("the disk is full: removed unfinished tables", {{"data_dir", data_dir}});
  return *removed;
}

// In memory, since the disk is full. False: errno says why not.
bool leave_copy(const std::string& config_text) {
  const int fd = memfd_create("kvd-config", 0);
  return fd >= 0 && write(fd, config_text.data(), config_text.size()) == std::ssize(config_text) &&
         setenv(kConfigCopyVariable, ("/proc/self/fd/" + std::to_string(fd)).c_str(), 1) == 0;
}

}  // namespace

int wait_for_room(const kv::server::MemberOptions& member, const sigset_t& stop_signals) {
  const std::string& data_dir = member.data_dir;
  // A signal may have arrived while the process began anew.
  const timespec at_once{};
  if (const int signal = sigtimedwait(&stop_signals, nullptr, &at_once); signal > 0) return signal;
  // A flush that has just failed would probably fail again in the space of its own tables. So those go later.
  int seconds = std::getenv(kRestartedVariable) != nullptr ? 1 : 0;
  for (bool told = false;;) {
    const auto shortage = find_shortage(member);
    if (!shortage) {
      if (told) kv::log_info("the disk has enough free space again", {{"data_dir", data_dir}});
      return 0;
    }
    if (const auto removed = kv::server::remove_leftovers(data_dir); removed.ok() && *removed) {
      kv::log_warning("the disk is full: removed unfinished snapshots and backups", {{"data_dir", data_dir}});
      continue;
    }
    if (seconds++ % kSecondsBetweenRemovals == 0 && remove_tables(data_dir)) continue;
    if (!std::exchange(told, true)) {
      kv::log_error("the disk is full: waiting for free space before starting",
                    {{"directory", shortage->directory},
                     {"short_of", shortage->room.lacks_inodes ? "inodes" : "bytes"},
                     {"free_bytes", shortage->room.free_bytes},
                     {"needed_bytes", shortage->needed_bytes}});
    }
    const timespec second{.tv_sec = 1, .tv_nsec = 0};
    if (const int signal = sigtimedwait(&stop_signals, nullptr, &second); signal > 0) return signal;
  }
}

bool has_started_before() { return std::getenv(kStartedVariable) != nullptr; }

void begin_anew(char* const* argv, const std::string& config_text, bool has_started) {
  // The other threads still run. One of RocksDB's may use the file that could not be written, and an assertion there
  // would end the process. That thread waits here instead; the process is replaced with all its threads.
  struct sigaction stand_still {};
  stand_still.sa_handler = [](int) {
    while (true) pause();
  };
  sigaction(SIGABRT, &stand_still, nullptr);
  sleep(1);
  // The new process must not inherit open files: these hold ports, and locks on the data directory.
  if (close_range(3, ~0U, CLOSE_RANGE_CLOEXEC) != 0) {
    for (int fd = 3; fd < 1 << 16; ++fd) fcntl(fd, F_SETFD, FD_CLOEXEC);
  }
  setenv(kRestartedVariable, "1", 1);
  if (has_started) setenv(kStartedVariable, "1", 1);
  if (leave_copy(config_text)) execv("/proc/self/exe", argv);
  std::perror("kvd: can't restart");
  std::_Exit(1);
}

}  // namespace kvd
