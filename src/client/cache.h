// A copy of all keys under a prefix in this program's memory, kept current by a watch: reads cost no round trip.
//
//   auto config = Cache::create(client, "/config/web/");
//   if (!config.ok()) return config.status();
//   const auto level = (*config)->get("/config/web/log_level");     // from memory
//
// What it shows is always one state that the store had: changes that were made together appear together and in order.
// That state may be stale: by the time that a change takes to arrive or, while no member can be reached, by the length
// of the outage. heard_at() says how old it may be, and revision() which state it is. To read a write that is known to
// have happened, wait for its revision with wait_revision().
//
// The history that the watch needs may be compacted, because no member could be reached for a long time or on_change
// was slow. Everything is then read again, and the differences are reported as changes, one per key. A key that was
// deleted meanwhile is reported with the revision of the new state as its mod_revision.
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "base/status.h"
#include "client/client.h"
#include "client/model/wait.h"

namespace kv::client {

class Backoff;
class Cache;

struct CacheOptions {
  // These run on the cache's thread, one at a time, and delay what the cache shows next. They may read the cache and
  // use the client, but must not call wait_revision() or destroy the cache. An exception that leaves them ends the
  // program: be careful with values that others have put.
  //
  // The changes since the previous call, or since create() read the keys; the cache shows them already. prev_kv is what
  // the cache showed before. The first call may come before create() returns.
  std::function<void(const Cache&, const std::vector<Event>&)> on_change{};
  // Called when the cache is no longer kept current, with the reason, and with an ok Status when it is again.
  std::function<void(const Status&)> on_status{};

  // For each page that is read. Its deadline and its stop end only create(): the cache may have to read again later.
  CallOptions call{};
  size_t buffer_bytes_max = 16 * 1024 * 1024;  // of changes that wait for on_change, as in WatchOptions
};

// Has one thread. Any thread may call any function except the destructor; readers block each other for as long as a
// copy takes. Shares the client's connections.
class Cache {
 public:
  // Reads everything under `prefix`; an empty prefix means all keys. Fails as Range does.
  static Result<std::unique_ptr<Cache>> create(const Client& client, std::string_view prefix,
                                               CacheOptions options = {});
  // Waits for a running callback, and for a page that is being read.
  ~Cache();
  Cache(const Cache&) = delete;
  Cache& operator=(const Cache&) = delete;

  std::optional<KeyValue> get(std::string_view key) const;
  // All keys that begin with `prefix`, in their order, as of one revision.
  std::vector<KeyValue> list(std::string_view prefix = {}) const;
  size_t size() const;

  // The cache has every change up to this revision, and none after it.
  int64_t revision() const;
  // Returns ok once the cache has every change up to `revision`, which is soon after that revision exists. When no
  // change arrives, the server is asked whether there is one, which makes it look at all keys under the prefix. Fails
  // as `wait` says, and with status().
  Status wait_revision(int64_t revision, const Wait& wait = {}) const;

  // Ok while it is kept current, or will be as soon as a member can be reached. Otherwise why the cluster refuses that,
  // such as a wrong password or a lost permission. The cache then shows the last state and keeps trying, less and less
  // often: every 15 seconds in the end. Canceled: the client is closed.
  Status status() const;
  // When the member that reports the changes last gave a sign of life: see Watcher::heard_at(). The cache shows
  // all changes before that time, except those of the last seconds if that member was just cut off from its leader.
  std::chrono::steady_clock::time_point heard_at() const;

 private:
  using State = std::map<std::string, KeyValue, std::less<>>;

  Cache(const Client& client, std::string_view prefix, CacheOptions options);

  Result<State> load(int64_t& revision, const std::stop_token& stop = {}) const;
  void keep(const std::stop_token& stop);
  Status follow(const std::stop_token& stop, Backoff& backoff);
  Status reload(const std::stop_token& stop);
  void apply(WatchResponse&& response);
  void replace(State&& state, int64_t revision);
  void compare(const Wait& wait) const;
  void tell(const std::vector<Event>& events) const;
  void set(const Status& status);

  const std::unique_ptr<Client> client_;
  const std::string prefix_;
  const CacheOptions options_;

  mutable std::mutex mutex_{};  // guards all below but the thread
  mutable std::condition_variable_any changed_{};
  State state_{};
  mutable int64_t revision_ = 0;  // also grows while the state stays the same
  Status status_{};
  std::chrono::steady_clock::time_point read_at_{};  // when the keys were last read
  std::shared_ptr<const Watcher> watcher_{};         // while it is followed

  std::jthread thread_{};
};

}  // namespace kv::client
