#include "api/audit/audit_log.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <syslog.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstring>
#include <utility>

#include "api/json/json_writer.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "base/system/thread.h"

namespace kv::api {
namespace {

constexpr size_t kMaxWaitingBytes = 32 << 20;
constexpr size_t kMaxKeptBytes = 2 << 20;
constexpr auto kGather = std::chrono::milliseconds(20);

std::string_view name_of(Deed deed) {
  switch (deed) {
    case Deed::kRead: return "read";
    case Deed::kWrite: return "write";
    case Deed::kAdmin: return "admin";
    case Deed::kLogin: return "login";
    case Deed::kOther: return "other";
  }
  return "other";
}

// find() takes many bytes a step, std::count one.
uint64_t count_lines(std::string_view text) {
  uint64_t count = 0;
  for (size_t at = text.find('\n'); at != text.npos; at = text.find('\n', at + 1)) ++count;
  return count;
}

void add_text(std::string_view name, std::string_view value, std::string& out) {
  out.append(",\"").append(name).append("\":");
  constexpr size_t kShortBytes = 256;  // shown() would only copy them
  value.size() <= kShortBytes ? append_json_string(value, out) : append_json_string(shown(value), out);
}

std::string member_field(const std::string& name) {
  std::string field;
  add_text("member", name, field);
  return field;
}

void add_range(const std::string& key, const std::string& range_end, std::string& out) {
  add_text("key", key, out);
  if (!range_end.empty()) add_text("range_end", range_end, out);
}

void add_subject(const EndedCall& call, std::string& out) {
  const CallSubject& subject = call.subject();
  if (subject.key.empty() && subject.range_end.empty()) return;
  if (call.deed == Deed::kRead || call.deed == Deed::kWrite) {
    add_range(subject.key, subject.range_end, out);
  } else {
    add_text("name", subject.key, out);
    if (!subject.range_end.empty()) add_text("role", subject.range_end, out);
  }
  if (subject.more.empty()) return;
  out += ",\"more\":[";
  for (const auto& [key, range_end] : subject.more) {
    std::string one;
    add_range(key, range_end, one);
    out += out.back() == '[' ? "{" : ",{";
    out.append(one, 1).append("}");
  }
  out += ']';
  if (subject.left_out > 0) out.append(",\"left_out\":").append(std::to_string(subject.left_out));
}

}  // namespace

AuditLog::AuditLog(Options options)
    : options_(std::move(options)),
      to_syslog_(options_.target == "syslog"),
      member_field_(member_field(options_.member)),
      written_(Metrics::global().counter("kvd_audit_lines_total", "Lines written to the audit log.")),
      dropped_(Metrics::global().counter("kvd_audit_dropped_lines_total",
                                         "Lines that are missing in the audit log, because it could not be written.")) {
}

Result<std::shared_ptr<AuditLog>> AuditLog::open(Options options) {
  std::shared_ptr<AuditLog> log(new AuditLog(std::move(options)));
  if (log->to_syslog_) {
    ::openlog("kvd", LOG_PID, LOG_AUTHPRIV);
  } else {
    KV_RETURN_IF_ERROR(log->open_file());
  }
  log->thread_ = std::thread([log = log.get()] { log->run(); });
  return log;
}

AuditLog::~AuditLog() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  changed_.notify_all();
  if (thread_.joinable()) thread_.join();
  if (file_ >= 0) ::close(file_);
}

