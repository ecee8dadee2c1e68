#include "kvctl/cluster/sampler.h"

#include <algorithm>
#include <atomic>
#include <ctime>
#include <future>
#include <stop_token>
#include <thread>
#include <utility>

#include "client/connection/address.h"
#include "kvctl/session/client_options.h"

namespace kv::kvctl {
namespace {

// A member that answers within this time gets no second connection that asks whether it listens.
constexpr auto kUsualAnswer = std::chrono::milliseconds(100);

std::string utc_now() {
  const std::time_t now = std::time(nullptr);
  std::tm parts{};
  gmtime_r(&now, &parts);
  char text[32];
  std::strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%SZ", &parts);
  return text;
}

// "http://host:2379/" and "host:2379" are the same place.
std::string_view bare(std::string_view endpoint) {
  if (const size_t scheme = endpoint.find("://"); scheme != endpoint.npos) endpoint.remove_prefix(scheme + 3);
  while (endpoint.ends_with('/')) endpoint.remove_suffix(1);
  return endpoint;
}

}  // namespace

std::variant<std::unique_ptr<Sampler>, Exit> Sampler::create(const Context& context, const Options& options) {
  auto connection = client_options(context, context.globals.endpoints);
  if (auto* exit = std::get_if<Exit>(&connection)) return std::move(*exit);
  std::unique_ptr<Sampler> sampler(new Sampler(std::get<ClientOptions>(std::move(connection)), options));
  if (const auto client = sampler->client_for(""); !client.ok()) return failed(client.status());
  return sampler;
}

Result<Client*> Sampler::client_for(const std::string& endpoint) {
  auto& client = clients_[endpoint];
  if (client == nullptr) {
    ClientOptions options = connection_;
    options.tls = client::tls_for_endpoints(connection_);
    if (!endpoint.empty()) options.endpoints = {endpoint};
    if (!endpoint.empty() && withholds_login(endpoint)) options.user = options.password = options.token = "";
    auto created = Client::create(std::move(options));
    if (!created.ok()) return created.status();
    client = std::move(*created);
  }
  return client.get();
}

ClusterSample Sampler::take() {
  ClusterSample sample{.time = utc_now()};
  // This fails when only members that are cut off can be reached: then we keep what is known.
  const auto members = (*client_for(""))->member_list({.serializable = true}, {.timeout = connection_.call_timeout});
  if (members.ok()) {
    known_ = members->members;
    std::sort(known_.begin(), known_.end(), [](const client::Member& a, const client::Member& b) {
      return std::pair(a.name.empty(), a.name) < std::pair(b.name.empty(), b.name);
    });
  }
  sample.known = known_;
  std::vector<MemberSample> answers = ask(places(), sample);
  sample.members = options_.cluster ? one_for_each(std::move(answers)) : std::move(answers);
  return sample;
}

bool Sampler::uses_tls(const std::string& endpoint) const {
  const auto address = client::parse_address(endpoint);
  return address.ok() && client::uses_tls(*address, client::tls_for_endpoints(connection_));
}

bool Sampler::withholds_login(const std::string& endpoint) const {
  const bool has_login = !connection_.user.empty() || !connection_.token.empty();
  return has_login && !options_.logs_in_without_tls && uses_tls(connection_.endpoints.front()) && !uses_tls(endpoint) &&
         std::ranges::count(connection_.endpoints, endpoint) == 0;
}

std::vector<Sampler::Place> Sampler::places() const {
  std::vector<Place> places;
  bool all_reached = !known_.empty();
  const bool wants_tls = uses_tls(connection_.endpoints.front());
  for (const client::Member& member : known_) {
    if (!options_.cluster || member.client_urls.empty()) continue;
    const auto reached = reached_at_.find(member.id);
    all_reached = all_reached && reached != reached_at_.end();
    // Many members advertise a plain URL first.
    auto url = std::ranges::find_if(member.client_urls, [this](const std::string& one) { return uses_tls(one); });
    if (!wants_tls || url == member.client_urls.end()) url = member.client_urls.begin();
    places.push_back({reached == reached_at_.end() ? *url : reached->second, member.id});
  }
  if (options_.cluster && all_reached) return places;
  for (const std::string& endpoint : connection_.endpoints) {
    const auto same = [&](const Place& place) { return bare(place.endpoint) == bare(endpoint); };
    if (!options_.cluster || std::none_of(places.begin(), places.end(), same)) places.push_back({endpoint});
  }
  return places;
}

std::vector<MemberSample> Sampler::ask(const std::vector<Place>& places, ClusterSample& sample) {
  std::vector<MemberSample> answers(places.size());
  std::vector<std::thread> threads;
  // The list of alarms needs a leader, so it is asked for once a member knows one.
  std::atomic<bool> asked = false;
  const auto ask_alarms = [this, &sample, &asked, &any = **client_for("")](const MemberSample& answer) {
    if (!answer.status || answer.status->leader == 0 || asked.exchange(true)) return;
    const auto alarms = any.alarm_list({.timeout = connection_.call_timeout});
    if (alarms.ok()) sample.alarms = alarms->alarms;
  };
  for (size_t i = 0; i < places.size(); ++i) {
    answers[i].endpoint = places[i].endpoint;
    answers[i].id = places[i].member;
    threads.emplace_back([this, &ask_alarms, client = client_for(places[i].endpoint), &answer = answers[i]] {
      ask_one(client, answer);
      ask_alarms(answer);
    });
  }
  for (std::thread& thread : threads) thread.join();
  return answers;
}

// The client dials again and again until its dial timeout, in case the member is just starting.
Result<client::MemberStatus> Sampler::status_of(Client& client, const std::string& endpoint) const {
  std::stop_source stop;
  const auto call = [&] {
    return client.status(endpoint, {.timeout = connection_.call_timeout, .stop = stop.get_token()});
  };
  if (options_.patient) return call();
  auto answer = std::async(std::launch::async, call);
  if (answer.wait_for(kUsualAnswer) == std::future_status::ready ||
      !refuses_connections(endpoint, std::min(connection_.dial_timeout, connection_.call_timeout)))
    return answer.get();
  stop.request_stop();
  if (auto late = answer.get(); late.ok()) return late;
  return Status(Code::kUnavailable, "endpoint " + endpoint + " can't be reached (Connection refused)");
}

void Sampler::ask_one(const Result<Client*>& client, MemberSample& member) const {
  if (!client.ok()) {
    member.error = error_text(client.status());
    return;
  }
  if (options_.certificates) {
    member.certificate_end = certificate_end(member.endpoint, connection_.tls, connection_.dial_timeout);
  }
  const auto status = status_of(**client, member.endpoint);
  member.taken = std::chrono::steady_clock::now();
  member.is_login_withheld = withholds_login(member.endpoint);
  if (!status.ok()) {
    member.wants_login = member.is_login_withheld && status.status().text() == "etcdserver: user name is empty";
    member.error = member.wants_login ? "it has no URL with TLS, so it got no login" : error_text(status.status());
    return;
  }
  member.status = *status;
  member.id = status->header.member_id;
  if (options_.reads && status->leader != 0 && !status->is_learner) {
    // Every user may list the members.
    const auto read = (*client)->member_list({.serializable = false}, {.timeout = connection_.call_timeout});
    if (const Code code = read.status().code(); code == Code::kDeadlineExceeded || code == Code::kUnavailable)
      member.read_error = error_text(read.status());
  }
  if (!options_.metrics) return;
  auto page = read_metrics(member.endpoint, connection_.tls, connection_.call_timeout);
  if (!page.ok()) {
    member.metrics_error = page.status().text();
    return;
  }
  member.metrics = std::move(page->metrics);
  member.kvd_version = std::move(page->kvd_version);
  member.clock_ahead_s = page->clock_ahead_s;
}

std::vector<MemberSample> Sampler::one_for_each(std::vector<MemberSample> answers) {
  if (known_.empty()) return answers;
  std::vector<MemberSample> chosen;
  for (const client::Member& member : known_) {
    const auto of_member = [&](const MemberSample& answer) { return answer.id == member.id; };
    auto best = std::find_if(answers.begin(), answers.end(),
                             [&](const MemberSample& answer) { return of_member(answer) && answer.status; });
    if (best == answers.end()) best = std::find_if(answers.begin(), answers.end(), of_member);
    if (best == answers.end()) {
      chosen.push_back({.error = "it has not started yet", .id = member.id});
      continue;
    }
    if (best->status) {
      reached_at_[member.id] = best->endpoint;
    } else {
      reached_at_.erase(member.id);
    }
    chosen.push_back(std::move(*best));
    std::erase_if(answers, of_member);
  }
  // What is left belongs to no member: another cluster's answers, or addresses that don't answer.
  for (MemberSample& answer : answers) {
    if (answer.status) chosen.push_back(std::move(answer));
  }
  return chosen;
}

}  // namespace kv::kvctl
