// A file that a template is rendered to.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"

namespace kv::kvctl {

// nullopt when there is no such file.
Result<std::optional<std::string>> read_rendered(const std::string& path);

// Replaces a file as a whole, so that no reader sees a part of it. It keeps the mode of the old one, and its owner
// and group as far as this user may.
class WrittenFile {
 public:
  // Where a symbolic link leads is replaced, not the link.
  explicit WrittenFile(std::string path);
  ~WrittenFile();  // removes what was not put in place
  WrittenFile(const WrittenFile&) = delete;
  WrittenFile& operator=(const WrittenFile&) = delete;

  Status write(std::string_view text);
  // Where the new text is until put_in_place().
  const std::string& temporary() const { return temporary_; }
  Status put_in_place();

 private:
  Status error(const std::string& path) const;

  std::string path_{};
  std::string temporary_{};
};

}  // namespace kv::kvctl
