#include "archive/directory_place.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstring>
#include <filesystem>
#include <functional>
#include <optional>
#include <random>
#include <utility>

#include "base/disk/disk_room.h"
#include "base/disk/hang_guard.h"
#include "base/privilege/pinned_directory.h"
#include "base/system/files.h"

namespace kv::archive {
namespace {

// A file that it creates is removed at the end, unless finish() has succeeded.
class File {
 public:
  // With `pinned`, `path` is only the name in errors.
  File(std::string path, int flags, const PinnedPath* pinned = nullptr)
      : path_(std::move(path)),
        fd_(::open((pinned ? pinned->path() : path_).c_str(), flags | O_CLOEXEC, 0600)),
        is_unfinished_(fd_ >= 0 && (flags & O_CREAT) != 0) {}
  ~File() {
    if (fd_ >= 0) ::close(fd_);
    if (is_unfinished_) ::unlink(path_.c_str());
  }
  File(const File&) = delete;
  File& operator=(const File&) = delete;

  Status error() const {
    return {errno == ENOENT ? Code::kNotFound : Code::kInternal, path_ + ": " + std::strerror(errno)};
  }
  bool ok() const { return fd_ >= 0; }
  Status write(std::string_view bytes) { return write_paced(fd_, bytes) ? Status() : error(); }
  Result<std::string> read() {
    constexpr size_t kPieceBytes = 1 << 20;
    std::string bytes(kPieceBytes, '\0');
    ssize_t n = 0;
    do {
      n = ::read(fd_, bytes.data(), bytes.size());
    } while (n < 0 && errno == EINTR);
    if (n < 0) return error();
    bytes.resize(static_cast<size_t>(n));
    return bytes;
  }
  Status sync() const { return ::fsync(fd_) == 0 ? Status() : error(); }
  // After sync().
  Status finish(const std::string& new_path) {
    (void)::posix_fadvise(fd_, 0, 0, POSIX_FADV_DONTNEED);     // so its check reads what the disk has
    if (::close(std::exchange(fd_, -1)) != 0) return error();  // some mounts upload only now
    KV_RETURN_IF_ERROR(rename_durably(path_, new_path));
    is_unfinished_ = false;
    return {};
  }

 private:
  const std::string path_;
  int fd_;
  bool is_unfinished_;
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

Result<std::shared_ptr<File>> open_for_reading(const std::string& path, Links links) {
  const auto open_error = [&path](const Status& why) {
    return why.code() == Code::kNotFound && !is_removed(path) ? Status(Code::kDataLoss, why.text()) : why;
  };
  std::unique_ptr<PinnedPath> pinned;
  if (links == Links::kFollowSafe) {
    auto found = PinnedPath::open(path);
    if (!found.ok()) return open_error(found.status());
    pinned = *std::move(found);
  }
  // It may never end, and opening it may start something.
  if (is_device(pinned ? pinned->path() : path)) return Status(Code::kDataLoss, path + " is a device");
  auto file = std::make_shared<File>(path, O_RDONLY | O_NONBLOCK, pinned.get());  // a pipe must not block
  if (!file->ok()) return open_error(file->error());
  return file;
}

// The disk may be that of the member's data, which must not be filled.
Status check_room(const std::string& directory, uint64_t size_bytes, uint64_t kept_bytes) {
  constexpr uint64_t kReserve = 10;  // a tenth of the disk
  std::error_code error;
  const std::filesystem::space_info space = std::filesystem::space(directory, error);
  kept_bytes = std::min<uint64_t>(kept_bytes, space.capacity / 4);
  if (error || space.capacity == 0 || space.available >= size_bytes + kept_bytes + space.capacity / kReserve) return {};
  return {Code::kResourceExhausted, directory + ": a file of " + std::to_string(size_bytes >> 20) +
                                        " MiB would leave less than a tenth of the disk free" +
                                        (kept_bytes > 0 ? ", beside the room for the next backups" : "")};
}

// The log has thousands of small files a day. Only a new backup lets them expire, so that may take the rest.
Status check_inodes(const std::string& directory) {
  const std::optional<DiskRoom> room = disk_room(directory);
  if (!room || room->free_inodes >= room->total_inodes / 10) return {};
  return {Code::kResourceExhausted,
          directory +
              ": less than a tenth of the disk's inodes is free: keep fewer backups, or archive the log less often"};
}

// A process that was killed leaves the backup that it was writing.
void remove_if_abandoned(const std::string& directory, const std::string& text) {
  constexpr auto kAge = std::chrono::hours(24);
  constexpr std::string_view kEnd = ".part";
  if (!text.ends_with(kEnd) || !Name::parse(text.substr(0, std::min(text.find('~'), text.size() - kEnd.size()))))
    return;
  const std::string path = directory + "/" + text;
  std::error_code error;
  const auto written = std::filesystem::last_write_time(path, error);
  if (!error && std::filesystem::file_time_type::clock::now() - written > kAge) ::unlink(path.c_str());
}

// Reads a directory in short steps, so that a long one is not taken for one that hangs.
class Listing {
 public:
  explicit Listing(std::string path) : path_(std::move(path)) {}

  // Calls `visit` with each of the next few names. False: that was all. A directory that does not exist is empty.
  Result<bool> advance(absl::FunctionRef<void(const std::string&)> visit) {
    constexpr int kNames = 100;
    std::error_code error;
    if (!next_) next_.emplace(path_, error);
    if (error == std::errc::no_such_file_or_directory) return false;
    for (int i = 0; i < kNames && !error; ++i, next_->increment(error)) {
      if (*next_ == std::filesystem::directory_iterator()) return false;
      visit((*next_)->path().filename());
    }
    if (error) return path_error("listing", path_, error.value());
    return true;
  }

