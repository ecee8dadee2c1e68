// Writes RocksDB's messages to this process's own log: its warnings and errors, when the level is debug.
//
// Otherwise RocksDB would keep its own text file beside the data. When the disk is full, the first line that can't be
// written there is lost, and the second triggers an assertion in Debian's build, which ends the process.
#pragma once

#include <rocksdb/env.h>

#include <cstdarg>
#include <cstdio>
#include <string>

#include "base/log.h"

namespace kv {

class RocksDbLog final : public rocksdb::Logger {
 public:
  // `what` names the database.
  explicit RocksDbLog(std::string what) : Logger(rocksdb::InfoLogLevel::WARN_LEVEL), what_(std::move(what)) {}

  using rocksdb::Logger::Logv;
  void Logv(const char* format, va_list arguments) override {
    char text[1024];
    std::vsnprintf(text, sizeof text, format, arguments);
    log_debug("RocksDB", {{"database", what_}, {"message", text}});
  }

 private:
  const std::string what_;
};

}  // namespace kv
