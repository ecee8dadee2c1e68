// Compares RocksDB's tables with the checksums that they were written with. A checksum that is made when a table is
// copied can't show damage from before. This reads the whole table, so it is not for a thread that serves clients.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "base/status.h"

namespace kv::store {

inline bool is_table(std::string_view file_name) { return file_name.ends_with(".sst"); }

// DataLoss: the table is damaged. Other errors: it can't be read. Both count as failed reads. Any thread.
Status verify_table(const std::string& path);

// Gives exactly `bytes` bytes of a table, from `offset` on.
using TableBytes = std::function<Status(uint64_t offset, size_t bytes, std::string* out)>;

// The same for a table that is not a file of its own. `name` is for errors. An error of `read` is returned as it is.
Status verify_table(const std::string& name, uint64_t size_bytes, const TableBytes& read);

// The file that has the bytes of `path`: see StoreOptions::shared_tables. Without those, it is `path` itself.
std::string locate_table(const std::string& path, const std::string& shared_tables);

}  // namespace kv::store
