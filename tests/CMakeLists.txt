# Each room's tests stand in the folder of its name; a folder without a CMakeLists.txt has none yet.
foreach(room harness base accept tls raft store server man kvd api console embed client kvctl sim conformance clients chaos crash system fuzz deploy compose)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${room}/CMakeLists.txt)
    add_subdirectory(${room})
    # The tests of the libraries suppress no function of kvd.
    if(NOT room MATCHES "^(client|embed)$")
      set_source_files_properties(tsan_suppressions.cc DIRECTORY ${room} PROPERTIES COMPILE_DEFINITIONS KVD_BUSY_STORE)
    endif()
  endif()
endforeach()
