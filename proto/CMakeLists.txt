# The wire. kv_proto holds the messages only; the gRPC stubs, whose headers are heavy, are in kv_proto_grpc,
# which src/client and the tests alone link.
set(protos
  mvccpb/kv.proto authpb/auth.proto etcdserverpb/rpc.proto v3lockpb/v3lock.proto v3electionpb/v3election.proto
  kvdpb/command.proto kvdpb/etcd_log.proto kvdpb/peer.proto kvdpb/rpc.proto
  otlp/trace.proto)
set(grpc_protos etcdserverpb/rpc.proto v3lockpb/v3lock.proto v3electionpb/v3election.proto kvdpb/rpc.proto)
set(out ${CMAKE_CURRENT_BINARY_DIR})

set(sources)
foreach(p ${protos})
  string(REPLACE ".proto" ".pb" stem ${p})
  add_custom_command(
    OUTPUT ${out}/${stem}.cc ${out}/${stem}.h
    COMMAND protobuf::protoc -I ${CMAKE_CURRENT_SOURCE_DIR} --cpp_out=${out} ${p}
    WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR}
    DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/${p} VERBATIM)
  list(APPEND sources ${out}/${stem}.cc)
endforeach()
add_library(kv_proto STATIC ${sources})
target_include_directories(kv_proto SYSTEM PUBLIC ${out})
target_link_libraries(kv_proto PUBLIC kvd_protobuf)

set(grpc_sources)
foreach(p ${grpc_protos})
  string(REPLACE ".proto" ".grpc.pb" stem ${p})
  add_custom_command(
    OUTPUT ${out}/${stem}.cc ${out}/${stem}.h
    COMMAND protobuf::protoc -I ${CMAKE_CURRENT_SOURCE_DIR} --grpc_out=${out}
            --plugin=protoc-gen-grpc=$<TARGET_FILE:gRPC::grpc_cpp_plugin> ${p}
    WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR}
    DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/${p} VERBATIM)
  list(APPEND grpc_sources ${out}/${stem}.cc)
endforeach()
add_library(kv_proto_grpc STATIC ${grpc_sources})
target_link_libraries(kv_proto_grpc PUBLIC kv_proto gRPC::grpc++)
# protoc uses the same internal names in every file.
set_source_files_properties(${sources} ${grpc_sources} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

# The client's own copy of etcd's messages. A program may have these messages from elsewhere too, such as another etcd
# client, and protobuf ends a process in which a message is registered twice. So the copy is in C++ namespaces below
# kv::client, and for protobuf's lite runtime, which registers nothing. What is on the wire is the same.
set(client_out ${out}/client)
set(client_sources)
foreach(p mvccpb/kv authpb/auth etcdserverpb/rpc kvdpb/rpc)
  set(from ${CMAKE_CURRENT_SOURCE_DIR}/${p}.proto)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${from})
  file(READ ${from} text)
  string(REGEX REPLACE "\npackage ([a-z]+);\n" "\npackage kv.client.\\1;\noption optimize_for = LITE_RUNTIME;\n" text "${text}")
  string(REGEX REPLACE "\nimport \"" "\nimport \"client/" text "${text}")
  file(CONFIGURE OUTPUT ${client_out}/${p}.proto CONTENT "${text}" @ONLY)
  set(kinds .pb)
  if(p MATCHES "/rpc$")
    list(APPEND kinds .grpc.pb)
  endif()
  set(made)
  foreach(kind ${kinds})
    list(APPEND made ${client_out}/${p}${kind}.cc ${client_out}/${p}${kind}.h)
    list(APPEND client_sources ${client_out}/${p}${kind}.cc)
  endforeach()
  add_custom_command(
    OUTPUT ${made}
    COMMAND protobuf::protoc -I ${out} --cpp_out=${out} --grpc_out=${out}
            --plugin=protoc-gen-grpc=$<TARGET_FILE:gRPC::grpc_cpp_plugin> client/${p}.proto
    # The services keep their names.
    COMMAND sed -i "s|\"/kv[.]client[.]|\"/|" ${client_out}/${p}.grpc.pb.cc
    DEPENDS ${client_out}/${p}.proto VERBATIM)
endforeach()
add_library(kv_client_proto STATIC ${client_sources})
target_include_directories(kv_client_proto SYSTEM PUBLIC ${out})
target_link_libraries(kv_client_proto PUBLIC protobuf::libprotobuf gRPC::grpc++)
set_source_files_properties(${client_sources} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
