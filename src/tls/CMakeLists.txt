# The client library has this part too.
kvd_library(kv_tls_check
  SOURCES files.cc server_check.cc signed_chain.cc verify.cc
  DEPS kv_base
  PRIVATE_DEPS OpenSSL::SSL OpenSSL::Crypto)
kvd_library(kv_tls
  SOURCES chain_screen.cc cipher_suites.cc context.cc refusals.cc self_signed.cc stream.cc system_cas.cc
  DEPS kv_base kv_tls_check
  PRIVATE_DEPS OpenSSL::SSL OpenSSL::Crypto)
