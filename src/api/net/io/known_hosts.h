// The hosts from which a client has proved a user, or shown a trusted certificate. Their new connections pass a crowd
// of strangers. They get no rights by that.
#pragma once

#include <cstddef>
#include <mutex>

#include "accept/origin.h"
#include "accept/recent_origins.h"

namespace kv::api {

// All methods: any thread.
class KnownHosts {
 public:
  // At least this many are remembered, the latest ones.
  static constexpr size_t kRemembered = 7000;

  void add(const Origin& origin) {
    const std::lock_guard lock(mutex_);
    hosts_.add(origin);
  }
  // The machine itself is always known, so that its health checks get through.
  bool contains(const Origin& origin) const {
    if (origin.is_local()) return true;
    const std::lock_guard lock(mutex_);
    return hosts_.contains(origin);
  }

 private:
  mutable std::mutex mutex_;
  RecentOrigins hosts_{kRemembered};
};

}  // namespace kv::api
