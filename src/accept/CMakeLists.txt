kvd_library(kv_accept
  SOURCES accepted.cc acceptor.cc address_list.cc header_reader.cc ip_address.cc origin.cc proxy_header.cc
    shedder.cc socket_guard.cc steering.cc trusted_proxies.cc waiting_line.cc
  DEPS kv_base absl::any_invocable absl::flat_hash_map absl::strings Boost::headers)
