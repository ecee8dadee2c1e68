#include "api/services/ops.h"

#include <sys/resource.h>
#include <unistd.h>

#include <cinttypes>
#include <cstdio>
#include <fstream>
#include <nlohmann/json.hpp>

#include "api/services/health_checks.h"
#include "base/metrics.h"

namespace kv::api {
namespace {

using Reply = absl::AnyInvocable<void(HttpResponse)>;

HttpResponse json(int status, const nlohmann::ordered_json& body) {
  HttpResponse response;
  response.status = status;
  response.content_type = "application/json";
  response.body = body.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n";
  return response;
}

// Only the program's name. Any caller may read this, and flags hold passwords, tokens and the paths of keys.
std::vector<std::string> command_line() {
  std::ifstream file("/proc/self/cmdline", std::ios::binary);
  std::string program;
  std::getline(file, program, '\0');
  return {program};
}

std::string go_hex(uint64_t id) {
  char text[17];
  std::snprintf(text, sizeof text, "%" PRIx64, id);
  return text;
}

// What old collectors read (Telegraf's and Datadog's): Go's "expvar" as far as it makes sense here.
nlohmann::ordered_json debug_vars(uint64_t id, const etcdserverpb::StatusResponse& status) {
  rlimit files{};
  getrlimit(RLIMIT_NOFILE, &files);
  uint64_t pages = 0, resident_pages = 0;
  std::ifstream("/proc/self/statm") >> pages >> resident_pages;
  const uint64_t page_bytes = static_cast<uint64_t>(::sysconf(_SC_PAGESIZE));
  const uint64_t resident_bytes = resident_pages * page_bytes;
  const bool leads = status.leader() == id;
  return {{"cmdline", command_line()},
          {"file_descriptor_limit", files.rlim_cur},
          {"memstats", {{"Alloc", resident_bytes}, {"HeapAlloc", resident_bytes}, {"Sys", pages * page_bytes}}},
          {"raft.status",
           {{"id", go_hex(id)},
            {"term", status.raftterm()},
            {"commit", status.raftindex()},
            {"lead", go_hex(status.leader())},
            {"raftState", leads                  ? "StateLeader"
                          : status.leader() != 0 ? "StateFollower"
                                                 : "StateCandidate"},
            {"applied", status.raftappliedindex()}}}};
}

}  // namespace

std::vector<Route> ops_routes(server::Member& member) {
  Metrics::global().gauge("kvd_build_info", "Which kvd runs. Always 1.", {{"version", KVD_VERSION}}).set(1);
  std::vector<Route> routes = health_routes(member);
  routes.push_back({"GET", "/version", [&member](std::shared_ptr<HttpRequest>, Reply reply) {
                      reply(json(200, {{"etcdserver", server::kServerVersion},
                                       {"etcdcluster", member.cluster_version()},
                                       {"storage", server::kClusterVersion},
                                       {"kvd", KVD_VERSION}}));
                    }});
  routes.push_back({"GET", "/metrics", [](std::shared_ptr<HttpRequest>, Reply reply) {
                      HttpResponse response;
                      response.content_type = "text/plain; version=0.0.4; charset=utf-8";
                      response.body = MetricsPage::global().text();
                      reply(std::move(response));
                    }});
  routes.push_back({"GET", "/debug/vars", [&member](std::shared_ptr<HttpRequest>, Reply reply) {
                      member.status(OwnCall::of_member(), std::make_unique<etcdserverpb::StatusRequest>(),
                                    [&member, reply = std::move(reply)](const Status&,
                                                                        etcdserverpb::StatusResponse&& status) mutable {
                                      reply(json(200, debug_vars(member.id(), status)));
                                    });
                    }});
  return routes;
}

}  // namespace kv::api
