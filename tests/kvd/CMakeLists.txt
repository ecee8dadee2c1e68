find_package(Python3 REQUIRED COMPONENTS Interpreter)
kvd_test(kvd_unit_test SOURCES caller_lines_test.cc discovery_test.cc exchange_test.cc gateway_turns_test.cc hole_guard_test.cc intake_test.cc range_cache_test.cc stream_lag_test.cc watch_shares_test.cc ${CMAKE_SOURCE_DIR}/cmd/kvd/discovery.cc DEPS kv_dns kv_proxy kv_server)
target_include_directories(kvd_unit_test PRIVATE ${CMAKE_SOURCE_DIR}/cmd/kvd)
add_test(NAME kvd_cli COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/cli_test.py $<TARGET_FILE:kvd>)
add_test(NAME kvd_data_dir COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/data_dir_test.py $<TARGET_FILE:kvd>
         $<TARGET_FILE:kvctl>)
add_test(NAME kvd_gateway COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/gateway_test.py $<TARGET_FILE:kvd>)
add_test(NAME kvd_tls COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/tls_test.py $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl>)
# Debian's package python3-etcd3 belongs to Debian's Python, whichever other comes first in PATH.
add_test(NAME kvd_tls_users COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/tls_users_test.py $<TARGET_FILE:kvd>
         $<TARGET_FILE:kvctl>)
add_test(NAME kvd_tls_abuse COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/tls_abuse_test.py $<TARGET_FILE:kvd>
         $<TARGET_FILE:kvctl>)
set_tests_properties(kvd_tls kvd_tls_users kvd_tls_abuse PROPERTIES TIMEOUT 600)
add_test(NAME kvd_auth COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/auth_test.py $<TARGET_FILE:kvd>)
set_tests_properties(kvd_auth kvd_cli kvd_gateway PROPERTIES TIMEOUT 120)
add_test(NAME kvd_damaged_files COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/damaged_files_test.py
         $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl>)
add_test(NAME kvd_roots_work COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/roots_work_test.py
         $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl>)
set_tests_properties(kvd_data_dir kvd_damaged_files kvd_roots_work PROPERTIES TIMEOUT 300)

# With this label, scripts/test runs them under the sanitizers.
foreach(name busy_stop mixed_load)
  add_test(NAME kvd_${name} COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py $<TARGET_FILE:kvd>)
  set_tests_properties(kvd_${name} PROPERTIES LABELS server TIMEOUT 1200)
endforeach()

add_test(NAME kvd_file_limit COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/file_limit_test.py $<TARGET_FILE:kvd>)
set_tests_properties(kvd_file_limit PROPERTIES TIMEOUT 600)

# Bad disks: full ones, and ones that fail.
foreach(name disk_cluster disk_full disk_headroom)
  add_test(NAME kvd_${name} COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py $<TARGET_FILE:kvd>)
  set_tests_properties(kvd_${name} PROPERTIES TIMEOUT 900)
