# The seeded simulator: kvd_sim for people, sim_test for ctest. See README.md.
kvd_library(kvd_simulator
  SOURCES breaks.cc chain_state_machine.cc change_checker.cc change_service.cc checker.cc cluster.cc command.cc digest.cc history.cc nemesis.cc
          options.cc runner.cc sim_disk.cc sim_network.cc sim_node.cc sim_node_storage.cc
  DEPS kv_server_core kv_raft_core kv_base)

# The machine with the real store; apart, so that the simulator of the core stays light.
kvd_library(kvd_store_simulator
  SOURCES store/lease_checker.cc store/lease_client.cc store/lease_service.cc store/once_client.cc store/store_checker.cc
          store/store_client.cc store/store_machine.cc store/store_run_options.cc store/store_service.cc
          store/store_state_machine.cc store/watch_client.cc store/watch_service.cc
  DEPS kvd_simulator kv_call_table kv_server_core kv_store store_test_support)
target_include_directories(kvd_store_simulator PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}/..)

add_executable(kvd_sim kvd_sim.cc)
target_link_libraries(kvd_sim PRIVATE kvd_store_simulator CLI11::CLI11)

kvd_test(sim_test
  SOURCES breaks_test.cc history_test.cc sim_test.cc
  DEPS kvd_simulator LABEL sim TIMEOUT 600)

kvd_test(store_sim_test
  SOURCES store/store_breaks_test.cc store/store_sim_test.cc
  DEPS kvd_store_simulator LABEL sim TIMEOUT 900)
