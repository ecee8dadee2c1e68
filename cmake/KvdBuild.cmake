# How every target is built: ccache where present, warnings as errors, sanitizers by
# preset, and two functions, kvd_library() and kvd_test(), so that a folder's CMakeLists.txt is a list of files.

if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE Release CACHE STRING "" FORCE)
endif()
set(CMAKE_CXX_FLAGS_RELEASE "-O2 -g1")  # KV_CHECK stays on in every build, and so does assert()
# For a first look (scripts/up): it compiles in half the time.
set(CMAKE_CXX_FLAGS_QUICK "-Og -Wno-maybe-uninitialized -DXXH_NO_INLINE_HINTS=1")  # -Og cannot inline what xxHash demands
# Optimising code with checks in it takes longer than running it unoptimised.
set(CMAKE_CXX_FLAGS_SANITIZE "-O0 -g1")
set(CMAKE_CXX_FLAGS_FUZZ "-O1 -g1")  # but not if it runs for hours (scripts/fuzz)

find_program(CCACHE ccache)
if(CCACHE)
  # All checkouts share the cache, so ccache must see no path of this one. CMake writes such paths into the file of each
  # group of sources. ccache can ignore them only in the preprocessor's output, so its depend mode must stay off.
  add_compile_options(-ffile-prefix-map=${CMAKE_SOURCE_DIR}/=)
  set(CMAKE_C_COMPILER_LAUNCHER env CCACHE_BASEDIR=${CMAKE_SOURCE_DIR} CCACHE_NODEPEND=1 ${CCACHE})
  set(CMAKE_CXX_COMPILER_LAUNCHER ${CMAKE_C_COMPILER_LAUNCHER})
endif()

# g++ spends 7 % of its time collecting its own garbage. It need not where each compiler can have 4 GiB.
cmake_host_system_information(RESULT memory_mib QUERY TOTAL_PHYSICAL_MEMORY)
cmake_host_system_information(RESULT cores QUERY NUMBER_OF_LOGICAL_CORES)
math(EXPR mib_per_compiler "${memory_mib} / (${cores} + 2)")
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND mib_per_compiler GREATER_EQUAL 4096)
  add_compile_options(--param=ggc-min-heapsize=2097152)
endif()

