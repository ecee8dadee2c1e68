#include "store/record_table.h"

#include "store/auth/auth_changes.h"

namespace kv::store {

RecordTable::RecordTable(const Records& records) {
  for (const auto& record : records)
    if (keeps(record.first)) records_.insert(record);
}

bool RecordTable::keeps(std::string_view name) { return !name.starts_with(kAuthRecordPrefix); }

std::optional<std::string> RecordTable::find(std::string_view name) const {
  const std::lock_guard lock(mutex_);
  const auto found = records_.find(name);
  return found == records_.end() ? std::nullopt : std::optional(found->second);
}

RecordTable::Records RecordTable::with_prefixes(std::initializer_list<std::string_view> prefixes) const {
  const std::lock_guard lock(mutex_);
  Records found;
  for (const std::string_view prefix : prefixes) {
    for (auto at = records_.lower_bound(prefix); at != records_.end() && at->first.starts_with(prefix); ++at)
      found.emplace_back(*at);
  }
  return found;
}

void RecordTable::change(const Changes& changes) {
  if (changes.empty()) return;
  const std::lock_guard lock(mutex_);
  for (const auto& [name, value] : changes) {
    if (value) {
      records_[name] = *value;
    } else {
      records_.erase(name);
    }
  }
}

}  // namespace kv::store
