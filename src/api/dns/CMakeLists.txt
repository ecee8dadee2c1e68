kvd_library(kv_api_dns SOURCES dns_server.cc lookup.cc message.cc search.cc zone.cc DEPS kv_server PRIVATE_DEPS kv_accept Boost::headers nlohmann_json::nlohmann_json)
