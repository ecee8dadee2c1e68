# An external program that embeds its own members; built by tests/client/installed_test.py.
cmake_minimum_required(VERSION 3.25)
project(elsewhere)
find_package(kv 0.1 REQUIRED COMPONENTS server)
add_executable(embedding program.cc)
target_link_libraries(embedding PRIVATE kv::server)
