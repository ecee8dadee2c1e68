# An external program that uses the installed library; built by ../installed_test.py.
cmake_minimum_required(VERSION 3.25)
project(elsewhere LANGUAGES C CXX)
find_package(kv 0.1 REQUIRED)

# It has etcd's messages from elsewhere too: protobuf ends a process in which the library registers them again.
protobuf_generate_cpp(messages headers ${PROTO}/mvccpb/kv.proto)
add_executable(in_cpp program.cc ${messages})
target_link_libraries(in_cpp PRIVATE kv::client)
add_executable(in_c program.c ${messages})
target_link_libraries(in_c PRIVATE kv::kv protobuf::libprotobuf)
