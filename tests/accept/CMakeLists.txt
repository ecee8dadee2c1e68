kvd_test(accept_test
  SOURCES acceptor_test.cc by_origin_test.cc header_reader_test.cc proxies_test.cc shedder_test.cc
          socket_guard_test.cc waiting_line_test.cc
  DEPS kv_accept)
