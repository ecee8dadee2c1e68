// Members that accept calls and don't answer them: stopped, cut off, or just slow.
#include <grpc/support/log.h>
#include <gtest/gtest.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <mutex>
#include <set>
#include <thread>

#include "client/async.h"
#include "client/fake_member.h"

namespace kv::client {
namespace {

using namespace std::chrono_literals;
using std::chrono::steady_clock;

// As if it were stopped.
void silence(FakeMember& member) { member.behaviour = member.maintenance.behaviour = until_cancelled; }

TEST(SilentMember, Call_that_timed_out_sends_the_next_one_elsewhere) {
  FakeMember silent("silent");
  FakeMember alive("alive");
  silence(silent);
  auto client = client_for({silent.endpoint(), alive.endpoint()});
  EXPECT_EQ(client->put("k", "v", {}, {.timeout = 200ms}).status().code(), Code::kDeadlineExceeded);
  const auto put = client->put("k", "v");
  EXPECT_TRUE(put.ok()) << put.status().to_string();
  EXPECT_EQ(silent.writes, 1);
  EXPECT_EQ(alive.writes, 1) << "the first write must not be sent twice";
}

TEST(SilentMember, Read_goes_on_elsewhere_in_its_time) {
  FakeMember silent("silent");
  FakeMember alive("alive");
  silence(silent);
  auto client = client_for({silent.endpoint(), alive.endpoint()});
  const auto got = client->get("k", {}, {.timeout = 60s});
  ASSERT_TRUE(got.ok()) << got.status().to_string();
  EXPECT_EQ(got->kvs.at(0).value, "alive");

  auto another = client_for({silent.endpoint(), alive.endpoint()});
  Async async(*another);
  const auto later = async.get("k", {}, {.timeout = 60s}).get();
  ASSERT_TRUE(later.ok()) << later.status().to_string();
  EXPECT_EQ(later->kvs.at(0).value, "alive");
}

TEST(SilentMember, Long_read_at_a_member_that_lives_is_not_sent_twice) {
  FakeMember busy("busy");
  FakeMember other("other");
  busy.behaviour = [&](grpc::ServerContext& context) {
    while (busy.maintenance.asked < 2 && !context.IsCancelled()) std::this_thread::sleep_for(1ms);
    return grpc::Status::OK;
  };
  auto client = client_for({busy.endpoint(), other.endpoint()});
  const auto got = client->get("k", {}, {.timeout = 60s});
  ASSERT_TRUE(got.ok()) << got.status().to_string();
  EXPECT_EQ(got->kvs.at(0).value, "busy");
  EXPECT_EQ(other.reads, 0);
}

TEST(SilentMember, Clients_begin_at_different_endpoints) {
  FakeMember one("one");
  FakeMember other("other");
  std::set<std::string> chosen;
  for (int i = 0; i < 64 && chosen.size() < 2; ++i) {
    const auto client = Client::create({.endpoints = {one.endpoint(), other.endpoint()}});
    const auto got = (*client)->get("k");
    ASSERT_TRUE(got.ok()) << got.status().to_string();
    chosen.insert(got->kvs.at(0).value);
  }
  EXPECT_EQ(chosen.size(), 2u);
}

// ---- ending a call from outside ----

TEST(SilentMember, Stop_ends_a_call_that_waits_for_its_answer) {
  FakeMember silent("silent");
  silence(silent);
  auto client = client_for({silent.endpoint()});
  std::stop_source stop;
  std::thread stopper([&] {
    while (silent.writes == 0) std::this_thread::sleep_for(1ms);
    stop.request_stop();
  });
  const CallOptions call{.timeout = 600s, .stop = stop.get_token()};
  const Status cancelled(Code::kCanceled, "context canceled");
  EXPECT_EQ(client->put("k", "v", {}, call).status(), cancelled);
  stopper.join();
  EXPECT_EQ(client->get("k", {}, call).status(), cancelled);

  std::stop_source later;
  Async async(*client);
  auto put = async.put("k", "v", {}, {.timeout = 600s, .stop = later.get_token()});
  while (silent.writes < 2) std::this_thread::sleep_for(1ms);
  later.request_stop();
  EXPECT_EQ(put.get().status(), cancelled);
}

TEST(SilentMember, Close_ends_all_calls_and_waits_of_all_threads) {
  FakeMember silent("silent");
  silence(silent);
  auto client = client_for({silent.endpoint()});
  const auto view = client->in_namespace("/a/");
  const Status closed(Code::kCanceled, "the client is closed");
  std::vector<std::thread> threads;
  threads.emplace_back([&] { EXPECT_EQ(client->put("k", "v", {}, {.timeout = 600s}).status(), closed); });
  threads.emplace_back([&] { EXPECT_EQ(view->get("k", {}, {.timeout = 600s}).status(), closed); });
  while (silent.writes == 0 || silent.reads == 0) std::this_thread::sleep_for(1ms);
  client->close();
  for (auto& thread : threads) thread.join();
  // And what begins later.
  EXPECT_EQ(view->get("k").status(), closed);
  EXPECT_EQ(client->watch("k").next().status(), closed);
  EXPECT_TRUE(client->keep_alive(7).lost());
  EXPECT_EQ(Async(*client).get("k").get().status(), closed);
}

// ---- rules and reports of single calls ----

TEST(RequestRules, Write_that_may_happen_twice_is_sent_again_when_the_caller_says_so) {
  FakeMember first("first");
  FakeMember second("second");
  first.behaviour = [](grpc::ServerContext&) {
    return grpc::Status(grpc::StatusCode::UNAVAILABLE, "etcdserver: leader changed");
  };
  std::mutex mutex;
  std::vector<std::string> reports;
  const auto client = *Client::create({.endpoints = {first.endpoint(), second.endpoint()},
                                       .order = EndpointOrder::kAsGiven,
                                       .on_request = [&](const RequestReport& report) {
                                         const std::lock_guard lock(mutex);
                                         reports.push_back(std::string(report.method) + " at " +
                                                           (report.endpoint == first.endpoint() ? "first" : "second") +
                                                           ": " + std::string(code_name(report.status.code())));
                                       }});
  EXPECT_FALSE(client->get("k", {}, {.retry = Retry::kOnce}).ok());
  EXPECT_TRUE(client->put("k", "v", {}, {.retry = Retry::kIdempotent}).ok());
  const std::lock_guard lock(mutex);
  EXPECT_EQ(reports, (std::vector<std::string>{"Range at first: Unavailable", "Put at first: Unavailable",
                                               "Put at second: OK"}));
}

// The value of a header that the last call had, or "".
std::string header(const grpc::ServerContext& context, const char* name) {
  const auto at = context.client_metadata().find(name);
  return at == context.client_metadata().end() ? "" : std::string(at->second.data(), at->second.size());
}

TEST(RequestRules, Interceptor_sees_each_call_adds_metadata_and_may_refuse_it) {
  FakeMember member("m");
  std::mutex mutex;
  std::string sent;
  member.behaviour = [&](grpc::ServerContext& context) {
    const std::lock_guard lock(mutex);
    sent = header(context, "traceparent") + ' ' + header(context, "tenant");
    return grpc::Status::OK;
  };
  thread_local std::string span;  // as OpenTelemetry keeps the current one
  std::vector<std::string> ended;
  std::atomic<bool> refuses{false};
  const auto client = *Client::create({.endpoints = {member.endpoint()}, .on_call = [&](CallStart& call) -> CallEnd {
                                         call.metadata.emplace_back("traceparent", span);
                                         if (refuses) call.refusal = Status(Code::kAborted, "not today");
                                         return [&, method = std::string(call.method)](const Status& answer) {
                                           const std::lock_guard lock(mutex);
                                           ended.push_back(method + ' ' + std::string(code_name(answer.code())));
                                         };
                                       }});
  const auto was_sent = [&] {
    const std::lock_guard lock(mutex);
    return sent;
  };
  span = "00-1-1-01";
  EXPECT_TRUE(client->get("k", {.metadata = {{"tenant", "acme"}}}).ok());
  EXPECT_EQ(was_sent(), "00-1-1-01 acme");
  span = "00-1-2-01";
  Async async(*client);
  EXPECT_TRUE(async.put("k", "v").get().ok());
  EXPECT_EQ(was_sent(), "00-1-2-01 ") << "of the thread that made the call, not of the one that sends it";

  refuses = true;
  EXPECT_EQ(client->put("k", "v").status(), Status(Code::kAborted, "not today"));
  EXPECT_EQ(async.put("k", "v").get().status(), Status(Code::kAborted, "not today"));
  EXPECT_EQ(member.writes, 1);
  refuses = false;
  EXPECT_EQ(client->get("k", {.metadata = {{"Not A Header", ""}}}).status().code(), Code::kInvalidArgument);
  EXPECT_EQ(client->get("k", {.metadata = {{"name", "line\nend"}}}).status().code(), Code::kInvalidArgument);
  EXPECT_EQ(ended, (std::vector<std::string>{"Range OK", "Put OK", "Put Aborted", "Put Aborted",
                                             "Range InvalidArgument", "Range InvalidArgument"}));
}

TEST(RequestRules, Earlier_of_timeout_and_deadline_ends_a_call) {
  FakeMember silent("silent");
  silence(silent);
  const auto client = client_for({silent.endpoint()});
  const CallOptions soon{.timeout = 600s, .deadline = steady_clock::now() + 100ms};
  EXPECT_EQ(client->put("k", "v", soon).status().code(), Code::kDeadlineExceeded);
  const CallOptions late{.timeout = 100ms, .deadline = steady_clock::now() + 600s};
  Code answered = Code::kDeadlineExceeded;  // on a loaded machine, an answer can take longer than that timeout
  for (int i = 0; i < 300 && answered == Code::kDeadlineExceeded; ++i)
    answered = client->remove("k", late).status().code();
  EXPECT_EQ(answered, Code::kUnimplemented);
  EXPECT_EQ(client->put("k", "v", late).status().code(), Code::kDeadlineExceeded);
}

// ---- endpoints that change, and a cluster that comes later ----

TEST(ClientEndpoints, Replaced_ones_are_used_by_all_that_share_the_client) {
  FakeMember before("before");
  FakeMember after("after");
  const auto client = client_for({before.endpoint()});
  const auto view = client->in_namespace("/a/");
  EXPECT_EQ(client->get("k")->kvs.at(0).value, "before");
  EXPECT_EQ(client->set_endpoints({}).code(), Code::kInvalidArgument);
  EXPECT_EQ(client->set_endpoints({after.endpoint(), "nowhere"}).code(), Code::kInvalidArgument);
  EXPECT_EQ(client->endpoints(), std::vector<std::string>{before.endpoint()}) << "a failure changes nothing";
  ASSERT_TRUE(client->set_endpoints({after.endpoint()}).ok());
  EXPECT_EQ(client->endpoints(), std::vector<std::string>{after.endpoint()});
  EXPECT_EQ(client->get("k")->kvs.at(0).value, "after");
  before.stop();
  EXPECT_TRUE(view->put("k", "v").ok());
  EXPECT_EQ(after.writes, 1);
}

TEST(ClientEndpoints, A_client_that_began_with_tls_sends_nothing_in_clear) {
  using Names = std::vector<std::string>;
  const auto client = client_for({"https://a:1", "http://b:1"});
  EXPECT_EQ(client->endpoints(), Names{"https://a:1"});
  EXPECT_EQ(client->set_endpoints({"http://b:1"}).text(), "this client uses TLS, but endpoint \"http://b:1\" does not");
  ASSERT_TRUE(client->set_endpoints({"http://b:1", "c:1"}).ok());
  EXPECT_EQ(client->endpoints(), Names{"c:1"});
  EXPECT_EQ(client_for({"http://b:1", "https://a:1"})->endpoints().size(), 2U);
}

TEST(ClientEndpoints, A_token_that_would_abort_grpc_is_refused) {
  EXPECT_EQ(Client::create({.token = "from a file\n"}).status().code(), Code::kInvalidArgument);
}

TEST(ClientEndpoints, Program_may_start_before_its_cluster) {
  FakeMember member("m");
  member.stop();
  const auto client = client_for({member.endpoint()}, 100ms);
  const Status early = client->wait_ready(at_most(300ms));
  EXPECT_EQ(early.code(), Code::kDeadlineExceeded);
  EXPECT_NE(early.text().find(member.endpoint()), std::string::npos) << early.text();
  std::thread comes([&] { member.listen(member.endpoint()); });
  EXPECT_EQ(client->wait_ready(at_most(60s)), Status());
  comes.join();
}

TEST(RequestRules, Lines_of_grpc_go_where_the_program_wants_them) {
  std::string seen;
  set_grpc_log([&](LogSeverity severity, std::string_view text) {
    if (severity == LogSeverity::kError) seen = text;
  });
  gpr_log(GPR_ERROR, "something failed");
  set_grpc_log({});
  EXPECT_EQ(seen, "something failed");
}

// ---- fork() ----

TEST(ForkedClient, Answers_with_an_error_instead_of_waiting_for_ever) {
  FakeMember member("m");
  auto client = client_for({member.endpoint()});
  ASSERT_TRUE(client->get("k").ok());
  Watcher watcher = client->watch("k");
  const pid_t child = ::fork();
  if (child == 0) {
    ::alarm(60);
    const auto refused = [](const Status& status) { return status.code() == Code::kFailedPrecondition; };
    const bool all = refused(client->get("k").status()) && refused(watcher.next().status()) &&
                     refused(client->watch("k").next().status()) && refused(Async(*client).get("k").get().status()) &&
                     refused(Client::create({.endpoints = {member.endpoint()}}).status());
    client.reset();
    ::_exit(all ? 0 : 1);
  }
  int state = 0;
  ASSERT_EQ(::waitpid(child, &state, 0), child);
  EXPECT_TRUE(WIFEXITED(state) && WEXITSTATUS(state) == 0) << "state " << state;
  EXPECT_TRUE(client->get("k").ok()) << "the parent is not affected";
}

}  // namespace
}  // namespace kv::client
