// The memory that a server uses for its clients: unfinished requests, answers that are being built or are not read yet,
// watches, and the connections and streams themselves. One limit applies to all of it together.
//
// A client that holds little is never refused because of what others hold. As the budget is used up, the share of each
// connection shrinks, so the largest holders have to wait first and short calls still get through.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <memory>
#include <mutex>
#include <numeric>
#include <set>
#include <utility>

namespace kv {

// What the calls of a connection tell it. When memory is short, it decides which connections give way.
struct ClientRecord {
  bool has_priority = false;             // see --priority-clients; constant once the connection has calls
  std::atomic<uint64_t> user{0};         // a keyed hash of the first user that a call has proved; 0: none
  std::atomic<bool> is_vouched{false};   // at a proxy, which knows no users: a member has accepted its credentials
  std::atomic<uint32_t> logins{0};       // that wait for their password to be compared
  std::atomic<bool> new_login{false};    // one has begun since the connection was last asked
  std::atomic<size_t> drawn_bytes{0};    // see DrawnMemory
  std::atomic<size_t> passing_bytes{0};  // the same for Use::kPassing
  std::atomic<bool> probes{false};       // the last bytes were a health check, and nothing else was open
  std::atomic<bool> hoards{false};       // its host or its network does, see MemoryBudget::used_for()

  bool has_user() const { return user.load(std::memory_order_relaxed) != 0; }
  void note_user(uint64_t hash_of_name) {
    uint64_t none = 0;
    user.compare_exchange_strong(none, hash_of_name | 1);
  }
};

// See MemoryBudget::squeeze().
struct Squeeze {
  size_t bytes;
  size_t stretch_bytes = 0;  // how far a long answer may raise the limit
  bool closes_small = true;  // connections that hold little give way too
};

// All methods: any thread.
class MemoryBudget {
 public:
  // What every connection may hold, however little is left. Enough for health checks, keep-alives and small calls.
  static constexpr size_t kLeastShare = 256 << 10;

  // See backlog_share().
  static constexpr size_t kLeastBacklog = 16 << 10;

  // A request up to this size costs about as much as its call does anyway.
  static constexpr size_t kSmallRequestBytes = 8 << 10;

  // `max_extra_bytes`: how far DrawnMemory::stretch() may raise the limit.
  explicit MemoryBudget(size_t max_bytes, size_t max_extra_bytes = 0)
      : max_bytes_(max_bytes), max_extra_bytes_(max_extra_bytes), limit_(max_bytes), top_(max_bytes) {}

  // Lowers the limit to what the answers of the last second have needed. Call it several times a second. The delay lets
  // an answer pass from the thread that made it to its connection.
  void relax(int64_t now_ms) {
    constexpr int64_t kDelayMs = 1000;
    const std::lock_guard lock(mutex_);
    if (now_ms < next_relax_ms_) return;
    next_relax_ms_ = now_ms + kDelayMs;
    extra_ = std::exchange(recent_extra_, stretches_.empty() ? 0 : *stretches_.rbegin());
  }
  // How far the limit is raised now.
  size_t extra() const { return extra_.load(std::memory_order_relaxed); }
  // The largest answer that can be made when nothing else is held.
  size_t max_answer() const { return max_bytes_ + max_extra_bytes_; }
  bool never_fits(size_t answer_bytes) const { return answer_bytes > max_answer(); }

