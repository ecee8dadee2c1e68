#include "base/log.h"

#include <spdlog/sinks/basic_file_sink.h>
#include <spdlog/sinks/stdout_sinks.h>
#include <spdlog/spdlog.h>

#include <atomic>
#include <cstdio>
#include <memory>

#include "base/logging/log_rotation.h"
#include "base/logging/log_writer.h"
#include "base/metrics.h"
#include "base/url.h"
#include "base/utf8.h"

namespace kv {
namespace {

std::atomic<LogFormat> g_format{LogFormat::kText};
std::atomic<LogLevel> g_level{LogLevel::kInfo};
LogWriter* g_writer = nullptr;  // never destroyed: its thread may be stuck

// Never destroyed, since the writer's thread may still use it.
spdlog::logger& sink() {
  static auto* const logger = [] {
    auto* made = new spdlog::logger("kvd", std::make_shared<spdlog::sinks::stderr_sink_mt>());
    made->set_pattern("%v");
    made->set_level(spdlog::level::trace);
    made->flush_on(spdlog::level::trace);
    return made;
  }();
  return *logger;
}

std::string_view level_name(LogLevel level) {
  switch (level) {
    case LogLevel::kDebug: return "debug";
    case LogLevel::kInfo: return "info";
    case LogLevel::kWarning: return "warn";
    case LogLevel::kError: return "error";
  }
  return "info";
}

void append_json_string(std::string& out, std::string_view text) {
  out += '"';
  for (CodePoint next; !text.empty(); text.remove_prefix(next.length)) {
    next = decode_utf8(text);
    switch (const char32_t c = next.value) {
      case '"': out += "\\\""; break;
      case '\\': out += "\\\\"; break;
      case '\n': out += "\\n"; break;
      case '\r': out += "\\r"; break;
      case '\t': out += "\\t"; break;
      default:
        if (c < 0x20 || (c >= 0x7f && c < 0xa0)) {  // terminals obey the second kind of controls too
          char buffer[8];
          std::snprintf(buffer, sizeof buffer, "\\u%04x", static_cast<unsigned char>(c));
          out += buffer;
        } else {
          append_utf8(c, out);
        }
    }
  }
  out += '"';
}

// A value of a text line: quoted when it contains a space, a quote or anything but printable ASCII, so that one event
// stays one line whatever a client sent.
void append_text_value(std::string& out, std::string_view value) {
  bool plain = !value.empty();
  for (const char c : value) plain = plain && c > ' ' && c <= '~' && c != '"';
  if (plain) {
    out += value;
  } else {
    append_json_string(out, value);
  }
}

std::string timestamp() {
  timespec now{};
  clock_gettime(CLOCK_REALTIME, &now);
  tm parts{};
  gmtime_r(&now.tv_sec, &parts);
  char buffer[40];
  const size_t n = strftime(buffer, sizeof buffer, "%Y-%m-%dT%H:%M:%S", &parts);
  std::snprintf(buffer + n, sizeof buffer - n, ".%03ldZ", now.tv_nsec / 1000000);
  return buffer;
}

std::string format_line(LogLevel level, std::string_view message, LogFields fields) {
  std::string line;
  if (g_format.load(std::memory_order_relaxed) == LogFormat::kJson) {
    line += R"({"level":")";
    line += level_name(level);
    line += R"(","ts":")" + timestamp() + R"(","msg":)";
    append_json_string(line, message);
    for (const LogField& field : fields) {
      line += ',';
      append_json_string(line, field.key);
      line += ':';
      if (field.is_number) {
        line += field.value;
      } else {
        append_json_string(line, without_passwords(field.value));
      }
    }
    line += '}';
  } else {
    line += timestamp();
    line += ' ';
    line += level_name(level);
    line += ' ';
    line += message;
    for (const LogField& field : fields) {
      line += ' ';
      line += field.key;
      line += '=';
      append_text_value(line, without_passwords(field.value));
    }
  }
  return line;
}

void write_line(std::string_view line) {
  sink().log(spdlog::level::info, spdlog::string_view_t(line.data(), line.size()));
}

void write_gap(uint64_t lines) {
  write_line(format_line(LogLevel::kWarning, "dropped log lines: the output was too slow", {{"lines", lines}}));
}

Counter& dropped_lines() {
  static Counter& counter = Metrics::global().counter("kvd_log_dropped_lines_total",
                                                      "Log lines that were dropped because the output was too slow.");
  return counter;
}

}  // namespace

void start_log_thread() {
  dropped_lines();  // registers it
  g_writer = new LogWriter({.write = write_line, .report_gap = write_gap});
}

bool flush_log() { return g_writer == nullptr || g_writer->flush(std::chrono::seconds(1)); }

Status set_log_files(const LogFiles& files) {
  std::vector<spdlog::sink_ptr> sinks;
  for (const std::string& output : files.outputs) {
    if (output == "stderr") {
      sinks.push_back(std::make_shared<spdlog::sinks::stderr_sink_mt>());
    } else if (output == "stdout") {
      sinks.push_back(std::make_shared<spdlog::sinks::stdout_sink_mt>());
    } else {
      try {
        if (files.max_bytes == 0) {
          sinks.push_back(std::make_shared<spdlog::sinks::basic_file_sink_mt>(output));
        } else {
          sinks.push_back(make_rotating_sink(output, files.max_bytes, files.old_files));
        }
      } catch (const spdlog::spdlog_ex& e) {
        return {Code::kInternal, "can't log to " + output + ": " + e.what()};
      }
    }
    sinks.back()->set_pattern("%v");
  }
  flush_log();
  if (!sinks.empty()) sink().sinks() = std::move(sinks);
  return {};
}

void set_log_level(LogLevel level) { g_level.store(level, std::memory_order_relaxed); }
void set_log_format(LogFormat format) { g_format.store(format, std::memory_order_relaxed); }
bool log_enabled(LogLevel level) { return level >= g_level.load(std::memory_order_relaxed); }

void log_write(LogLevel level, std::string_view message, LogFields fields) {
  if (!log_enabled(level)) return;
  std::string line = format_line(level, message, fields);
  if (g_writer == nullptr) return write_line(line);
  if (!g_writer->add(std::move(line))) dropped_lines().add();
}

std::string hex_id(uint64_t id) {
  char buffer[20];
  std::snprintf(buffer, sizeof buffer, "%llx", static_cast<unsigned long long>(id));
  return buffer;
}

}  // namespace kv
