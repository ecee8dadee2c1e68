// HTTP Basic (RFC 7617): each request brings its user and password, and bcrypt takes some 60 ms to compare a password.
// So a successful login is remembered for as long as the user has this password: by client address, and under a keyed
// hash that does not reveal the password. Simultaneous requests with the same credentials wait for one comparison. A
// remembered login does not count while the caller must wait after too many guesses (login_limit.h). Otherwise the
// answers would tell whether a guess is right. The exception is a connection on which the same password was right
// before, and no other was sent since: it learns nothing new. A wrong guess is counted only when it has
// been compared, and thousands may arrive before that. So after another password, the right one is compared again, too.
#pragma once

#include <absl/functional/any_invocable.h>

#include <chrono>
#include <cstdint>
#include <deque>
#include <functional>
#include <list>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "base/keyed_hash.h"
#include "base/status.h"
#include "server/auth/secret.h"
#include "server/auth/secret_hash.h"
#include "server/call/call.h"
#include "store/auth/identity.h"

namespace kv::server {

// Any thread.
class BasicLogins {
 public:
  // Beyond this many, the least recently used login is dropped.
  static constexpr size_t kMaxRemembered = 10'000;

  using Proved = absl::AnyInvocable<void(Result<store::Identity>)>;
  // Compares the password as a login does, including the limits for guessing. Calls back once, from any thread.
  using Prove = std::function<void(CallPtr call, std::string user, Secret password, Proved done)>;
  // Whether this user may try a password from this peer at all.
  using MayTry = std::function<Status(std::string_view user, std::string_view peer)>;
  BasicLogins(Prove prove, MayTry may_try, size_t max_remembered = kMaxRemembered);

  // The user that call.basic ("user:password") proves from this address; nullopt when none is remembered. The caller
  // must check that the user is still valid (AuthState::permit_user). ResourceExhausted when the pair must wait and has
  // not proved the password on this connection.
  Result<std::optional<store::Identity>> find(const CallContext& call);
  // Compares call->basic's password. `done` is called once, from any thread, with Unauthenticated for a wrong password,
  // and possibly with Canceled once the call is cancelled. A call waits for two comparisons at most.
  void prove(CallPtr call, Proved done);

 private:
  using Key = std::string;
  // How many connections are remembered with a login: the newest ones. More than most client pools have.
  static constexpr size_t kMaxConnections = 64;
  struct Login {
    Key caller;            // of the address and the user
    Key key;               // of these and the password
    bool doubted = false;  // the caller has sent another password since the last comparison
    store::Identity identity;
    std::deque<uint64_t> connections;
  };
  using Order = std::list<Login>;
  struct Waiting {
    CallPtr call;
    Proved done;
    std::shared_ptr<void> counted;  // see count_waiting_login()
    bool is_covered = false;        // it came before the comparison began, so "wrong" holds for it
  };
  struct Comparison {
    Key caller, key;  // as in Login
    CallPtr login;    // that compares; cancelled when no call waits for it
    std::vector<Waiting> waiting;
  };

  Key key_of(const CallContext& call, std::string_view credentials) const;
  void remember(const Comparison& proved, const store::Identity& identity);
  static void remember(Login& login, uint64_t connection);
  // Adds calls with the same credentials to their comparison, and starts one if needed.
  void wait(std::vector<Waiting> calls);
  // Of all comparisons. Clients may send calls and disconnect much faster than passwords are compared.
  std::vector<Waiting> take_cancelled();
  size_t next_sweep() const { return 2 * waiting_ + comparisons_.size(); }
  // No further call joins it.
  void forget(const Comparison& comparison);
  void finish(const std::shared_ptr<Comparison>& finished, const Result<store::Identity>& proved);

  const Prove prove_;
  const MayTry may_try_;
  const size_t max_remembered_;
  const SecretHash secret_;

  std::mutex mutex_;                                                            // guards all below
  Order logins_;                                                                // by their last use
  std::unordered_map<std::string_view, Order::iterator, KeyedHash> by_caller_;  // keys point into logins_
  // The newest of each caller. Only that one can be joined: otherwise any number of guesses would be tested against it.
  std::unordered_map<Key, std::shared_ptr<Comparison>, KeyedHash> asked_;
  std::set<std::shared_ptr<Comparison>> comparisons_;  // all that have not finished
  size_t waiting_ = 0;                                 // their calls
  size_t sweep_at_ = 2;                                // at this many, the cancelled ones are removed
  std::chrono::steady_clock::time_point sweep_due_{};  // or by the first call from then on
};

}  // namespace kv::server