  size_t used() const { return used_.load(std::memory_order_relaxed); }
  // What counts as used when `client` asks for more. For one that does not hoard, this leaves out what the hoarders
  // hold, up to half of the budget. They then give way for it (api/net/relief.h). Null counts as a hoarder.
  size_t used_for(const ClientRecord* client) const {
    const size_t used = this->used(), hoarded = hoarded_.load(std::memory_order_relaxed);
    if (hoarded == 0 || client == nullptr || client->hoards.load(std::memory_order_relaxed)) return used;
    return used - std::min(used, hoarded);
  }
  void set_hoarded(size_t bytes) { hoarded_.store(std::min(bytes, limit() / 2), std::memory_order_relaxed); }
  size_t max() const { return std::min(limit() + extra(), top_.load(std::memory_order_relaxed) + max_extra_bytes_); }
  // Busy clients may pass max() for a moment. Beyond this, connections are closed (api/net/relief.h).
  size_t ceiling() const { return max() + max() / kExcessPart; }
  // Lowers the limit until the next call, so that ceiling() is `bytes`: the rest of the process needs the memory.
  //
  // `lent_bytes` is what clients hold outside of their connections, such as leases. Of the remaining budget they keep
  // at least half, and a quarter of the whole. An answer above a quarter of the whole gets all that remains (see
  // DrawnMemory::stretch()), or its client would ask for it again and again.
  void fit_into(size_t bytes, size_t lent_bytes = 0) {
    const size_t fitting = bytes / (kExcessPart + 1) * kExcessPart;
    const size_t remaining = max_bytes_ - std::min(lent_bytes, max_bytes_);
    const size_t fitted = std::clamp(fitting, std::max(remaining / 2, max_bytes_ / 4), max_bytes_);
    limit_.store(fitted, std::memory_order_relaxed);
    top_.store(std::max(fitted, remaining), std::memory_order_relaxed);
    is_squeezed_.store(false, std::memory_order_relaxed);
  }
  // The last resort: sets the limit until the next fit_into(), however low it is.
  void squeeze(const Squeeze& to) {
    limit_.store(std::min(to.bytes, max_bytes_), std::memory_order_relaxed);
    top_.store(std::min(to.bytes + to.stretch_bytes, max_bytes_), std::memory_order_relaxed);
    is_squeezed_.store(to.closes_small, std::memory_order_relaxed);
  }
  bool is_squeezed() const { return is_squeezed_.load(std::memory_order_relaxed); }
  // How often DrawnMemory has found no room.
  uint64_t refusals() const { return refusals_.load(std::memory_order_relaxed); }
  // An answer has long waited for room in the process. Overdue requests must give way, although the budget has room.
  void demand_room() { demands_.fetch_add(1, std::memory_order_relaxed); }
  uint64_t demands() const { return demands_.load(std::memory_order_relaxed); }
  // Little is left, even after `freed_bytes` more are released.
  bool is_short(size_t freed_bytes = 0) const { return used() >= max() - limit() / 4 + freed_bytes; }
  bool is_short_for(const ClientRecord* client) const { return used_for(client) >= max() - limit() / 4; }
  // What one connection may hold now, and never more than `most`: a quarter of what is left, so that four connections
  // that take all they can leave something for a fifth.
  size_t share(size_t most, const ClientRecord* client = nullptr) const {
    const size_t used = used_for(client);
    const size_t left = std::max(max(), used) - used;
    return std::min(most, std::max(left / 4, kLeastShare));
  }
  // How far a writer should run ahead of its client, if it can as well make the bytes later. Such writers take about
  // half of the budget together, and only kLeastBacklog each beyond it. So a crowd of slow readers does not make it
  // short.
  size_t backlog_share() const {
    constexpr size_t kPart = 16;
    const size_t half = limit() / 2;
    return std::max((half - std::min(half, used())) / kPart, kLeastBacklog);
  }

 private:
  friend class MemoryAccount;
  friend class DrawnMemory;

  static constexpr size_t kExcessPart = 8;

  size_t limit() const {
    return std::min(limit_.load(std::memory_order_relaxed), top_.load(std::memory_order_relaxed));  // set one by one
  }

  // 0: none.
  void replace_stretch(size_t old_bytes, size_t new_bytes) {
    const std::lock_guard lock(mutex_);
    if (old_bytes > 0) stretches_.erase(stretches_.find(old_bytes));
    if (new_bytes > 0) stretches_.insert(new_bytes);
    recent_extra_ = std::max(recent_extra_, new_bytes);
    extra_ = std::max(extra(), new_bytes);
  }

  const size_t max_bytes_;
  const size_t max_extra_bytes_;
  std::atomic<size_t> limit_;  // max_bytes_, or what fit_into() has left of it
  std::atomic<size_t> top_;    // the same for a long answer
  std::atomic<bool> is_squeezed_{false};
  std::atomic<size_t> extra_{0};
  std::atomic<size_t> hoarded_{0};
  std::atomic<size_t> used_{0};
  std::atomic<uint64_t> refusals_{0};
  std::atomic<uint64_t> demands_{0};

  std::mutex mutex_;                 // guards all below, and changes of extra_
  std::multiset<size_t> stretches_;  // of the answers under way
  size_t recent_extra_ = 0;          // the largest since the limit was last lowered
  int64_t next_relax_ms_ = 0;
};

// One connection's part of it, which may exceed the budget: the connection checks its share. Owned by the connection's
// thread; releases everything when it is destroyed.
class MemoryAccount {
 public:
  explicit MemoryAccount(MemoryBudget& budget) : budget_(budget) {}
  ~MemoryAccount() { add(-held_); }
  MemoryAccount(const MemoryAccount&) = delete;
  MemoryAccount& operator=(const MemoryAccount&) = delete;

  // While one exists, the budget sees small changes only when they add up to kMostUnreported, and at its end. All
  // threads share the budget's counter, and a call would change it seven times.
  class Burst {
   public:
    explicit Burst(MemoryAccount& account) : account_(account) { ++account_.bursts_; }
    ~Burst() {
      --account_.bursts_;
      account_.report();
    }
    Burst(const Burst&) = delete;
    Burst& operator=(const Burst&) = delete;

