#include "server/members/removal.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>

#include "base/log.h"
#include "base/system/files.h"

namespace kv::server {
namespace {

std::string note_path(const std::string& data_dir) { return data_dir + "/REMOVED"; }

bool write_durably(const std::string& path, std::string text) {
  const int fd = ::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
  if (fd < 0) return false;
  text += '\n';
  const bool written = ::write(fd, text.data(), text.size()) == static_cast<ssize_t>(text.size()) && ::fsync(fd) == 0;
  ::close(fd);
  return written;
}

// A new file survives a crash only when its directory is on disk too.
bool sync_directory(const std::string& path) {
  const int fd = ::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (fd < 0) return false;
  const bool synced = ::fsync(fd) == 0;
  ::close(fd);
  return synced;
}

// --wal-dir leaves a link, which also counts when the flag is no longer given. The log holds the member's old id.
std::string what_to_delete(const std::string& data_dir) {
  std::error_code ignored;
  const std::filesystem::path log = std::filesystem::read_symlink(data_dir + "/log", ignored);
  return ignored ? data_dir : data_dir + " and " + log.string() + " (its raft log, which --wal-dir has put there)";
}

}  // namespace

Status removed_from_cluster(uint64_t member, uint64_t cluster, const std::string& data_dir, const std::string& how) {
  return {Code::kFailedPrecondition,
          "member " + hex_id(member) + " was removed from cluster " + hex_id(cluster) + " (" + how +
              ") and stops. It can't return under its old id: to bring it back, delete " + what_to_delete(data_dir) +
              ", add it as a new member (kvctl member add) and start it with --initial-cluster-state=existing"};
}

std::string reported_by(uint64_t member) {
  return "member " + hex_id(member) +
         " reported it; if --force-new-cluster was given there by mistake, stop that member and start this one again";
}

void leave_removal_note(const std::string& data_dir, const Status& status) {
  if (!write_durably(note_path(data_dir), status.text()) || !sync_directory(data_dir))
    log_error("can't record this member's removal in its data directory", {{"error", std::strerror(errno)}});
}

std::optional<Status> removal_note(const std::string& data_dir) {
  std::string text;
  if (const Status read = read_file(note_path(data_dir), &text); !read.ok())
    return read.code() == Code::kNotFound ? std::nullopt : std::optional(read);
  text = text.substr(0, text.find('\n'));
  if (text.empty()) text = "this member was removed from its cluster";
  return Status(Code::kFailedPrecondition, text);
}

void delete_removal_note(const std::string& data_dir) {
  ::unlink(note_path(data_dir).c_str());
  (void)sync_directory(data_dir);
}

}  // namespace kv::server
