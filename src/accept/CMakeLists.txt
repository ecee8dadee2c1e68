kvd_library(kv_accept
  SOURCES acceptor.cc origin.cc
  DEPS kv_base absl::any_invocable absl::hash Boost::headers)
