kvd_library(kv_archive
  SOURCES directory_place.cc name.cc place.cc schedule.cc s3_place.cc s3_signature.cc timeline.cc web_client.cc
  DEPS kv_base
  PRIVATE_DEPS kv_tls absl::strings Boost::headers OpenSSL::SSL OpenSSL::Crypto)
# Beast 1.81 fails a wrong assertion when an empty chunked answer arrives in pieces.
set_source_files_properties(web_client.cc PROPERTIES COMPILE_DEFINITIONS BOOST_DISABLE_ASSERTS)
