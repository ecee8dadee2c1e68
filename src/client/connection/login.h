// The token of a client, and how it gets one: from a name and a password, which may change while the client runs.
// Internal.
#pragma once

#include <chrono>
#include <condition_variable>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string>

#include "base/status.h"
#include "client/connection/loop.h"
#include "client/connection/options.h"
#include "client/etcdserverpb/rpc.pb.h"

namespace kv::client {

// Whether `status` says that the token is no longer valid; with a name and a password the client can get a new one.
bool token_refused(const Status& status);

// Any thread may call any function.
class Login {
 public:
  explicit Login(const ClientOptions& options);

  // Whether there is a name and a password, so that a token that was refused can be replaced.
  bool can_renew() const { return credentials_ != nullptr; }

  // The token, empty for none; nullopt: log in first.
  std::optional<std::string> token();
  void forget_token();

  // What to send to a server. Fails with the server's own refusal while it is too early to try the same password again:
  // servers count wrong passwords, and may then also refuse programs on this network that have the right one.
  Result<etcdserverpb::AuthenticateRequest> request();
  // What the answer to `request` means: the token, which is kept for later calls, or an error.
  Result<std::string> answered(const etcdserverpb::AuthenticateRequest& request, const Status& status,
                               etcdserverpb::AuthenticateResponse&& response);

  // Returns the token, if there is one by now. Otherwise it runs `log_in`, unless another thread is logging in at the
  // same `server`: then it waits for that result, until `deadline` or `stop`. A server compares only a few passwords in
  // a second, so hundreds of threads must not each send theirs.
  Result<std::string> share(const std::string& server, SteadyTime deadline, const std::stop_token& stop,
                            const std::function<Result<std::string>()>& log_in);

 private:
  using Outcome = std::optional<Result<std::string>>;  // empty while the login runs

  struct Refusal {
    Credentials credentials;
    Status why;
    std::chrono::milliseconds pause;
    SteadyTime until;
  };

  const std::function<Result<Credentials>()> credentials_;
  std::mutex mutex_;                                         // guards all below
  std::string token_;                                        // empty: none
  std::optional<Refusal> refusal_{};                         // the last one, until a login succeeds
  std::map<std::string, std::shared_ptr<Outcome>> running_;  // by server
  std::condition_variable_any ended_;
};

}  // namespace kv::client
