// The files of a RocksDB, the state's or the raft log's, with a callback for failed writes.
//
// RocksDB does not stop at a failed write: its own cleanup uses the file again, and Debian's RocksDB has an assertion
// there that ends the process by a signal. So the store is told at the first failure, before RocksDB is. A daemon ends
// or replaces its process in that call (docs/design.md, "Guards").
#pragma once

#include <rocksdb/file_system.h>

#include <functional>
#include <memory>
#include <string>

#include "base/status.h"

namespace kv::store {

// Told of the bytes that were added to the end of a watched file, on the thread that wrote them.
using Appended = std::function<void(const std::string& path, size_t bytes)>;

// Tables and manifests below `directory`. Write-ahead logs are left out: the caller that writes to those is told of a
// failure by the write itself. `failed` is called on the thread that wrote, at each failure, with a text that begins
// with `what`; it may never return. A table is always a new file: no link is followed.
std::shared_ptr<rocksdb::FileSystem> watch_files(std::shared_ptr<rocksdb::FileSystem> base, std::string directory,
                                                 std::string what, std::function<void(Status)> failed,
                                                 Appended appended = nullptr);

}  // namespace kv::store
