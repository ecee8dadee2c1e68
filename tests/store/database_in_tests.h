// Lets tests reach the RocksDB below a Database.
#pragma once

#include "store/files/database.h"

namespace kv::store {

struct DatabaseInTests {
  static rocksdb::DB& rocksdb(const Database& database) { return *database.db_; }
};

}  // namespace kv::store
