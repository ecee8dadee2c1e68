// Single keys typed at the terminal, without Enter and without being shown.
#pragma once

#include <termios.h>

#include <chrono>
#include <optional>
#include <stop_token>
#include <string>

namespace kv::kvctl {

class Keyboard {
 public:
  // Nothing is read if standard input is not a terminal.
  Keyboard();
  ~Keyboard();  // the terminal is as before
  Keyboard(const Keyboard&) = delete;
  Keyboard& operator=(const Keyboard&) = delete;

  // Waits for a key; nullopt at `deadline` and after a stop request. Keys that send several characters, such as arrows,
  // are left out.
  std::optional<char> next(std::chrono::steady_clock::time_point deadline, const std::stop_token& stop);

 private:
  bool is_terminal_ = false;
  int wake_ = -1;  // becomes readable at a stop request
  termios before_{};
  std::string typed_{};  // keys that were read together with the last one
};

// Whether an interactive shell has started this process. A terminal alone does not prove that a person reads the
// output: `ssh -t` and `kubectl exec -t` make one, and may feed a pipe.
bool typed_at_a_prompt();

}  // namespace kv::kvctl
