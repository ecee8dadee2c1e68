# Sends unexpected bytes to all code that reads untrusted input. See README.md. libFuzzer comes with clang.
if(NOT KVD_FUZZ)
  return()
endif()
add_executable(kvd_fuzz
  connection.cc file_targets.cc http_targets.cc link_target.cc log_target.cc main.cc member_target.cc peer_targets.cc targets.cc
  text_targets.cc)
# Not their libraries, whose other sources include gRPC's headers and take minutes to compile.
target_sources(kvd_fuzz PRIVATE ${CMAKE_SOURCE_DIR}/src/proxy/upstream/dialler.cc
  ${CMAKE_SOURCE_DIR}/src/proxy/upstream/exchange.cc ${CMAKE_SOURCE_DIR}/src/proxy/upstream/link.cc
  ${CMAKE_SOURCE_DIR}/src/client/connection/address.cc)
target_link_libraries(kvd_fuzz PRIVATE kvd_options kv_test_ports kv_test_service kv_api_json kv_api_rest kv_api_net kv_server kv_tls
  kv_api_dns kv_api_services kv_dns kv_embed kvd_nghttp2 kvd_settings OpenSSL::Crypto)
target_include_directories(kvd_fuzz PRIVATE ${CMAKE_SOURCE_DIR}/tests ${CMAKE_SOURCE_DIR})
target_link_options(kvd_fuzz PRIVATE -fsanitize=fuzzer)
foreach(target http1 http2 json rest token config dns peer backup log bolt snapshot etcd_log member rights proxy link)
  # The inputs that the long runs have found. The fuzzer adds its new ones there.
  set(archive ${CMAKE_CURRENT_SOURCE_DIR}/corpus/${target}.tar.xz)
  set(inputs ${CMAKE_CURRENT_BINARY_DIR}/inputs/${target})
  file(REMOVE_RECURSE ${inputs})
  file(MAKE_DIRECTORY ${inputs})
  # Those of these two would take most of the 30 s in this build.
  if(EXISTS ${archive} AND NOT target MATCHES "^(http1|config)$")
    file(ARCHIVE_EXTRACT INPUT ${archive} DESTINATION ${inputs})
  endif()
  add_test(NAME fuzz.${target} COMMAND kvd_fuzz ${target} ${inputs} -seed=1 -max_total_time=30 -print_final_stats=1)
  set_tests_properties(fuzz.${target} PROPERTIES LABELS fuzz TIMEOUT 100000)
endforeach()