# Most of a source's compile time goes into the headers of protobuf, Asio and RocksDB, so sources are compiled in groups:
# a whole build takes a third of the time. -DCMAKE_UNITY_BUILD=OFF compiles each by itself.
option(CMAKE_UNITY_BUILD "Compile the sources of a target in groups" ON)
set(CMAKE_UNITY_BUILD_BATCH_SIZE 10 CACHE STRING "Sources in a group; 0: all of a target")
if(CMAKE_UNITY_BUILD AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # A class may have members whose types are local to its source. g++ treats the sources of a group as headers.
  add_compile_options($<$<COMPILE_LANGUAGE:CXX>:-Wno-subobject-linkage>)
endif()

# The code is position-independent, for the shared library. g++ would then inline no function that has external linkage.
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  add_compile_options(-fno-semantic-interposition)
endif()

# It links a test in a fifth of the time that GNU ld takes.
find_program(MOLD mold)
if(MOLD AND (CMAKE_CXX_COMPILER_ID STREQUAL "Clang" OR CMAKE_CXX_COMPILER_VERSION VERSION_GREATER_EQUAL 12.1))
  add_link_options(-fuse-ld=mold)
endif()

add_library(kvd_options INTERFACE)
target_compile_options(kvd_options INTERFACE -Wall -Wextra -Wpedantic -Wno-missing-field-initializers -Wshadow -Wnon-virtual-dtor -Werror)
target_include_directories(kvd_options INTERFACE ${CMAKE_SOURCE_DIR}/src)
if(KVD_SANITIZE)
  add_compile_options(-fsanitize=${KVD_SANITIZE} -fno-omit-frame-pointer -g1)
  add_link_options(-fsanitize=${KVD_SANITIZE})
  # libFuzzer needs to know which code an input reaches (tests/fuzz).
  if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang" AND KVD_SANITIZE MATCHES "address")
    set(KVD_FUZZ ON)
    # In a group of sources, it confuses the names of one source with those of another.
    target_compile_options(kvd_options INTERFACE -Wno-shadow)
    add_compile_options(-fsanitize=fuzzer-no-link)
  endif()
  # With the sanitizers' instrumentation, g++ 12 gives false warnings in Boost's headers.
  if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
    add_compile_options(-Wno-array-bounds -Wno-maybe-uninitialized -Wno-stringop-overflow)
  endif()
  if(KVD_SANITIZE MATCHES "thread")
    # g++ 12 warns about every std::atomic_thread_fence in Asio under tsan; the warning is not about our code.
    add_compile_options(-Wno-tsan)
    # gRPC must find the functions of tests/tsan_suppressions.cc, also in a program that links only libkv.so.
    add_link_options(LINKER:--export-dynamic-symbol=grpc_call_start_batch
                     LINKER:--export-dynamic-symbol=grpc_completion_queue_next)
  endif()
endif()

# kvd_compile_alone(DIRECTORY SOURCE...): takes these sources out of their groups, in DIRECTORY and below, and optimises
# them little. A change to one of them then compiles in seconds.
function(kvd_compile_alone directory)
  foreach(source ${ARGN})
    set_source_files_properties(${CMAKE_SOURCE_DIR}/${source} DIRECTORY ${directory} PROPERTIES
      SKIP_UNITY_BUILD_INCLUSION ON COMPILE_OPTIONS "-Og;-Wno-error;-DXXH_NO_INLINE_HINTS=1")
  endforeach()
  get_property(below DIRECTORY ${directory} PROPERTY SUBDIRECTORIES)
  foreach(one ${below})
    kvd_compile_alone(${one} ${ARGN})
  endforeach()
endfunction()

# kvd_library(NAME SOURCES a.cc ... DEPS targets ...): a static library.
function(kvd_library name)
  cmake_parse_arguments(ARG "" "" "SOURCES;DEPS;PRIVATE_DEPS" ${ARGN})
  add_library(${name} STATIC ${ARG_SOURCES})
  target_link_libraries(${name} PUBLIC kvd_options ${ARG_DEPS} PRIVATE ${ARG_PRIVATE_DEPS})
endfunction()

# kvd_test(NAME SOURCES a.cc ... DEPS targets ... [LABEL l] [TIMEOUT s]): one GoogleTest binary, each of its tests a
# ctest of its own, labelled with the folder's name unless another is given.
function(kvd_test name)
  cmake_parse_arguments(ARG "" "TIMEOUT;LABEL" "SOURCES;DEPS" ${ARGN})
  add_executable(${name} ${ARG_SOURCES})
  if(KVD_SANITIZE MATCHES "thread")
    target_sources(${name} PRIVATE ${CMAKE_SOURCE_DIR}/tests/tsan_suppressions.cc)
  endif()
  target_link_libraries(${name} PRIVATE kvd_options ${ARG_DEPS} kv_test_ports kv_test_warm_abseil GTest::gmock
    GTest::gtest_main)
  target_include_directories(${name} PRIVATE ${CMAKE_SOURCE_DIR}/tests ${CMAKE_SOURCE_DIR})
  if(NOT ARG_TIMEOUT)
    set(ARG_TIMEOUT 120)
  endif()
  if(NOT ARG_LABEL)
    get_filename_component(ARG_LABEL ${CMAKE_CURRENT_SOURCE_DIR} NAME)
  endif()
  # The code under test is optimised. Optimising the tests too takes longer than running them, except in the simulator.
  if(NOT ARG_LABEL STREQUAL "sim")
    target_compile_options(${name} PRIVATE "$<$<AND:$<CONFIG:Release>,$<CXX_COMPILER_ID:GNU>>:-Og;-Wno-maybe-uninitialized>")
  endif()
  if(KVD_SANITIZE)
    # Starting a program with the checks in it takes longer than most tests, so each process runs a third of them.
    foreach(part 0 1 2)
      add_test(NAME ${name}.${part} COMMAND ${name})
      set_tests_properties(${name}.${part} PROPERTIES
        TIMEOUT 900 LABELS ${ARG_LABEL} ENVIRONMENT "GTEST_TOTAL_SHARDS=3;GTEST_SHARD_INDEX=${part}")
    endforeach()
    return()
  endif()
  gtest_discover_tests(${name} DISCOVERY_MODE PRE_TEST NO_PRETTY_VALUES
    PROPERTIES TIMEOUT ${ARG_TIMEOUT} LABELS ${ARG_LABEL})
endfunction()
