// The endpoints of a client, its credentials, and the one loop that every unary call goes through. Internal.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <vector>

#include "base/random.h"
#include "base/status.h"
#include "client/connection/endpoints.h"
#include "client/connection/login.h"
#include "client/connection/options.h"
#include "client/connection/retry.h"
#include "client/connection/under_way.h"

namespace kv::client {

Status to_status(const grpc::Status& from);
void set_deadline(grpc::ClientContext& context, SteadyTime deadline);
void put_token(grpc::ClientContext& context, const std::string& token);  // empty: none
void put(grpc::ClientContext& context, const Metadata& metadata);
// gRPC ends the process for metadata that it can't send.
bool can_be_sent(const std::string& name, const std::string& value);
// "context deadline exceeded", and who it waited for.
Status out_of_time(const Endpoint& endpoint);

// Any thread may call any function.
class Calls {
 public:
  // Connects to nothing yet. Fails as Client::create() does.
  static Result<std::shared_ptr<Calls>> create(ClientOptions options);
  Calls(ClientOptions options, Dialer dialer, std::vector<std::unique_ptr<Endpoint>> endpoints);

  // What a call has from its caller and from ClientOptions::on_call.
  struct Begun {
    Metadata metadata{};
    CallEnd end{};

    // Tells the call's answer to on_call's function.
    void ended(const Status& answer) const {
      if (end) end(answer);
    }
  };
  // Fails when on_call refuses the call, and for metadata that can't be sent.
  Result<Begun> begin(const char* method, const CallOptions& call) const;

  // What is known of a call after its attempts so far.
  struct History {
    Repeat repeat = Repeat::kUnsafe;
    Status last{};  // what it answers if there is no other attempt
    bool logged_in_again = false;
  };
  // Whether a call that ended with `status` on `endpoint` must be tried again; if not, `history.last` is its answer.
  bool try_again(History& history, const Status& status, Endpoint& endpoint, bool elsewhere = true);
  // The same after a login on `endpoint`: the call itself was not sent, so a write may be tried again too.
  bool try_login_again(History& history, const Status& status, Endpoint& endpoint, bool elsewhere = true);
  // The answer of a call for which no endpoint could be reached, given the results of its earlier attempts.
  static Status unreachable(const History& history, const Status& unreachable);
  SteadyTime deadline_of(const CallOptions& call) const;
  // The pause before attempt number `attempt`.
  std::chrono::microseconds pause(size_t attempt);

  // A member that is starting may never reach its cluster. This asks it to refuse the call, unless it is the last
  // resort.
  void ask_if_ready(const Endpoint& endpoint, grpc::ClientContext& context) const;

  // Steps of a call that doesn't wait: see EndpointSet.
  Endpoint* ready() const { return endpoints_.ready(); }
  Connecting connecting() const { return endpoints_.connecting(); }
  void prefer(const Endpoint* endpoint) { endpoints_.prefer(endpoint); }

  using Attempt = std::function<grpc::Status(Endpoint&, grpc::ClientContext&)>;

  // Runs `attempt` on some endpoint, or on `only`, and again where retry.h allows. `method` is for reports.
  Status run(const char* method, Repeat usual, const CallOptions& call, const Attempt& attempt,
             Endpoint* only = nullptr);
  // As run(), for a call to the member at `name`.
  Status run_on(const char* method, std::string_view name, const CallOptions& call, const Attempt& attempt);

  // For streams: picks an endpoint, and reports one that failed.
  Result<Endpoint*> pick(SteadyTime deadline, std::stop_token stop) { return endpoints_.pick(deadline, stop); }
  void move_on_from(const Endpoint* endpoint) { endpoints_.move_on_from(endpoint); }
  // Adds the token to the call. Logs in first when there is a user but no token yet; a stop ends that wait.
  Status authorise(Endpoint& endpoint, grpc::ClientContext& context, SteadyTime deadline,
                   const std::stop_token& stop = {}, UnderWay::Kind kind = UnderWay::Kind::kRead);
  Login& login() { return login_; }

  UnderWay& under_way() { return under_way_; }
  // What the end of a request means, given what has ended it.
  static Status outcome(const grpc::Status& status, Endpoint& endpoint, const UnderWay::Entry& request);
  void report(const char* method, const Endpoint& endpoint, const Status& status, SteadyTime begin) const;
  // Why a call must not go on: the client is closed, or there is a stop request.
  Status cancelled(const std::stop_token& stop) const;

  // The time that destructors have waited in vain since a call or a keep-alive last succeeded: see clean_up() in
  // queue.h.
  std::atomic<std::chrono::steady_clock::duration> wasted{std::chrono::steady_clock::duration(0)};
  std::atomic<uint64_t> successes{0};  // of calls

  const ClientOptions& options() const { return options_; }
  size_t endpoint_count() const { return endpoints_.size(); }
  std::vector<std::string> endpoint_names() const { return endpoints_.names(); }
  Status use_endpoints(std::vector<std::string> names);

 private:
  void leave_if_slow(const Status& status, Endpoint& endpoint);
  Status attempt_all(const char* method, Repeat repeat, const CallOptions& call, const Metadata& metadata,
                     const Attempt& attempt, Endpoint* only);
  bool pause_before(size_t attempt, SteadyTime deadline);
  Result<Endpoint*> choose(Endpoint* only, SteadyTime deadline, const std::stop_token& stop);
  Result<std::string> log_in(Endpoint& endpoint, SteadyTime deadline, const std::stop_token& stop, UnderWay::Kind kind);
  // Sends one request and waits for its end.
  Status send(const char* method, Endpoint& endpoint, grpc::ClientContext& context, UnderWay::Kind kind,
              const std::stop_token& stop, const Attempt& attempt);

  const ClientOptions options_;
  const Dialer dialer_;
  EndpointSet endpoints_;
  Login login_;
  std::mutex random_mutex_;
  Random random_;
  UnderWay under_way_;
};

}  // namespace kv::client
