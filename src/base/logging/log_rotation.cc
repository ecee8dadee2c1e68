#include "base/logging/log_rotation.h"

#include <spdlog/details/file_helper.h>
#include <spdlog/sinks/base_sink.h>
#include <spdlog/sinks/rotating_file_sink.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstdio>
#include <filesystem>
#include <mutex>
#include <utility>

namespace kv {
namespace {

class RotatingSink final : public spdlog::sinks::base_sink<std::mutex> {
 public:
  RotatingSink(std::string path, size_t max_bytes, size_t old_files)
      : path_(std::move(path)), max_bytes_(max_bytes), old_files_(old_files) {
    open();
    // A link must not be renamed: it may be /dev/stdout.
    std::error_code error;
    if (!std::filesystem::is_symlink(path_, error)) return;
    if (const auto real = std::filesystem::canonical(path_, error); !error) path_ = real;
  }

 private:
  // The logger prints what is thrown here on standard error.
  void sink_it_(const spdlog::details::log_msg& message) override {
    spdlog::memory_buf_t line;
    formatter_->format(message, line);
    try {
      if (is_full_for(line.size())) rotate();
    } catch (const spdlog::spdlog_ex&) {
      retry_at_ = std::chrono::steady_clock::now() + std::chrono::seconds(1);
      file_->write(line);
      throw;
    }
    file_->write(line);
  }
  void flush_() override { file_->flush(); }

  // The file is asked each time, because a full disk may not have taken all lines, and logrotate may have emptied it.
  bool is_full_for(size_t bytes) const {
    const size_t size = file_->size();
    return size > 0 && size + bytes > max_bytes_ && std::chrono::steady_clock::now() >= retry_at_;
  }

  // Only the files up to the first gap move. So an attempt that fails again and again pushes out no further ones.
  void rotate() {
    if (struct stat full{}; ::stat(path_.c_str(), &full) == 0) mode_ = full.st_mode & 0777;
    size_t gap = 0;
    while (gap < old_files_ && ::access(name(gap).c_str(), F_OK) == 0) ++gap;
    for (; gap > 0; --gap) {
      if (std::rename(name(gap - 1).c_str(), name(gap).c_str()) != 0) {
        const int error = errno;
        spdlog::throw_spdlog_ex("can't rename " + name(gap - 1), error);
      }
    }
    // The next file is no more open than the full one.
    const bool is_made = ::mknod(path_.c_str(), S_IFREG | S_IWUSR | mode_, 0) == 0;
    try {
      open();
    } catch (const spdlog::spdlog_ex&) {
      if (is_made) ::unlink(path_.c_str());  // it would fill the gap
      throw;
    }
  }

  void open() {
    auto next = std::make_unique<spdlog::details::file_helper>();
    next->open(path_);
    file_ = std::move(next);
  }

  std::string name(size_t number) const { return spdlog::sinks::rotating_file_sink_mt::calc_filename(path_, number); }

  std::string path_;
  const size_t max_bytes_;
  const size_t old_files_;
  std::unique_ptr<spdlog::details::file_helper> file_;  // always open
  mode_t mode_ = 0600;                                  // of the full file, which an earlier attempt may have renamed
  std::chrono::steady_clock::time_point retry_at_;
};

}  // namespace

std::shared_ptr<spdlog::sinks::sink> make_rotating_sink(std::string path, size_t max_bytes, size_t old_files) {
  return std::make_shared<RotatingSink>(std::move(path), max_bytes, old_files);
}

}  // namespace kv
