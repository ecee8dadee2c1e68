// register: keeps a service registered for as long as its health check passes.
#include <chrono>
#include <memory>
#include <optional>
#include <ostream>
#include <utility>

#include "client/registry.h"
#include "kvctl/cluster/health_check.h"
#include "kvctl/commands/commands.h"
#include "kvctl/session/signals.h"
#include "kvctl/text/go_format.h"

namespace kv::kvctl {
namespace {

struct RegisterFlags {
  std::string id;
  std::string metadata;
  int64_t ttl = 10;
  std::string check;
  std::chrono::nanoseconds interval = std::chrono::seconds(5);
  std::chrono::nanoseconds timeout = std::chrono::seconds(5);
  int64_t failures = 2;
};

std::variant<std::optional<HealthCheck>, Exit> check_of(const RegisterFlags& flags, const std::string& address) {
  if (flags.check.empty()) return std::optional<HealthCheck>();
  auto check = HealthCheck::parse(flags.check, address, std::chrono::ceil<std::chrono::seconds>(flags.timeout));
  if (auto* exit = std::get_if<Exit>(&check)) return std::move(*exit);
  return std::optional<HealthCheck>(std::get<HealthCheck>(std::move(check)));
}

Exit run_register(const Context& context, const RegisterFlags& flags, const Arguments& arguments) {
  if (arguments.size() != 2) {
    return bad_args("register takes a service and an address",
                    "kvctl register /services/web 10.0.0.7:8080 --check tcp");
  }
  if (flags.ttl < 1 || flags.failures < 1) return bad_args("--ttl and --failures must be at least 1");
  if (flags.interval < std::chrono::milliseconds(100) || flags.timeout < std::chrono::milliseconds(100)) {
    return bad_args("--interval and --timeout must be at least 100ms");
  }
  const auto checked = check_of(flags, arguments[1]);
  if (const auto* exit = std::get_if<Exit>(&checked)) return *exit;
  const auto& check = std::get<0>(checked);
  const Signals signals;
  auto made = context.client();
  if (auto* exit = std::get_if<Exit>(&made)) return std::move(*exit);

  const auto say = [&](const std::string& text) { context.err << text << '\n' << std::flush; };
  client::RegistrationOptions options{.ttl = std::chrono::seconds(flags.ttl), .on_status = [&](const Status& status) {
                                        say(status.ok() ? "Registered again" : "Not registered: " + status.text());
                                      }};
  std::unique_ptr<client::Registration> registration;
  int64_t failures = flags.failures;  // the first check must pass
  bool told = false;
  while (!signals.received()) {
    const Status health = check ? check->run() : Status();
    failures = health.ok() ? 0 : failures + 1;
    if (health.ok() && !registration) {
      auto created =
          client::Registration::create(*std::get<0>(made), arguments[0],
                                       {.id = flags.id, .address = arguments[1], .metadata = flags.metadata}, options);
      if (created.ok()) {
        registration = *std::move(created);
        say("Registered " + registration->key());
      } else if (created.status().code() == Code::kInvalidArgument || !check) {
        return failed(created.status());
      } else {
        say("Not registered: " + created.status().text());
      }
    }
    const bool fails = failures >= flags.failures;
    if (fails && !told) say("The check fails: " + health.text());
    told = fails;
    if (fails && registration) {
      (void)registration->close();
      registration.reset();
      say("Removed until the check passes again");
    }
    signals.wait(check ? flags.interval : std::chrono::hours(24));
  }
  const Status closed = registration ? registration->close() : Status();
  return closed.ok() ? Exit{} : failed(closed);
}

}  // namespace

void add_register_command(Command& root, Context& context) {
  auto command = make_command("register", "[options] <service> <address>", "Keeps a service registered while it works",
                              "  kvctl register /services/web 10.0.0.7:8080\n"
                              "  kvctl register /services/web 10.0.0.7:8080 --check http://10.0.0.7:8080/health\n"
                              "  kvctl register /services/db 10.0.0.9:5432 --check 'pg_isready -q' --interval 10s");
  command->description =
      "Writes the address to the key <service>/<id>, with a lease that it keeps alive, and removes the key when it is\n"
      "ended. The value is that of etcd's client libraries, so gRPC finds the service, and kvd's DNS (--listen-dns)\n"
      "does as well.\n\n"
      "With --check, the key exists only while the check passes. 'tcp' or tcp://HOST:PORT: a connection is accepted.\n"
      "http://... or https://...: the answer has a status below 400. Anything else: a shell command that exits with 0.";
  command->group = kConcurrencyGroup;
  const auto flags = std::make_shared<RegisterFlags>();
  command->flags.add("id", flags->id, "name of this instance within the service (default: the address)");
  command->flags.add("metadata", flags->metadata, "JSON for the service's clients");
  command->flags.add_seconds("ttl", flags->ttl, "seconds until the key disappears if this process dies");
  command->flags.add("check", flags->check, "what must work for the service to be registered");
  command->flags.add("interval", flags->interval, "time between checks");
  command->flags.add("timeout", flags->timeout, "time that a check may take");
  command->flags.add("failures", flags->failures, "remove the service after this many failed checks in a row");
  command->run = [&context, flags](const Arguments& arguments) { return run_register(context, *flags, arguments); };
  root.children.push_back(std::move(command));
}

}  // namespace kv::kvctl
