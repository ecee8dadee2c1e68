// A temporary directory that no other user can enter, also if its folder belongs to one.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "base/privilege/pinned_directory.h"
#include "base/privilege/run_as.h"
#include "base/status.h"

namespace kv {

class ScratchDirectory {
 public:
  // Makes it in `folder`, or in $TMPDIR if that is empty. With an owner, it is for the children of run_as(). That
  // user's other processes have no path to it, unless they have root's id. It is sealed: see PinnedDirectory.
  static Result<std::unique_ptr<ScratchDirectory>> make(const std::string& folder, const std::optional<Owner>& owner);
  ~ScratchDirectory();  // removes it with all that is in it
  ScratchDirectory(const ScratchDirectory&) = delete;
  ScratchDirectory& operator=(const ScratchDirectory&) = delete;

  const std::string& path() const { return inner_->path(); }
  // `status`, with a name that the operator knows in the place of path().
  Status with_name(Status status) const;

 private:
  explicit ScratchDirectory(const std::optional<Owner>& owner) : owner_(owner) {}
  Status create(const std::string& folder);

  const std::optional<Owner> owner_;
  std::unique_ptr<PinnedDirectory> folder_;
  std::string outer_path_;                  // within it, and closed to all others
  std::unique_ptr<PinnedDirectory> outer_;  // the same
  std::unique_ptr<PinnedDirectory> inner_;  // within that, for the owner
};

}  // namespace kv
