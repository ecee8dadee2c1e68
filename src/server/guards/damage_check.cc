#include "server/guards/damage_check.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <memory>
#include <utility>

#include "base/log.h"
#include "base/system/thread.h"
#include "store/files/table_check.h"

namespace kv::server {
namespace {

// For the errno of a call that has failed. A process that lacks memory or descriptors learns nothing about the file.
Status failure(const std::string& path) {
  const int error = errno;
  const bool says_nothing = error == EMFILE || error == ENFILE || error == ENOMEM;
  return {says_nothing ? Code::kUnavailable : Code::kDataLoss, path + ": " + std::strerror(error)};
}

}  // namespace

void DamageCheck::start(Ports ports) {
  ports_ = std::move(ports);
  thread_ = std::thread([this, before = ports_.failed_reads()] { run(before); });
}

void DamageCheck::stop() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  changed_.notify_all();
  if (thread_.joinable()) thread_.join();
}

bool DamageCheck::sleep(std::chrono::nanoseconds time) {
  std::unique_lock lock(mutex_);
  return !changed_.wait_for(lock, time, [this] { return stopping_; });
}

void DamageCheck::run(uint64_t failed_reads) {
  name_this_thread("kvd-damage");
  bool in_doubt = false;
  while (sleep(options_.look_interval)) {
    const uint64_t failed_now = ports_.failed_reads();
    if (std::exchange(failed_reads, failed_now) == failed_now && !in_doubt) continue;
    const Status checked = check_tables();
    in_doubt = !checked.ok();
    if (checked.code() == Code::kDataLoss) {
      if (!damaged_.exchange(true))
        log_error("this member's state is damaged: replace the member", {{"error", checked.text()}});
    } else if (checked.ok()) {
      damaged_ = false;
      log_info("the tables of the state were checked after a failed read, and are sound");
    }
    if (!sleep(options_.pause)) return;
  }
}

Status DamageCheck::check_tables() {
  std::vector<std::string> paths = ports_.tables();
  std::partition(paths.begin(), paths.end(), [this](const std::string& path) { return path == damaged_table_; });
  for (const std::string& path : paths) {
    Status checked = check_table(path);
    // A merge may have replaced the table meanwhile.
    if (checked.ok() || (checked.code() == Code::kDataLoss && std::ranges::count(ports_.tables(), path) == 0)) continue;
    if (checked.code() == Code::kDataLoss) damaged_table_ = path;
    return checked;
  }
  return {};
}

Status DamageCheck::check_table(const std::string& path) {
  int fd = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (fd < 0) return failure(path);
  const std::unique_ptr<int, void (*)(int*)> closer(&fd, [](int* open) { ::close(*open); });
  struct stat file {};
  if (::fstat(fd, &file) != 0) return failure(path);
  const auto read = [&](uint64_t offset, size_t bytes, std::string* out) -> Status {
    if (!sleep(std::chrono::nanoseconds(uint64_t{1'000'000'000} * bytes / options_.bytes_per_second)))
      return {Code::kCanceled, "the check was stopped"};
    out->resize(bytes);
    for (size_t done = 0; done < bytes;) {
      const ssize_t n = ::pread(fd, out->data() + done, bytes - done, static_cast<off_t>(offset + done));
      if (n == 0) return {Code::kDataLoss, path + " has become shorter"};
      if (n < 0 && errno != EINTR) return failure(path);
      if (n > 0) done += static_cast<size_t>(n);
    }
    return {};
  };
  return store::verify_table(path, static_cast<uint64_t>(file.st_size), read);
}

}  // namespace kv::server
