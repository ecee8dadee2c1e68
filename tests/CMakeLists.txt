# The tests of a module are in the folder of its name.
foreach(folder harness base accept tls raft store server man kvd api console embed client kvctl sim conformance clients chaos crash system fuzz deploy compose)
  if(NOT folder IN_LIST KVD_SKIP_TESTS)
    add_subdirectory(${folder})
    # The tests of the libraries suppress no function of kvd.
    if(NOT folder MATCHES "^(client|embed)$")
      set_source_files_properties(tsan_suppressions.cc DIRECTORY ${folder} PROPERTIES COMPILE_DEFINITIONS KVD_BUSY_STORE)
    endif()
  endif()
endforeach()

if(KVD_SANITIZE MATCHES "thread")
  foreach(program kvd kvctl)
    target_sources(${program} PRIVATE tsan_suppressions.cc)
  endforeach()
  set_source_files_properties(tsan_suppressions.cc TARGET_DIRECTORY kvd PROPERTIES COMPILE_DEFINITIONS KVD_BUSY_STORE)
endif()
