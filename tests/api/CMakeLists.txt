kvd_test(api_unit_test
  SOURCES activity_test.cc block_pool_test.cc console_test.cc dns_test.cc grpc_wire_test.cc head_rules_test.cc io_thread_test.cc json_codec_test.cc memory_budget_test.cc regulars_test.cc router_test.cc timer_wheel_test.cc tracing_test.cc upload_reserve_test.cc websocket_frames_test.cc
  DEPS kv_api_net kv_api_json kv_api_audit kv_api_dns kv_api_ui kv_dns kv_test_proto ZLIB::ZLIB resolv nlohmann_json::nlohmann_json)
kvd_test(api_net_test
  SOURCES answer_room_test.cc gateway_test.cc grpc_call_test.cc http1_test.cc http2_abuse_test.cc http_stream_test.cc net_fixture.cc raw_peer.cc request_cost_test.cc server_test.cc stream_test.cc
  DEPS kv_test_service kv_api_json PkgConfig::nghttp2)
kvd_test(api_tls_test
  SOURCES net_fixture.cc raw_peer.cc tls_peer.cc tls_test.cc
  DEPS kv_test_service kv_api_json kv_test_authority kv_tls PkgConfig::nghttp2 OpenSSL::SSL)
# Every call through every front end, as every kind of caller.
kvd_test(api_auth_test
  SOURCES auth_doors.cc auth_walk_test.cc auth_matrix_test.cc auth_advisories_test.cc raw_peer.cc
  DEPS kv_embed kv_api_audit kv_api_services kv_api_json kv_api_net kv_server kv_proto gRPC::grpc++ PkgConfig::nghttp2
  TIMEOUT 300)
# With a member behind the front ends.
kvd_test(api_member_test
  SOURCES lease_stream_test.cc memory_short_test.cc range_stream_test.cc raw_peer.cc rest_test.cc
  DEPS kv_api_json kv_api_rest kv_api_services kv_api_net kv_server kv_proto_grpc gRPC::grpc++ PkgConfig::nghttp2)
