#include "archive/directory_place.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <bit>
#include <cerrno>
#include <chrono>
#include <cstring>
#include <filesystem>
#include <random>

#include "base/privilege/pinned_directory.h"
#include "base/system/files.h"

namespace kv::archive {
namespace {

class File {
 public:
  // With `pinned`, `path` is only the name in errors.
  File(std::string path, int flags, const PinnedPath* pinned = nullptr)
      : path_(std::move(path)), fd_(::open((pinned ? pinned->path() : path_).c_str(), flags | O_CLOEXEC, 0600)) {}
  ~File() {
    if (fd_ >= 0) ::close(fd_);
  }
  File(const File&) = delete;
  File& operator=(const File&) = delete;

  Status error() const {
    return {errno == ENOENT ? Code::kNotFound : Code::kInternal, path_ + ": " + std::strerror(errno)};
  }
  bool ok() const { return fd_ >= 0; }
  Status write(std::string_view bytes) { return write_paced(fd_, bytes) ? Status() : error(); }
  Status read(std::string* bytes) {
    constexpr size_t kPieceBytes = 1 << 20;
    bytes->resize(kPieceBytes);
    ssize_t n = 0;
    do {
      n = ::read(fd_, bytes->data(), bytes->size());
    } while (n < 0 && errno == EINTR);
    if (n < 0) return error();
    bytes->resize(static_cast<size_t>(n));
    return {};
  }
  Status sync() const { return ::fsync(fd_) == 0 ? Status() : error(); }

 private:
  const std::string path_;
  const int fd_;
};

bool is_device(const std::string& path) {
  struct stat about {};
  return ::stat(path.c_str(), &about) == 0 && (S_ISCHR(about.st_mode) || S_ISBLK(about.st_mode));
}

// False for a link that leads nowhere.
bool is_removed(const std::string& path) {
  std::error_code ignored;
  return std::filesystem::symlink_status(path, ignored).type() == std::filesystem::file_type::not_found;
}

class DirectoryPlace final : public Place {
 public:
  DirectoryPlace(std::string path, Links links) : path_(std::move(path)), links_(links) {}

  Result<std::vector<Stored>> list() override {
    std::vector<std::string> names;
    if (const Status status = list_directory(path_, &names); status.code() == Code::kNotFound) {
      return std::vector<Stored>();
    } else if (!status.ok()) {
      return status;
    }
    std::vector<Stored> found;
    for (const std::string& text : names) {
      const auto name = Name::parse(text);
      if (!name) continue;
      std::error_code error;
      const auto bytes = std::filesystem::file_size(path_ + "/" + text, error);
      // A file that can't be read is listed too. Otherwise the log would seem to end before it.
      if (!error || !is_removed(path_ + "/" + text)) found.push_back({*name, error ? 0 : bytes});
    }
    std::ranges::stable_sort(found, {}, [](const Stored& stored) { return stored.name.time_ms; });
    return found;
  }

  Status write(const Name& name, uint64_t size_bytes, Give give) override {
    KV_RETURN_IF_ERROR(make_private_directory(path_));
    if (!name.is_log()) remove_unfinished();
    KV_RETURN_IF_ERROR(check_room(size_bytes, name.is_log() ? backup_bytes_ : 0));
    // An old leader and a new one may write the same file.
    const std::string unfinished = path_ + "/" + name.text() + "~" + hex8(std::random_device()()) + ".part";
    Status status = write_file(unfinished, give);
    if (status.ok()) status = rename_durably(unfinished, path_ + "/" + name.text());
    if (!status.ok()) ::unlink(unfinished.c_str());
    return status;
  }

  Status read(const Name& name, Take take) override {
    const std::string path = path_ + "/" + name.text();
    const auto open_error = [&path](const Status& why) {
      return why.code() == Code::kNotFound && !is_removed(path) ? Status(Code::kDataLoss, why.text()) : why;
    };
    std::unique_ptr<PinnedPath> pinned;
    if (links_ == Links::kFollowSafe) {
      auto found = PinnedPath::open(path);
      if (!found.ok()) return open_error(found.status());
      pinned = *std::move(found);
    }
    // It may never end, and opening it may start something.
    if (is_device(pinned ? pinned->path() : path)) return {Code::kDataLoss, path + " is a device"};
    File file(path, O_RDONLY | O_NONBLOCK, pinned.get());  // a pipe must not block
    if (!file.ok()) return open_error(file.error());
    for (std::string bytes;;) {
      KV_RETURN_IF_ERROR(file.read(&bytes));
      if (bytes.empty()) return {};
      KV_RETURN_IF_ERROR(take(bytes));
    }
  }

  Status remove(const Name& name) override { return remove_durably(path_ + "/" + name.text()); }

  std::optional<uint64_t> identity() const override {
    struct stat found {};
    if (::stat(path_.c_str(), &found) == 0) return std::rotl(uint64_t{found.st_dev}, 32) ^ found.st_ino;
    return errno == ENOENT ? std::optional<uint64_t>(0) : std::nullopt;
  }

  void keep_room_for_backups(uint64_t bytes) override { backup_bytes_ = bytes; }

 private:
  // The disk may be that of the member's data, which must not be filled.
  Status check_room(uint64_t size_bytes, uint64_t kept_bytes) const {
    constexpr uint64_t kReserve = 10;  // a tenth of the disk
    std::error_code error;
    const std::filesystem::space_info space = std::filesystem::space(path_, error);
    kept_bytes = std::min<uint64_t>(kept_bytes, space.capacity / 4);
    if (error || space.available >= size_bytes + kept_bytes + space.capacity / kReserve) return {};
    return {Code::kResourceExhausted, path_ + ": a file of " + std::to_string(size_bytes >> 20) +
                                          " MiB would leave less than a tenth of the disk free" +
                                          (kept_bytes > 0 ? ", beside the room for the next backups" : "")};
  }
  // A process that was killed leaves the backup that it was writing.
  void remove_unfinished() const {
    constexpr auto kAge = std::chrono::hours(24);
    constexpr std::string_view kEnd = ".part";
    std::vector<std::string> names;
    (void)list_directory(path_, &names);
    for (const std::string& text : names) {
      if (!text.ends_with(kEnd) || !Name::parse(text.substr(0, std::min(text.find('~'), text.size() - kEnd.size()))))
        continue;
      std::error_code error;
      const auto written = std::filesystem::last_write_time(path_ + "/" + text, error);
      if (!error && std::filesystem::file_time_type::clock::now() - written > kAge)
        ::unlink((path_ + "/" + text).c_str());
    }
  }

  static Status write_file(const std::string& path, Give give) {
    File file(path, O_WRONLY | O_CREAT | O_TRUNC);
    if (!file.ok()) return file.error();
    for (std::string bytes;;) {
      KV_RETURN_IF_ERROR(give(&bytes));
      if (bytes.empty()) return file.sync();
      KV_RETURN_IF_ERROR(file.write(bytes));
    }
  }

  const std::string path_;
  const Links links_;
  uint64_t backup_bytes_ = 0;
};

}  // namespace

std::unique_ptr<Place> make_directory_place(std::string path, Links links) {
  return std::make_unique<DirectoryPlace>(std::move(path), links);
}

}  // namespace kv::archive
