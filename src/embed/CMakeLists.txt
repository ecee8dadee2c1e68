kvd_library(kv_embed
  SOURCES connection_share.cc memory_plan.cc port_reservation.cc server.cc serving_member.cc
  DEPS kv_base
  PRIVATE_DEPS kv_api_services kv_api_dns kv_api_json kv_api_rest kv_api_ui kv_api_net kv_server kv_tls)
add_library(kv::server ALIAS kv_embed)
include(KvdServerPackage)
