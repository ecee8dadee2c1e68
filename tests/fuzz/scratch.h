// Where the targets keep their files.
#pragma once

#include <unistd.h>

#include <filesystem>
#include <string>

namespace kv::fuzz {

// A path in a directory of this process, in memory if possible. The directory is removed when the process ends.
inline std::filesystem::path scratch(const char* name) {
  namespace fs = std::filesystem;
  static const struct Directory {
    Directory() { fs::create_directories(path); }
    ~Directory() {
      std::error_code ignored;
      fs::remove_all(path, ignored);
    }
    const fs::path path =
        fs::path(fs::exists("/dev/shm") ? "/dev/shm" : "/tmp") / ("kvd_fuzz." + std::to_string(::getpid()));
  } directory;
  return directory.path / name;
}

}  // namespace kv::fuzz