   private:
    MemoryAccount& account_;
  };
  static constexpr ptrdiff_t kMostUnreported = 32 << 10;

  void add(ptrdiff_t bytes) {
    held_ += bytes;
    if (bursts_ == 0 || std::abs(held_ - reported_) >= kMostUnreported) report();
  }
  ptrdiff_t held() const { return held_; }

 private:
  void report() {
    if (held_ == reported_) return;
    budget_.used_.fetch_add(static_cast<size_t>(held_ - reported_), std::memory_order_relaxed);
    reported_ = held_;
  }

  MemoryBudget& budget_;
  ptrdiff_t held_ = 0;
  ptrdiff_t reported_ = 0;
  int bursts_ = 0;
};

// Memory for one client outside its connection: an answer that is being built, its watches. Takes only what is
// available. One thread at a time; releases everything when it is destroyed.
class DrawnMemory {
 public:
  // Whether the client can keep the memory for as long as it likes.
  enum class Use : uint8_t { kLasting, kPassing };

  // null: nothing is counted, and every request is granted. The budget must outlive this object.
  // `client` may be null. The memory is added to its drawn_bytes, or to its passing_bytes.
  explicit DrawnMemory(MemoryBudget* budget, std::shared_ptr<ClientRecord> client = nullptr, Use use = Use::kLasting)
      : budget_(budget), client_(std::move(client)), use_(use) {}
  ~DrawnMemory() {
    (void)resize(0);
    stretch(0);
  }
  DrawnMemory(const DrawnMemory&) = delete;
  DrawnMemory& operator=(const DrawnMemory&) = delete;

  // Holds `bytes` from now on. False when that is more than before and there is no room for it: then it holds the
  // same as before.
  [[nodiscard]] bool resize(size_t bytes) {
    if (budget_ == nullptr) return true;
    if (bytes > held_ && budget_->used_for(client_.get()) + (bytes - held_) > budget_->max()) {
      budget_->refusals_.fetch_add(1, std::memory_order_relaxed);
      return false;
    }
    force(bytes);
    return true;
  }
  // The same for memory that is taken already, and must be kept: it counts even beyond the limit.
  void force(size_t bytes) {
    if (budget_ == nullptr) return;
    budget_->used_.fetch_add(bytes - held_, std::memory_order_relaxed);  // modulo 2^64, also downwards
    if (client_) {
      std::atomic<size_t>& of_client = use_ == Use::kLasting ? client_->drawn_bytes : client_->passing_bytes;
      of_client.fetch_add(bytes - held_, std::memory_order_relaxed);
    }
    held_ = bytes;
  }
  size_t held() const { return held_; }

  // Raises the budget's limit by the size of a long answer, until the next call or the end of this object. Of several
  // answers only the longest counts.
  void stretch(size_t answer_bytes) {
    if (budget_ == nullptr) return;
    const size_t withheld_max = answer_bytes > budget_->max_bytes_ / 4 ? budget_->max_bytes_ / 2 : 0;
    const size_t wanted = std::min(answer_bytes, std::max(budget_->max_extra_bytes_, withheld_max));
    if (wanted != stretch_) budget_->replace_stretch(std::exchange(stretch_, wanted), wanted);
  }

  // Whether a long answer of `bytes` should wait for other long answers, because it would take the last eighth of the
  // budget. Call stretch() first. Never with a budget that long answers may not exceed: there few fit at all.
  bool crowds_out(size_t bytes) const {
    if (budget_ == nullptr || budget_->max_extra_bytes_ == 0) return false;
    const size_t limit = budget_->limit(), used = budget_->used_for(client_.get());
    const size_t of_others = used - std::min(used, held_);
    const size_t peak = bytes + bytes / 2;  // its encoding counts twice until the message is freed
    if (bytes <= limit / 16 || of_others <= limit / 2 || of_others + peak <= budget_->max() - limit / 8) return false;
    const std::lock_guard lock(budget_->mutex_);
    return std::reduce(budget_->stretches_.begin(), budget_->stretches_.end()) > stretch_ + limit / 16;
  }

 private:
  MemoryBudget* const budget_;
  const std::shared_ptr<ClientRecord> client_;
  const Use use_;
  size_t held_ = 0;
  size_t stretch_ = 0;
};

// Counts an answer on its way from the thread that made it to its connection, which may be busy. Null for a short one.
inline std::unique_ptr<DrawnMemory> count_in_transit(MemoryBudget* budget, size_t answer_bytes) {
  if (answer_bytes <= MemoryBudget::kSmallRequestBytes) return nullptr;
  auto memory = std::make_unique<DrawnMemory>(budget);
  memory->force(answer_bytes);
  return memory;
}

}  // namespace kv
