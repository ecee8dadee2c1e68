// The endpoints of a client, each with its channel, and the choice between them. Internal: gRPC types are in here.
//
// gRPC's own balancer can't be used: each of its channels has one host name, while each of our endpoints may need its
// own certificate. So each endpoint has a channel, and the client stays with one until it fails.
#pragma once

#include <grpcpp/grpcpp.h>

#include <atomic>
#include <chrono>
#include <memory>
#include <mutex>
#include <span>
#include <stop_token>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "client/connection/channel_credentials.h"
#include "client/connection/loop.h"
#include "client/connection/options.h"
#include "client/etcdserverpb/rpc.grpc.pb.h"

namespace kv::client {

struct Endpoint {
  std::string name;  // as the user wrote it
  bool tls = false;
  std::shared_ptr<grpc::Channel> channel;
  std::unique_ptr<etcdserverpb::KV::Stub> kv;
  std::unique_ptr<etcdserverpb::Watch::Stub> watch;
  std::unique_ptr<etcdserverpb::Lease::Stub> lease;
  std::unique_ptr<etcdserverpb::Cluster::Stub> cluster;
  std::unique_ptr<etcdserverpb::Maintenance::Stub> maintenance;
  std::unique_ptr<etcdserverpb::Auth::Stub> auth;

  // When the server last answered something.
  std::atomic<SteadyTime> heard_at{SteadyTime()};
  // Until then a connection is no reason to call it: it was too slow, or silent.
  std::atomic<SteadyTime> avoided_until{SteadyTime()};
  void heard();
  void avoid();

  // UnderWay owns these.
  SteadyTime asked_at{};  // when it last was asked for its status
  bool doubted = false;   // it must be asked now
};

// Makes endpoints from their names, with one set of options.
class Dialer {
 public:
  static Result<Dialer> create(const ClientOptions& options);

  // Connects to nothing yet.
  Result<std::unique_ptr<Endpoint>> dial(std::string_view name) const;
  // See usable_endpoints().
  Result<std::vector<std::string>> usable(std::vector<std::string> names) const;

 private:
  explicit Dialer(const ClientOptions& options) : options_(options) {}

  ClientOptions options_;
  Certificates certificates_;
};

// Connects endpoints in parallel until one is connected. It works in steps, and no step blocks.
class Connecting {
 public:
  // Begins with the first of `order`.
  explicit Connecting(std::vector<Endpoint*> order);

  // Returns a connected endpoint, or null. After null, the next step is due when the state of waiting_for() changes
  // from seen(), and after kLook in any case.
  Endpoint* step();
  // An endpoint that is connected but avoided, for when there is no more time to wait for a better one; or null.
  Endpoint* last_resort() const { return last_resort_; }
  Endpoint* waiting_for() const { return waiting_for_; }
  grpc_connectivity_state seen() const { return seen_; }

  // Says for each endpoint why it can't be reached.
  Status unreachable() const;

  static constexpr std::chrono::milliseconds kLook{20};

 private:
  std::vector<Endpoint*> order_;
  SteadyTime begin_;
  SteadyTime next_start_;
  size_t started_ = 1;  // this many of `order_`, from the front, are being connected
  Endpoint* last_resort_ = nullptr;
  Endpoint* waiting_for_ = nullptr;
  grpc_connectivity_state seen_ = GRPC_CHANNEL_IDLE;
};

// Any thread may call any function. An endpoint lives as long as the set, also after it was replaced: calls that are
// under way there may go on.
class EndpointSet {
 public:
  EndpointSet(std::vector<std::unique_ptr<Endpoint>> endpoints, std::chrono::milliseconds dial_timeout);

  // Returns the endpoint used last if it is still connected, else the first one to connect. Waits at most the dial
  // timeout and not past `deadline` or a stop; then fails with Unavailable and every endpoint's own error.
  Result<Endpoint*> pick(SteadyTime deadline, std::stop_token stop = {});

  // The same without waiting: the endpoint used last if it is connected, else null. After null, use connecting() and
  // pass what it finds to prefer().
  Endpoint* ready() const;
  Connecting connecting() const;
  void prefer(const Endpoint* endpoint);

  // gRPC reads an idle connection only every five seconds. A write that is sent on one that its server has closed
  // fails, and can't be repeated. This reads what has arrived, and does not wait.
  void notice_closed_connections() const;

  // A call on `endpoint` failed in a way that another endpoint might not: the next pick() begins with another.
  void move_on_from(const Endpoint* endpoint);

  // The endpoint of that name, or null.
  Endpoint* find(std::string_view name) const;

  // Uses the endpoints of these names from now on. Fails without an effect if one of them isn't valid, or if there is
  // none.
  Status use(const std::vector<std::string>& names, const Dialer& dialer);
  std::vector<std::string> names() const;

  // Like pick(), for one endpoint, which need not be in the set.
  Status connect(Endpoint* endpoint, SteadyTime deadline, std::stop_token stop = {}) const;

  size_t size() const { return size_; }
  // Whether there is another one than `endpoint`.
  bool has_other_than(const Endpoint* endpoint) const;

  // Ends all waits for a connection, now and from now on.
  void close() { closed_ = true; }

 private:
  Result<Endpoint*> first_connected(Connecting connecting, SteadyTime deadline, std::stop_token stop = {}) const;

  const std::chrono::milliseconds dial_timeout_;
  mutable std::mutex mutex_;                    // guards the next two
  std::vector<std::unique_ptr<Endpoint>> all_;  // that ever were in use
  std::vector<Endpoint*> order_;                // that are in use
  std::atomic<size_t> size_{0};                 // of order_
  std::atomic<Endpoint*> preferred_{nullptr};
  std::atomic<bool> closed_{false};
};

}  // namespace kv::client
