# The messages of the two standard services of a gRPC server.
set(wire health/v1/health reflection/v1/reflection reflection/v1alpha/reflection)
set(wire_out ${CMAKE_BINARY_DIR}/proto)
set(wire_sources)
foreach(stem ${wire})
  add_custom_command(
    OUTPUT ${wire_out}/grpc/${stem}.pb.cc ${wire_out}/grpc/${stem}.pb.h
    COMMAND protobuf::protoc -I ${CMAKE_SOURCE_DIR}/proto --cpp_out=${wire_out} grpc/${stem}.proto
    WORKING_DIRECTORY ${CMAKE_SOURCE_DIR}/proto
    DEPENDS ${CMAKE_SOURCE_DIR}/proto/grpc/${stem}.proto VERBATIM)
  list(APPEND wire_sources ${wire_out}/grpc/${stem}.pb.cc)
endforeach()
set_source_files_properties(${wire_sources} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
add_library(kv_door_proto STATIC ${wire_sources})
target_include_directories(kv_door_proto SYSTEM PUBLIC ${wire_out})
target_link_libraries(kv_door_proto PUBLIC kvd_protobuf)

kvd_library(kv_api_net
  SOURCES wire/access.cc io/block_pool.cc connection.cc core.cc grpc_call.cc grpc_stream_call.cc grpc_unary_call.cc wire/escapes.cc wire/grpc_wire.cc wire/head_rules.cc health.cc
          http1_session.cc http2_exchange.cc http2_memory.cc http2_receive.cc http2_session.cc http2_uploads.cc http_exchange.cc io/io_thread.cc io/parse_thread.cc
          io/places.cc listen_address.cc reflection.cc relief.cc router.cc server.cc io/socket.cc
          io/timer_wheel.cc io/work_line.cc
  DEPS kv_accept kv_call_table kv_tls absl::flat_hash_map absl::flat_hash_set
  PRIVATE_DEPS kv_door_proto kvd_nghttp2 Boost::headers ZLIB::ZLIB)
if(KVD_SANITIZE AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # g++ 12 takes boost::none in Beast's parser for uninitialised under the sanitizers; the warning is not about our code.
  set_source_files_properties(http1_session.cc PROPERTIES COMPILE_OPTIONS -Wno-maybe-uninitialized)
endif()
