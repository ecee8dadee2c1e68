kvd_library(kv_tls
  SOURCES chain_screen.cc cipher_suites.cc context.cc files.cc refusals.cc self_signed.cc signed_chain.cc stream.cc system_cas.cc verify.cc
  DEPS kv_base
  PRIVATE_DEPS OpenSSL::SSL OpenSSL::Crypto)
