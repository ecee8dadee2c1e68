#include "kvctl/transfer/kept_backups.h"

#include <unistd.h>

#include <algorithm>
#include <iostream>
#include <vector>

#include "base/privilege/scratch_directory.h"
#include "kvctl/print/terminal_table.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/json_text.h"
#include "kvctl/text/progress.h"
#include "kvctl/text/text.h"
#include "kvctl/text/time_text.h"
#include "kvctl/transfer/snapshot_file.h"
#include "server/data/backup_checkpoint.h"
#include "server/data/open_backup.h"

namespace kv::kvctl {
namespace {

Exit place_error(const Status& status) {
  return {status.code() == Code::kInvalidArgument ? kExitBadArgs : kExitError, status.text()};
}

Status no_backup(const std::string& place) {
  return {Code::kFailedPrecondition,
          "there is no backup in " + place + ": kvd makes them with --backup-schedule and --backup-to"};
}

// A backup that was fetched. It is removed with this object.
struct FetchedBackup {
  Status fetch(const Context& context, archive::Place& place, const archive::Stored& backup) {
    auto made = ScratchDirectory::make(temporary_folder(), std::nullopt);
    if (!made.ok()) return made.status();
    scratch = *std::move(made);
    path = scratch->path() + "/" + backup.name.text();
    return with_name(write(context, place, backup));
  }
  Status with_name(const Status& status) const { return scratch ? scratch->with_name(status) : status; }

  std::unique_ptr<ScratchDirectory> scratch;
  std::string path;

