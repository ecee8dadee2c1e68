// A unit test with a cluster inside: a cached configuration stays current when the member that it uses goes away.
//   example_failover_test
#include <iostream>

#include <kv/client/cache.h>
#include <kv/embed/server.h>

using namespace kv::client;
using namespace std::chrono_literals;

// value() ends the program with the error's text if there is no value. That is good enough for a test.
int main() {
  const auto members = kv::Server::start_cluster(3, {.unsafe_no_fsync = true}).value();
  const auto client =
      Client::create({.endpoints = {members[0]->endpoint(), members[1]->endpoint(), members[2]->endpoint()},
                      .order = EndpointOrder::kAsGiven,
                      .dial_timeout = 1min,
                      .call_timeout = 1min})
          .value();
  const auto config = Cache::create(*client, "/config/").value();

  members[0]->stop();

  const auto put = client->put("/config/level", "debug", {.retry = Retry::kIdempotent}).value();
  const kv::Status seen = config->wait_revision(put.header.revision, at_most(1min));
  const bool passed = seen.ok() && config->get("/config/level").value().value == "debug";
  std::cout << (passed ? "passed" : "failed") << std::endl;
  return passed ? 0 : 1;
}
