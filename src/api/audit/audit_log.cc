#include "api/audit/audit_log.h"

#include <syslog.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <chrono>
#include <cstdio>
#include <cstring>
#include <ctime>
#include <utility>

#include "api/json/json_writer.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "base/system/prefetch.h"
#include "base/system/thread.h"

namespace kv::api {
namespace {

constexpr size_t kMaxKeptBytes = 4 << 20;
// A line names no further keys beyond this. One that does not fit into a datagram would never reach syslog.
constexpr size_t kFullLineBytes = 16 << 10;
constexpr auto kGather = std::chrono::milliseconds(50);
constexpr size_t kGatheredBytes = 512 << 10;  // more than this is written at once
constexpr std::string_view kMissingField = R"(","missing_lines":)";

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

// Whether JSON has the text as it is.
bool is_plain(std::string_view text) {
  static constexpr auto kNeedsEscape = [] {
    std::array<bool, 256> table{};
    for (size_t c = 0; c < table.size(); ++c) table[c] = c < ' ' || c >= 0x80 || c == '"' || c == '\\';
    return table;
  }();
  bool found = false;
  for (const char c : text) found |= kNeedsEscape[static_cast<uint8_t>(c)];
  return !found;
}

// The text of a line. Its short pieces are copied inline: std::string would make a call for each.
class Line {
 public:
  void clear() { size_ = 0; }
  std::string_view text() const { return {bytes_.data(), size_}; }

  template <typename... Pieces>
  void add(const Pieces&... pieces) {
    const size_t size = size_ + (std::string_view(pieces).size() + ...);
    if (size > bytes_.size()) bytes_.resize(2 * size);
    char* at = bytes_.data() + size_;
    ((at = std::copy_n(std::string_view(pieces).data(), std::string_view(pieces).size(), at)), ...);
    size_ = size;
  }

  // `name` has all that comes before the value.
  void add_text(std::string_view name, std::string_view value) {
    constexpr size_t kShortBytes = 256;  // shown() would only copy them
    if (value.size() <= kShortBytes && is_plain(value)) return add(name, "\"", value, "\"");
    std::string escaped;
    append_json_string(shown(value), escaped);
    add(name, escaped);
  }

  void add_number(std::string_view name, int64_t number) {
    char digits[20];
    add(name, std::string_view(digits, std::to_chars(digits, std::end(digits), number).ptr));
  }

 private:
  std::string bytes_;
  size_t size_ = 0;
};

std::string member_field(const std::string& name) {
  Line field;
  field.add_text(R"(,"member":)", name);
  return std::string(field.text());
}

void add_subject(const EndedCall& call, Line& line) {
  const CallSubject& subject = call.subject();
  if (subject.key.empty() && subject.range_end.empty()) return;
  const bool of_keys = call.deed == Deed::kRead || call.deed == Deed::kWrite;
  line.add_text(of_keys ? R"(,"key":)" : R"(,"name":)", subject.key);
  if (!subject.range_end.empty()) line.add_text(of_keys ? R"(,"range_end":)" : R"(,"role":)", subject.range_end);
  size_t named = 0;
  for (; named < subject.more.size() && line.text().size() < kFullLineBytes; ++named) {
    const auto& [key, range_end] = subject.more[named];
    line.add_text(named == 0 ? R"(,"more":[{"key":)" : R"(},{"key":)", key);
    if (!range_end.empty()) line.add_text(R"(,"range_end":)", range_end);
  }
  if (named > 0) line.add("}]");
  if (const size_t left_out = subject.left_out + subject.more.size() - named)
    line.add_number(R"(,"left_out":)", static_cast<int64_t>(left_out));
}

}  // namespace

AuditLog::AuditLog(Options options)
    : options_(std::move(options)),
      to_syslog_(options_.target == "syslog"),
      member_field_(member_field(options_.member)),
      written_(Metrics::global().counter("kvd_audit_lines_total", "Lines written to the audit log.")),
      dropped_(Metrics::global().counter("kvd_audit_dropped_lines_total",
                                         "Lines that are missing in the audit log, because it could not be written.")),
      file_(options_.target, options_.patience) {}

