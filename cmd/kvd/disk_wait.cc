#include "disk_wait.h"

#include <fcntl.h>
#include <linux/close_range.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <optional>
#include <utility>

#include "base/log.h"
#include "server/data/data_directory.h"
#include "server/guards/space_guard.h"

namespace kvd {
namespace {

constexpr uint64_t kLeastBytes = 1 << 20;

// The free space for the directory or, if it doesn't exist yet, for the nearest one above it.
std::optional<kv::server::DiskRoom> room_for(const std::string& data_dir) {
  std::error_code error;
  std::filesystem::path path = std::filesystem::absolute(data_dir, error);
  while (!error && !std::filesystem::exists(path, error) && path.has_relative_path()) path = path.parent_path();
  return error ? std::nullopt : kv::server::disk_room(path);
}

}  // namespace

int wait_for_room(const std::string& data_dir, int64_t min_free_bytes, const sigset_t& stop_signals) {
  // A signal may have arrived while the process began anew.
  const timespec at_once{};
  if (const int signal = sigtimedwait(&stop_signals, nullptr, &at_once); signal > 0) return signal;
  for (bool told = false;;) {
    const auto room = room_for(data_dir);
    if (!room || room->total_bytes == 0) return 0;
    const uint64_t reserve = min_free_bytes >= 0 ? static_cast<uint64_t>(min_free_bytes)
                                                 : kv::server::default_reserve_bytes(room->total_bytes);
    const uint64_t needed = std::max(kLeastBytes, reserve / 2);
    if (room->free_bytes >= needed) {
      if (told)
        kv::log_info("the disk has enough free space again",
                     {{"data_dir", data_dir}, {"free_bytes", room->free_bytes}});
      return 0;
    }
    if (const auto removed = kv::server::remove_leftovers(data_dir); removed.ok() && *removed) {
      kv::log_warning("the disk is full: removed unfinished snapshots and backups", {{"data_dir", data_dir}});
      continue;
    }
    if (!std::exchange(told, true)) {
      kv::log_error("the disk is full: waiting for free space before starting",
                    {{"data_dir", data_dir}, {"free_bytes", room->free_bytes}, {"needed_bytes", needed}});
    }
    const timespec second{.tv_sec = 1, .tv_nsec = 0};
    if (const int signal = sigtimedwait(&stop_signals, nullptr, &second); signal > 0) return signal;
  }
}

void begin_anew(char* const* argv) {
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
  execv("/proc/self/exe", argv);
  std::perror("kvd: can't restart");
  std::_Exit(1);
}

}  // namespace kvd
