// Passwords as bcrypt hashes. Hashing and comparing take long on purpose (some 60 ms at the default cost), so they run
// on a thread of their own, one at a time. Front ends and the engine go on, and no client can try passwords faster than
// this thread compares them, from however many addresses.
//
// Logins take turns, so that a flood delays mostly itself. Every second comparison is for users who have logged in from
// their address before. These take turns by user, and the others by address. An attacker may have a whole block of
// addresses, and so may an honest fleet. So one login of each block waits in a third line. New passwords alternate with
// comparisons. An unknown user costs nothing but the time until the answer. A password that was right before waits for
// its turn too, but mostly needs no comparison then (right_passwords.h).
#pragma once

#include <absl/functional/any_invocable.h>

#include <array>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "accept/by_origin.h"
#include "base/status.h"
#include "server/auth/right_passwords.h"
#include "server/auth/secret.h"

namespace kv::server {

inline constexpr int kMinBcryptCost = 4;
inline constexpr int kMaxBcryptCost = 31;
inline constexpr int kDefaultBcryptCost = 10;
// How much of a password bcrypt reads. Longer passwords are refused when they are set, as in etcd.
inline constexpr size_t kMaxPasswordBytes = 72;

class Passwords {
 public:
  // How many passwords may wait to be hashed, and to be compared in each line. Beyond that a call gets "etcdserver: too
  // many requests"; of the comparisons, the newest one of the user and network that have the most.
  static constexpr size_t kMaxHashes = 64;
  static constexpr size_t kMaxComparisons = 256;
  // Refusals of unknown users that are delayed. Beyond this many, the first one is sent early.
  static constexpr size_t kMaxPretended = 4'096;
  // A hash may come from elsewhere. This cost takes some seconds, and one guess at cost 31 would take days.
  static constexpr int kMaxForeignCost = 16;

  explicit Passwords(int cost);
  // Waiting calls are answered with "etcdserver: server stopped".
  ~Passwords();
  Passwords(const Passwords&) = delete;
  Passwords& operator=(const Passwords&) = delete;

  // Both callbacks are called once, from this object's thread, or at once when too many wait.
  using Hashed = absl::AnyInvocable<void(Result<std::string>)>;
  void hash(Secret password, Hashed done);
  using Compared = absl::AnyInvocable<void(Result<bool>)>;
  // Who logs in, and from where.
  struct Login {
    std::string_view network;  // base/system/network.h
    std::string_view user;
    bool known = false;  // the user has logged in from there before (server/auth/known_logins.h)
    // Whether the caller has left. Its login then ends with Canceled, before its turn. Must not block; may be empty.
    std::function<bool()> has_left{};
  };
  // An empty hash matches no password but takes as long to compare, so timing does not reveal which users exist.
  // `may_begin` is asked when it is this login's turn: by then its caller may have gone away, or others may have
  // guessed too often. Its error is the answer. A hash counts as empty if its cost is above both kMaxForeignCost and
  // the cost of new hashes.
  void compare(const Login& login, Secret password, std::string hash, absl::AnyInvocable<Status()> may_begin,
               Compared done);

  void stop();

 private:
  using Time = std::chrono::steady_clock::time_point;
  struct Hash {
    Secret password;
    Hashed done;
  };
  struct Comparison {
    Secret password;
    std::string hash;
    absl::AnyInvocable<Status()> may_begin;
    Compared done;
    std::function<bool()> has_left;
  };
  struct Refusal {
    absl::AnyInvocable<Status()> may_begin;
    Compared done;
    std::function<bool()> has_left;
  };
  using Line = ByOrigin<Comparison>;
  enum Kind : uint8_t { kKnown, kFirstOfBlock, kOthers, kKinds };
  // Of a login, as keyed hashes.
  struct Source {
    uint64_t network;
    uint64_t block;  // 0: none
    uint64_t number_in(Kind line) const { return line == kFirstOfBlock ? block : network; }
  };

  // The following are called with the mutex held. Those that take `lock` release it while they work.
  static bool queue(Line& line, const Origin& origin, Comparison& comparison, std::optional<Comparison>* displaced);
  Line& next_line();
  Kind kind_of_stranger(const Source& source);
  size_t ahead_of_stranger(const Source& source);
  void pretend(const Source& source, Refusal refusal);
  void measure(std::unique_lock<std::mutex>& lock);
  bool tell_pretended(std::unique_lock<std::mutex>& lock);
  void drop_those_that_left(std::unique_lock<std::mutex>& lock);
  bool hash_one(std::unique_lock<std::mutex>& lock);
  bool compare_one(std::unique_lock<std::mutex>& lock);

  bool fits(const std::string& password, const std::string& hash);
  void run();

  const int cost_;
  RightPasswords right_;  // only for the thread

  std::mutex mutex_;  // guards all below
  std::condition_variable work_;
  bool stopped_ = false;
  std::deque<Hash> hashes_;
  std::array<Line, kKinds> lines_;
  bool known_is_next_ = false;
  bool first_is_next_ = false;
  std::multimap<Time, Refusal> pretended_;                // by when they are answered
  std::chrono::steady_clock::duration took_{0};           // of a recent comparison; 0: not known yet
  std::vector<std::pair<Source, Refusal>> unmeasured_;    // unknown users, with their networks, until it is known

  Time next_sweep_{};

  std::thread thread_;
};

// Both run on the calling thread. Internal when libcrypt fails.
Result<std::string> bcrypt_hash(const std::string& password, int cost);
bool bcrypt_fits(const std::string& password, const std::string& hash);
// 48 bits of the hash's salt, as text. They tell nothing about the password. Empty if it is no hash of bcrypt.
std::string_view part_of_salt(std::string_view hash);

}  // namespace kv::server
