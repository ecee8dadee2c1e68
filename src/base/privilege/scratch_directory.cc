#include "base/privilege/scratch_directory.h"

#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <vector>

#include "base/system/files.h"

namespace kv {
namespace {

std::string usual_folder() {
  std::error_code error;
  const std::filesystem::path usual = std::filesystem::temp_directory_path(error);
  return error ? "/tmp" : usual.string();
}

Status unusable(Code code, const std::string& why) { return {code, why + ". Set TMPDIR to use another place"}; }

}  // namespace

Result<std::unique_ptr<ScratchDirectory>> ScratchDirectory::make(const std::string& folder,
                                                                 const std::optional<Owner>& owner) {
  std::unique_ptr<ScratchDirectory> scratch(new ScratchDirectory(owner));
  KV_RETURN_IF_ERROR(scratch->with_name(scratch->create(folder.empty() ? usual_folder() : folder)));
  return scratch;
}

Status ScratchDirectory::create(const std::string& folder) {
  auto pinned = PinnedDirectory::open(folder);
  if (!pinned.ok()) return unusable(pinned.status().code(), pinned.status().text());
  folder_ = *std::move(pinned);
  std::string made = std::filesystem::path(folder_->path()) / "kvd-XXXXXX";
  if (::mkdtemp(made.data()) == nullptr)
    return unusable(Code::kInternal, "can't create a temporary directory like " + made + ": " + std::strerror(errno));
  outer_path_ = made;
  // The folder's owner can exchange that directory.
  pinned = PinnedDirectory::open(folder_->path(), std::filesystem::path(made).filename());
  if (!pinned.ok()) return pinned.status();
  KV_RETURN_IF_ERROR((*pinned)->lock_others_out());
  if (std::error_code ignored; !std::filesystem::is_empty((*pinned)->path(), ignored))
    return {Code::kFailedPrecondition, made + " was exchanged"};
  outer_ = *std::move(pinned);
  const auto unwritable = [&made] {
    return unusable(Code::kInternal, "can't write in " + made + ": " + std::strerror(errno));
  };
  if (::mkdir((outer_->path() + "/work").c_str(), 0700) != 0) return unwritable();
  pinned = PinnedDirectory::open(outer_->path(), "work");
  if (!pinned.ok()) return pinned.status();
  inner_ = *std::move(pinned);
  KV_RETURN_IF_ERROR(inner_->seal());
  if (!owner_) return {};
  // That fails on a file system without owners, whose modes then decide.
  if (::chmod(path().c_str(), 0700) == 0) (void)!::chown(path().c_str(), owner_->user, static_cast<gid_t>(-1));
  const auto check = [&](const AskParent&) {
    return to_result(::access(path().c_str(), W_OK | X_OK) == 0 ? Status() : unwritable());
  };
  return run_as(owner_, {.writes = {path()}}, check).status();
}

// Root removes no tree, since its names may lead elsewhere by now.
ScratchDirectory::~ScratchDirectory() {
  const auto empty = [this](const AskParent&) {
    std::error_code ignored;
    if (std::vector<std::string> names; list_directory(path(), &names).ok())
      for (const std::string& name : names) std::filesystem::remove_all(path() + "/" + name, ignored);
    return std::string();
  };
  if (inner_) (void)run_as(owner_, {.writes = {path()}}, empty);
  inner_.reset();
  if (outer_) ::rmdir((outer_->path() + "/work").c_str());
  outer_.reset();
  if (!outer_path_.empty()) ::rmdir(outer_path_.c_str());
}

Status ScratchDirectory::with_name(Status status) const {
  for (const auto* directory : {&inner_, &outer_, &folder_})
    if (*directory) status = (*directory)->with_name(status);
  return status;
}

}  // namespace kv
