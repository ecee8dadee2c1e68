// Wakes a thread that sleeps on its inbox, once for a burst of work.
//
// A thread that is woken for the first item of a burst takes that one, sleeps, and is woken again. Each wake-up costs
// more CPU than several calls, and the small batches cost more syncs and more packets.
#pragma once

#include <functional>
#include <memory>

namespace kv {

class Waker {
 public:
  // `wake` runs on any thread, and never after the destructor. It must do nothing when its thread is awake.
  explicit Waker(std::function<void()> wake);
  ~Waker();
  Waker(const Waker&) = delete;
  Waker& operator=(const Waker&) = delete;

  // Calls `wake` now, or at the end of the calling thread's Burst. Any thread.
  void wake() const;

  // While one exists, its thread's wake-ups wait. That thread must not block meanwhile. Bursts may be nested.
  class Burst {
   public:
    Burst();
    ~Burst();
    Burst(const Burst&) = delete;
    Burst& operator=(const Burst&) = delete;
  };

 private:
  struct Target;
  struct Held;
  static Held& held();

  const std::shared_ptr<Target> target_;
};

}  // namespace kv
