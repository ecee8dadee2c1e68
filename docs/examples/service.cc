// A service with several instances. Each one registers itself, follows its configuration and knows the other instances.
// One of them, the elected one, also runs a job that must never run twice. SIGTERM ends it.
//   KV_ENDPOINTS=127.0.0.1:2379 example_service 10.0.0.7:25
#include <csignal>
#include <iostream>
#include <syncstream>
#include <thread>

#include <kv/client/cache.h>
#include <kv/client/election.h>
#include <kv/client/registry.h>

#include "from_environment.h"

using namespace kv::client;
using namespace std::chrono_literals;

// Lines from several threads, each in one piece.
template <typename... Parts>
void say(const Parts&... parts) {
  (std::osyncstream(std::cout) << ... << parts) << std::endl;
}

// Prints what goes wrong and what works again. Nothing else is needed: all of them keep trying by themselves.
auto report(const char* what) {
  return [what](const kv::Status& status) { say(what, ": ", status.ok() ? "works" : status.text()); };
}

// Counts up, one step at a time. Each step is guarded: it fails if this program no longer leads, even if it hasn't
// noticed yet. So no step is done by two instances.
void run_job(Client& client, const Leadership& mine, const std::stop_token& over) {
  const std::string key = "/mail/job/steps";
  say("leads, token ", mine.token());
  while (!over.stop_requested()) {
    const auto steps = client.get(key, {.stop = over});
    if (steps.ok()) {
      const int done = steps->kvs.empty() ? 0 : std::stoi(steps->kvs[0].value);
      // If the answer is lost, the next round reads what became of it. The request may also arrive after later steps,
      // so it names the state that it means.
      const Compare unchanged =
          compare_mod_revision(key, Comparison::kEqual, steps->kvs.empty() ? 0 : steps->kvs[0].mod_revision);
      (void)client.commit(Txn().when({mine.is_leader(), unchanged}).then({put_op(key, std::to_string(done + 1))}),
                          {.stop = over});
    }
    std::this_thread::sleep_for(50ms);
  }
  say("leads no longer");
}

int main(int argc, char** argv) {
  if (argc != 2) return 2;
  // The signals are blocked in all threads, and main() waits for them.
  sigset_t ends;
  sigemptyset(&ends);
  sigaddset(&ends, SIGTERM);
  sigaddset(&ends, SIGINT);
  pthread_sigmask(SIG_BLOCK, &ends, nullptr);

  const auto client = Client::create(from_environment());
  if (!client.ok()) return std::cerr << client.status().text() << '\n', 1;
  // The service may be started before the cluster.
  if (const auto s = (*client)->wait_ready(at_most(1min)); !s.ok()) return std::cerr << s.text() << '\n', 1;

  const auto config = Cache::create(**client, "/config/mail/",
                                    {.on_change =
                                         [](const Cache&, const std::vector<Event>& events) {
                                           for (const Event& event : events) {
                                             say(event.kv.key, " is ", event.kv.value);
                                           }
                                         },
                                     .on_status = report("configuration")});
  if (!config.ok()) return std::cerr << config.status().text() << '\n', 1;

  const auto here = Registration::create(**client, "services/mail", {.address = argv[1]},
                                         {.ttl = 5s, .on_status = report("registration")});
  if (!here.ok()) return std::cerr << here.status().text() << '\n', 1;

  const auto all = Resolver::create(**client, "services/mail",
                                    {.on_change = [](const auto& endpoints) { say(endpoints.size(), " instances"); }});
  if (!all.ok()) return std::cerr << all.status().text() << '\n', 1;
  say("begins with ", (*all)->endpoints().size());

  std::stop_source stop;
  std::thread job([&] {
    (void)lead(**client, "/mail/job/leader", argv[1],
               [&](const Leadership& mine, const std::stop_token& over) { run_job(**client, mine, over); },
               stop.get_token(), {.ttl = 5s, .on_status = report("election")});
  });

  int signal = 0;
  sigwait(&ends, &signal);
  stop.request_stop();
  job.join();
  say("ended");
}
