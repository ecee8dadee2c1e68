#include "archive/timeline.h"

#include <algorithm>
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

std::vector<Timeline> timelines_of(const std::vector<Stored>& stored) {
  std::vector<Timeline> all;
  for (const Stored& one : stored) {
    auto own = std::ranges::find_if(all, [&](const Timeline& timeline) {
      return timeline.cluster_id == one.name.cluster_id && timeline.id == one.name.timeline;
    });
    if (own == all.end()) own = all.insert(own, Timeline{.cluster_id = one.name.cluster_id, .id = one.name.timeline});
    (one.name.is_log() ? own->log : own->backups).push_back(one);
  }
  for (Timeline& timeline : all) {
    std::ranges::sort(timeline.backups, {}, [](const Stored& s) { return std::pair(s.name.index, s.name.time_ms); });
    std::ranges::sort(timeline.log, {}, [](const Stored& s) { return std::pair(s.name.first_index, s.name.index); });
  }
  return all;
}

}  // namespace kv::archive
