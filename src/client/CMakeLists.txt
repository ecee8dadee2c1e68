# gRPC's headers cost five seconds a file: they are in endpoints.h and what includes it, and nowhere else.
kvd_library(kv_client
  SOURCES
    async.cc auth.cc cache.cc client.cc convert.cc election.cc keep_alive_stream.cc lease.cc mutex.cc
    namespace.cc queue.cc range.cc registry.cc semaphore.cc session.cc stm.cc ticket.cc watch.cc watch_stream.cc
    c/kv.cc c/locks.cc
    connection/address.cc connection/async_calls.cc connection/calls.cc connection/channel_credentials.cc connection/endpoints.cc connection/fork.cc
    connection/login.cc connection/loop.cc connection/poller.cc connection/retry.cc connection/under_way.cc
    model/txn.cc model/types.cc
  DEPS kv_base
  PRIVATE_DEPS kv_client_proto kv_tls_check gRPC::grpc++ absl::strings nlohmann_json::nlohmann_json)
add_library(kv::client ALIAS kv_client)
include(KvdClientPackage)
