#include "archive/timeline.h"

#include <algorithm>
#include <iterator>
#include <map>
#include <utility>

namespace kv::archive {

std::vector<Timeline::Span> Timeline::spans() const {
  std::vector<Span> found;
  auto file = log.begin();
  for (const Stored& backup : backups) {
    if (found.empty() || backup.name.index > found.back().to.index) found.push_back({backup.name, backup.name});
    Name& to = found.back().to;
    for (; file != log.end() && file->name.first_index <= to.index + 1; ++file)
      if (file->name.index > to.index) to = file->name;
  }
  return found;
}

uint64_t Timeline::last_index() const {
  uint64_t last = backups.empty() ? 0 : backups.back().name.index;
  for (const Stored& file : log) last = std::max(last, file.name.index);
  return last;
}

std::vector<Name> Timeline::expired(size_t keep, int64_t latest_ms) const {
  std::vector<Name> names;
  for (const Stored& backup : backups)
    if (backup.name.time_ms <= latest_ms) names.push_back(backup.name);
  if (keep == 0 || names.empty()) return {};
  const size_t old = names.size() - std::min(keep, names.size());
  // It may be our own clock that is wrong. So the log stays for the newest backups whatever their times.
  const Stored& oldest_to_keep = backups[backups.size() - std::min(keep, backups.size())];
  const uint64_t needed_after = std::min(names[old].index, oldest_to_keep.name.index);
  names.resize(old);
  // The log goes last, so that an interruption leaves no backup without its log.
  for (const Stored& file : log)
    if (file.name.index <= needed_after) names.push_back(file.name);
  return names;
}

Timeline timeline_of(std::vector<Stored> files) {
  if (files.empty()) return {};
  Timeline timeline{.cluster_id = files.front().name.cluster_id, .id = files.front().name.timeline};
  const auto is_backup = [](const Stored& one) { return !one.name.is_log(); };
  std::ranges::copy_if(files, std::back_inserter(timeline.backups), is_backup);
  std::erase_if(files, is_backup);
  timeline.log = std::move(files);
  std::ranges::sort(timeline.backups, {}, [](const Stored& s) { return std::pair(s.name.index, s.name.time_ms); });
  std::ranges::sort(timeline.log, {}, [](const Stored& s) { return std::pair(s.name.first_index, s.name.index); });
  return timeline;
}

std::vector<Timeline> timelines_of(const std::vector<Stored>& stored) {
  std::vector<std::vector<Stored>> groups;  // in the order of their first files
  std::map<std::pair<uint64_t, uint32_t>, size_t> numbers;
  for (const Stored& one : stored) {
    const auto [at, is_new] = numbers.try_emplace({one.name.cluster_id, one.name.timeline}, groups.size());
    if (is_new) groups.emplace_back();
    groups[at->second].push_back(one);
  }
  std::vector<Timeline> all;
  for (std::vector<Stored>& files : groups) all.push_back(timeline_of(std::move(files)));
  return all;
}

}  // namespace kv::archive