 private:
  const std::string path_;
  std::optional<std::filesystem::directory_iterator> next_;
};

// Every call of the file system goes through the guard, and owns what it uses.
class DirectoryPlace final : public Place {
 public:
  DirectoryPlace(std::string path, Links links, std::chrono::milliseconds patience)
      : path_(std::move(path)), links_(links), guard_(path_, patience) {}

  Result<std::vector<Stored>> list() override {
    const auto found = std::make_shared<std::vector<Stored>>();
    KV_RETURN_IF_ERROR(for_each_name([found, path = path_](const std::string& text) {
      const auto name = Name::parse(text);
      if (!name) return;
      std::error_code error;
      const auto bytes = std::filesystem::file_size(path + "/" + text, error);
      // A file that can't be read is listed too. Otherwise the log would seem to end before it.
      if (!error || !is_removed(path + "/" + text)) found->push_back({*name, error ? 0 : bytes});
    }));
    std::ranges::sort(*found, [](const Stored& a, const Stored& b) {
      return a.name.time_ms != b.name.time_ms ? a.name.time_ms < b.name.time_ms : a.name.text() < b.name.text();
    });
    return std::move(*found);
  }

  Status write(const Name& name, uint64_t size_bytes, Give give) override {
    KV_RETURN_IF_ERROR(guard_.run([path = path_] { return make_private_directory(path); }));
    if (name.is_log()) {
      KV_RETURN_IF_ERROR(guard_.run([path = path_] { return check_inodes(path); }));
    } else {
      (void)for_each_name([path = path_](const std::string& text) { remove_if_abandoned(path, text); });
    }
    KV_RETURN_IF_ERROR(guard_.run([path = path_, size_bytes, kept_bytes = name.is_log() ? backup_bytes_ : 0] {
      return check_room(path, size_bytes, kept_bytes);
    }));
    const std::string path = path_ + "/" + name.text();
    auto file = guard_.run([path]() -> Result<std::shared_ptr<File>> {
      // An old leader and a new one may write the same file.
      auto made =
          std::make_shared<File>(path + "~" + hex8(std::random_device()()) + ".part", O_WRONLY | O_CREAT | O_TRUNC);
      if (!made->ok()) return made->error();
      return made;
    });
    if (!file.ok()) return file.status();
    // A mount of a bucket uploads the whole file when it is synced or closed, and copies it for a rename.
    constexpr uint64_t kLeastBytesPerMs = 1000;
    const std::chrono::milliseconds upload_time(size_bytes / kLeastBytesPerMs);
    Status status = fill(*file, give);
    if (status.ok()) status = guard_.run([file = *file] { return file->sync(); }, upload_time);
    if (status.ok()) status = guard_.run([file = *file, path] { return file->finish(path); }, upload_time);
    guard_.release(*std::move(file));
    return status;
  }

  Status read(const Name& name, Take take) override {
    auto file =
        guard_.run([path = path_ + "/" + name.text(), links = links_] { return open_for_reading(path, links); });
    if (!file.ok()) return file.status();
    const Status status = drain(*file, take);
    guard_.release(*std::move(file));
    return status;
  }

  Status remove(const Name& name) override {
    return guard_.run([path = path_ + "/" + name.text()] { return remove_durably(path); });
  }

  Result<Identity> identity() const override {
    return guard_.run([path = path_]() -> Result<Identity> {
      struct stat found {};
      if (::stat(path.c_str(), &found) == 0) return Identity{found.st_dev, found.st_ino};
      if (errno == ENOENT) return Identity{};
      return path_error("checking", path, errno);
    });
  }

  void keep_room_for_backups(uint64_t bytes) override { backup_bytes_ = bytes; }

  // A sound disk still gets the time to finish or remove the file that is being written.
  void cancel() override { guard_.cancel(std::chrono::seconds(5)); }

 private:
  Status for_each_name(const std::function<void(const std::string&)>& visit) const {
    auto listing = std::make_shared<Listing>(path_);
    Result<bool> has_more = true;
    while (has_more.value_or(false)) has_more = guard_.run([listing, visit] { return listing->advance(visit); });
    guard_.release(std::move(listing));
    return has_more.status();
  }

  Status fill(const std::shared_ptr<File>& file, Give give) const {
    for (;;) {
      std::string bytes;
      KV_RETURN_IF_ERROR(give(&bytes));
      if (bytes.empty()) return {};
      KV_RETURN_IF_ERROR(guard_.run([file, bytes = std::move(bytes)] { return file->write(bytes); }));
    }
  }

  Status drain(const std::shared_ptr<File>& file, Take take) const {
    for (;;) {
      const Result<std::string> bytes = guard_.run([file] { return file->read(); });
      if (!bytes.ok() || bytes->empty()) return bytes.status();
      KV_RETURN_IF_ERROR(take(*bytes));
    }
  }

  const std::string path_;
  const Links links_;
  HangGuard guard_;
  uint64_t backup_bytes_ = 0;
};

}  // namespace

std::unique_ptr<Place> make_directory_place(std::string path, Links links, std::chrono::milliseconds patience) {
  return std::make_unique<DirectoryPlace>(std::move(path), links, patience);
}

}  // namespace kv::archive
