kvd_library(kv_differential
  SOURCES background.cc differences.cc exchange.cc generator.cc json_exchange.cc pair.cc player.cc transcript.cc
  DEPS kv_harness
  PRIVATE_DEPS nlohmann_json::nlohmann_json)

foreach(part random transcripts)
  add_executable(kvd_diff_${part} ${part}_main.cc)
  target_link_libraries(kvd_diff_${part} PRIVATE kv_differential CLI11::CLI11)
endforeach()

file(GLOB transcripts CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/transcripts/*.txt)
set(transcripts3 ${transcripts})
list(FILTER transcripts EXCLUDE REGEX "members3")
list(FILTER transcripts3 INCLUDE REGEX "members3")

if(NOT KVD_ETCD OR NOT KVD_ETCDCTL)
  message(WARNING "no etcd or etcdctl here: the differential tests are left out (scripts/setup installs both)")
  return()
endif()

function(differential_test name)
  add_test(NAME differential.${name} COMMAND ${ARGN})
  set_tests_properties(differential.${name} PROPERTIES LABELS differential TIMEOUT 900)
endfunction()

# Tests the runners: etcd must equal etcd, and a slightly wrong answer must be detected.
differential_test(Etcd_equals_itself kvd_diff_random --b ${KVD_ETCD} --seeds 2)
differential_test(Etcd_equals_itself_in_transcripts kvd_diff_transcripts --b ${KVD_ETCD} ${transcripts})
set_property(TEST differential.Etcd_equals_itself_in_transcripts APPEND PROPERTY LABELS long)
differential_test(Notices_a_wrong_count kvd_diff_random --b ${KVD_ETCD} --plant)
differential_test(Notices_a_blank_too_much
  kvd_diff_transcripts --b ${KVD_ETCD} --plant ${CMAKE_CURRENT_SOURCE_DIR}/transcripts/txn.txt)
differential_test(Notices_a_wrong_count_in_json kvd_diff_random --b ${KVD_ETCD} --json --plant)
set_tests_properties(differential.Notices_a_wrong_count differential.Notices_a_wrong_count_in_json PROPERTIES
  PASS_REGULAR_EXPRESSION "seed 1: MISMATCH.*1 seeds, 1 with a difference")
set_tests_properties(differential.Notices_a_blank_too_much PROPERTIES
  PASS_REGULAR_EXPRESSION "txn.txt: [0-9]+ commands, 1 with a difference")

if(TARGET kvd)
  set(program $<TARGET_FILE:kvd>)
  differential_test(Random_requests kvd_diff_random --b ${program} --seeds 10 --long-seeds 300)
  differential_test(Random_requests_to_three_members
    kvd_diff_random --b ${program} --members 3 --seeds 3 --long-seeds 30)
  differential_test(Random_requests_as_json kvd_diff_random --b ${program} --json --seeds 5 --long-seeds 100)
  differential_test(Known_differences kvd_diff_random --b ${program} --differences)
  differential_test(Known_differences_of_the_gateways kvd_diff_random --b ${program} --json --differences)
  differential_test(Etcdctl_transcripts kvd_diff_transcripts --b ${program} ${transcripts})
  differential_test(Etcdctl_transcripts_with_three_members
    kvd_diff_transcripts --b ${program} --members 3 ${transcripts3})
endif()
