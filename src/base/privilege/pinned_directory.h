// Lets root work in a directory of another user, such as a service's data directory.
//
// That user can put a link in the place of any name there, at any time. Root would follow it, and then write, delete or
// give away files that are not the user's. So the directory is opened once, and is then reached by its descriptor.
#pragma once

#include <sys/stat.h>
#include <sys/types.h>

#include <filesystem>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "base/privilege/run_as.h"
#include "base/status.h"

namespace kv {

// Like fstat(2); false sets errno. But a FUSE file system can claim any owner, so all files of one that a user has
// mounted count as that user's. They count as an unknown user's if /proc does not list the mount.
bool stat_with_real_owner(int fd, struct stat* found);

// Opens a file for reading, in a directory where another user may have laid anything. Opening a pipe would wait, and
// opening a device may start it. -1 sets errno: ELOOP for a link, EISDIR, and ENXIO for any other kind.
int open_regular_file(const std::string& path);

// Whether a link with this target stays below its directory: it is relative, and has no "..".
bool leads_downwards(const std::filesystem::path& target);

// Whether the owner of the file at this pinned path can walk to it from "/". That it owns the file proves little: the
// users of different containers may have one id, and are kept apart by directories of root.
bool owner_has_path_to(const std::string& pinned);

// For any user but root, and its children below what it has pinned, this is the plain path and nothing more. Without
// /proc, root gets only a path that no other user can change, and FailedPrecondition for any other.
class PinnedPath {
 public:
  // A file that the operator has named. Links on the way to it are followed, but only now. NotFound if there is no
  // file.
  //
  // FailedPrecondition for a link that another user could have laid, unless all of these hold: that user owns the file,
  // the link is neither in a directory such as /tmp nor leads through /proc, and either it leads downwards or that user
  // has a path to the file. Root's own link to a name beside it is always followed.
  // FailedPrecondition also for a device outside /dev, which a container may have made.
  static Result<std::unique_ptr<PinnedPath>> open(const std::string& path);
  virtual ~PinnedPath();
  PinnedPath(const PinnedPath&) = delete;
  PinnedPath& operator=(const PinnedPath&) = delete;

  // Leads to this file, whatever happens to its name. Valid as long as this object.
  const std::string& path() const { return path_; }
  // `status`, with the file's own name in the place of path().
  Status with_name(const Status& status) const;
  // The user as whom root should work on this file. nullopt if it is root's own, or this process is not root.
  std::optional<Owner> other_owner() const;

 protected:
  explicit PinnedPath(std::string name) : name_(std::move(name)), path_(name_) {}
  Status pin(int fd);

  const std::string name_;
  std::string path_;
  int fd_ = -1;  // only when it is pinned
};

class PinnedDirectory : public PinnedPath {
 public:
  // As for a file.
  static Result<std::unique_ptr<PinnedDirectory>> open(const std::string& path);
  // One in `parent`. FailedPrecondition: it is a link, or no directory.
  static Result<std::unique_ptr<PinnedDirectory>> open(const std::string& parent, const std::string& name);

  // Makes path() lead to the result of open_sealed(), unless that is Unimplemented. The kernel then judges each name
  // below it when it is opened. That holds also against a container with root's user id, whose files pass for root's
  // own.
  Status seal() const;

  // For a directory that root has made to work in: sets mode 0700. FailedPrecondition if another user can write there.
  // Root never takes such a one over: its links would pass for root's own from then on.
  Status lock_others_out() const;

  // Whether another user can lay links in it. False if it is not pinned.
  bool is_shared() const;

  // Whether open() went through a name that another user has taken in a directory such as /tmp. Any user could have
  // done that before root came. False for a directory that is not pinned.
  bool passes_stranger() const { return passes_stranger_; }

 private:
  explicit PinnedDirectory(std::string name) : PinnedPath(std::move(name)) {}
  Status open_at(int at, const std::string& path, int flags);

  bool passes_stranger_ = false;
};

}  // namespace kv
