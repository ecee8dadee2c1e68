// The calls that the proxy serves: all of etcd's, passed on to a cluster.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <stop_token>
#include <string>

#include "api/call_table.h"
#include "client/client.h"

namespace kv::proxy {

class Proxy {
 public:
  struct Options {
    client::ClientOptions cluster{};
    // What clients are told that the members are, so that they stay with the proxy. Empty: the members themselves.
    std::string advertise_client_url{};
    // Where proxies register themselves, so that clients are told of all of them. Empty: nowhere.
    std::string resolver_prefix{};
    int64_t resolver_ttl_s = 0;
    // Clients see only the keys below it, and see them without it. Empty: all keys.
    std::string key_prefix{};
    size_t cache_bytes = 64 << 20;  // for the answers to serializable reads
    // Of the process. It sets how many calls with long answers are under way (answer_turns.h), and their windows.
    size_t budget_bytes = size_t{2} << 30;
  };
  // Connects to nothing yet, unless it registers itself. Errors as client::Client::create() and Registration::create().
  static Result<std::unique_ptr<Proxy>> create(const Options& options);
  virtual ~Proxy() = default;

  // `done` is called once, on any thread: whether the cluster answers a linearizable read. `stop`: the caller has left.
  virtual void check_health(std::stop_token stop, std::function<void(Status)> done) = 0;

  // Lives as long as the proxy, which must outlive all calls.
  virtual const api::CallTable& table() const = 0;
  // Ends the joined watches. Call it before the front ends are stopped.
  virtual void stop() = 0;
};

}  // namespace kv::proxy
