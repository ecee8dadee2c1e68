// How much space keys take, by their folders: the parts of their names between '/'.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace kv::kvctl {

// The sums of some keys.
struct KeySums {
  std::string name{};  // a folder, with its '/', or a key
  uint64_t keys = 0;
  uint64_t bytes = 0;    // of names and values
  uint64_t writes = 0;   // since the keys were created
  uint64_t largest = 0;  // bytes of the largest value
};

class KeySizes {
 public:
  // `depth` counts folders below the root. 0: the first depth at which there is more than one. The folder "/" says
  // nothing, so it is opened even if there are others beside it.
  explicit KeySizes(size_t depth) : depth_(depth > kDepthMax ? kDepthMax : depth) {}

  // `key` is without the part above the root. It counts as a key only if `is_new`.
  void add(std::string_view key, uint64_t key_bytes, uint64_t value_bytes, uint64_t writes, bool is_new = true);

  const KeySums& all() const { return all_; }
  std::vector<KeySums> folders() const;

  static constexpr size_t kDepthMax = 8;
  // A depth with more folders is not counted, so that memory stays bounded.
  static constexpr size_t kFoldersMax = 100'000;

 private:
  struct Level {
    std::map<std::string, KeySums, std::less<>> folders{};
    bool too_many = false;
  };

  // What is in `folder`, at the first depth at which that is more than one.
  std::vector<KeySums> opened(std::string_view folder) const;

  const size_t depth_;
  KeySums all_{};
  std::array<Level, kDepthMax> levels_{};
};

}  // namespace kv::kvctl