Result<std::shared_ptr<AuditLog>> AuditLog::open(Options options) {
  std::shared_ptr<AuditLog> log(new AuditLog(std::move(options)));
  if (!log->to_syslog_) KV_RETURN_IF_ERROR(log->file_.open());
  log->thread_ = std::thread([log = log.get()] { log->run(); });
  return log;
}

AuditLog::~AuditLog() {
  constexpr std::chrono::seconds kLastLinesTime{5};
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
    tell_of_missing(std::chrono::steady_clock::now());
    give_up_at_ = std::chrono::steady_clock::now() + kLastLinesTime;
  }
  file_.cancel(kLastLinesTime);
  changed_.notify_all();
  if (thread_.joinable()) thread_.join();
}

void AuditLog::begin_line(std::chrono::steady_clock::time_point now) {
  if (now >= time_text_ends_) {
    constexpr int64_t kMs = 1'000'000;
    timespec wall{};
    ::clock_gettime(CLOCK_REALTIME, &wall);
    std::tm parts{};
    ::gmtime_r(&wall.tv_sec, &parts);
    char text[48];
    time_text_.assign(text, std::strftime(text, sizeof text, R"({"time":"%Y-%m-%dT%H:%M:%S.)", &parts));
    time_text_.append(std::to_string(1000 + wall.tv_nsec / kMs), 1) += 'Z';
    time_text_ends_ = now + std::chrono::nanoseconds(kMs - wall.tv_nsec % kMs);
  }
  waiting_ += time_text_;
  ++waiting_lines_;
}

void AuditLog::tell_of_missing(std::chrono::steady_clock::time_point now) {
  if (missing_ == 0) return;
  begin_line(now);
  waiting_.append(kMissingField).append(std::to_string(std::exchange(missing_, 0))).append("}\n");
}

bool AuditLog::Allowance::take(size_t bytes, std::chrono::steady_clock::time_point now) {
  constexpr std::chrono::microseconds kPerByte{250};  // 4 KB a second
  constexpr auto kAtOnce = 4'000'000 * kPerByte;
  const auto paid_until = std::max(paid_until_, now) + static_cast<int64_t>(bytes) * kPerByte;
  if (paid_until > now + kAtOnce) return false;
  paid_until_ = paid_until;
  return true;
}

void AuditLog::ended(const EndedCall& call) {
  if (!options_.rules.want(call)) return;
  thread_local Line line;  // keeps its memory: a line costs no allocation
  line.clear();
  line.add("\"", member_field_, R"(,"what":")", name_of(call.deed), R"(","call":")", call.method, "\"");
  line.add_text(R"(,"author":)", call.author());
  line.add_text(R"(,"address":)", call.call.peer);
  add_subject(call, line);
  line.add(R"(,"result":")", code_name(call.code));
  line.add_number(R"(","took_us":)", call.took_us);
  line.add("}\n");
  const std::string_view rest = line.text();

  Allowance* allowance = nullptr;
  if (call.code != Code::kOk && (!call.described() || call.call.identity.user.empty())) {
    if (!call.described() || call.subject().refused) allowance = &broken_requests_;
    if (is_denied(call)) allowance = &denied_strangers_;
    if (call.deed == Deed::kLogin) allowance = &failed_logins_;
  } else if (call.code != Code::kOk && call.subject().refused) {
    allowance = &refused_names_;  // a certificate or a token may name a user who does not exist
  }

  // A flood of refused calls must not hide those that took effect.
  const bool is_refused = is_denied(call) || call.code == Code::kNotFound || call.code == Code::kInvalidArgument ||
                          call.code == Code::kOutOfRange;
  const size_t room_bytes = options_.waiting_bytes_max / (is_refused ? 2 : 1);
  const std::lock_guard lock(mutex_);
  if (waiting_.size() + rest.size() > room_bytes || (allowance && !allowance->take(rest.size(), call.ended_at))) {
    ++missing_;
    dropped_.add();
    return;
  }
  // The thread is woken once for all lines of the next moment.
  if (waiting_.empty() || waiting_.size() > kGatheredBytes) changed_.notify_one();
  tell_of_missing(call.ended_at);
  begin_line(call.ended_at);
  waiting_ += rest;
  // The writer's core has read this memory last. Unlocking would wait for the next line to get it back.
  constexpr size_t kAheadBytes = 512;
  if (waiting_.capacity() - waiting_.size() > kAheadBytes + 2 * rest.size())
    prefetch({reinterpret_cast<const std::byte*>(waiting_.data()) + waiting_.size() + kAheadBytes, 2 * rest.size()});
}

