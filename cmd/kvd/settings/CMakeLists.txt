# A library, so that the tests can call it.
kvd_library(kvd_settings
  SOURCES client_times.cc command_line.cc config.cc config_file.cc durations.cc empty_values.cc environment.cc etcd_flags.cc feature_gates.cc flags.cc help.cc manual.cc tls_setup.cc unknown_flag.cc
  DEPS kv_api_audit kv_api_dns kv_api_ui kv_api_net kv_server kv_tls
  PRIVATE_DEPS kv_embed kv_man kv_yaml CLI11::CLI11 yaml-cpp absl::strings)
target_include_directories(kvd_settings PUBLIC ${CMAKE_SOURCE_DIR}/cmd)
target_compile_definitions(kvd_settings PRIVATE KVD_VERSION="${PROJECT_VERSION}")
