# The raft log on RocksDB.
kvd_library(kv_raft_log
  SOURCES log/log_store.cc log/log_store_check.cc log/log_store_record.cc log/log_store_synced.cc log/log_store_tables.cc log/log_store_wal.cc
  DEPS kv_base
  PRIVATE_DEPS kv_raft_codec kvd_rocksdb)
