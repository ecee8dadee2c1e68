#include "api/services/health_checks.h"

#include <algorithm>
#include <functional>
#include <memory>
#include <nlohmann/json.hpp>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "api/net/wire/escapes.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "base/metrics.h"
#include "server/call/errors.h"

namespace kv::api {
namespace {

using etcdserverpb::AlarmType;
using server::Member;

using Reply = absl::AnyInvocable<void(HttpResponse)>;
// Calls `done` once, from any thread: with ok, or why the check failed.
using Check = std::function<void(Member& member, const std::stop_token& stop, std::function<void(Status)> done)>;
struct NamedCheck {
  std::string name;
  Check run;
};
using Checks = std::vector<NamedCheck>;

constexpr const char* kLinearizableRead = "linearizable_read";

// ---- the query ----

// The values of `name` in the query, each once and none of them empty.
std::set<std::string> values_of(std::string_view query, std::string_view name) {
  std::set<std::string> values;
  while (!query.empty()) {
    const std::string_view pair = query.substr(0, query.find('&'));
    query.remove_prefix(std::min(query.size(), pair.size() + 1));
    const size_t equals = pair.find('=');
    if (pair.substr(0, equals) != name || equals == std::string_view::npos) continue;
    std::string bad;
    if (auto value = unescape(pair.substr(equals + 1), /*form=*/true, &bad); value && !value->empty())
      values.insert(*std::move(value));
  }
  return values;
}

bool is_given(std::string_view query, std::string_view name) {
  while (!query.empty()) {
    const std::string_view pair = query.substr(0, query.find('&'));
    query.remove_prefix(std::min(query.size(), pair.size() + 1));
    if (pair.substr(0, pair.find('=')) == name) return true;
  }
  return false;
}

// ---- the checks ----

// Uses the member's own view of the alarms. When a member is cut off, only the checks that ask a quorum may report it;
// no other check may fail or wait because of it.
void check_corruption(Member& member, const std::stop_token&, const std::function<void(Status)>& done) {
  Status status = member.is_damaged() ? server::errors::damaged_state() : Status();
  if (member.has_lost_log()) status = server::errors::deleted_log();
  for (const auto& alarm : member.alarms()) {
    if (alarm.alarm() == AlarmType::CORRUPT) status = {Code::kDataLoss, "alarm activated: CORRUPT"};
  }
  done(std::move(status));
}

void check_non_learner(Member& member, const std::stop_token&, std::function<void(Status)> done) {
  member.status(std::make_shared<OwnCall>(), std::make_unique<etcdserverpb::StatusRequest>(),
                [done = std::move(done)](Status status, etcdserverpb::StatusResponse&& response) {
                  if (response.islearner()) status = {Code::kUnavailable, "not supported for learner"};
                  done(std::move(status));
                });
}

NamedCheck read_check(bool serializable) {
  return {serializable ? "serializable_read" : kLinearizableRead,
          [serializable](Member& member, const std::stop_token& stop, std::function<void(Status)> done) {
            member.check_health(serializable, stop, std::move(done));
          }};
}

// The client has left. That says nothing about health, so it counts in no metric.
void reply_cancelled(Reply& reply) { reply({.status = 503}); }

// ---- a run of checks ----

void count(const std::string& type, const std::string& name, bool ok) {
  Metrics& metrics = Metrics::global();
  metrics.gauge("etcd_server_healthcheck", "The result of each kind of healthcheck.", {{"type", type}, {"name", name}})
      .set(ok ? 1 : 0);
  metrics
      .counter("etcd_server_healthchecks_total", "The total number of each kind of healthcheck.",
               {{"type", type}, {"name", name}, {"status", ok ? "success" : "error"}})
      .add();
}

// Runs the checks one after another and answers; the callbacks that it passes on own it.
class CheckRun : public std::enable_shared_from_this<CheckRun> {
 public:
  CheckRun(Member& member, std::string type, Checks checks, const HttpRequest& request, Reply reply)
      : member_(member),
        type_(std::move(type)),
        checks_(std::move(checks)),
        verbose_(is_given(request.query, "verbose")),
        exchange_(request.exchange),
        stop_(stop_on_cancel(request)),
        reply_(std::move(reply)) {}

  void next() {
    if (at_ == checks_.size()) return answer();
    checks_[at_].run(member_, stop_, [self = shared_from_this()](const Status& status) {
      if (status == server::errors::canceled()) return reply_cancelled(self->reply_);
      // That one ends on raft's thread, which must do no work for clients.
      if (self->checks_[self->at_].name != kLinearizableRead || !self->exchange_) return self->ended(status);
      self->exchange_->post([self, status] { self->ended(status); });
    });
  }

 private:
  void ended(const Status& status) {
    const std::string& name = checks_[at_++].name;
    count(type_, name, status.ok());
    failed_ = failed_ || !status.ok();
    lines_ += status.ok() ? "[+]" + name + " ok\n" : "[-]" + name + " failed: " + std::string(status.text()) + "\n";
    next();
  }

