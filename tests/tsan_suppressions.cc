// What the thread sanitizer must know about Debian's libraries, which are built without it. It sees some of their
// memory, but not the fences and atomics that order it. tests/client/planted_race_test.cc checks that races in a
// program and around its calls are still reported.
#include <dlfcn.h>
#include <grpc/grpc.h>
#include <sanitizer/tsan_interface.h>

// gRPC orders the start of an operation before its end. These two stand in for gRPC's functions, and tell the sanitizer
// of that order and no other.
grpc_call_error grpc_call_start_batch(grpc_call* call, const grpc_op* ops, size_t count, void* tag, void* reserved) {
  static const auto real = reinterpret_cast<decltype(&grpc_call_start_batch)>(dlsym(RTLD_NEXT, __func__));
  if (tag != nullptr) __tsan_release(tag);
  return real(call, ops, count, tag, reserved);
}

grpc_event grpc_completion_queue_next(grpc_completion_queue* queue, gpr_timespec deadline, void* reserved) {
  static const auto real = reinterpret_cast<decltype(&grpc_completion_queue_next)>(dlsym(RTLD_NEXT, __func__));
  const grpc_event event = real(queue, deadline, reserved);
  if (event.type == GRPC_OP_COMPLETE && event.tag != nullptr) __tsan_acquire(event.tag);
  return event;
}

// Reports with a frame inside librocksdb or gRPC's core mean nothing: these libraries use the program's copies of
// std::string and other templates for their own data. CallOpClientRecvStatus copies the text of an error, which gRPC's
// core may have made on any thread.
//
// The sanitizer does see what libgrpc and the parts of Abseil that it calls do inside malloc, memcpy, epoll_wait, ...,
// and takes each hand-over between gRPC's own threads for a race. Those calls are suppressed by the library that makes
// them. Suppressing all calls from libraries without instrumentation (ignore_noninstrumented_modules) would include
// libstdc++, and what its strings do is ours.
//
// A test's fake servers run on gRPC's threads, and read what the test has set before it sent a request: the sanitizer
// doesn't see that order either.
extern "C" const char* __tsan_default_suppressions();
extern "C" const char* __tsan_default_suppressions() {
  return "race:librocksdb\n"
#if defined(KVD_BUSY_STORE)
         "race:rocksdb::\n"  // linked into kvd, where it is no library of its own
         // RocksDB's frame is missing where the sanitizer has forgotten the stack of an older write. Only these
         // functions read RocksDB's bytes without calling it; they touch nothing else that is shared.
         "race:kv::store::decode_record\n"
         "race:kv::store::decode_change\n"
         "race:kv::store::HistoryReader::\n"
         "race:kv::store::fill_key_value\n"
         "race:kv::store::Database::records\n"
         // RocksDB's threads that open tables share a static set of names. kvd's own sets of strings have another hash.
         "race:std::_Hashtable<*_Identity*std::hash<std::__cxx11::basic_string*>::find\n"
#endif
         "race:libgrpc.so\n"
         "race:grpc::internal::CallOpClientRecvStatus::FinishOp\n"
         "race:etcdserverpb::*::Service::Service()\n"
         "called_from_lib:libgrpc.so\n"
         "called_from_lib:libgrpc++.so\n"
         "called_from_lib:libgpr.so\n"
         "called_from_lib:libupb.so\n"
         "called_from_lib:libcares.so\n"
         "called_from_lib:libcrypto.so\n"
         "called_from_lib:libssl.so\n"
         "called_from_lib:libabsl_cord.so\n"
         "called_from_lib:libabsl_cord_internal.so\n"
         "called_from_lib:libabsl_graphcycles_internal.so\n"
         "called_from_lib:libabsl_random_internal_pool_urbg.so\n"
         "called_from_lib:libabsl_status.so\n"
         "called_from_lib:libabsl_strings.so\n"
         "called_from_lib:libabsl_time.so\n"
         "called_from_lib:libabsl_time_zone.so\n";
}

extern "C" const char* __tsan_default_options();
extern "C" const char* __tsan_default_options() { return "history_size=7:die_after_fork=0"; }
