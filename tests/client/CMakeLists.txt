# Tests that need a server run it as a process of their own: Debian's etcd, and kvd where it is built.
if(TARGET kvd)
  set(kvd_path $<TARGET_FILE:kvd>)
endif()

kvd_test(client_unit_test SOURCES address_test.cc retry_test.cc txn_test.cc DEPS kv_client)

kvd_test(client_failure_test
  SOURCES client_failure_test.cc silent_member_test.cc
  DEPS kv_client kv_proto_grpc gRPC::grpc++)

kvd_test(client_watch_failure_test
  SOURCES watch_failure_test.cc
  DEPS kv_client kv_proto_grpc gRPC::grpc++)

kvd_test(client_server_test
  SOURCES client_server_test.cc server_process.cc
  DEPS kv_client)
target_compile_definitions(client_server_test PRIVATE KVD_BINARY="${kvd_path}")
if(TARGET kvd)
  add_dependencies(client_server_test kvd)
endif()

# With clusters whose members are killed; one binary each, so that ctest can run them side by side.
foreach(name watch lease recipes)
  kvd_test(client_${name}_test SOURCES ${name}_test.cc DEPS kv_client kv_harness)
  target_compile_definitions(client_${name}_test PRIVATE KVD_BINARY="${kvd_path}")
  if(TARGET kvd)
    add_dependencies(client_${name}_test kvd)
  endif()
endforeach()

# Against a kvd inside the test's process.
foreach(name asio async cache lock namespace range registry renewal semaphore stm)
  kvd_test(client_${name}_test SOURCES ${name}_test.cc DEPS kv_client kv_embed)
endforeach()
if(KVD_SANITIZE MATCHES "undefined" AND CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  target_compile_options(client_asio_test PRIVATE -fno-sanitize=function)  # with it, clang 14 can't compile a coroutine
endif()
target_link_libraries(client_renewal_test PRIVATE kv_test_authority)

if(KVD_SANITIZE MATCHES "thread")
  kvd_test(client_planted_race_test SOURCES planted_race_test.cc DEPS kv_client kv_harness)
  target_compile_definitions(client_planted_race_test PRIVATE KVD_BINARY="${kvd_path}")
endif()

# The C interface, from C.
add_library(client_c_program OBJECT c_interface.c)
set_target_properties(client_c_program PROPERTIES C_STANDARD 99 C_EXTENSIONS OFF)
target_compile_options(client_c_program PRIVATE -Wall -Wextra -Wpedantic -Wshadow -Werror)
target_include_directories(client_c_program PRIVATE ${CMAKE_SOURCE_DIR}/src ${CMAKE_SOURCE_DIR}/tests)
kvd_test(client_c_interface_test
  SOURCES c_interface_test.cc $<TARGET_OBJECTS:client_c_program>
  DEPS kv_client kv_embed kv_test_authority gRPC::grpc++)

# The programs of docs/examples, built and run as the documentation says.
set(examples "")
foreach(name keys async range namespace watch lease session mutex election semaphore stm cache registry work_queue server
             failover_test service)
  add_executable(example_${name} ${CMAKE_SOURCE_DIR}/docs/examples/${name}.cc)
  target_link_libraries(example_${name} PRIVATE kvd_options kv_client)
  target_include_directories(example_${name} PRIVATE ${CMAKE_BINARY_DIR}/include)
  if(KVD_SANITIZE MATCHES "thread")
    target_sources(example_${name} PRIVATE ${CMAKE_SOURCE_DIR}/tests/tsan_suppressions.cc)
  endif()
  list(APPEND examples ${name}=$<TARGET_FILE:example_${name}>)
endforeach()
list(POP_BACK examples)  # example_service runs until it is told to end: see faults_test.py
target_link_libraries(example_server PRIVATE kv_embed)
target_link_libraries(example_failover_test PRIVATE kv_embed)
foreach(name c counter)
  add_executable(example_${name} ${CMAKE_SOURCE_DIR}/docs/examples/${name}.c)
  target_compile_options(example_${name} PRIVATE -Wall -Wextra -Wpedantic -Werror)
  target_include_directories(example_${name} PRIVATE ${CMAKE_BINARY_DIR}/include)
  target_link_libraries(example_${name} PRIVATE kv_shared)
  if(KVD_SANITIZE)
    set_target_properties(example_${name} PROPERTIES LINKER_LANGUAGE CXX)  # the library needs the sanitizers' C++ parts
  endif()
  if(KVD_SANITIZE MATCHES "thread")
    target_sources(example_${name} PRIVATE ${CMAKE_SOURCE_DIR}/tests/tsan_suppressions.cc)
  endif()
endforeach()
list(APPEND examples c=$<TARGET_FILE:example_c>)
find_package(Python3 REQUIRED COMPONENTS Interpreter)
if(NOT KVD_SANITIZE)
  set(for_bindings --build ${CMAKE_BINARY_DIR})  # Python can't load a library with sanitizers
endif()
function(client_examples name server)
  add_test(NAME client_examples.${name}
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/examples.py --server ${server} ${ARGN} ${examples})
  set_tests_properties(client_examples.${name} PROPERTIES TIMEOUT 300)
endfunction()
client_examples(etcd etcd)
if(TARGET kvd)
  client_examples(kvd $<TARGET_FILE:kvd> ${for_bindings})
endif()
if(TARGET kvd AND TARGET kvctl)
  add_test(NAME client_faults
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/faults_test.py --kvd $<TARGET_FILE:kvd>
      --kvctl $<TARGET_FILE:kvctl> --counter $<TARGET_FILE:example_counter> --service $<TARGET_FILE:example_service>
      --work-queue $<TARGET_FILE:example_work_queue>)
  set_tests_properties(client_faults PROPERTIES TIMEOUT 1200)
endif()

# What is installed is enough to build a program with, by CMake and by pkg-config, and the README's tour is built with it.
# Not with sanitizers, which such a program knows nothing of.
if(NOT KVD_SANITIZE)
  foreach(package client server)
    add_test(NAME ${package}_installed
      COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/installed_test.py ${package}
        --cmake ${CMAKE_COMMAND} --build ${CMAKE_BINARY_DIR} --cxx ${CMAKE_CXX_COMPILER} --cc ${CMAKE_C_COMPILER})
    set_tests_properties(${package}_installed PROPERTIES TIMEOUT 600)
  endforeach()
  if(TARGET kvd)
    add_test(NAME client_readme
      COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/readme_test.py --kvd $<TARGET_FILE:kvd> --build ${CMAKE_BINARY_DIR})
    set_tests_properties(client_readme PROPERTIES TIMEOUT 600)
  endif()
endif()
