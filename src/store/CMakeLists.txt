# The format of backups. It does not link RocksDB, which a program that only checks or receives a backup does not need.
kvd_library(kv_backup_file
  SOURCES backup/backup_bytes.cc backup/backup_encoder.cc backup/backup_reader.cc backup/bolt_encoder.cc backup/bolt_file.cc
  DEPS kv_base absl::function_ref
  PRIVATE_DEPS OpenSSL::Crypto)

kvd_library(kv_store
  SOURCES auth/auth_changes.cc auth/auth_rights.cc auth/auth_state.cc auth/permitted_keys.cc batch.cc batch_commit.cc batch_nodes.cc change_source.cc check.cc checkpoint.cc commit_queue.cc family_check.cc mvcc/authors.cc mvcc/changes.cc mvcc/compaction.cc mvcc/compares.cc mvcc/counts.cc tables/block_policy.cc files/database.cc files/database_options.cc files/deleted_ranges.cc files/encoding.cc generation.cc mvcc/hash.cc mvcc/head_cache.cc memtable/entry_tree.cc memtable/memtable.cc mvcc/history.cc mvcc/housekeeper.cc keys/key_set.cc leases.cc nodes/node_records.cc nodes/node_tree.cc mvcc/range.cc range_cursor.cc record_table.cc rollback.cc files/rewrite.cc tables/merge_guard.cc files/merge_pauses.cc files/row_iterator.cc files/read_limit.cc state_builder.cc state_reader.cc files/watched_files.cc store.cc files/store_metrics.cc files/table_check.cc tables/small_tables.cc tables/table_cuts.cc files/table_files.cc files/table_sizes.cc mvcc/txn.cc mvcc/view.cc watch/large_responses.cc watch/watch_delivery.cc watch/watch_event.cc watch/watch_hub.cc watch/watch_hub_thread.cc files/waypoints.cc auth/auth_size.cc
  DEPS kv_base kv_proto
  PRIVATE_DEPS kvd_rocksdb OpenSSL::Crypto absl::flat_hash_map absl::flat_hash_set absl::btree absl::function_ref)
