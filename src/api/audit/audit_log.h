// Writes a line of JSON for each call that the rules ask for, to a file or to syslog.
//
// Lines wait in memory for a moment and are written together, so that a call costs no system call. If the disk can't
// keep up, lines are dropped rather than calls delayed; the next line says how many, and a metric counts them. So are
// those of strangers beyond an allowance, or a stranger could fill the disk.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <thread>

#include "api/activity.h"
#include "api/audit/audit_file.h"
#include "api/audit/audit_rules.h"
#include "api/audit/syslog_socket.h"
#include "base/disk/spare_room.h"
#include "base/metrics.h"
#include "base/status.h"

namespace kv::api {

class AuditLog final : public Activity::Watcher {
 public:
  struct Options {
    std::string target{};  // a file, which is appended to, or "syslog"
    AuditRules rules{};
    std::string member{};                     // the name in each line
    std::shared_ptr<SpareRoom> spare_room{};  // lines that don't fit there are dropped; may be null
    size_t waiting_bytes_max = 16 << 20;      // further lines are dropped; as much again may be being written
    std::chrono::milliseconds patience = HangGuard::kUsualPatience;  // with a file system that hangs
  };

  // Internal when the file can't be opened.
  static Result<std::shared_ptr<AuditLog>> open(Options options);
  // Writes what waits.
  ~AuditLog() override;
  AuditLog(const AuditLog&) = delete;
  AuditLog& operator=(const AuditLog&) = delete;

  void ended(const EndedCall& call) override;

 private:
  // The bytes that a kind of line may take: a token bucket.
  class Allowance {
   public:
    bool take(size_t bytes, std::chrono::steady_clock::time_point now);

   private:
    std::chrono::steady_clock::time_point paid_until_{};
  };

  explicit AuditLog(Options options);

  void run();
  // These three return false if lines were lost.
  bool write_to_syslog(std::string_view lines);
  bool write_to_file(const std::shared_ptr<const std::string>& lines, uint64_t count);
  bool lose(std::string_view lines, std::string_view why);
  // Adds all before the quote that ends the time. `now` spares a reading of the wall clock within a millisecond.
  void begin_line(std::chrono::steady_clock::time_point now);
  void tell_of_missing(std::chrono::steady_clock::time_point now);

  const Options options_;
  const bool to_syslog_;
  const std::string member_field_;
  Counter& written_;
  Counter& dropped_;
  AuditFile file_;  // the thread's, as the next
  SyslogSocket syslog_;

  std::mutex mutex_;  // guards all below
  std::condition_variable changed_;
  std::string waiting_;
  uint64_t waiting_lines_ = 0;
  uint64_t missing_ = 0;  // lines that were dropped and not told of yet
  Allowance failed_logins_;
  Allowance refused_names_;
  Allowance denied_strangers_;
  Allowance broken_requests_;
  bool stopping_ = false;
  // A slow syslog or pipe must not hold up the end of the process. Read without the mutex.
  std::atomic<std::chrono::steady_clock::time_point> give_up_at_{std::chrono::steady_clock::time_point::max()};
  std::string time_text_;
  std::chrono::steady_clock::time_point time_text_ends_;
  std::thread thread_;
};

}  // namespace kv::api
