// A password that is kept outside of kvctl: in a file, or by a program such as pass.
#pragma once

#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "base/status.h"

namespace kv::kvctl {

class PasswordSource {
 public:
  // One of the two is empty. Nothing is read yet.
  PasswordSource(std::string file, std::string command) : file_(std::move(file)), command_(std::move(command)) {}

  // The first line of the file, or of what the command prints. It is read once, at the first call. Any thread.
  Result<std::string> get();
  // The same source for Tab: its command has no terminal to ask on, and is ended after two seconds.
  std::shared_ptr<PasswordSource> without_questions() const;

 private:
  Result<std::string> read() const;

  const std::string file_;
  const std::string command_;
  std::mutex mutex_;  // guards password_
  std::optional<Result<std::string>> password_{};
};

}  // namespace kv::kvctl
