// A queue of jobs that must be done in their order, each exactly once, whichever worker is alive. This program adds
// jobs and has eight workers; others may run beside it. SIGTERM ends it when the jobs that it has added are done.
//   KV_ENDPOINTS=127.0.0.1:2379 example_work_queue 100
#include <csignal>
#include <cstdio>
#include <iostream>
#include <random>
#include <thread>
#include <vector>

#include <kv/client/mutex.h>
#include <kv/client/stm.h>

#include "from_environment.h"

using namespace kv::client;
using namespace std::chrono_literals;

const std::string kJobs = "/queue/jobs/", kDone = "/queue/done/", kLast = "/queue/last";

// Keys are ordered as text, so numbers in them have a fixed width.
std::string numbered(const std::string& prefix, int64_t number) {
  char digits[20];
  std::snprintf(digits, sizeof digits, "%010lld", static_cast<long long>(number));
  return prefix + digits;
}

// Adds this program's job number `count` at the end of the queue. May be called again if it fails: the key `mine` says
// how many of its jobs were added.
kv::Status add(Client& client, const std::string& mine, int64_t count) {
  return transact(client,
                  [&](Stm& stm) -> kv::Status {
                    const auto added = stm.get(mine), last = stm.get(kLast);
                    if (!added.ok() || !last.ok()) return added.ok() ? last.status() : added.status();
                    if (std::stoll(added->value_or("0")) >= count) return {};
                    const int64_t number = std::stoll(last->value_or("0")) + 1;
                    stm.put(numbered(kJobs, number), "job " + std::to_string(number));
                    stm.put(kLast, std::to_string(number));
                    stm.put(mine, std::to_string(count));
                    return {};
                  },
                  {.wait = at_most(1min)})
      .status();
}

// Does the oldest job. The lock keeps the order; the transaction makes sure that a worker that has lost the lock
// without noticing changes nothing. Whether the answer to it arrives doesn't matter: the next turn reads what became of
// it.
kv::Status do_oldest(Client& client, const Lock& lock, const CallOptions& call) {
  const auto jobs = client.get(kJobs, {.range_end = prefix_end(kJobs), .limit = 1}, call);
  if (!jobs.ok() || jobs->kvs.empty()) return jobs.status();
  const KeyValue& job = jobs->kvs.front();
  std::this_thread::sleep_for(5ms);  // the work
  return client
      .commit(Txn()
                  .when({lock.is_owner(), compare_mod_revision(job.key, Comparison::kEqual, job.mod_revision)})
                  .then({remove_op(job.key), put_op(kDone + job.key.substr(kJobs.size()), "by " + lock.key())}),
              call)
      .status();
}

void work(Client& client, const std::stop_token& stop) {
  while (!stop.stop_requested()) {
    // A session that was lost, in an outage that was longer than its TTL, is replaced by a new one.
    const auto session = Session::create(client, {.ttl = 5s});
    kv::Status status = session.status();
    while (status.ok() && !stop.stop_requested()) {
      const auto lock = acquire(**session, "/queue/turn", at_most(10s, stop));
      status = lock.ok() ? do_oldest(client, *lock, {.stop = stop}) : lock.status();
    }
    if (!stop.stop_requested()) std::this_thread::sleep_for(100ms);
  }
}

int main(int argc, char** argv) {
  if (argc != 2) return 2;
  const int64_t wanted = std::stoll(argv[1]);
  sigset_t ends;
  sigemptyset(&ends);
  sigaddset(&ends, SIGTERM);
  pthread_sigmask(SIG_BLOCK, &ends, nullptr);

  const auto client = Client::create(from_environment());
  if (!client.ok()) return std::cerr << client.status().text() << '\n', 1;
  if (const auto s = (*client)->wait_ready(at_most(1min)); !s.ok()) return std::cerr << s.text() << '\n', 1;

  std::vector<std::jthread> workers;  // stopped and joined at the end of main()
  for (int i = 0; i < 8; ++i) workers.emplace_back([&](const std::stop_token& stop) { work(**client, stop); });

  std::random_device random;
  const std::string mine = "/queue/producers/" + std::to_string(random()) + "-" + std::to_string(random());
  int64_t added = 0;
  const auto is_told_to_end = [&] {
    const timespec now{};
    return sigtimedwait(&ends, nullptr, &now) == SIGTERM;
  };
  // At most 100 jobs wait, and at the end none.
  for (bool over = false;;) {
    over = over || added == wanted || is_told_to_end();
    const auto waiting = (*client)->get(kJobs, {.range_end = prefix_end(kJobs), .count_only = true});
    if (over && waiting.ok() && waiting->count == 0) break;
    if (over || !waiting.ok() || waiting->count >= 100) {
      std::this_thread::sleep_for(10ms);
    } else if (add(**client, mine, added + 1).ok()) {
      ++added;
    }
  }
  (void)(*client)->remove(mine);
  std::cout << added << " jobs done" << std::endl;
}
