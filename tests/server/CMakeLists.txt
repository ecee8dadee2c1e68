kvd_test(server_auth_test
  SOURCES auth_member_test.cc auth_parts_test.cc jwt_test.cc passwords_test.cc
  DEPS kv_server OpenSSL::Crypto
  TIMEOUT 300)
kvd_test(server_test
  SOURCES applier_test.cc auto_compaction_test.cc compaction_member_test.cc config_test.cc locks_test.cc long_commands_test.cc long_reads_test.cc elections_test.cc disk_race_test.cc engine_test.cc identity_test.cc lease_member_test.cc lease_safety_test.cc lease_shares_test.cc lessor_test.cc member_stats_test.cc member_test.cc paced_proposals_test.cc peer_calls_test.cc pending_calls_test.cc proposal_queue_test.cc range_stream_test.cc read_queue_test.cc stages_test.cc transfers_test.cc watch_promises_test.cc watch_test.cc watch_window_test.cc
  DEPS kvd_settings kv_server kv_tls RocksDB::rocksdb-shared)

# The data directory: what may be in it; backups, restores, defragmentation.
kvd_test(server_backup_test SOURCES archive_test.cc backups_test.cc cold_state_test.cc data_directory_test.cc defragmenter_test.cc etcd_log_test.cc etcd_state_test.cc restore_test.cc
                                 unused_flags_test.cc
         DEPS kv_server)

kvd_test(members_test
  SOURCES first_start_test.cc join_test.cc members_change_test.cc peer_table_test.cc reconfiguration_test.cc
  DEPS kv_server
  TIMEOUT 300)
add_executable(member_child member_child.cc)
target_link_libraries(member_child PRIVATE kvd_options kv_server kv_test_ports GTest::gtest)
if(KVD_SANITIZE MATCHES "thread")
  target_sources(member_child PRIVATE ${CMAKE_SOURCE_DIR}/tests/tsan_suppressions.cc)
endif()
kvd_test(snapshot_test
  SOURCES log_truncation_test.cc piece_window_test.cc snapshot_files_test.cc snapshot_member_test.cc
  DEPS kv_server
  TIMEOUT 300)
target_compile_definitions(snapshot_test PRIVATE KVD_MEMBER_CHILD="$<TARGET_FILE:member_child>")
add_dependencies(snapshot_test member_child)
# A member's guards: alarms, disk space and corruption checks.
kvd_test(guards_test
  SOURCES alarms_test.cc corruption_check_test.cc guards_member_test.cc long_keys_test.cc quota_garbage_test.cc slow_calls_test.cc space_guard_test.cc write_window_test.cc
  DEPS kv_server)
