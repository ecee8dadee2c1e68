#include "kvctl/cluster/busy_prefixes.h"

#include <algorithm>
#include <utility>

#include "kvctl/text/key_sizes.h"

namespace kv::kvctl {
namespace {

// A key that is in no folder stands for itself.
std::string_view folder_written_to(std::string_view key) {
  const size_t slash = key.rfind('/');
  return slash == key.npos || slash == 0 ? key : key.substr(0, slash + 1);
}

}  // namespace

std::vector<BusyPrefix> BusyPrefixes::look(const client::CallOptions& call) {
  constexpr size_t kMost = 10;
  const auto changes =
      client_.changes(client::unbounded(),
                      {.range_end = client::unbounded(), .limit = revision_ == 0 ? 1 : 0, .keys_only = true}, call);
  if (!changes.ok()) return {};
  const auto now = std::chrono::steady_clock::now();
  const int64_t before = std::exchange(revision_, changes->header.revision);
  const double seconds = std::chrono::duration<double>(now - std::exchange(when_, now)).count();
  if (before == 0) return {};
  KeySizes sizes(0);
  int64_t oldest = changes->header.revision + 1;
  for (const client::Change& change : changes->changes) {
    if (change.kv.mod_revision <= before) break;
    oldest = change.kv.mod_revision;
    sizes.add(folder_written_to(change.kv.key), 0, 0, 1);
  }
  const auto seen = static_cast<double>(changes->header.revision + 1 - oldest);
  if (seen <= 0) return {};
  const double factor = static_cast<double>(changes->header.revision - before) / seen / seconds;
  std::vector<BusyPrefix> busy;
  for (const KeySums& folder : sizes.folders())
    busy.push_back({.name = folder.name, .writes_per_s = static_cast<double>(folder.writes) * factor});
  std::ranges::stable_sort(busy, std::greater(), &BusyPrefix::writes_per_s);
  if (busy.size() > kMost) busy.resize(kMost);
  return busy;
}

}  // namespace kv::kvctl
