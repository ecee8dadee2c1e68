#include "kvctl/text/key_sizes.h"

#include <algorithm>
#include <iterator>

namespace kv::kvctl {
namespace {

void add_to(KeySums& sums, uint64_t key_bytes, uint64_t value_bytes, uint64_t writes, bool is_new) {
  if (is_new) ++sums.keys;
  sums.bytes += key_bytes + value_bytes;
  sums.writes += writes;
  sums.largest = std::max(sums.largest, value_bytes);
}

}  // namespace

void KeySizes::add(std::string_view key, uint64_t key_bytes, uint64_t value_bytes, uint64_t writes, bool is_new) {
  add_to(all_, key_bytes, value_bytes, writes, is_new);
  size_t end = 0;  // of the folder at this depth
  for (size_t depth = 1; depth <= kDepthMax; ++depth) {
    const size_t slash = end == key.npos ? key.npos : key.find('/', end);
    end = slash == key.npos ? slash : slash + 1;
    if (depth_ != 0 && depth != depth_) continue;
    Level& level = levels_[depth - 1];
    if (level.too_many) continue;
    const std::string_view name = key.substr(0, end);
    auto folder = level.folders.find(name);
    if (folder == level.folders.end()) {
      if (level.folders.size() == kFoldersMax) {
        level.folders.clear();
        level.too_many = true;
        continue;
      }
      folder = level.folders.emplace(name, KeySums{.name = std::string(name)}).first;
    }
    add_to(folder->second, key_bytes, value_bytes, writes, is_new);
  }
}

std::vector<KeySums> KeySizes::folders() const {
  const Level& level = levels_[depth_ == 0 ? 0 : depth_ - 1];
  std::vector<KeySums> folders;
  for (const auto& [name, sums] : level.folders) {
    if (depth_ == 0 && (name == "/" || level.folders.size() == 1)) {
      std::ranges::move(opened(name), std::back_inserter(folders));
    } else {
      folders.push_back(sums);
    }
  }
  return folders;
}

std::vector<KeySums> KeySizes::opened(std::string_view folder) const {
  std::vector<KeySums> inside;
  for (const Level& level : levels_) {
    if (inside.size() > 1 || level.too_many) break;
    inside.clear();
    for (const auto& [name, sums] : level.folders) {
      if (name.starts_with(folder)) inside.push_back(sums);
    }
  }
  return inside;
}

}  // namespace kv::kvctl
