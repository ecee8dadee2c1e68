#include "server/data/log_archiver.h"

#include <algorithm>

#include "base/log.h"
#include "base/metrics.h"
#include "server/data/log_file.h"

namespace kv::server {
namespace {

// A follower can't see how far the leader has archived. It keeps the entries of two intervals and this long, so that it
// can go on without a gap if it is elected.
constexpr int64_t kStandByMs = 60'000;

struct ArchiverMetrics {
  static Counter& files(const char* result) {
    return Metrics::global().counter("kvd_backup_log_files_total", "Files of the log that this member has archived.",
                                     {{"result", result}});
  }
  Counter& written = files("ok");
  Counter& failed = files("failed");
  Counter& bytes = Metrics::global().counter("kvd_backup_log_bytes_total", "Bytes that this member has archived.");
  Counter& gaps = Metrics::global().counter("kvd_backup_log_gaps_total",
                                            "How often entries had left this member's log before they were archived.");
  Gauge& interval = Metrics::global().gauge("kvd_backup_log_interval_seconds",
                                            "Time between files of the archived log. 0: the log is not archived.");
  Gauge& last_success = Metrics::global().gauge("kvd_backup_log_last_success_timestamp_seconds",
                                                "When this member last had nothing left to archive. 0: never.");
};

ArchiverMetrics& archiver_metrics() {
  static ArchiverMetrics metrics;
  return metrics;
}

}  // namespace

void LogArchiver::show_metrics(const archive::Schedule& schedule) {
  archiver_metrics().interval.set(static_cast<double>(schedule.log_interval_ms) / 1000);
}

LogArchiver::LogArchiver(const archive::Schedule& schedule, std::unique_ptr<archive::Place> place,
                         const raft::LogReader& log, const store::Store& state, const Clock& clock, HasRoom has_room)
    : schedule_(schedule),
      place_(std::move(place)),
      log_(log),
      state_(state),
      clock_(clock),
      has_room_(std::move(has_room)) {}

void LogArchiver::resume(const archive::Timeline& timeline) {
  if (schedule_.log_interval_ms == 0 || timeline.backups.empty()) return;
  // Any user can make the log as long as it likes, and old files are removed only after enough new backups.
  const uint64_t backups_to_come = schedule_.keep - std::min<uint64_t>(schedule_.keep, timeline.backups.size()) + 1;
  constexpr uint64_t kForGrowth = 2;
  place_->keep_room_for_backups((backups_to_come + kForGrowth) * timeline.backups.back().bytes);
  if (lost_up_to_ > backed_up_) due_ms_ = 0;  // so the metric soon shows that the gap has ended
  backed_up_ = timeline.backups.back().name.index;
  if (last_) return;
  place_identity_ = place_->identity().value_or({});
  // The earliest end that this member's log can continue. That also fills a gap which another member has left.
  for (const archive::Timeline::Span& span : timeline.spans()) {
    last_ = span.to;
    if (last_->index + 1 >= log_.first_index().value()) break;
  }
  hold_from(last_->index);
  due_ms_ = 0;
  seen_.clear();
}

void LogArchiver::counted(size_t files) {
  files_ = files;
  if (schedule_.log_interval_ms == 0 || files < place_->max_files() / 2) return;
  log_warning("the place of the backups has very many files: keep fewer backups, or remove old timelines",
              {{"to", schedule_.to}, {"files", files}, {"log_stops_at", max_files()}});
}

// The rest is for backups.
size_t LogArchiver::max_files() const { return place_->max_files() / 10 * 9; }

void LogArchiver::stand_by() {
  last_.reset();
  lost_up_to_ = 0;
  const int64_t now_ms = clock_.monotonic_ms();
  seen_.emplace_back(now_ms, applied());
  for (; now_ms - seen_.front().first > kStandByMs + 2 * schedule_.log_interval_ms; seen_.pop_front())
    hold_from(seen_.front().second);
}

int64_t LogArchiver::work() {
  if (!last_) return INT64_MAX;
  if (const int64_t now_ms = clock_.monotonic_ms(); now_ms >= due_ms_) {
    const auto identity = place_->identity();
    if (identity.value_or(place_identity_) != place_identity_) {
      log_warning(
          "the directory of the backups is another one now: going on from what is there. Was it mounted or unmounted?",
          {{"to", schedule_.to}});
      last_.reset();
      has_lost_place_ = true;
      return 0;
    }
    const Result<bool> all = identity.ok() ? write_next() : identity.status();
    if (all.ok()) {
      due_ms_ = *all ? now_ms + schedule_.log_interval_ms : 0;
    } else {
      due_ms_ = clock_.monotonic_ms() + schedule_.log_interval_ms;
      archiver_metrics().failed.add();
      log_error("failed to archive the log",
                {{"to", schedule_.to}, {"error", all.status().text()}, {"archived_revision", last_->revision}});
    }
  }
  return std::max<int64_t>(due_ms_ - clock_.monotonic_ms(), 0);
}

void LogArchiver::finish() {
  // A newer leader may have sent a snapshot. That is no gap in the archive.
  if (!last_ || last_->index + 1 < log_.first_index().value()) return;
  for (due_ms_ = 0; due_ms_ == 0 && last_ && !cancelled_;) work();
}

Result<bool> LogArchiver::write_next() {
  const int64_t revision = state_.revision().value();
  const uint64_t end = applied();
  const int64_t now_ms = clock_.wall_ms();
  if (const uint64_t cut = log_.first_index().value() - 1; cut > last_->index) {
    archiver_metrics().gaps.add();
    log_error("the archived log has a gap: the time from here to the next backup can't be restored",
              {{"to", schedule_.to},
               {"after_revision", last_->revision},
               {"first_missing_entry", last_->index + 1},
               {"last_missing_entry", cut}});
    lost_up_to_ = last_->index = cut;
  }
  if (last_->index < end) {
    LogFile file{.follows = fingerprint_at(last_->index),
                 .entries = log_.entries(raft::Index(last_->index + 1), raft::Index(end + 1), kLogFileBytes)};
    // The log was cut just now.
    if (file.entries.empty()) return false;
    for (raft::Entry& entry : file.entries) entry = without_tokens(std::move(entry));
    archive::Name name = *last_;
    name.time_ms = now_ms / 1000 * 1000;
    name.first_index = last_->index + 1;
    name.index = file.entries.back().index.value();
    name.fingerprint = fingerprint(file.entries.back());
    if (name.index == end) name.revision = revision;
    KV_RETURN_IF_ERROR(write_checked(name, file.encode(name)));
    last_ = name;
    hold_from(name.index);
    if (name.index < end) return false;
  }
  // What follows a gap can be restored only from a later backup.
  if (lost_up_to_ <= backed_up_) archiver_metrics().last_success.set(static_cast<double>(now_ms) / 1000);
  return true;
}

Status LogArchiver::write_checked(const archive::Name& name, const std::string& bytes) {
  if (!has_room_(place_identity_.device, bytes.size()))
    return {Code::kResourceExhausted, "the member needs the rest of this disk"};
  if (files_ >= max_files()) return {Code::kResourceExhausted, "the place has too many files"};
  std::string_view left = bytes;
  KV_RETURN_IF_ERROR(place_->write(name, bytes.size(), [&](std::string* piece) {
    *piece = std::exchange(left, {});
    return Status();
  }));
  size_t read_bytes = 0;
  const Status checked = place_->read_checked(name, [&](std::string_view piece) {
    read_bytes += piece.size();
    if (read_bytes <= bytes.size()) return Status();
    return Status(Code::kDataLoss, "the log file " + name.text() + " is longer than what was written");
  });
  if (checked.code() == Code::kDataLoss) (void)place_->remove(name);
  KV_RETURN_IF_ERROR(checked);
  ++files_;
  archiver_metrics().written.add();
  archiver_metrics().bytes.add(bytes.size());
  return {};
}

uint64_t LogArchiver::applied() const { return std::min(state_.applied_index(), log_.last_index().value()); }

uint32_t LogArchiver::fingerprint_at(uint64_t index) const {
  if (index > applied()) return 0;
  const auto entries = log_.entries(raft::Index(index), raft::Index(index + 1), kLogFileBytes);
  return entries.empty() ? 0 : fingerprint(without_tokens(entries.front()));
}

std::optional<raft::Index> LogArchiver::needed_after() const {
  if (schedule_.log_interval_ms == 0) return std::nullopt;
  return raft::Index(needed_after_.load());
}

void LogArchiver::cancel() {
  cancelled_ = true;
  place_->cancel();
}

}  // namespace kv::server
