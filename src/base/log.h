// Logging. One line per event, as text or as a JSON object, on standard error.
//
//   kv::log_info("ready to serve client requests", {{"client_urls", urls}, {"member", id}});
//
// Thread-safe. The fields' values are formatted only when the level is on. Never log a secret.
#pragma once

#include <concepts>
#include <cstdint>
#include <initializer_list>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace kv {

enum class LogLevel : uint8_t { kDebug, kInfo, kWarning, kError };
enum class LogFormat : uint8_t { kText, kJson };

struct LogField {
  template <std::integral T>
  LogField(std::string_view k, T v) : key(k), value(std::to_string(v)), is_number(true) {}
  LogField(std::string_view k, bool v) : key(k), value(v ? "true" : "false"), is_number(true) {}
  LogField(std::string_view k, double v) : key(k), value(std::to_string(v)), is_number(true) {}
  LogField(std::string_view k, std::string v) : key(k), value(std::move(v)) {}
  LogField(std::string_view k, std::string_view v) : key(k), value(v) {}
  LogField(std::string_view k, const char* v) : key(k), value(v) {}

  std::string_view key;
  std::string value;
  bool is_number = false;
};
using LogFields = std::initializer_list<LogField>;

// Both may be called at any time, from any thread; what is logged before is text at level info.
void set_log_level(LogLevel level);
void set_log_format(LogFormat format);
bool log_enabled(LogLevel level);

// Where lines are written: "stderr", "stdout", or files, which are created if needed and appended to.
struct LogFiles {
  std::vector<std::string> outputs;  // none: stderr
  size_t max_bytes = 0;              // a longer file is renamed with a number, and a new one begins; 0: never
  size_t old_files = 0;              // this many of the renamed files are kept, at least 1
};
// Must be called before another thread logs anything. Internal when a file can't be opened; then nothing has changed.
Status set_log_files(const LogFiles& files);

// From now on a separate thread writes the lines, so a stuck output stops no caller (log_writer.h). Call it once,
// before another thread logs anything. Call flush_log() before the process ends.
void start_log_thread();
// Waits up to a second until all earlier lines are written. False: the output is stuck or slow.
bool flush_log();

void log_write(LogLevel level, std::string_view message, LogFields fields);

inline void log_debug(std::string_view message, LogFields fields = {}) {
  if (log_enabled(LogLevel::kDebug)) log_write(LogLevel::kDebug, message, fields);
}
inline void log_info(std::string_view message, LogFields fields = {}) { log_write(LogLevel::kInfo, message, fields); }
inline void log_warning(std::string_view message, LogFields fields = {}) {
  log_write(LogLevel::kWarning, message, fields);
}
inline void log_error(std::string_view message, LogFields fields = {}) { log_write(LogLevel::kError, message, fields); }

// At most sixteen hexadecimal digits, as etcd prints member and cluster ids.
std::string hex_id(uint64_t id);

}  // namespace kv
