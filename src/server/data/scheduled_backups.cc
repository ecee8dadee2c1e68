#include "server/data/scheduled_backups.h"

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <random>
#include <utility>
#include <vector>

#include "base/disk/hang_guard.h"
#include "base/log.h"
#include "base/metrics.h"
#include "base/stopwatch.h"
#include "base/system/files.h"
#include "base/system/thread.h"
#include "server/apply/applier.h"
#include "server/data/backup_checkpoint.h"
#include "server/data/data_directory.h"

namespace kv::server {
namespace {

constexpr int64_t kLookMs = 250;         // how often a member looks whether it leads, and whether a backup is due
constexpr int64_t kTryAgainMs = 60'000;  // after a failure, or sooner where backups are frequent
// So many of the newest backups are known to be sound before one is removed. Reading all could mean terabytes.
constexpr size_t kCheckedBackups = 3;
constexpr size_t kPieceBytes = 1 << 20;
constexpr std::chrono::seconds kLastFileTime{2};

struct BackupMetrics {
  Gauge& interval;
  Gauge& last_success;
  Gauge& last_bytes;
  Counter& made;
  Counter& failed;
  Histogram& seconds;
};

BackupMetrics& backup_metrics() {
  Metrics& all = Metrics::global();
  constexpr const char* kTotal = "kvd_backups_total";
  constexpr const char* kTotalHelp = "Scheduled backups that this member has made.";
  static BackupMetrics made{
      all.gauge("kvd_backup_interval_seconds", "Time between scheduled backups. 0: there is no schedule."),
      all.gauge("kvd_backup_last_success_timestamp_seconds",
                "When the newest scheduled backup was made, as this member knows it. 0: it knows of none."),
      all.gauge("kvd_backup_last_size_bytes", "Size of the newest scheduled backup, as this member knows it."),
      all.counter(kTotal, kTotalHelp, {{"result", "ok"}}),
      all.counter(kTotal, kTotalHelp, {{"result", "failed"}}),
      all.histogram("kvd_backup_duration_seconds", "How long scheduled backups take, until they are checked.",
                    Histogram::exponential(0.1, 2, 16))};
  return made;
}

uint32_t timeline_in(const store::Store& state) {
  return static_cast<uint32_t>(std::strtoul(state.record(kTimelineRecord).value_or("").c_str(), nullptr, 16));
}

uint32_t draw_timeline() { return std::max<uint32_t>(std::random_device()(), 1); }

}  // namespace

Status ScheduledBackups::start(const archive::Schedule& schedule, Ports ports) {
  backup_metrics().interval.set(static_cast<double>(schedule.interval_ms) / 1000);
  LogArchiver::show_metrics(schedule);
  if (schedule.interval_ms == 0) return {};
  const auto make_place = [&] {
    return archive::Place::at(schedule.to, archive::Links::kFollowAll, HangGuard::kUsualPatience);
  };
  auto place = make_place();
  if (!place.ok()) return place.status();
  place_ = *std::move(place);
  schedule_ = schedule;
  ports_ = std::move(ports);
  // The log has a Place of its own: it is written while a backup is on its way, and after that was cancelled.
  auto for_log = make_place();
  if (!for_log.ok()) return for_log.status();
  archiver_ = std::make_unique<LogArchiver>(schedule_, *std::move(for_log), *ports_.log, *ports_.state, *ports_.clock,
                                            ports_.has_room_for_log);
  thread_ = std::thread([this] { run(); });
  return {};
}

void ScheduledBackups::stop() {
  if (!thread_.joinable()) return;
  {
    std::unique_lock lock(mutex_);
    stopping_ = true;
    place_->cancel();
    changed_.notify_all();
    changed_.wait_for(lock, kLastFileTime, [this] { return finished_; });
  }
  archiver_->cancel();
  thread_.join();
}

bool ScheduledBackups::stopping() {
  const std::lock_guard lock(mutex_);
  return stopping_;
}

Status ScheduledBackups::go_on() {
  if (stopping()) return {Code::kCanceled, "the member stops"};
  // A log that lags has a whole file to write each time. So a quarter of the time is kept for the long work.
  const int64_t began_ms = ports_.clock->monotonic_ms();
  if (began_ms < log_rests_until_ms_) return {};
  archiver_->work();
  const int64_t now_ms = ports_.clock->monotonic_ms();
  log_rests_until_ms_ = now_ms + (now_ms - began_ms) / 3;
  return {};
}

void ScheduledBackups::run() {
  name_this_thread("kvd-schedule");
  for (;;) {
    const std::chrono::milliseconds wait(step());
    std::unique_lock lock(mutex_);
    if (changed_.wait_for(lock, wait, [this] { return stopping_; })) break;
  }
  archiver_->finish();
  const std::lock_guard lock(mutex_);
  finished_ = true;
  changed_.notify_all();
}

int64_t ScheduledBackups::step() {
  const uint64_t term = ports_.leads_in();
  const uint32_t timeline = term == 0 ? 0 : timeline_in(*ports_.state);
  if (term == 0 || term != tenure_.term || timeline != tenure_.timeline) {
    // There may be no next leader: the majority is lost, or the cluster is being stopped.
    if (term == 0) archiver_->finish();
    archiver_->stand_by();
    tenure_ = {.term = term, .timeline = timeline};
    if (term == 0) return kLookMs;
    if (std::exchange(ports_.leaves_timeline, false)) left_timeline_ = timeline;
    if (timeline == 0 || timeline == left_timeline_) {
      tenure_.proposed = draw_timeline();
    } else {
      log_info("this member makes the backups", {{"to", schedule_.to}, {"timeline", archive::hex8(timeline)}});
    }
  }
  if (tenure_.proposed != 0) {
    propose_timeline();
    return kLookMs;
  }
  // The clock may have been set back.
  const int64_t left_ms = tenure_.next_ms - ports_.clock->wall_ms();
  const bool due = left_ms <= 0 || left_ms > 2 * schedule_.interval_ms;
  const bool gap = archiver_->lost_up_to() > tenure_.backed_up;
  const bool is_time = due || (gap && tenure_.may_close_gap);
  if (archiver_->take_lost_place() || is_time) {
    if (is_time) tenure_.may_close_gap = !gap;
    if (const Status status = look(is_time && gap); !status.ok() && tenure_.proposed == 0 && !stopping()) {
      backup_metrics().failed.add();
      const int64_t wait_ms = std::min(kTryAgainMs, schedule_.interval_ms);
      tenure_.next_ms = ports_.clock->wall_ms() + wait_ms;
      log_error("scheduled backup failed",
                {{"to", schedule_.to}, {"error", status.text()}, {"next_try_in_ms", wait_ms}});
    }
  }
  return std::min(kLookMs, archiver_->work());
}

void ScheduledBackups::propose_timeline() {
  kvdpb::Batch batch;
  kvdpb::Command& command = *batch.add_commands();
  command.set_by_member(true);
  command.mutable_member_attributes()->set_id(kWholeCluster);
  command.mutable_member_attributes()->set_name(archive::hex8(tenure_.proposed));
  ports_.propose(tenure_.term, batch.SerializeAsString());
}

Result<archive::Timeline> ScheduledBackups::own_timeline() {
  auto stored = place_->list();
  if (!stored.ok()) return stored.status();
  archiver_->counted(stored->size());
  std::erase_if(*stored, [&](const archive::Stored& one) {
    return one.name.cluster_id != ports_.cluster_id || one.name.timeline != tenure_.timeline;
  });
  // A copy of a data directory has the timeline of the original, but other entries. A leader that was replaced and does
  // not know it yet may come to the same conclusion, but it can't commit a new timeline.
  for (const archive::Stored& one : *stored) {
    if (stopping()) return Status(Code::kCanceled, "the member stops");
    const uint32_t own = archiver_->fingerprint_at(one.name.index);
    const bool differs = own != 0 && one.name.fingerprint != 0 && own != one.name.fingerprint;
    if (!differs && one.name.index <= ports_.commit_index()) continue;
    log_warning("the backups have changes that this member does not have: proposing a new timeline",
                {{"to", schedule_.to}, {"name", one.name.text()}});
    archiver_->stand_by();
    tenure_.proposed = draw_timeline();
    return Status(Code::kAborted, "another cluster has written to this timeline");
  }
  decltype(sound_) listed;
  for (const archive::Stored& one : *stored) listed.insert(sound_.extract(one.name.text()));
  sound_ = std::move(listed);
  return archive::timeline_of(*std::move(stored));
}

int64_t ScheduledBackups::note_newest(const archive::Timeline& timeline) {
  archiver_->resume(timeline);
  // One from the far future was made by a clock that was wrong.
  const int64_t latest_ms = ports_.clock->wall_ms() + schedule_.interval_ms;
  const auto newest = std::find_if(timeline.backups.rbegin(), timeline.backups.rend(), [&](const archive::Stored& one) {
    return one.name.time_ms <= latest_ms && !is_unsound(one.name);
  });
  if (newest == timeline.backups.rend()) return 0;
  backup_metrics().last_success.set(static_cast<double>(newest->name.time_ms) / 1000);
  backup_metrics().last_bytes.set(static_cast<double>(newest->bytes));
  tenure_.backed_up = newest->name.index;
  return newest->name.time_ms;
}

Status ScheduledBackups::look(bool extra) {
  const auto before = own_timeline();
  if (!before.ok()) return before.status();
  tenure_.next_ms = note_newest(*before) + schedule_.interval_ms;
  const int64_t now_ms = ports_.clock->wall_ms();
  if (!extra && now_ms < tenure_.next_ms) return {};
  KV_RETURN_IF_ERROR(ports_.check_state());
  const auto made = make();
  if (!made.ok()) return made.status();
  tenure_.next_ms = now_ms / 1000 * 1000 + schedule_.interval_ms;
  const auto after = own_timeline();
  if (!after.ok()) return after.status();
  // The log is archived from a listed backup on.
  if (std::ranges::none_of(after->backups, [&](const archive::Stored& one) { return one.name.text() == made->text(); }))
    return {Code::kUnavailable, "the backup " + made->text() + " was written, but is not listed"};
  note_newest(*after);
  return remove_expired(*after);
}

bool ScheduledBackups::is_unsound(const archive::Name& name) const {
  const auto found = sound_.find(name.text());
  return found != sound_.end() && !found->second;
}

// Damaged backups must not push sound ones out. Those of an earlier leader were perhaps never checked.
Status ScheduledBackups::remove_expired(const archive::Timeline& timeline) {
  const int64_t latest_ms = ports_.clock->wall_ms() + schedule_.interval_ms;
  size_t sound = 0, unsound = 0;
  for (auto one = timeline.backups.rbegin(); one != timeline.backups.rend() && sound < schedule_.keep; ++one) {
    if (one->name.time_ms > latest_ms) continue;
    if (timeline.backups.size() > schedule_.keep && sound < kCheckedBackups && !sound_.contains(one->name.text())) {
      const Status checked = read_back(one->name, one->bytes);
      if (!checked.ok() && checked.code() != Code::kDataLoss && checked.code() != Code::kNotFound) return checked;
      if (!checked.ok()) log_warning("a backup is damaged", {{"to", schedule_.to}, {"error", checked.text()}});
      sound_[one->name.text()] = checked.ok();
    }
    ++(is_unsound(one->name) ? unsound : sound);
  }
  for (const archive::Name& name : timeline.expired(schedule_.keep + unsound, latest_ms)) {
    KV_RETURN_IF_ERROR(go_on());
    // The newest backup may be the next leader's, which removes it if its own check fails.
    if (ports_.leads_in() != tenure_.term) break;
    KV_RETURN_IF_ERROR(place_->remove(name));
  }
  return {};
}

Result<archive::Name> ScheduledBackups::make() {
  const Stopwatch watch;
  KV_RETURN_IF_ERROR(make_private_directory(ports_.directory));
  const std::string checkpoint = ports_.directory + "/" + std::string(kScheduledCheckpoint);
  // The operator may have files under that name. The checkpoint then fails.
  const auto remove_checkpoint = [&] {
    std::error_code ignored;
    if (std::ranges::count(backup_checkpoints(ports_.directory), checkpoint) > 0)
      std::filesystem::remove_all(checkpoint, ignored);
  };
  remove_checkpoint();
  archive::Name name;
  Status status = write_and_check(checkpoint, &name);
  remove_checkpoint();
  if (!status.ok()) return status;
  backup_metrics().made.add();
  backup_metrics().seconds.observe(watch.seconds());
  log_info("scheduled backup made",
           {{"to", schedule_.to}, {"name", name.text()}, {"took_ms", static_cast<int64_t>(watch.seconds() * 1000)}});
  return name;
}

Status ScheduledBackups::write_and_check(const std::string& checkpoint, archive::Name* named) {
  const auto info = ports_.checkpoint(checkpoint);
  if (!info.ok()) return info.status();
  const archive::Name name = *named = {.cluster_id = ports_.cluster_id,
                                       .time_ms = info->created_ms / 1000 * 1000,
                                       .revision = info->revision,
                                       .timeline = tenure_.timeline,
                                       .index = info->applied_index,
                                       .fingerprint = archiver_->fingerprint_at(info->applied_index)};
  auto backup = encode_backup(checkpoint, *info);
  if (!backup.ok()) return backup.status();
  const auto read = [&](std::string* bytes) {
    Status status = go_on();
    return status.ok() ? (*backup)->read(kPieceBytes, bytes) : status;
  };
  // A write that has failed may have left a file all the same.
  Status checked = place_->write(name, (*backup)->size_bytes(), read);
  if (checked.ok()) checked = read_back(name, (*backup)->size_bytes());
  sound_[name.text()] = checked.ok();
  // A backup that can't be restored must not be found by someone who needs one.
  if (!checked.ok() && checked.code() != Code::kCanceled) (void)place_->remove(name);
  return checked;
}

Status ScheduledBackups::read_back(const archive::Name& name, uint64_t size_bytes) {
  const Status wrong_size(Code::kDataLoss, "the backup " + name.text() + " has another size than what was written");
  uint64_t read_bytes = 0;
  KV_RETURN_IF_ERROR(place_->read_checked(name, [&](std::string_view bytes) {
    read_bytes += bytes.size();
    return read_bytes > size_bytes ? wrong_size : go_on();
  }));
  return read_bytes == size_bytes ? Status() : wrong_size;
}

}  // namespace kv::server
