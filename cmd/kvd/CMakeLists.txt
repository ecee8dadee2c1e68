add_subdirectory(settings)
add_executable(kvd main.cc allocator.cc discovery.cc discovery_service.cc disk_wait.cc gateway.cc grpc_proxy.cc service_manager.cc trace_export.cc
  socket_limits.cc v2_discovery.cc v2_proxy.cc proxy_certificate.cc)
target_link_libraries(kvd PRIVATE kvd_options kvd_settings kv_dns kv_embed kv_api_ui kv_api_net kv_server kv_tls
  kv_accept kv_api_json kv_archive kv_proxy CLI11::CLI11 gRPC::grpc++ nlohmann_json::nlohmann_json)
# Sanitizers bring an allocator of their own.
if(NOT KVD_SANITIZE)
  find_library(JEMALLOC NAMES libjemalloc_pic.a REQUIRED)
  target_compile_definitions(kvd PRIVATE KVD_JEMALLOC)
  target_link_libraries(kvd PRIVATE ${JEMALLOC})
endif()
if(KVD_SANITIZE MATCHES "undefined" AND CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  target_compile_options(kvd PRIVATE -fno-sanitize=function)  # with it, clang 14 can't compile the gateway's coroutines
endif()
target_compile_definitions(kvd PRIVATE KVD_VERSION="${PROJECT_VERSION}")
set_target_properties(kvd PROPERTIES KVD_ARCHIVES ON)
if(CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
  set(crc_symbol _ZN7rocksdb6crc32c6ExtendEjPKcm)
  target_sources(kvd PRIVATE rocksdb_crc.cc)
  set_source_files_properties(rocksdb_crc.cc PROPERTIES COMPILE_DEFINITIONS KVD_ROCKSDB_CRC="${crc_symbol}")
  target_link_options(kvd PRIVATE -Wl,--wrap=${crc_symbol})
endif()
kvd_manual(kvd 8)
