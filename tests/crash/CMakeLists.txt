# Power failures: see README.md. Not with sanitizers: their runtime must be loaded before the preloaded recorder.
if(TARGET kvd AND TARGET kvctl AND NOT KVD_SANITIZE)
  find_package(Python3 REQUIRED COMPONENTS Interpreter)
  add_library(crash_recorder MODULE recorder.cc)
  target_include_directories(crash_recorder PRIVATE ${CMAKE_SOURCE_DIR}/tests)
  target_link_libraries(crash_recorder PRIVATE kvd_options ${CMAKE_DL_LIBS})
  set(run ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/crash_test.py
    $<TARGET_FILE:kvd> $<TARGET_FILE:kvctl> $<TARGET_FILE:crash_recorder>)
  foreach(scenario lone fetch restore)
    add_test(NAME crash.${scenario} COMMAND ${run} ${scenario})
    set_tests_properties(crash.${scenario} PROPERTIES TIMEOUT 3600)
  endforeach()
  # A member that never syncs its log must be detected.
  add_test(NAME crash.unsynced_log_is_noticed COMMAND ${run} lone --unsynced)
  set_tests_properties(crash.unsynced_log_is_noticed PROPERTIES TIMEOUT 600 WILL_FAIL ON)
endif()
