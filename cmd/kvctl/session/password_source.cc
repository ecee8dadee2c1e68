#include "kvctl/session/password_source.h"

#include <cerrno>
#include <cstdio>
#include <cstring>

namespace kv::kvctl {
namespace {

constexpr size_t kPasswordBytesMax = 4096;

// The bytes before the first line break.
std::string first_line(std::FILE* file) {
  std::string line;
  for (int c = std::fgetc(file); c != EOF && c != '\n' && line.size() < kPasswordBytesMax; c = std::fgetc(file)) {
    line += static_cast<char>(c);
  }
  if (line.ends_with('\r')) line.pop_back();
  return line;
}

}  // namespace

Result<std::string> PasswordSource::get() {
  const std::lock_guard lock(mutex_);
  if (!password_) password_ = read();
  return *password_;
}

std::shared_ptr<PasswordSource> PasswordSource::without_questions() const {
  if (!file_.empty()) return std::make_shared<PasswordSource>(file_, "");
  // The agent of GnuPG asks in a process of its own, so pass must tell it not to.
  std::string command =
      "PASSWORD_STORE_GPG_OPTS=\"$PASSWORD_STORE_GPG_OPTS --pinentry-mode=error\" "
      "env -u GPG_TTY -u DISPLAY -u WAYLAND_DISPLAY setsid -w timeout -s KILL 2 sh -c '";
  for (const char c : command_) command += c == '\'' ? "'\\''" : std::string(1, c);
  return std::make_shared<PasswordSource>("", "exec </dev/null 2>/dev/null; " + command + "'");
}

Result<std::string> PasswordSource::read() const {
  const bool runs = file_.empty();
  const std::string where = runs ? "the password command '" + command_ + "'" : "the password file " + file_;
  std::FILE* file = runs ? ::popen(command_.c_str(), "re") : std::fopen(file_.c_str(), "re");
  if (file == nullptr) return Status(Code::kFailedPrecondition, where + ": " + std::strerror(errno));
  std::string line = first_line(file);
  if (runs) {
    // What is left is read, because a program that can't write ends with an error.
    while (std::fgetc(file) != EOF) {
    }
    if (::pclose(file) != 0) return Status(Code::kFailedPrecondition, where + " failed");
  } else {
    std::fclose(file);
  }
  if (line.empty()) return Status(Code::kFailedPrecondition, where + " has no password in its first line");
  return line;
}

}  // namespace kv::kvctl
