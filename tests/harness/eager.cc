// Makes a unit test the slowest thread of its process: preloaded (LD_PRELOAD), it keeps the process on one core, where
// each other thread runs before the main one. A test that passes only because it is quicker than the code under test
// then fails always, instead of once in a hundred runs. Other programs are left alone. It needs the right to use
// real-time priorities. `scripts/test --eager` uses it.
#include <dlfcn.h>
#include <pthread.h>
#include <sched.h>

#include <cerrno>
#include <string_view>

namespace {

bool is_unit_test() {
  const std::string_view name = program_invocation_short_name;
  return name.ends_with("_test") || name.ends_with("_tests");
}

// Later threads inherit that.
void stay_on_this_core() {
  cpu_set_t core;
  CPU_ZERO(&core);
  CPU_SET(static_cast<size_t>(sched_getcpu()), &core);
  (void)sched_setaffinity(0, sizeof core, &core);
}

}  // namespace

extern "C" int pthread_create(pthread_t* thread, const pthread_attr_t* attributes, void* (*run)(void*),
                              void* argument) {
  static auto* const create = reinterpret_cast<decltype(&pthread_create)>(dlsym(RTLD_NEXT, "pthread_create"));
  if (!is_unit_test()) return create(thread, attributes, run, argument);
  stay_on_this_core();
  const int error = create(thread, attributes, run, argument);
  const sched_param lowest{.sched_priority = 1};
  if (error == 0) (void)pthread_setschedparam(*thread, SCHED_RR, &lowest);
  return error;
}
