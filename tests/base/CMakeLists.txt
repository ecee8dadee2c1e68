kvd_test(base_test
  SOURCES files_test.cc hang_guard_test.cc inbox_test.cc log_test.cc log_writer_test.cc memory_brake_test.cc metrics_test.cc numbers_test.cc pace_test.cc process_metrics_test.cc run_as_test.cc status_test.cc
    utf8_test.cc crc32c_test.cc keyed_hash_test.cc spent_pages_test.cc stripes_test.cc waker_test.cc
  DEPS kv_base nlohmann_json::nlohmann_json OpenSSL::Crypto
  LABEL base)

find_package(Python3 REQUIRED COMPONENTS Interpreter)
add_test(NAME filesystem_check
  COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/filesystem_check.py ${CMAKE_SOURCE_DIR}/src ${CMAKE_SOURCE_DIR}/cmd)
add_test(NAME hash_check COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/hash_check.py ${CMAKE_SOURCE_DIR})
add_test(NAME layout_check
  COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/layout_check.py ${CMAKE_SOURCE_DIR})