endforeach()
set(own_network ${PROJECT_SOURCE_DIR}/tests/harness/own-network)
# A sanitizer's runtime must be loaded before the preloaded shim, and it uses extra memory.
if(NOT KVD_SANITIZE)
  set(hostile ${own_network} ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/hostile_test.py $<TARGET_FILE:kvd>)
  add_test(NAME kvd_hostile COMMAND ${hostile} -k keeps_its_connection)
  add_test(NAME kvd_hostile_users COMMAND ${hostile} -k at_a_leader)
  set_tests_properties(kvd_hostile kvd_hostile_users PROPERTIES TIMEOUT 1200 RUN_SERIAL ON)
  foreach(name costly_requests costly_services costly_users dns_floods lone_peer_port stuck_output)
    add_test(NAME kvd_${name} COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py $<TARGET_FILE:kvd>)
    set_tests_properties(kvd_${name} PROPERTIES TIMEOUT 1200)
  endforeach()
  add_test(NAME kvd_crowds COMMAND ${own_network} ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/crowds_test.py $<TARGET_FILE:kvd>)
  add_test(NAME kvd_chosen_keys COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/chosen_keys_test.py $<TARGET_FILE:kvd>)
  add_test(NAME kvd_budget COMMAND ${own_network} ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/budget_test.py $<TARGET_FILE:kvd>)
  add_test(NAME kvd_socket_memory COMMAND ${own_network} ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/socket_memory_test.py $<TARGET_FILE:kvd>)
  add_test(NAME kvd_busy_storage COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/busy_storage_test.py $<TARGET_FILE:kvd>)
  set_tests_properties(kvd_chosen_keys kvd_budget kvd_busy_storage kvd_socket_memory PROPERTIES TIMEOUT 1200)
  add_test(NAME kvd_trusted_proxies COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/trusted_proxies_test.py $<TARGET_FILE:kvd>)
  add_test(NAME kvd_false_server COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/false_server_test.py $<TARGET_FILE:kvd>
           $<TARGET_FILE:kvctl>)
  add_test(NAME kvd_large_commands COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/large_commands_test.py $<TARGET_FILE:kvd>)
  add_test(NAME kvd_slow_links COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/slow_links_test.py $<TARGET_FILE:kvd>)
  add_test(NAME kvd_second_history COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/second_history_test.py $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl>)
  set_tests_properties(kvd_crowds kvd_false_server kvd_large_commands kvd_second_history kvd_trusted_proxies PROPERTIES TIMEOUT 1200)
  # Its floods take both cores.
  set_tests_properties(kvd_crowds PROPERTIES RUN_SERIAL ON)
  # Its links are threads of the test, which need their share of the cores.
  set_tests_properties(kvd_slow_links PROPERTIES TIMEOUT 1200 RUN_SERIAL ON)
  add_library(kvd_fault_shim MODULE fault_shim.cc)
  target_include_directories(kvd_fault_shim PRIVATE ${CMAKE_SOURCE_DIR}/tests)
  target_link_libraries(kvd_fault_shim PRIVATE ${CMAKE_DL_LIBS})
  add_test(NAME kvd_io_error COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/io_error_test.py
           $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl> $<TARGET_FILE:kvd_fault_shim>)
  add_test(NAME kvd_cold_reads COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/cold_reads_test.py
           $<TARGET_FILE:kvd> $<TARGET_FILE:kvd_fault_shim>)
  add_test(NAME kvd_paced_writes COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/paced_writes_test.py
           $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl> $<TARGET_FILE:kvd_fault_shim>)
  set_tests_properties(kvd_cold_reads kvd_io_error kvd_paced_writes PROPERTIES TIMEOUT 300)
  set_tests_properties(kvd_disk_cluster PROPERTIES ENVIRONMENT KVD_TEST_SHIM=$<TARGET_FILE:kvd_fault_shim>)
endif()

add_test(NAME kvd_scheduled_backups COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/scheduled_backups_test.py
         $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl>)
add_test(NAME kvd_point_in_time COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/point_in_time_test.py
         $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl>)
set_tests_properties(kvd_point_in_time PROPERTIES TIMEOUT 300)
set_tests_properties(kvd_scheduled_backups PROPERTIES TIMEOUT 900)

add_test(NAME kvd_members
  COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/members_test.py $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl>)
add_test(NAME kvd_starting_member
  COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/starting_member_test.py $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl>)
add_test(NAME kvd_hand_over COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/hand_over_test.py $<TARGET_FILE:kvd>)
set_tests_properties(kvd_hand_over kvd_members kvd_starting_member PROPERTIES TIMEOUT 300)
if(KVD_BUILD_BENCH)
  add_test(NAME kvd_pipeline
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/pipeline_test.py $<TARGET_FILE:kvd> $<TARGET_FILE:kvd_load>)
  set_tests_properties(kvd_pipeline PROPERTIES TIMEOUT 600)
  if(NOT KVD_SANITIZE)
    set(limits ${Python3_EXECUTABLE} -B ${PROJECT_SOURCE_DIR}/bench/limits --bin $<TARGET_FILE_DIR:kvd>)
    add_test(NAME kvd_default_memory COMMAND ${limits} --seconds 0)
    set_tests_properties(kvd_default_memory PROPERTIES TIMEOUT 900)
    add_test(NAME kvd_gets_beside_long_reads COMMAND ${limits})
    set_tests_properties(kvd_gets_beside_long_reads PROPERTIES TIMEOUT 900 RUN_SERIAL ON LABELS long)
  endif()
endif()
add_test(NAME kvd_runbook
  COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/runbook_test.py $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl>)
set_tests_properties(kvd_runbook PROPERTIES TIMEOUT 300)