  void answer() {
    HttpResponse response;
    response.headers.emplace_back("X-Content-Type-Options", "nosniff");
    if (failed_) {
      static LogLimit limit;  // anyone may ask, as often as they like
      if (const auto suppressed = limit.next())
        log_warning("health check failed", {{"path", "/" + type_}, {"reason", lines_}, {"suppressed", *suppressed}});
      response.status = 503;
      response.body = lines_ + "\n";  // as Go's http.Error ends what it prints
    } else {
      response.body = (verbose_ ? lines_ : "") + "ok\n";
    }
    reply_(std::move(response));
  }

  Member& member_;
  const std::string type_;
  const Checks checks_;
  const bool verbose_;
  const std::shared_ptr<HttpExchange> exchange_;  // may be null
  const std::stop_token stop_;
  Reply reply_;
  size_t at_ = 0;
  bool failed_ = false;
  std::string lines_;
};

void add_checks(std::vector<Route>& routes, Member& member, const std::string& type, const Checks& checks) {
  routes.push_back(
      {"GET", "/" + type, [&member, type, checks](const std::shared_ptr<HttpRequest>& request, Reply reply) {
         std::set<std::string> excluded = values_of(request->query, "exclude");
         Checks chosen;
         for (const NamedCheck& check : checks) {
           if (excluded.erase(check.name) == 0) chosen.push_back(check);
         }
         // A newer version may have these checks: not an error.
         static LogLimit limit;
         if (const auto suppressed = excluded.empty() ? std::nullopt : limit.next()) {
           log_warning("unknown health check in the parameter \"exclude\"",
                       {{"path", "/" + type}, {"check", excluded.begin()->substr(0, 64)}, {"suppressed", *suppressed}});
         }
         std::make_shared<CheckRun>(member, type, std::move(chosen), *request, std::move(reply))->next();
       }});
  for (const NamedCheck& check : checks) {
    routes.push_back({"GET", "/" + type + "/" + check.name,
                      [&member, type, check](const std::shared_ptr<HttpRequest>& request, Reply reply) {
                        std::make_shared<CheckRun>(member, type, Checks{check}, *request, std::move(reply))->next();
                      }});
  }
}

// ---- /health ----

struct HealthMetrics {
  Counter& successes =
      Metrics::global().counter("etcd_server_health_success", "The total number of successful health checks");
  Counter& failures =
      Metrics::global().counter("etcd_server_health_failures", "The total number of failed health checks");
};
HealthMetrics& health_metrics() {
  static HealthMetrics metrics;
  return metrics;
}

// `reason` is etcd's text, which programs compare. `detail` is for people.
void answer_health(Reply& reply, const std::string& reason, const std::string& detail = "") {
  (reason.empty() ? health_metrics().successes : health_metrics().failures).add();
  HttpResponse response;
  response.status = reason.empty() ? 200 : 503;
  response.content_type = "application/json";
  nlohmann::ordered_json body = {{"health", reason.empty() ? "true" : "false"}, {"reason", reason}};
  if (!detail.empty()) body["detail"] = detail;
  response.body = body.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n";
  reply(std::move(response));
}

void health(Member& member, const HttpRequest& request, Reply reply) {
  const bool serializable = values_of(request.query, "serializable").contains("true");
  const std::set<std::string> excluded = values_of(request.query, "exclude");
  for (const auto& alarm : member.alarms()) {
    const std::string name = AlarmType_Name(alarm.alarm());
    if (!excluded.contains(name)) return answer_health(reply, "ALARM " + name);
  }
  // Liveness probes ask with `serializable`, and a restart mends no table.
  if (!serializable && member.is_damaged() && !excluded.contains("CORRUPT"))
    return answer_health(reply, "STATE DAMAGED", "see \"Damaged member\" in docs/runbook.md");
  if (!serializable && member.has_lost_log() && !excluded.contains("CORRUPT"))
    return answer_health(reply, "LOG DELETED", "don't stop this member; see \"Deleted log\" in docs/runbook.md");
  if (!serializable && !member.expects_leader()) return answer_health(reply, "RAFT NO LEADER", member.why_no_leader());
  auto shared = std::make_shared<Reply>(std::move(reply));
  member.check_health(serializable, stop_on_cancel(request), [shared](const Status& read) {
    if (read == server::errors::canceled()) return reply_cancelled(*shared);
    answer_health(*shared, read.ok() ? "" : "RANGE ERROR:" + std::string(read.text()));
  });
}

}  // namespace

std::vector<Route> health_routes(Member& member) {
  (void)health_metrics();  // shown from the start
  std::vector<Route> routes;
  routes.push_back({"GET", "/health", [&member](const std::shared_ptr<HttpRequest>& request, Reply reply) {
                      health(member, *request, std::move(reply));
                    }});
  add_checks(routes, member, "livez", {read_check(true)});
  add_checks(
      routes, member, "readyz",
      {{"data_corruption", check_corruption}, read_check(true), read_check(false), {"non_learner", check_non_learner}});
  return routes;
}

}  // namespace kv::api
