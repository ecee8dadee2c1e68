// Changes a state on disk that is not open, for a restore: replaces the list of members, and may raise the revision. It
// bypasses the store's own rules (a commit raises the revision by one, and never the compact revision beyond it), so it
// is separate from the store.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/status.h"

namespace kv::store {

struct Rewrite {
  // The applied index that the state gets; at least its current one.
  uint64_t applied_index = 0;
  uint64_t applied_term = 0;
  // Raises the revision by this much and marks everything up to there as compacted: every read and watch at an earlier
  // revision gets that error, and later revisions have numbers that no client has ever seen. 0: does neither.
  int64_t bump_revision = 0;
  // The server's records (Store::put_record) to remove, by the prefix of their names, and then those to add.
  std::vector<std::string> drop_prefixes;
  std::vector<std::pair<std::string, std::string>> put_records;
};

// All of it in one atomic batch, flushed and synced. `path` is the state's directory. Returns the new revision.
// DataLoss when the state is damaged, Unavailable when another process has it open, InvalidArgument when the bump is
// too large.
Result<int64_t> rewrite(const std::string& path, const Rewrite& change);

// The server's records whose names begin with `prefix`, of a state that is not open. Errors as above.
Result<std::vector<std::pair<std::string, std::string>>> read_records(const std::string& path, std::string_view prefix);

}  // namespace kv::store
