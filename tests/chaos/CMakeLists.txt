add_executable(kvd_chaos chaos_main.cc writers.cc)
target_link_libraries(kvd_chaos PRIVATE kv_harness CLI11::CLI11)

function(chaos_test name)
  add_test(NAME chaos.${name} COMMAND kvd_chaos ${ARGN})
  # They measure time: nothing else may run beside them.
  set_tests_properties(chaos.${name} PROPERTIES LABELS chaos TIMEOUT 1200 RUN_SERIAL TRUE)
endfunction()

# Tests the checker: it must report a write that never happened as missing.
if(KVD_ETCD)
  chaos_test(A_lost_write_is_noticed kills --binary ${KVD_ETCD} --rounds 1 --plant)
  set_tests_properties(chaos.A_lost_write_is_noticed PROPERTIES
    PASS_REGULAR_EXPRESSION "BROKEN\nwrite 10[0-9]+ to chaos/[0-9]+ was acknowledged")
endif()

if(TARGET kvd)
  chaos_test(Nothing_is_lost_in_100_kills kills --binary $<TARGET_FILE:kvd> --long-rounds 1000)
  chaos_test(Leader_killed_and_writes_go_on leaders --binary $<TARGET_FILE:kvd> --long-rounds 40)
  chaos_test(Leader_stopped_hands_over stops --binary $<TARGET_FILE:kvd> --long-rounds 40)
  chaos_test(Snapshot_receiver_killed_catches_up_under_load snapshots --binary $<TARGET_FILE:kvd> --long-rounds 9)
endif()