void AuditLog::run() {
  name_this_thread("kvd-audit");
  auto lines = std::make_shared<std::string>();  // takes turns with `waiting_`, so that neither has to grow again
  std::unique_lock lock(mutex_);
  for (;;) {
    changed_.wait(lock, [this] { return stopping_ || !waiting_.empty(); });
    if (waiting_.empty()) return;
    changed_.wait_for(lock, kGather, [this] { return stopping_ || waiting_.size() > kGatheredBytes; });
    lines->swap(waiting_);
    const uint64_t count = std::exchange(waiting_lines_, 0);
    lock.unlock();
    const bool is_whole = to_syslog_ ? write_to_syslog(*lines) : write_to_file(lines, count);
    // A write that hangs may still read them.
    if (!is_whole || lines->capacity() > kMaxKeptBytes) lines = std::make_shared<std::string>();
    lines->clear();
    lock.lock();
  }
}

bool AuditLog::write_to_syslog(std::string_view lines) {
  while (!lines.empty()) {
    if (std::chrono::steady_clock::now() > give_up_at_.load()) return lose(lines, std::strerror(ETIMEDOUT));
    const size_t length = lines.find('\n');
    if (const int error = syslog_.send(lines.substr(0, length))) return lose(lines, std::strerror(error));
    written_.add();
    lines.remove_prefix(length + 1);
  }
  return true;
}

bool AuditLog::write_to_file(const std::shared_ptr<const std::string>& all, uint64_t count) {
  std::string_view lines = *all;
  const Result<uint64_t> device = file_.follow_name();
  if (!device.ok()) return lose(lines, device.status().text());
  if (options_.spare_room && !options_.spare_room->take(*device, lines.size()))
    return lose(lines, "the member needs the rest of this disk");
  while (!lines.empty()) {
    const Result<size_t> size = file_.write(all, all->size() - lines.size());
    if (!size.ok()) return lose(lines, size.status().text());
    if (*size == 0 && std::chrono::steady_clock::now() > give_up_at_.load()) return lose(lines, std::strerror(EAGAIN));
    const uint64_t whole = *size == lines.size() ? count : count_lines(lines.substr(0, *size));
    written_.add(whole);
    count -= whole;
    lines.remove_prefix(*size);
  }
  return true;
}

bool AuditLog::lose(std::string_view lines, std::string_view why) {
  // A line that tells of missing ones stands for all of them. They were counted as dropped before.
  uint64_t lost = count_lines(lines), lost_earlier = 0;
  for (size_t at = lines.find(kMissingField); at != lines.npos; at = lines.find(kMissingField, at + 1)) {
    uint64_t count = 0;
    std::from_chars(lines.data() + at + kMissingField.size(), lines.data() + lines.size(), count);
    lost_earlier += count;
    --lost;
  }
  dropped_.add(lost);
  static LogLimit limit;
  if (limit.next()) {
    log_error("the audit log can't be written",
              {{"file", to_syslog_ ? _PATH_LOG : options_.target}, {"error", why}, {"lines", lost}});
  }
  const std::lock_guard lock(mutex_);
  missing_ += lost + lost_earlier;
  return false;
}

}  // namespace kv::api
