// A service registry: programs register their endpoints; clients find them, and are told when they change.
//
//   // In the server:
//   auto here = Registration::create(client, "services/mail", {.address = "10.0.0.7:25"});
//
//   // In its clients:
//   auto mail = Resolver::create(client, "services/mail", {.on_change = [](const auto& endpoints) { ... }});
//   for (const ServiceEndpoint& one : (*mail)->endpoints()) connect(one.address);
//
// Keys and values are those of etcd's client/v3/naming/endpoints: <service>/<id> holds
// {"Op":0,"Addr":"10.0.0.7:25","Metadata":null}. So Go programs that use gRPC with etcd's resolver find what is
// registered here, and vice versa. A value may have 16 KiB: a longer one is neither registered nor resolved.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "base/status.h"
#include "client/cache.h"
#include "client/client.h"

namespace kv::client {

struct ServiceEndpoint {
  std::string id{};  // its name within the service; if it is empty at registration, the address is used
  std::string address{};
  std::string metadata{};  // JSON, as agreed between the service and its clients; empty: none

  bool operator==(const ServiceEndpoint&) const = default;
};

// The endpoint in the value of a registration, without its id. Nothing if it is not valid, or longer than 16 KiB.
std::optional<ServiceEndpoint> parse_endpoint(const std::string& value);

// The endpoints that are registered for `service` now, ordered by id. Values that are not valid endpoints are left out.
Result<std::vector<ServiceEndpoint>> resolve(Client& client, std::string_view service, const CallOptions& call = {});

struct RegistrationOptions {
  std::chrono::seconds ttl{10};  // how long the endpoint is still found after this program dies
  // Called when the endpoint is no longer registered, with the reason, and with an ok Status when it is again. Runs on
  // the registration's thread, and must not destroy the registration. An exception that leaves it ends the program.
  std::function<void(const Status&)> on_status{};
  CallOptions call{};  // for the calls of create()
};

// Keeps an endpoint registered for as long as this object lives, by a lease. The endpoint is registered again when its
// key is deleted, by an operator or because another registration of the same id ends, and when the lease is lost
// because no member could be reached for a TTL. After a failure, such as a refused password, it keeps trying, less and
// less often: every 15 seconds in the end. Has one thread. Any thread may call any function except close() and the
// destructor. Shares the client's connections.
class Registration {
 public:
  // The endpoint is registered when this returns. It replaces an endpoint with the same id. InvalidArgument for
  // metadata that is not valid JSON, an empty address or service, and text that is not valid UTF-8; otherwise fails as
  // any call does.
  static Result<std::unique_ptr<Registration>> create(const Client& client, std::string_view service,
                                                      ServiceEndpoint endpoint, RegistrationOptions options = {});
  // Calls close(); the result is lost.
  ~Registration();
  Registration(const Registration&) = delete;
  Registration& operator=(const Registration&) = delete;

  // Removes the endpoint. Only the first call has an effect.
  Status close();

  const std::string& key() const { return key_; }
  int64_t lease() const;
  // Ok while it is registered, else why it isn't.
  Status status() const;

 private:
  Registration(const Client& client, std::string key, std::string value, RegistrationOptions options);

  Status put(const CallOptions& call);
  void keep(const std::stop_token& stop);
  Status wait_gone(const std::stop_token& stop);
  void set(const Status& status);

  const std::unique_ptr<Client> client_;
  const std::string key_;
  const std::string value_;
  const RegistrationOptions options_;

  // The thread owns these.
  std::unique_ptr<KeepAlive> alive_{};
  int64_t revision_ = 0;  // at which the key was put

  mutable std::mutex mutex_{};  // guards the two below
  int64_t lease_ = 0;
  Status status_{};

  std::jthread thread_{};
};

struct ResolverOptions {
  // Gets the registered endpoints after each change. Runs on the resolver's thread, see CacheOptions; the first call
  // may come before create() returns.
  std::function<void(const std::vector<ServiceEndpoint>&)> on_change{};
  // As CacheOptions::on_status.
  std::function<void(const Status&)> on_status{};
  CallOptions call{};  // as CacheOptions::call
};

// Always knows the registered endpoints of a service. It is built on Cache.
class Resolver {
 public:
  static Result<std::unique_ptr<Resolver>> create(const Client& client, std::string_view service,
                                                  ResolverOptions options = {});

  // Ordered by id; from memory. While no member can be reached, these are the last known endpoints. Values
  // are parsed on the resolver's thread, so cache() shows a change a little earlier.
  std::vector<ServiceEndpoint> endpoints() const;
  const Cache& cache() const { return *cache_; }

 private:
  explicit Resolver(std::string prefix) : prefix_(std::move(prefix)) {}

  // Parses the values that have changed, and publishes the result.
  void refresh(const Cache& cache);

  struct Parsed {
    int64_t mod_revision = 0;
    std::optional<ServiceEndpoint> endpoint{};
  };

  const std::string prefix_;
  std::mutex refresh_mutex_;
  std::map<std::string, Parsed> parsed_;  // by key; under refresh_mutex_
  mutable std::mutex mutex_;
  std::vector<ServiceEndpoint> endpoints_;  // under mutex_
  std::unique_ptr<Cache> cache_{};          // last: its thread uses the others
};

}  // namespace kv::client