# Today's etcd, where it is built (see tests/etcd/build.sh); else Debian's alone.
set(etcd_today ${CMAKE_CURRENT_BINARY_DIR}/etcd)
# The command lines, environments and files that people have for etcd.
add_test(NAME kvd_etcd_setups COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/etcd_setups_test.py $<TARGET_FILE:kvd>
         ${etcd_today})
set_tests_properties(kvd_etcd_setups PROPERTIES TIMEOUT 300 FIXTURES_REQUIRED etcd_today)
add_test(NAME kvd_protective_settings COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/protective_settings_test.py
         $<TARGET_FILE:kvd> ${etcd_today})
set_tests_properties(kvd_protective_settings PROPERTIES TIMEOUT 900 FIXTURES_REQUIRED etcd_today)
add_test(NAME kvd_flag_effects COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/flag_effects_test.py $<TARGET_FILE:kvd>)
set_tests_properties(kvd_flag_effects PROPERTIES TIMEOUT 300)
add_test(NAME kvd_from_etcd_page COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/from_etcd_page_test.py
         $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl> ${etcd_today})
set_tests_properties(kvd_from_etcd_page PROPERTIES SKIP_RETURN_CODE 77 TIMEOUT 600 FIXTURES_REQUIRED etcd_today)
add_test(NAME kvd_dns_discovery
  COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/dns_discovery_test.py $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl>)
set_tests_properties(kvd_dns_discovery PROPERTIES SKIP_RETURN_CODE 77 TIMEOUT 120)
add_test(NAME kvd_addresses COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/addresses_test.py $<TARGET_FILE:kvd>)
set_tests_properties(kvd_addresses PROPERTIES SKIP_RETURN_CODE 77 TIMEOUT 600)
add_test(NAME kvd_v2_discovery
  COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/v2_discovery_test.py $<TARGET_FILE:kvd>)
set_tests_properties(kvd_v2_discovery PROPERTIES TIMEOUT 300)
add_test(NAME build_etcd COMMAND ${PROJECT_SOURCE_DIR}/tests/etcd/build.sh ${etcd_today})
set_tests_properties(build_etcd PROPERTIES SKIP_RETURN_CODE 77 TIMEOUT 1200 FIXTURES_SETUP etcd_today)
add_test(NAME kvd_etcd_data COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/etcd_data_test.py $<TARGET_FILE:kvd>
         $<TARGET_FILE:kvctl> ${etcd_today})
set_tests_properties(kvd_etcd_data PROPERTIES SKIP_RETURN_CODE 77 TIMEOUT 900 FIXTURES_REQUIRED etcd_today)
add_test(NAME kvd_first_start COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/first_start_test.py $<TARGET_FILE:kvd>
         $<TARGET_FILE:kvctl>)
add_test(NAME kvd_moved_member COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/moved_member_test.py $<TARGET_FILE:kvd>
         $<TARGET_FILE:kvctl>)
set_tests_properties(kvd_first_start kvd_moved_member PROPERTIES TIMEOUT 900)
add_test(NAME kvd_migrate COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/migrate_test.py $<TARGET_FILE:kvd>
         $<TARGET_FILE:kvctl> ${etcd_today})
set_tests_properties(kvd_migrate PROPERTIES TIMEOUT 900 FIXTURES_REQUIRED etcd_today)
# Debian's python3-grpcio, as above.
add_test(NAME kvd_proxy COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/proxy_test.py $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl>)
add_test(NAME kvd_proxy_load COMMAND ${own_network} /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/proxy_load_test.py $<TARGET_FILE:kvd>
         $<TARGET_FILE:kvctl>)
add_test(NAME kvd_proxy_watch COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/proxy_watch_test.py $<TARGET_FILE:kvd>
         $<TARGET_FILE:kvctl>)
add_test(NAME kvd_timeouts COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/timeouts_test.py $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl>)
set_tests_properties(kvd_proxy kvd_proxy_load kvd_proxy_watch kvd_timeouts PROPERTIES TIMEOUT 900)
add_test(NAME kvd_etcd_snapshot COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/etcd_snapshot_test.py
         $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl> ${etcd_today})
set_tests_properties(kvd_etcd_snapshot PROPERTIES TIMEOUT 300 FIXTURES_REQUIRED etcd_today)