 private:
  Status write(const Context& context, archive::Place& place, const archive::Stored& backup) const {
    SnapshotFile file(path);
    KV_RETURN_IF_ERROR(file.open());
    Progress progress(context.err, &context.err == &std::cerr && ::isatty(STDERR_FILENO) == 1, "Fetching");
    const Status fetched = place.read(backup.name, [&](std::string_view bytes) -> Status {
      KV_RETURN_IF_ERROR(file.add(bytes));
      progress.show(file.bytes(), backup.bytes);
      return {};
    });
    progress.end();
    KV_RETURN_IF_ERROR(fetched);
    const Status finished = file.finish();
    return finished.ok() ? finished : Status(finished.code(), backup.name.text() + ": " + finished.text());
  }
};

// The name chooses the log that is applied to the backup, so the backup must be the one that got this name.
Result<server::OpenBackup> open_as_named(const std::string& path, const archive::Stored& backup) {
  const archive::Name& name = backup.name;
  if (backup.bytes == 0) return Status(Code::kDataLoss, name.text() + " is empty, or can't be read");
  auto file = server::OpenBackup::open(path);
  if (file.status().code() == Code::kInvalidArgument) return Status(Code::kDataLoss, file.status().text());
  if (!file.ok()) return file;
  if (!file->ours) return Status(Code::kDataLoss, path + " is not a backup of kvd");
  const store::BackupInfo& info = file->ours->info();
  // Two clusters may have the same id, so the time counts too.
  if (info.cluster_id == name.cluster_id && info.revision == name.revision &&
      (name.timeline == 0 || (info.applied_index == name.index && info.created_ms / 1000 * 1000 == name.time_ms)))
    return file;
  return Status(Code::kDataLoss, name.text() + " was made under another name: it is the backup of cluster " +
                                     hex(info.cluster_id) + " at revision " + std::to_string(info.revision) +
                                     " and entry " + std::to_string(info.applied_index));
}

// A backup from S3 is fetched into `fetched`, unless it is there already.
Status verify_kept(const Context& context, archive::Place& place, const std::string& folder,
                   const archive::Stored& backup, FetchedBackup&& fetched = {}) {
  if (!folder.starts_with("s3://")) {
    KV_RETURN_IF_ERROR(place.read_checked(backup.name, [](std::string_view) { return Status(); }));
  } else if (fetched.path.empty()) {
    KV_RETURN_IF_ERROR(fetched.fetch(context, place, backup));
  }
  const auto file = open_as_named(fetched.path.empty() ? folder + "/" + backup.name.text() : fetched.path, backup);
  if (!file.ok()) return fetched.with_name(file.status());
  const auto verify = [&](const AskParent&) {
    return to_result(server::verify_tables(*file->ours, backup.name.text()));
  };
  return fetched.with_name(
      file->with_name(run_as(file->reader(/*is_copy=*/!fetched.path.empty()), {}, verify).status()));
}

std::string moment(int64_t time_ms, int64_t revision) {
  return local_time(time_ms) + " (revision " + std::to_string(revision) + ")";
}

// Leading zeros may be left out.
bool id_matches(const std::string& typed, uint64_t id) {
  return typed.empty() || typed.substr(std::min(typed.find_first_not_of('0'), typed.size() - 1)) == hex(id);
}

Result<archive::Timeline> choose_timeline(archive::Place& place, const BackupChoice& choice,
                                          const std::optional<archive::Name>& named) {
  const auto stored = place.list();
  if (!stored.ok()) return stored.status();
  std::vector<archive::Timeline> all = archive::timelines_of(*stored);
  for (archive::Timeline& timeline : all)
    std::erase_if(timeline.backups,
                  [&](const archive::Stored& one) { return named && one.name.text() != named->text(); });
  // Names have only whole seconds.
  const auto is_later = [](const archive::Name& a, const archive::Name& b) {
    return std::pair(a.time_ms, a.revision) > std::pair(b.time_ms, b.revision);
  };
  const archive::Name* orphan = nullptr;  // the newest file of a log that has no backup
  for (const archive::Stored& file : *stored) {
    if (!id_matches(choice.cluster, file.name.cluster_id)) continue;
    const auto has_it = [&](const archive::Timeline& timeline) {
      return timeline.id == file.name.timeline && timeline.cluster_id == file.name.cluster_id &&
             !timeline.backups.empty();
    };
    if (std::ranges::none_of(all, has_it) && (orphan == nullptr || is_later(file.name, *orphan))) orphan = &file.name;
  }
  std::erase_if(all, [](const archive::Timeline& timeline) { return timeline.backups.empty(); });
  if (all.empty()) return no_backup(choice.place);
  std::string offer;
  for (const archive::Timeline& timeline : all) {
    const archive::Name end = timeline.spans().back().to;
    offer += "\n  --timeline " + archive::hex8(timeline.id) + "  up to " + moment(end.time_ms, end.revision);
  }
  std::erase_if(all, [&](const archive::Timeline& timeline) {
    return !id_matches(choice.cluster, timeline.cluster_id) || !id_matches(choice.timeline, timeline.id);
  });
  if (all.size() != 1) {
    return Status(Code::kFailedPrecondition,
                  choice.place + (all.empty() ? " has no such backups" : " has backups of several clusters") +
                      ". Choose one of these:" + offer);
  }
  const bool has_chosen = named || !choice.timeline.empty();
  if (!has_chosen && orphan != nullptr && is_later(*orphan, all[0].spans().back().to)) {
    return Status(Code::kFailedPrecondition, choice.place + " has a newer log whose backups are missing: " +
                                                 orphan->text() + ". To restore the older cluster, give:" + offer);
  }
  if (!std::ranges::is_sorted(all[0].backups, {}, [](const archive::Stored& one) { return one.name.revision; })) {
    return Status(Code::kFailedPrecondition,
                  "the revision goes back from one backup to the next, so two clusters made them. Choose with 'kvctl "
                  "snapshot list', and name the backup: --latest " +
                      choice.place + "/NAME");
  }
  return std::move(all[0]);
}

// Adds to `damage` how the backup before `damaged` is restored. Other errors are returned as they are.
Status with_older_backup(const Status& damage, archive::Place& place, const std::string& folder,
                         const archive::Name& damaged, const server::RestorePoint& point) {
  if (damage.code() != Code::kDataLoss) return damage;
  const auto stored = place.list();
  if (!stored.ok()) return damage;
  for (archive::Timeline& timeline : archive::timelines_of(*stored)) {
    const auto at =
        std::ranges::find(timeline.backups, damaged.text(), [](const archive::Stored& one) { return one.name.text(); });
    if (at == timeline.backups.end()) continue;
    if (at == timeline.backups.begin()) return {damage.code(), damage.text() + "\nThere is no older backup."};
    timeline.backups = {*(at - 1)};
    const auto [older, end] = timeline.spans().front();
    const std::string path = for_shell(folder + (folder.ends_with('/') ? "" : "/") + older.text());
    std::string text = damage.text();
    if (!point.time_ms && !point.revision)
      text += "\nThe restore below leaves out changes of users, roles and leases after the last change of a key.";
    text += "\nThe next older backup is that of " + moment(older.time_ms, older.revision);
    if (point.time_ms || point.revision) {
      text += ". To start from it, name it and keep the other flags:\n  " + path;
    } else if (end.revision > older.revision) {
      text += ", and the archived log leads from it to " + moment(end.time_ms, end.revision) +
              ". To restore that, replace --latest and the place by:\n  --to-revision " + std::to_string(end.revision) +
              " " + path;
    } else {
      text += ". To restore it, replace --latest and the place by:\n  --latest " + path;
    }
    return {damage.code(), text};
  }
  return damage;
}

// Where times go backwards, the files can't tell whether a clock was ahead before or behind afterwards.
Status check_order(const archive::Timeline& timeline, const std::string& folder, int64_t time_ms) {
  const auto is_earlier = [time_ms](const archive::Stored& one) { return one.name.before_ms() <= time_ms; };
  if (std::ranges::is_partitioned(timeline.backups, is_earlier)) return {};
  std::string text =
      "the times of the backups go backwards, so a member's clock was wrong. Give --to-revision, or name one of these "
      "backups in place of the folder, and keep the other flags:";
  for (auto one = timeline.backups.begin(); one != timeline.backups.end(); ++one) {
    if (!is_earlier(*one) || (one + 1 != timeline.backups.end() && is_earlier(*(one + 1)))) continue;
    text += "\n  " + for_shell(folder + (folder.ends_with('/') ? "" : "/") + one->name.text());
  }
  return {Code::kFailedPrecondition, text};
}

Result<server::Restored> restore_once(const Context& context, const BackupChoice& choice,
                                      server::RestoreOptions options) {
  const size_t slash = choice.place.rfind('/');
  const auto named = archive::Name::parse(choice.place.substr(slash + 1));
  const std::string folder = !named ? choice.place : slash == std::string::npos ? "." : choice.place.substr(0, slash);
  const auto place = archive::Place::at(folder, archive::Links::kFollowSafe);
  if (!place.ok()) return place.status();
  const auto timeline = choose_timeline(**place, choice, named);
  if (!timeline.ok()) return timeline.status();
  if (choice.point.time_ms) KV_RETURN_IF_ERROR(check_order(*timeline, folder, *choice.point.time_ms));
  const archive::Stored* const backup = server::backup_before(*timeline, choice.point);
  if (backup == nullptr) {
    const archive::Name& oldest = timeline->backups.front().name;
    return Status(Code::kOutOfRange,
                  "the earliest state that can be restored is that of " + moment(oldest.before_ms(), oldest.revision));
  }
  context.err << "Starting from the backup of " << moment(backup->name.time_ms, backup->name.revision) << '\n';
  const auto with_way_out = [&](const Status& status) {
    return with_older_backup(status, **place, folder, backup->name, choice.point);
  };
  FetchedBackup fetched;
  if (folder.starts_with("s3://")) KV_RETURN_IF_ERROR(with_way_out(fetched.fetch(context, **place, *backup)));
  options.backup = fetched.path.empty() ? folder + "/" + backup->name.text() : fetched.path;
  KV_RETURN_IF_ERROR(with_way_out(fetched.with_name(open_as_named(options.backup, *backup).status())));
  const server::LogReplay replay{.place = place->get(), .timeline = &*timeline, .point = choice.point};
  if (!named || choice.point.time_ms || choice.point.revision) options.replay = &replay;
  if (options.replay == nullptr && !timeline->log.empty() &&
      timeline->spans().back().to.revision > backup->name.revision) {
    context.err << "The archived log after it is left out. To restore that too, give --to-revision "
                << timeline->spans().back().to.revision << " in place of --latest.\n";
  }
  auto restored = server::restore(options);
  if (!restored.ok()) restored = fetched.with_name(restored.status());
  // The damage may be in the log. An older backup does not help then.
  if (restored.status().code() == Code::kDataLoss &&
      !verify_kept(context, **place, folder, *backup, std::move(fetched)).ok())
    return with_way_out(restored.status());
  return restored;
}

// Returns the number of gaps.
size_t print_spans(const archive::Timeline& timeline, std::ostream& out) {
  if (timeline.log.empty()) return 0;
  uint64_t bytes = 0, archived = 0;
  for (const archive::Stored& file : timeline.log) {
    bytes += file.bytes;
    archived = std::max(archived, file.name.index);
  }
  out << "\nThe log of timeline " << archive::hex8(timeline.id) << " (" << human_bytes(bytes)
      << ") restores any moment\n";
  const auto spans = timeline.spans();
  if (spans.empty()) out << "  after a backup, but there is no backup\n";
  size_t gaps = spans.empty() ? 1 : 0;
  for (const auto& [from, to] : spans) {
    out << "  from " << moment(from.before_ms(), from.revision) << " to "
        << moment(std::max(to.time_ms, from.before_ms()), to.revision) << '\n';
    // The newest backup may be ahead of the log for a moment.
    if (to.index >= archived) continue;
    out << "  gap: the log is missing from entry " << to.index + 1 << '\n';
    ++gaps;
  }
  return gaps;
}

// Leaves out the files that can't be restored, and returns their number.
size_t drop_damaged(const Context& context, archive::Place& place, const std::string& folder,
                    std::vector<archive::Stored>* stored) {
  const auto is_still_listed = [&place](const archive::Stored& one) {
    const auto now = place.list();
    return !now.ok() ||
           std::ranges::any_of(*now, [&](const auto& other) { return other.name.text() == one.name.text(); });
  };
  size_t damaged = 0;
  std::erase_if(*stored, [&](const archive::Stored& one) {
    const Status read =
        one.name.is_log() ? server::read_log_file(place, one).status() : verify_kept(context, place, folder, one);
    // The cluster may have removed an old file meanwhile.
    if (read.ok() || (read.code() == Code::kNotFound && !is_still_listed(one))) return false;
    context.err << read.text() << '\n';
    ++damaged;
    return true;
  });
  return damaged;
}

}  // namespace

Result<server::Restored> restore_kept(const Context& context, const BackupChoice& choice,
                                      const server::RestoreOptions& options) {
  // A running cluster may remove a file after it was listed.
  for (int tries_left = 2;; --tries_left) {
    auto restored = restore_once(context, choice, options);
    if (restored.ok() || restored.status().code() != Code::kNotFound || tries_left == 0) return restored;
  }
}

Exit list_backups(const Context& context, const std::string& where, bool verify) {
  auto place = archive::Place::at(where, archive::Links::kFollowSafe);
  if (!place.ok()) return place_error(place.status());
  auto stored = (*place)->list();
  if (!stored.ok()) return place_error(stored.status());
  const bool json = context.globals.write_out == "json";
  if (stored->empty() && (verify || !json)) return place_error(no_backup(where));
  const size_t damaged = verify ? drop_damaged(context, **place, where, &*stored) : 0;
  std::reverse(stored->begin(), stored->end());
  Rows table{{"time", "size", "revision", "timeline", "name"}, {}};
  for (const auto& [name, bytes] : *stored) {
    if (name.is_log()) continue;
    table.rows.push_back({local_time(name.time_ms), human_bytes(bytes), std::to_string(name.revision),
                          archive::hex8(name.timeline), name.text()});
    if (!json) continue;
    context.out << "{\"name\":" << json_string(name.text()) << ",\"time\":\"" << utc_time(name.time_ms)
                << "\",\"cluster\":\"" << hex(name.cluster_id) << "\",\"timeline\":\"" << archive::hex8(name.timeline)
                << "\",\"revision\":" << name.revision << ",\"bytes\":" << bytes << "}\n";
  }
  Terminal terminal = context.out_terminal;
  if (!terminal.is_terminal) terminal.columns = SIZE_MAX;
  // A name that is broken over lines can't be copied.
  constexpr size_t kColumnsWithNames = 140;
  if (terminal.columns < kColumnsWithNames) {
    table.heading.pop_back();
    for (auto& row : table.rows) row.pop_back();
  }
  if (!json) context.out << terminal_table(table, terminal);
  size_t gaps = 0;
  if (!json || verify)
    for (const archive::Timeline& timeline : archive::timelines_of(*stored))
      gaps += print_spans(timeline, json ? context.err : context.out);
  if (!verify || damaged + gaps == 0) return {};
  return {kExitError,
          "files that can't be restored: " + std::to_string(damaged) + "; gaps in the log: " + std::to_string(gaps)};
}

}  // namespace kv::kvctl
