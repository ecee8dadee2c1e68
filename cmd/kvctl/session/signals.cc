#include "kvctl/session/signals.h"

#include <poll.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <condition_variable>
#include <mutex>

#include "base/check.h"

namespace kv::kvctl {

Signals::Signals(Hangup hangup) {
  sigset_t ours;
  sigemptyset(&ours);
  sigaddset(&ours, SIGINT);
  sigaddset(&ours, SIGTERM);
  struct sigaction now {};
  if (hangup == Hangup::kCaught && ::sigaction(SIGHUP, nullptr, &now) == 0 && now.sa_handler != SIG_IGN)
    sigaddset(&ours, SIGHUP);
  ::pthread_sigmask(SIG_BLOCK, &ours, &before_);
  signals_ = ::signalfd(-1, &ours, SFD_CLOEXEC);
  end_ = ::eventfd(0, EFD_CLOEXEC);
  KV_CHECK(signals_ >= 0 && end_ >= 0, "no file descriptor for signals");
  thread_ = std::thread([this] {
    std::array<pollfd, 2> files{pollfd{signals_, POLLIN, 0}, pollfd{end_, POLLIN, 0}};
    while (::poll(files.data(), files.size(), -1) < 0 && errno == EINTR) {
    }
    // The signal stays pending: further ones change nothing.
    if ((files[0].revents & POLLIN) != 0) stop_.request_stop();
  });
}

void Signals::wait(std::chrono::nanoseconds time) const {
  std::mutex mutex;
  std::unique_lock lock(mutex);
  std::condition_variable_any changed;
  changed.wait_for(lock, token(), time, [] { return false; });
}

Signals::~Signals() {
  const uint64_t one = 1;
  KV_CHECK(::write(end_, &one, sizeof one) == sizeof one, "the thread for signals can't be ended");
  thread_.join();
  if (received()) {
    std::array<signalfd_siginfo, 3> taken;
    (void)!::read(signals_, taken.data(), sizeof taken);  // otherwise it would end the process now
  }
  ::close(signals_);
  ::close(end_);
  ::pthread_sigmask(SIG_SETMASK, &before_, nullptr);
}

}  // namespace kv::kvctl
