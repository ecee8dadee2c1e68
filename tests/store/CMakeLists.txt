add_library(store_test_support STATIC model.cc random_requests.cc)
target_link_libraries(store_test_support PUBLIC kvd_options kv_store)

kvd_test(store_tests
  SOURCES auth_test.cc authors_test.cc check_test.cc checkpoint_test.cc compaction_test.cc compares_test.cc counts_test.cc damage_test.cc encoding_test.cc hash_test.cc install_test.cc key_set_test.cc lease_test.cc model_test.cc range_cursor_test.cc
          pieces_test.cc readers_test.cc row_iterator_test.cc store_test.cc large_responses_test.cc watch_hub_test.cc watch_model_test.cc watch_turns_test.cc waypoints_test.cc interval_tree_test.cc
  DEPS store_test_support RocksDB::rocksdb-shared
  TIMEOUT 300)

add_executable(store_crash_child crash_child.cc)
target_link_libraries(store_crash_child PRIVATE store_test_support)
if(KVD_SANITIZE MATCHES "thread")
  target_sources(store_crash_child PRIVATE ${CMAKE_SOURCE_DIR}/tests/tsan_suppressions.cc)
endif()
kvd_test(store_crash_tests SOURCES crash_test.cc DEPS store_test_support TIMEOUT 300)
add_dependencies(store_crash_tests store_crash_child)

kvd_test(backup_file_test SOURCES backup_file_test.cc bolt_encoder_test.cc DEPS kv_backup_file)
kvd_test(store_rewrite_test SOURCES rewrite_test.cc family_check_test.cc long_keys_test.cc memory_parts_test.cc read_limit_test.cc small_tables_test.cc DEPS store_test_support RocksDB::rocksdb-shared)
kvd_test(store_node_test SOURCES node_test.cc DEPS store_test_support)
