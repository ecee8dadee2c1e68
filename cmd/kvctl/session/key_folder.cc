#include "kvctl/session/key_folder.h"

#include <algorithm>
#include <chrono>
#include <utility>

namespace kv::kvctl {
namespace {

// Pages are small while subfolders are skipped, and grow in a folder of plain keys.
constexpr int64_t kFolderPageKeysMin = 200, kFolderPageKeysMax = 6400;

FolderEntry entry_of(const std::string& key, const std::string& begun) {
  const size_t slash = key.find('/', begun.size());
  return slash == key.npos ? FolderEntry{key, false} : FolderEntry{key.substr(0, slash + 1), true};
}

void add_entry(FolderEntry entry, const FolderQuery& query, FolderPage& folder) {
  if (!folder.entries.empty() && folder.entries.back().name == entry.name) return;
  if (query.wanted && !query.wanted(entry.name)) return;
  folder.complete = folder.entries.size() < query.limit;
  if (folder.complete) folder.entries.push_back(std::move(entry));
}

Status read_folder_part(Client& client, KeyRange range, const FolderQuery& query,
                        std::chrono::steady_clock::time_point deadline, FolderPage& folder) {
  for (int64_t keys = kFolderPageKeysMin; folder.complete;) {
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - std::chrono::steady_clock::now());
    if (left.count() <= 0) return {Code::kDeadlineExceeded, "context deadline exceeded"};
    const auto page = client.get(
        range.key, {.range_end = range.end, .limit = keys, .serializable = true, .keys_only = true}, {.timeout = left});
    if (!page.ok()) return page.status();
    if (folder.revision == 0) folder.revision = page->header.revision;
    for (const client::KeyValue& kv : page->kvs) {
      KV_RETURN_IF_ERROR(check_within(range, kv.key));
      add_entry(entry_of(kv.key, query.begun), query, folder);
    }
    if (!page->more || page->kvs.empty()) break;
    // The next page begins behind the last folder.
    const FolderEntry last = entry_of(page->kvs.back().key, query.begun);
    range.key = last.is_folder ? client::prefix_end(last.name) : last.name + '\0';
    if (range.end != client::unbounded() && range.key >= range.end) break;
    keys = last.is_folder ? kFolderPageKeysMin : std::min(keys * 2, kFolderPageKeysMax);
  }
  return {};
}

}  // namespace

std::vector<KeyRange> folder_parts(const std::string& begun, const std::vector<KeyRange>& within) {
  std::vector<KeyRange> parts = parts_within(prefix_range(begun), within);
  if (parts.empty()) parts.push_back(prefix_range(begun));
  return parts;
}

Result<FolderPage> read_folder(Client& client, const FolderQuery& query, const client::CallOptions& call) {
  const auto deadline = std::chrono::steady_clock::now() + call.timeout;
  FolderPage folder;
  for (const KeyRange& part : folder_parts(query.begun, query.within)) {
    KV_RETURN_IF_ERROR(read_folder_part(client, part, query, deadline, folder));
  }
  return folder;
}

}  // namespace kv::kvctl
