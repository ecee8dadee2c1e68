// A file that a template is rendered to.
#pragma once

#include <sys/stat.h>

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/privilege/pinned_directory.h"
#include "base/status.h"

namespace kv::kvctl {

// nullopt when there is no such file. InvalidArgument above 16 MiB. Root follows links as PinnedPath does.
Result<std::optional<std::string>> read_template(const std::string& path);

// Replaces a file as a whole, so that no reader sees a part of it. It keeps the mode of the old one, and its owner
// and group as far as this user may.
class WrittenFile {
 public:
  // Where a symbolic link leads is replaced, not the link. Root follows another user's link only into a directory of
  // that user.
  explicit WrittenFile(std::string path) : path_(std::move(path)) {}
  ~WrittenFile();  // removes what was not put in place
  WrittenFile(const WrittenFile&) = delete;
  WrittenFile& operator=(const WrittenFile&) = delete;

  // What write() will replace. nullopt when there is no such file. It is cut about 16 MiB beyond the new text's size.
  Result<std::optional<std::string>> read_old(size_t new_bytes);
  // Call it once. If root replaces a file that another user may write, the new one is root's alone until
  // put_in_place().
  Status write(std::string_view text);
  // Without links, after read_old() or write().
  const std::string& path() const { return path_; }
  // Where the new text is until put_in_place().
  std::string temporary() const;
  // Whether a user other than this one and root has chosen a part of that name.
  bool has_foreign_link() const { return has_foreign_link_; }
  Status put_in_place();

 private:
  Status pin();
  std::string pinned_temporary() const;
  bool set_rights() const;  // false sets errno

  std::string path_{};  // without links, once it is pinned
  std::unique_ptr<PinnedDirectory> directory_{};
  std::string pinned_path_{};     // the same through `directory_`
  std::string temporary_name_{};  // while that file exists
  int fd_ = -1;                   // of that file, until it has the rights of the old one
  std::optional<struct stat> old_{};
  std::string old_acl_{};
  bool has_foreign_link_ = false;
};

}  // namespace kv::kvctl
