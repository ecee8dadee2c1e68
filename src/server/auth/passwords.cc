#include "server/auth/passwords.h"

#include <crypt.h>
#include <openssl/crypto.h>
#include <openssl/rand.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <functional>
#include <memory>
#include <optional>
#include <utility>

#include "accept/ip_address.h"
#include "base/keyed_hash.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "base/system/thread.h"
#include "server/call/errors.h"

namespace kv::server {
namespace {

constexpr std::chrono::milliseconds kSweepPause{100};

// libcrypt's scratch memory, which holds data computed from the password.
struct Scratch {
  Scratch() : data(std::make_unique<crypt_data>()) {}
  ~Scratch() { OPENSSL_cleanse(data.get(), sizeof(crypt_data)); }
  std::unique_ptr<crypt_data> data;
};

// A hash is "$2b$10$", 22 characters of salt and 31 of the result.
constexpr size_t kCostAt = 4, kSaltAt = 7;
constexpr size_t kHashBytes = 60;

// 0: it names none.
int cost_of(std::string_view hash) {
  int cost = 0;
  if (hash.size() > kSaltAt) std::from_chars(&hash[kCostAt], &hash[kSaltAt], cost);
  return cost;
}

// The addresses that one party easily has: an IPv4 /24 or an IPv6 /48. 0: not an IP address.
uint64_t block_of(std::string_view network) {
  const auto address = IpAddress::of_host(network.substr(0, network.find('/')));
  if (!address) return 0;
  const uint64_t number = address->origin().network;
  return address->is_ipv4() ? keyed_hash(number, 4) : keyed_hash(site_of(number), 6);
}

}  // namespace

std::string_view part_of_salt(std::string_view hash) {
  constexpr size_t kCharacters = 8;
  const std::string_view part = hash.size() == kHashBytes ? hash.substr(kSaltAt, kCharacters) : std::string_view();
  return std::ranges::all_of(part, [](char c) { return c >= '.' && c <= 'z'; }) ? part : std::string_view();
}

Result<std::string> bcrypt_hash(const std::string& password, int cost) {
  uint8_t random[16];
  char setting[CRYPT_GENSALT_OUTPUT_SIZE];
  if (RAND_bytes(random, sizeof random) != 1) return Status(Code::kInternal, "no random numbers");
  if (crypt_gensalt_rn("$2b$", static_cast<unsigned long>(cost), reinterpret_cast<const char*>(random), sizeof random,
                       setting, sizeof setting) == nullptr)
    return Status(Code::kInternal, "libcrypt can't create a bcrypt salt");
  Scratch scratch;
  const char* hash = crypt_r(password.c_str(), setting, scratch.data.get());
  if (hash == nullptr || hash[0] == '*') return Status(Code::kInternal, "libcrypt can't create a bcrypt hash");
  return std::string(hash);
}

bool bcrypt_fits(const std::string& password, const std::string& hash) {
  // libcrypt also knows weak schemes, and a hash may come from etcd's files.
  if (!hash.starts_with("$2")) return false;
  // bcrypt reads no more. libcrypt refuses a long password at once, and that time would show that the user exists.
  constexpr size_t kReadBytes = 72;
  std::array<char, kReadBytes + 1> beginning{};
  password.copy(beginning.data(), kReadBytes);
  Scratch scratch;
  const char* again = crypt_r(beginning.data(), hash.c_str(), scratch.data.get());
  OPENSSL_cleanse(beginning.data(), beginning.size());
  if (again == nullptr || again[0] == '*') return false;
  const std::string_view computed(again);
  return computed.size() == hash.size() && CRYPTO_memcmp(computed.data(), hash.data(), hash.size()) == 0;
}

Passwords::Passwords(int cost) : cost_(cost), thread_([this] { run(); }) {}

Passwords::~Passwords() { stop(); }

void Passwords::stop() {
  {
    const std::lock_guard lock(mutex_);
    stopped_ = true;
  }
  work_.notify_one();
  if (thread_.joinable()) thread_.join();
}

void Passwords::hash(Secret password, Hashed done) {
  std::optional<Status> refusal;
  {
    const std::lock_guard lock(mutex_);
    if (stopped_) {
      refusal = errors::stopped();
    } else if (hashes_.size() >= kMaxHashes) {
      refusal = errors::too_many_requests();
    } else {
      hashes_.push_back({std::move(password), std::move(done)});
    }
  }
  refusal ? done(*std::move(refusal)) : work_.notify_one();
}

void Passwords::compare(const Login& login, Secret password, std::string hash, absl::AnyInvocable<Status()> may_begin,
                        Compared done) {
  if (const int cost = cost_of(hash); cost > std::max(cost_, kMaxForeignCost)) {
    static LogLimit limit;
    if (limit.next())
      log_warning("a password hash is too costly to compare: set a new password, or raise --bcrypt-cost",
                  {{"user", login.user}, {"cost", cost}});
    hash.clear();
  }
  const Source source{keyed_hash(login.network), block_of(login.network)};
  const uint64_t user = keyed_hash(login.user);
  Comparison comparison{std::move(password), std::move(hash), std::move(may_begin), std::move(done), login.has_left};
  std::optional<Status> refusal;
  std::optional<Comparison> displaced;
  {
    const std::lock_guard lock(mutex_);
    const Kind kind = login.known ? kKnown : kind_of_stranger(source);
    const Origin origin = kind == kKnown ? Origin{user, source.network} : Origin{source.number_in(kind), user};
    if (stopped_) {
      refusal = errors::stopped();
    } else if (comparison.hash.empty() && unmeasured_.size() >= kMaxPretended) {
      refusal = errors::too_many_requests();
    } else if (comparison.hash.empty()) {
      pretend(source, {std::move(comparison.may_begin), std::move(comparison.done), login.has_left});
    } else if (!queue(lines_[kind], origin, comparison, &displaced)) {
      refusal = errors::too_many_requests();
    }
  }
  work_.notify_one();
  if (refusal) comparison.done(*std::move(refusal));
  if (displaced) displaced->done(errors::too_many_requests());
}

// False when the line is full. Otherwise another caller may have lost its place.
bool Passwords::queue(Line& line, const Origin& origin, Comparison& comparison, std::optional<Comparison>* displaced) {
  if (line.size() >= kMaxComparisons) {
    std::optional<Comparison> taken = line.take_from_busier_than(origin);
    if (!taken) return false;
    displaced->emplace(*std::move(taken));
  }
  line.add(origin, std::move(comparison));
  return true;
}

Passwords::Kind Passwords::kind_of_stranger(const Source& source) {
  Line& first = lines_[kFirstOfBlock];
  const bool is_first = source.block != 0 && first.size() < kMaxComparisons && first.size_of(source.block) == 0;
  return is_first ? kFirstOfBlock : kOthers;
}

// How many comparisons come before the next one of a user that has not tried from this network.
size_t Passwords::ahead_of_stranger(const Source& source) {
  const Kind kind = kind_of_stranger(source);
  size_t ahead = lines_[kind].ahead_of_new_host(source.number_in(kind));
  ahead += std::min(lines_[kind == kOthers ? kFirstOfBlock : kOthers].size(), ahead + 1);
  return ahead + std::min(lines_[kKnown].size(), ahead + 1);
}

// An unknown user is refused after the time that a comparison would take.
void Passwords::pretend(const Source& source, Refusal refusal) {
  if (took_.count() == 0) {
    unmeasured_.emplace_back(source, std::move(refusal));
  } else {
    const auto waits = took_ * static_cast<int64_t>(1 + ahead_of_stranger(source));
    pretended_.emplace(std::chrono::steady_clock::now() + waits, std::move(refusal));
  }
}

// Finds out how long a comparison takes, once, when the first unknown users wait for it.
void Passwords::measure(std::unique_lock<std::mutex>& lock) {
  if (unmeasured_.empty()) return;
  if (took_.count() == 0) {
    lock.unlock();
    const Time began = std::chrono::steady_clock::now();
    (void)bcrypt_hash("nobody", cost_);
    const auto took = std::chrono::steady_clock::now() - began;
    lock.lock();
    took_ = took;
  }
  for (auto& [source, refusal] : std::exchange(unmeasured_, {})) pretend(source, std::move(refusal));
}

bool Passwords::tell_pretended(std::unique_lock<std::mutex>& lock) {
  if (pretended_.empty()) return false;
  const auto first = pretended_.begin();
  if (first->first > std::chrono::steady_clock::now() && pretended_.size() <= kMaxPretended) return false;
  Refusal refusal = std::move(first->second);
  pretended_.erase(first);
  lock.unlock();
  // A caller that left before its comparison would have begun was dropped already. Any other has made a guess.
  if (Status refused = refusal.may_begin(); refused.ok() || refused == errors::canceled()) {
    refusal.done(false);
  } else {
    refusal.done(std::move(refused));
  }
  lock.lock();
  return true;
}

// They keep their calls, which no connection counts any more (api/net/io/left_behind.h).
void Passwords::drop_those_that_left(std::unique_lock<std::mutex>& lock) {
  const Time now = std::chrono::steady_clock::now();
  if (now < next_sweep_) return;
  next_sweep_ = now + kSweepPause;
  std::vector<Compared> gone;
  const auto take_if_gone = [&gone](auto& login) {
    if (!login.has_left || !login.has_left()) return false;
    gone.push_back(std::move(login.done));
    return true;
  };
  for (Line& line : lines_) line.remove_if(take_if_gone);
  // A real comparison that has begun counts as a guess, also if its caller leaves. So must a pretended one.
  for (auto one = pretended_.upper_bound(now + took_); one != pretended_.end();)
    one = take_if_gone(one->second) ? pretended_.erase(one) : std::next(one);
  lock.unlock();
  for (Compared& done : std::exchange(gone, {})) done(errors::canceled());
  lock.lock();
}

bool Passwords::hash_one(std::unique_lock<std::mutex>& lock) {
  if (hashes_.empty()) return false;
  Hash next = std::move(hashes_.front());
  hashes_.pop_front();
  lock.unlock();
  next.done(bcrypt_hash(next.password.bytes(), cost_));
  lock.lock();
  return true;
}

Passwords::Line& Passwords::next_line() {
  Line &known = lines_[kKnown], &first = lines_[kFirstOfBlock], &others = lines_[kOthers];
  known_is_next_ = !known_is_next_;
  if ((known_is_next_ && !known.empty()) || (first.empty() && others.empty())) return known;
  first_is_next_ = !first_is_next_;
  return (first_is_next_ && !first.empty()) || others.empty() ? first : others;
}

bool Passwords::compare_one(std::unique_lock<std::mutex>& lock) {
  Line& line = next_line();
  if (line.empty()) return false;
  Comparison next = line.take_next();
  lock.unlock();
  const Status may_begin = next.may_begin();
  next.done(may_begin.ok() ? Result<bool>(fits(next.password.bytes(), next.hash)) : may_begin);
  lock.lock();
  return true;
}

bool Passwords::fits(const std::string& password, const std::string& hash) {
  const Time began = std::chrono::steady_clock::now();
  if (right_.lets_pass(hash, password, began)) return true;
  // bcrypt would compare a password with a zero byte only up to that byte. No such password can have been set.
  const bool fit = bcrypt_fits(password, hash) && password.find('\0') == std::string::npos;
  const auto took = std::chrono::steady_clock::now() - began;
  if (fit) right_.add(hash, password);
  const std::lock_guard lock(mutex_);
  took_ = took_.count() == 0 ? took : (7 * took_ + took) / 8;
  return fit;
}

void Passwords::run() {
  name_this_thread("kvd-passwords");
  std::unique_lock lock(mutex_);
  while (!stopped_) {
    measure(lock);
    drop_those_that_left(lock);
    bool told = false;
    while (!stopped_ && tell_pretended(lock)) told = true;
    const bool hashed = !stopped_ && hash_one(lock);
    const bool compared = !stopped_ && compare_one(lock);
    // An unknown user may have come while the lock was released.
    if (told || hashed || compared || stopped_ || !unmeasured_.empty()) continue;
    pretended_.empty() ? work_.wait(lock)
                       : (void)work_.wait_until(lock, std::min(pretended_.begin()->first, next_sweep_));
  }
  // Nothing more is added from here on.
  lock.unlock();
  for (Hash& hash : hashes_) hash.done(errors::stopped());
  for (Line& line : lines_)
    while (!line.empty()) line.take_next().done(errors::stopped());
  for (auto& [source, refusal] : unmeasured_) refusal.done(errors::stopped());
  for (auto& [time, refusal] : pretended_) refusal.done(errors::stopped());
}

}  // namespace kv::server
