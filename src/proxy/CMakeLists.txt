kvd_library(kv_proxy
  SOURCES answer_turns.cc callers.cc drop_limit.cc encoded_events.cc key_prefix.cc opening_line.cc proxy_list.cc
          proxy_table.cc range_cache.cc shared_watches.cc shared_watches_groups.cc stream_lag.cc tls_relay.cc tunnel.cc
          watch_shares.cc
          upstream/dialler.cc upstream/exchange.cc upstream/lane.cc upstream/link.cc upstream/upstream.cc
  DEPS kv_base kv_call_table kv_client
  PRIVATE_DEPS kv_api_net kv_call_turns kv_client_proto kv_tls kvd_nghttp2 Boost::headers gRPC::grpc++
               nlohmann_json::nlohmann_json)
