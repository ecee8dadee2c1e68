# The bytes of messages and configurations; the streams between members.
kvd_library(kv_raft_codec SOURCES transport/codec.cc DEPS kv_base)
kvd_library(kv_raft_transport
  SOURCES transport/incarnations.cc transport/member_urls.cc transport/transport.cc transport/transport_inbound.cc transport/transport_link.cc transport/transport_lookup.cc transport/transport_moves.cc transport/transport_query.cc transport/transport_socket.cc transport/transport_strangers.cc transport/transport_wire.cc
  DEPS kv_accept kv_raft_codec kv_base kv_tls Boost::system)
