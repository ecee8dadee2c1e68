// The small records of the cluster (ApplyBatch::put_record), in memory. Threads that must not wait for the disk read
// them.
#pragma once

#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace kv::store {

// It leaves out users and roles, which the AuthTable has. Any thread.
class RecordTable {
 public:
  using Records = std::vector<std::pair<std::string, std::string>>;
  using Changes = std::vector<std::pair<std::string, std::optional<std::string>>>;  // in order; no value: deleted

  explicit RecordTable(const Records& records);

  static bool keeps(std::string_view name);

  std::optional<std::string> find(std::string_view name) const;
  // By prefix, and then by name.
  Records with_prefixes(std::initializer_list<std::string_view> prefixes) const;
  // Readers see all of them at once.
  void change(const Changes& changes);

 private:
  mutable std::mutex mutex_;  // guards records_
  std::map<std::string, std::string, std::less<>> records_;
};

}  // namespace kv::store
