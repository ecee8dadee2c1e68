// A member with its front ends: what kvd runs, and what kv::Server (server.h) holds.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "api/activity.h"
#include "api/call_table.h"
#include "api/dns/dns_server.h"
#include "api/net/server.h"
#include "api/ui/console.h"
#include "base/status.h"
#include "server/cluster/options.h"
#include "server/member.h"
#include "server/recipes/elections.h"
#include "server/recipes/locks.h"

namespace kv::embed {

// Which front ends it has beside gRPC, health checks and metrics.
struct WebFrontEnds {
  api::ConsoleMode console = api::ConsoleMode::kOff;
  bool v2 = true;
  bool json = true;  // the calls of v3
};

// All that a member's client port serves over plain HTTP. The member and the table must outlive the routes.
std::vector<api::Route> client_routes(server::Member& member, const api::CallTable& table,
                                      const api::ServerOptions& doors, const WebFrontEnds& web);

class ServingMember {
 public:
  // What kvd serves beside its clients' port, or with it.
  struct Extras {
    std::vector<std::string> metrics_urls{};  // serve only metrics and health, and with http to any caller
    WebFrontEnds web{};
    std::shared_ptr<api::Activity::Watcher> audit{};  // is told of every call; may be null
    api::dns::DnsServer::Options dns{};               // without an address there is no DNS
  };

  // Starts the member first, then its front ends, which are serving when this returns. `failed` and the errors are as
  // in server::Member::start(), plus Unavailable for a client address that can't be bound.
  static Result<std::unique_ptr<ServingMember>> start(const server::MemberOptions& member,
                                                      const api::ServerOptions& doors,
                                                      std::function<void(Status)> failed, const Extras& extras);
  // Stops at once.
  ~ServingMember();
  ServingMember(const ServingMember&) = delete;
  ServingMember& operator=(const ServingMember&) = delete;

  // Gives calls in flight 300 ms to end. Then gives leadership half an election timeout to move, and at least 500 ms.
  // Blocks. Call it only once.
  void stop();

  server::Member& member() { return *member_; }
  api::Server& doors() { return *doors_; }
  // What clients hold beside the memory of doors(): leases, backups, and the port for metrics. Any thread.
  size_t lent_bytes() const { return member_->lent_bytes() + (metrics_door_ ? metrics_door_->memory_bytes() : 0); }

 private:
  explicit ServingMember(std::unique_ptr<server::Member> member);

  // Sends the clients away, and returns when they are gone. Any thread.
  void drain();

  std::once_flag drained_;
  // Each uses those above it.
  const std::unique_ptr<server::Member> member_;
  server::Locks locks_;
  server::Elections elections_;
  api::CallTable table_;
  std::shared_ptr<void> request_counts_{};
  std::unique_ptr<api::Server> doors_{};
  const api::CallTable no_calls_{nullptr};
  std::unique_ptr<api::Server> metrics_door_{};
  std::unique_ptr<api::dns::DnsServer> dns_{};
};

}  // namespace kv::embed
