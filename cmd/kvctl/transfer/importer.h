// Puts keys into a cluster in batches, one transaction each, and never overwrites a key that it must not change.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "client/client.h"
#include "kvctl/transfer/dump.h"

namespace kv::kvctl {

struct ImportOptions {
  // What to do with a key that already exists with another value. A key with the same value is always left alone, so
  // that an interrupted import can be run again.
  enum class Existing : unsigned char { kRefuse, kOverwrite, kSkip } existing = Existing::kRefuse;
  bool dry_run = false;  // only reads; what would be refused is counted and is not an error
  bool leases = false;   // keys with a lease get a new one with the time that was left

  // When either is set, only keys with `prefix_from` are imported, and `prefix_to` replaces it.
  std::string prefix_from{};
  std::string prefix_to{};
  client::CallOptions call{};
};

struct ImportCounts {
  int64_t created = 0, overwritten = 0, unchanged = 0;
  int64_t skipped = 0;      // another value was there
  int64_t refused = 0;      // only in a dry run
  std::string refused_key;  // the first of those
  int64_t left_out = 0;     // without the prefix
  int64_t expired = 0;      // not written, because their lease ended during the import
  int64_t lease_dropped = 0;

  int64_t all() const { return created + overwritten + unchanged + skipped + refused + left_out + expired; }
};

class Importer {
 public:
  static constexpr size_t kBatchKeys = 100;
  static constexpr size_t kBatchBytes = 512 << 10;

  // The client outlives it.
  Importer(Client& client, ImportOptions options) : client_(client), options_(std::move(options)) {}

  // AlreadyExists for a key that may not be changed: nothing of its batch is written then.
  Status add(DumpEntry entry);
  // Writes what is left; must be called at the end.
  Status flush();

  const ImportCounts& counts() const { return counts_; }

 private:
  Status write(bool& changed_meanwhile);
  Status put_alone(int64_t expected_revision);  // the only key of the batch
  bool find_ended_leases();
  Result<int64_t> lease_for(const DumpEntry& entry);

  Client& client_;
  const ImportOptions options_;
  std::map<std::string, DumpEntry> batch_{};  // by the key at the destination
  size_t batch_bytes_ = 0;
  std::map<int64_t, int64_t> leases_{};  // the file's ids and ours
  std::set<int64_t> ended_leases_{};     // by the file's ids
  ImportCounts counts_{};
};

}  // namespace kv::kvctl
