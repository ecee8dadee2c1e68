kvd_library(kv_proxy
  SOURCES answer_turns.cc callers.cc encoded_events.cc exchange.cc key_prefix.cc lane.cc link.cc opening_line.cc
          proxy_list.cc proxy_table.cc range_cache.cc shared_watches.cc shared_watches_groups.cc stream_lag.cc
          tls_relay.cc tunnel.cc upstream.cc watch_shares.cc
  DEPS kv_base kv_call_table kv_client
  PRIVATE_DEPS kv_api_net kv_call_turns kv_client_proto kv_tls kvd_nghttp2 Boost::headers gRPC::grpc++)
