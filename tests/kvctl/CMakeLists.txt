# Unit tests of the parts, and the comparison of kvctl with Debian's etcdctl on etcd, on kvd and on canned answers.
kvd_test(kvctl_unit_test
  SOURCES bench_test.cc check_report_test.cc command_line_test.cc completion_test.cc dns_discovery_test.cc dump_test.cc explore_test.cc go_format_test.cc mirror_test.cc printer_test.cc requests_test.cc run_test.cc terminal_test.cc top_test.cc txn_parser_test.cc
    watch_request_test.cc contexts_test.cc findings_test.cc template_test.cc time_text_test.cc
  DEPS kvctl_commands kv_harness)

kvd_test(kvctl_snapshot_test SOURCES snapshot_file_test.cc DEPS kvctl_commands kv_backup_file)

add_executable(kvctl_canned_server canned_server.cc)
target_link_libraries(kvctl_canned_server PRIVATE kvd_options kv_proto_grpc gRPC::grpc++)

find_package(Python3 REQUIRED COMPONENTS Interpreter)
# Against etcd's own server only in the long form: what changes from day to day is kvd.
function(kvctl_golden script name)
  add_test(NAME kvctl_${script}.${name}
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/${script}.py --kvctl $<TARGET_FILE:kvctl> ${ARGN})
  set_tests_properties(kvctl_${script}.${name} PROPERTIES TIMEOUT 900 LABELS conformance)
  if(name STREQUAL "etcd")
    set_property(TEST kvctl_${script}.${name} APPEND PROPERTY LABELS long)
  endif()
endfunction()
kvctl_golden(golden etcd --server etcd)
kvctl_golden(golden canned --canned $<TARGET_FILE:kvctl_canned_server>)
# watch, lease, lock and elect: they wait and are interrupted.
kvctl_golden(golden_streams etcd --server etcd)
kvctl_golden(golden_auth etcd --server etcd)
kvctl_golden(golden_check etcd --server etcd)
if(TARGET kvd)
  kvctl_golden(golden kvd --server $<TARGET_FILE:kvd>)
  kvctl_golden(golden_streams kvd --server $<TARGET_FILE:kvd>)
  kvctl_golden(golden_auth kvd --server $<TARGET_FILE:kvd>)
  kvctl_golden(golden_check kvd --server $<TARGET_FILE:kvd>)
  # A sanitizer's runtime must be loaded before the library that slows the disk down, and it uses extra memory.
  set(slow_disk)
  if(NOT KVD_SANITIZE)
    add_library(kvctl_slow_disk MODULE slow_disk.cc)
    target_link_libraries(kvctl_slow_disk PRIVATE kvd_options ${CMAKE_DL_LIBS})
    set(slow_disk --slow-disk $<TARGET_FILE:kvctl_slow_disk>)
  endif()
  add_test(NAME kvctl_backup COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/backup_test.py
    $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl> ${slow_disk})
  set_tests_properties(kvctl_backup PROPERTIES TIMEOUT 900)
endif()

set(kvctl_with_kvd)
if(TARGET kvd)
  set(kvctl_with_kvd --kvd $<TARGET_FILE:kvd>)
endif()
add_test(NAME kvctl_completion.shells
  COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/completion_shells.py --kvctl $<TARGET_FILE:kvctl>
    ${kvctl_with_kvd})
set_tests_properties(kvctl_completion.shells PROPERTIES TIMEOUT 300)
if(TARGET kvd)
  add_test(NAME kvctl_make_mirror
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/make_mirror.py --kvd $<TARGET_FILE:kvd>
      --kvctl $<TARGET_FILE:kvctl>)
  set_tests_properties(kvctl_make_mirror PROPERTIES TIMEOUT 600)
  # What only a terminal sees, and the commands for people.
  add_test(NAME kvctl_terminal
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/terminal.py --kvd $<TARGET_FILE:kvd>
      --kvctl $<TARGET_FILE:kvctl>)
  set_tests_properties(kvctl_terminal PROPERTIES TIMEOUT 600)
  # Who did what: authors, the audit log, monitor and slowlog.
  add_test(NAME kvctl_changes
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/changes.py --kvd $<TARGET_FILE:kvd>
      --kvctl $<TARGET_FILE:kvctl>)
  set_tests_properties(kvctl_changes PROPERTIES TIMEOUT 300)
  # register, DNS and template.
  add_test(NAME kvctl_services
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/services.py --kvd $<TARGET_FILE:kvd>
      --kvctl $<TARGET_FILE:kvctl>)
  set_tests_properties(kvctl_services PROPERTIES TIMEOUT 300)
  # Three members: who is up, what doctor says when some are lost, and how another one is added.
  add_test(NAME kvctl_cluster
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/cluster.py --kvd $<TARGET_FILE:kvd>
      --kvctl $<TARGET_FILE:kvctl>)
  set_tests_properties(kvctl_cluster PROPERTIES TIMEOUT 600)
  find_program(KVD_TMUX tmux)
  if(KVD_TMUX)
    add_test(NAME kvctl_browse
      COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/browse.py --kvd $<TARGET_FILE:kvd>
        --kvctl $<TARGET_FILE:kvctl>)
    set_tests_properties(kvctl_browse PROPERTIES TIMEOUT 300)
  endif()
  add_test(NAME kvctl_measure
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/measure.py --kvd $<TARGET_FILE:kvd>
      --kvctl $<TARGET_FILE:kvctl>)
  set_tests_properties(kvctl_measure PROPERTIES TIMEOUT 600)
  add_test(NAME kvctl_transfer
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/transfer.py --kvd $<TARGET_FILE:kvd>
      --kvctl $<TARGET_FILE:kvctl>)
  set_tests_properties(kvctl_transfer PROPERTIES TIMEOUT 600)
endif()
