// A stage that the engine feeds. For each item, a stage works on the caller's thread, or on a thread of its own
// that reports back.
#pragma once

#include <condition_variable>
#include <functional>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "base/check.h"
#include "base/system/thread.h"

namespace kv::server {

// do_now() calls `work` at once. push() hands the item to a thread, which passes all waiting items to `work` in one go.
// The thread is created when it is first needed. The caller keeps the order: no do_now() while a pushed item is not
// done. The queue itself has no limit of its own: the core's limits bound what is in flight.
template <typename Item>
class Stage {
 public:
  using Work = std::function<void(std::vector<Item>&&)>;

  Stage(std::string name, Work work) : name_(std::move(name)), work_(std::move(work)) {}
  ~Stage() { finish(); }
  Stage(const Stage&) = delete;
  Stage& operator=(const Stage&) = delete;

  void push(Item&& item) {
    if (!thread_.joinable()) thread_ = std::thread([this] { loop(); });
    KV_CHECK(inbox_.push(std::move(item)), "a stage overflowed: the core's limits do not hold");
  }

  // Finishes the waiting items, then joins. Nothing may be pushed afterwards.
  void finish() {
    if (!thread_.joinable()) return;
    inbox_.close();
    thread_.join();
  }

  void do_now(Item&& item) {
    std::vector<Item> one;
    one.push_back(std::move(item));
    work_(std::move(one));
  }

 private:
  void loop() {
    name_this_thread(name_);
    std::vector<Item> items;
    while (inbox_.take_all(items, std::chrono::steady_clock::time_point::max())) {
      if (!items.empty()) work_(std::move(items));
    }
  }

  const std::string name_;
  const Work work_;
  Inbox<Item> inbox_{1 << 20};
  std::thread thread_;
};

}  // namespace kv::server
