kvd_library(kv_archive
  SOURCES directory_place.cc name.cc place.cc schedule.cc s3_place.cc s3_signature.cc timeline.cc web_client.cc
  DEPS kv_base
  PRIVATE_DEPS Boost::headers OpenSSL::SSL OpenSSL::Crypto)
