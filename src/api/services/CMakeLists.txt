kvd_library(kv_api_services SOURCES activity.cc all.cc fresh_rights.cc services.cc health_checks.cc lease.cc ops.cc recipes.cc watch.cc DEPS kv_call_table kv_api_net kv_server
            PRIVATE_DEPS nlohmann_json::nlohmann_json)
target_compile_definitions(kv_api_services PRIVATE KVD_VERSION="${PROJECT_VERSION}")