Status AuditLog::open_file() {
  const int file = ::open(options_.target.c_str(), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
  struct stat found {};
  if (file < 0 || ::fstat(file, &found) != 0) {
    return {Code::kInternal, "can't write the audit log " + options_.target + ": " + std::strerror(errno)};
  }
  if (file_ >= 0) ::close(file_);
  file_ = file;
  device_ = found.st_dev;
  inode_ = found.st_ino;
  return {};
}

void AuditLog::follow_name() {
  struct stat found {};
  const bool same = ::stat(options_.target.c_str(), &found) == 0 && found.st_dev == device_ && found.st_ino == inode_;
  if (same) return;
  static LogLimit limit;
  if (const Status status = open_file(); !status.ok() && limit.next()) log_error(status.text());
}

void AuditLog::append_time(std::string& out) {
  timespec now{};
  ::clock_gettime(CLOCK_REALTIME, &now);
  if (now.tv_sec != second_) {
    std::tm parts{};
    ::gmtime_r(&now.tv_sec, &parts);
    char text[32];
    time_text_.assign(text, std::strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%S.", &parts));
    second_ = now.tv_sec;
  }
  const auto ms = static_cast<int>(now.tv_nsec / 1'000'000);
  out += time_text_;
  out += {static_cast<char>('0' + ms / 100), static_cast<char>('0' + ms / 10 % 10), static_cast<char>('0' + ms % 10)};
  out += 'Z';
}

void AuditLog::ended(const EndedCall& call) {
  if (!options_.rules.want(call)) return;
  thread_local std::string rest;  // keeps its memory: a line costs no allocation
  rest = member_field_;
  rest.append(",\"what\":\"").append(name_of(call.deed)) += '"';
  add_text("call", call.method, rest);
  add_text("author", call.author(), rest);
  add_text("address", call.call.peer, rest);
  add_subject(call, rest);
  rest.append(",\"result\":\"").append(code_name(call.code));
  rest.append("\",\"took_us\":").append(std::to_string(call.took_us)).append("}\n");

  const std::lock_guard lock(mutex_);
  if (waiting_.size() + rest.size() > kMaxWaitingBytes) {
    ++missing_;
    dropped_.add();
    return;
  }
  // The thread is woken once for all lines of the next moment.
  if (waiting_.empty()) changed_.notify_one();
  if (missing_ > 0) {
    waiting_ += "{\"time\":\"";
    append_time(waiting_);
    waiting_.append("\",\"missing_lines\":").append(std::to_string(std::exchange(missing_, 0))).append("}\n");
  }
  waiting_ += "{\"time\":\"";
  append_time(waiting_);
  waiting_ += '"';
  waiting_ += rest;
}

void AuditLog::run() {
  name_this_thread("kvd-audit");
  std::string lines;  // takes turns with `waiting_`, so that neither has to grow again
  std::unique_lock lock(mutex_);
  for (;;) {
    changed_.wait(lock, [this] { return stopping_ || !waiting_.empty(); });
    if (waiting_.empty()) return;
    changed_.wait_for(lock, kGather, [this] { return stopping_; });
    lines.swap(waiting_);
    lock.unlock();
    write(lines);
    lines.clear();
    if (lines.capacity() > kMaxKeptBytes) lines.shrink_to_fit();
    lock.lock();
  }
}

void AuditLog::write(std::string& lines) {
  if (!to_syslog_) follow_name();
  if (torn_) lines.insert(lines.begin(), '\n');
  const char* at = lines.data();
  const char* const end = at + lines.size();
  uint64_t count = 0;
  while (at < end) {
    const char* const newline = static_cast<const char*>(std::memchr(at, '\n', static_cast<size_t>(end - at)));
    if (to_syslog_) {
      ::syslog(LOG_INFO, "%.*s", static_cast<int>(newline - at), at);
      at = newline + 1;
      ++count;
      continue;
    }
    const ssize_t n = ::write(file_, at, static_cast<size_t>(end - at));
    if (n < 0 && errno == EINTR) continue;
    if (n <= 0) {
      torn_ = at == lines.data() ? torn_ : at[-1] != '\n';
      const auto lost = count_lines({at, end});
      dropped_.add(lost);
      static LogLimit limit;
      if (limit.next()) {
        log_error("the audit log can't be written",
                  {{"file", options_.target}, {"error", std::strerror(errno)}, {"lines", lost}});
      }
      const std::lock_guard lock(mutex_);
      missing_ += lost;
      written_.add(count);
      return;
    }
    count += count_lines({at, static_cast<size_t>(n)});
    at += n;
  }
  torn_ = false;
  written_.add(count);
}

}  // namespace kv::api
