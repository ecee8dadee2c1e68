# Certificates for the tests of all modules.
add_library(kv_test_authority STATIC authority.cc)
target_link_libraries(kv_test_authority PUBLIC kvd_options kv_base PRIVATE OpenSSL::Crypto)
target_include_directories(kv_test_authority PUBLIC ${CMAKE_SOURCE_DIR}/tests)
kvd_test(tls_test
  SOURCES cipher_suites_test.cc context_test.cc reload_test.cc self_signed_test.cc
  DEPS kv_tls kv_test_authority OpenSSL::SSL)
