kvd_library(kv_yaml SOURCES settings_file.cc DEPS kv_base yaml-cpp PRIVATE_DEPS absl::strings)
target_include_directories(kv_yaml PUBLIC ${CMAKE_SOURCE_DIR}/cmd)
