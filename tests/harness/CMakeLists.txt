# Linked into every test.
kvd_library(kv_test_ports SOURCES ports.cc DEPS kv_base)
target_include_directories(kv_test_ports PUBLIC ${CMAKE_SOURCE_DIR}/tests)
add_library(kv_test_warm_abseil OBJECT warm_abseil.cc)
target_link_libraries(kv_test_warm_abseil PRIVATE kvd_options PUBLIC absl::base)

kvd_library(kv_harness SOURCES cluster.cc files.cc process.cc DEPS kv_base kv_proto_grpc kv_test_ports)
target_include_directories(kv_harness PUBLIC ${CMAKE_SOURCE_DIR}/tests)

if(NOT KVD_SANITIZE)
  foreach(preloaded eager jitter)
    add_library(kvd_${preloaded} MODULE ${preloaded}.cc)
    target_link_libraries(kvd_${preloaded} PRIVATE kvd_options ${CMAKE_DL_LIBS})
    set_target_properties(kvd_${preloaded} PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/lib)
  endforeach()
endif()

# The oracle. The tests that need it say so when it is missing; scripts/setup installs it.
find_program(KVD_ETCD etcd)
find_program(KVD_ETCDCTL etcdctl)
