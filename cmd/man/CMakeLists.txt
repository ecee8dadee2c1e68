# The code that generates the manual pages of both programs.
kvd_library(kv_man SOURCES page.cc PRIVATE_DEPS kv_base)
target_include_directories(kv_man PUBLIC ${CMAKE_SOURCE_DIR}/cmd)
target_compile_definitions(kv_man PRIVATE KVD_VERSION="${PROJECT_VERSION}" KVD_VERSION_DATE="${KVD_VERSION_DATE}")
