// Makes kvd run as on a loaded machine: preloaded (LD_PRELOAD), it delays syncs, and now and then a thread that wakes.
// A test that assumes an order which kvd does not promise then fails often instead of once in a hundred runs.
// Other programs are left alone. `scripts/test --jitter` uses it.
#include <dlfcn.h>
#include <pthread.h>
#include <sys/epoll.h>

#include <cerrno>
#include <chrono>
#include <random>
#include <string_view>
#include <thread>

namespace {

using std::chrono::milliseconds;
using std::chrono::steady_clock;

const steady_clock::time_point kStart = steady_clock::now();

bool is_kvd() { return std::string_view(program_invocation_short_name) == "kvd"; }

// Sleeps in one of `one_in` calls, for up to `most`.
void maybe_pause(unsigned one_in, milliseconds most) {
  if (!is_kvd()) return;
  // Most such races are with the start of a member. Later pauses are rarer, so that long tests still end.
  if (steady_clock::now() - kStart > std::chrono::seconds(2)) one_in *= 30;
  const int saved = errno;
  thread_local std::minstd_rand random(std::random_device{}());
  if (random() % one_in == 0) std::this_thread::sleep_for(milliseconds(random() % most.count()));
  errno = saved;
}

template <typename Function>
Function* real(const char* name) {
  return reinterpret_cast<Function*>(dlsym(RTLD_NEXT, name));
}

}  // namespace

extern "C" int fdatasync(int fd) {
  static auto* const call = real<int(int)>("fdatasync");
  maybe_pause(2, milliseconds(60));
  return call(fd);
}

extern "C" int epoll_wait(int fd, epoll_event* events, int size, int timeout_ms) {
  static auto* const call = real<int(int, epoll_event*, int, int)>("epoll_wait");
  const int ready = call(fd, events, size, timeout_ms);
  maybe_pause(8, milliseconds(30));
  return ready;
}

// The pause is without the mutex, as for a thread that is woken late.
static int woken_late(int result, pthread_mutex_t* mutex) {
  if (!is_kvd()) return result;
  pthread_mutex_unlock(mutex);
  maybe_pause(4, milliseconds(40));
  pthread_mutex_lock(mutex);
  return result;
}

extern "C" int pthread_cond_wait(pthread_cond_t* condition, pthread_mutex_t* mutex) {
  static auto* const call = real<int(pthread_cond_t*, pthread_mutex_t*)>("pthread_cond_wait");
  return woken_late(call(condition, mutex), mutex);
}

extern "C" int pthread_cond_clockwait(pthread_cond_t* condition, pthread_mutex_t* mutex, clockid_t clock,
                                      const timespec* until) {
  static auto* const call =
      real<int(pthread_cond_t*, pthread_mutex_t*, clockid_t, const timespec*)>("pthread_cond_clockwait");
  return woken_late(call(condition, mutex, clock, until), mutex);
}
