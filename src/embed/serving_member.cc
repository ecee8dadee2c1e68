#include "embed/serving_member.h"

#include <algorithm>
#include <utility>

#include "api/json/gateway.h"
#include "api/method.h"
#include "api/rest/cluster.h"
#include "api/rest/rest.h"
#include "api/services/all.h"
#include "api/services/ops.h"

namespace kv::embed {

std::vector<api::Route> client_routes(server::Member& member, const api::CallTable& table,
                                      const api::ServerOptions& doors, const WebFrontEnds& web) {
  const api::GatewayOptions gateway{.max_request_bytes = doors.max_request_bytes,
                                    .slow_unary_ms = doors.slow_unary_ms,
                                    .websocket_request_timeout_ms = doors.body_timeout_ms};
  std::vector<api::Route> routes = api::ops_routes(member);
  const auto add = [&routes](const auto& more) { routes.insert(routes.end(), more.begin(), more.end()); };
  if (web.json) add(api::gateway_routes(table, gateway));
  if (web.v2) {
    add(api::rest_routes(member, &table.activity()));
    add(api::rest_cluster_routes(table, member));
  }
  add(api::console_routes(web.console));
  return routes;
}

ServingMember::ServingMember(std::unique_ptr<server::Member> member)
    : member_(std::move(member)), locks_(*member_), elections_(*member_), table_(&member_->gate()) {}

ServingMember::~ServingMember() {
  // The front ends' calls may still wait for answers, which must not come when those are gone.
  member_->stop(0);
}

Result<std::unique_ptr<ServingMember>> ServingMember::start(const server::MemberOptions& options,
                                                            const api::ServerOptions& doors,
                                                            std::function<void(Status)> failed, const Extras& extras) {
  auto member = server::Member::start(options, std::move(failed));
  if (!member.ok()) return member.status();
  std::unique_ptr<ServingMember> serving(new ServingMember(*std::move(member)));

  api::add_all_services(serving->table_, *serving->member_, serving->locks_, serving->elections_,
                        // As in etcd: a liveness probe must not restart all members when the quorum is lost.
                        [] { return true; });
  serving->table_.activity().slow_ms = doors.slow_unary_ms;
  if (extras.audit) serving->table_.activity().add(extras.audit);
  serving->request_counts_ = api::serve_request_counts(serving->table_);
  api::ServerOptions for_clients = doors;
  for_clients.is_ready = [own = serving->member_.get()] { return own->is_ready(); };
  auto listening = api::Server::listen(for_clients, serving->table_,
                                       client_routes(*serving->member_, serving->table_, doors, extras.web));
  if (!listening.ok()) return listening.status();
  serving->doors_ = *std::move(listening);
  serving->doors_->start();
  if (!extras.metrics_urls.empty()) {
    const api::ServerOptions open = api::options_for_metrics(doors, extras.metrics_urls);
    auto telling = api::Server::listen(open, serving->no_calls_, api::ops_routes(*serving->member_));
    if (!telling.ok()) return telling.status();
    serving->metrics_door_ = *std::move(telling);
    serving->metrics_door_->start();
  }
  if (!extras.dns.listen.empty()) {
    auto dns = api::dns::DnsServer::start(*serving->member_, extras.dns);
    if (!dns.ok()) return dns.status();
    serving->dns_ = *std::move(dns);
  }
  serving->member_->on_removal([own = serving.get()] { own->drain(); });
  return serving;
}

void ServingMember::drain() {
  constexpr int64_t kDrainMs = 300;
  std::call_once(drained_, [this] { doors_->drain(kDrainMs); });
}

void ServingMember::stop() {
  drain();
  if (metrics_door_) metrics_door_->drain(0);
  // A hand-over takes a few round trips and syncs. A long election timeout says that those are slow.
  constexpr int64_t kLeastHandOverMs = 500;
  member_->stop(std::max(kLeastHandOverMs, member_->election_timeout_ms() / 2));
}

}  // namespace kv::embed
