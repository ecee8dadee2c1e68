// The plain interface between the front ends (src/api) and a member (src/server): a request message, the caller and its
// deadline, and a completion that takes a Status and the response. No gRPC, HTTP or Beast type crosses it.
#pragma once

#include <absl/functional/any_invocable.h>

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/check.h"
#include "base/memory_budget.h"
#include "base/status.h"
#include "base/system/prefetch.h"
#include "store/auth/identity.h"

namespace kv {

// What a call asks for, for people.
struct CallSubject {
  // As in requests; or the name of a user or a role, and a role that the user gets.
  std::string key{};
  std::string range_end{};
  bool only_reads = false;  // a transaction
  bool also_reads = false;  // a write that may tell values
  bool refused = false;     // by the gate, so only its caller is known
  bool and_below = false;   // the keys below `key` + "/" too: it may be a directory of /v2, a lock or an election
  // Further keys and range ends of a transaction, when these are wanted, and how many more there are.
  std::vector<std::pair<std::string, std::string>> more{};
  size_t left_out = 0;
};

// What a token says whose signature is good. Times are seconds since 1970.
struct SignedClaims {
  store::Identity identity;
  double not_before_s = 0;
  double expires_s = 0;
  std::string salt{};  // see server/auth/jwt.h; empty: the token names none

  bool hold_at(int64_t now_s) const {
    const auto now = static_cast<double>(now_s);
    return not_before_s <= now && now < expires_s;
  }
};

// The caller, its deadline, and whether it still wants the answer. Shared by the front end and the code that works
// on the call.
class CallContext {
 public:
  static constexpr int64_t kNoDeadline = INT64_MAX;

  CallContext() = default;
  CallContext(const CallContext&) = delete;
  CallContext& operator=(const CallContext&) = delete;
  virtual ~CallContext() { delete on_cancel_.load(); }

  // Runs `work` soon on the front end's thread that owns this call. Reads are best served there, since it also sends
  // their answers. Calls that arrive in a burst cost one wake-up. Any thread.
  virtual void post(absl::AnyInvocable<void()> work) = 0;
  // False: post() runs the work at once, on any thread.
  virtual bool has_own_thread() const { return true; }
  // Whether this is that thread, and posted work would run at once. Then it need not be posted.
  virtual bool may_go_on() const { return false; }
  // The read has turned out to be long. Runs `work` when the client has room for such an answer, or drops it if the
  // call ends first. Any thread.
  virtual void begin_long_read(absl::AnyInvocable<void()> work) { work(); }

  int64_t deadline_ms = kNoDeadline;  // on Clock::monotonic_ms
  std::string peer;                   // "192.0.2.1:51234"
  uint64_t connection = 0;            // that the call came on; unique in the process. 0: not known
  std::string token;                  // the auth token as received; empty: none
  std::string basic;                  // "user:password" of HTTP Basic; empty: none. Used when there is no token
  // CN of a verified client certificate, "" when it has none; nullopt: no such certificate.
  std::optional<std::string> certificate_user;
  // The caller's identity. Set by the gate (server/call/gate.h) before the call is worked on, and nowhere else.
  store::Identity identity;
  // A stream that is judged for each message has no identity. The gate sets this instead, if it knows the user when the
  // stream opens: that user's Caller::number(). It only decides whose share of a queue is used.
  uint64_t stream_caller = 0;
  // For the gate alone. A stream is judged for each of its messages, but its token's signature is verified once.
  mutable std::once_flag token_verified;
  mutable std::unique_ptr<const SignedClaims> claims;
  // Set by the gate if it makes the call wait: since when, and the member's revision then.
  struct GateWait {
    int64_t since_ms = 0;
    int64_t revision = 0;
  };
  std::optional<GateWait> gate_wait;
  // Shared by the calls of a connection. May be null.
  std::shared_ptr<ClientRecord> client;
  // The budget for memory that is held for this caller besides the call itself (DrawnMemory). Null: not counted.
  // Outlives the call.
  MemoryBudget* memory = nullptr;
  // The answer's memory is drawn already, so it must not be refused when it is sent, whatever others hold by then.
  std::atomic<bool> answer_has_memory{false};
  // Of a gRPC stream's answers. It also grows within a long message, which counts as queued until its last byte.
  std::atomic<uint64_t> sent_bytes{0};
  // Written before the call is worked on. Once `described` is set, neither this nor `identity` changes any more, and
  // any thread may read them.
  CallSubject subject;
  std::atomic<bool> described{false};
  bool by_member = false;   // the member is the caller; only OwnCall::of_member() sets it
  bool has_leader = false;  // metadata `hasleader: true`: fail when there is no leader
  bool only_short = false;  // a read that turns out to be long ends as cancelled
  // Such a read does not wait behind the lists of its connection. A recipe makes several reads with one call.
  std::atomic<bool> returns_few_keys{false};
  int64_t at_revision = 0;                                    // metadata `at-revision`: as in kvdpb::Command
  std::vector<std::pair<std::string, std::string>> metadata;  // as received, keys in lower case, -bin decoded

  // The answer's headers and trailers besides the front end's own. Keys are in lower case. Values of keys that end in
  // "-bin" are bytes. The code that works on the call may fill the headers before the first answer, and the trailers
  // before the end.
  std::vector<std::pair<std::string, std::string>> response_headers;
  std::vector<std::pair<std::string, std::string>> response_trailers;

  // etcd's Go client closes its watches for good after an error with one of etcd's own texts. It tries again after
  // Unavailable with any other text.
  bool is_of_go_client() const {
    return std::ranges::any_of(metadata, [](const auto& one) { return one.first == "client-api-version"; });
  }

  // True once the client has disconnected or cancelled, or the deadline has passed. Any thread.
  bool cancelled() const { return cancelled_.load(); }
  // A hint that this thread is about to answer the call.
  void prefetch_for_answer() const {
    prefetch_line(this);
    prefetch_line(&cancelled_);
  }
  void cancel() {
    cancelled_.store(true);
    run_on_cancel();
  }
  // `work` runs once when the call is cancelled, on the thread that cancels it; at once if the call is cancelled
  // already. It never runs otherwise. At most one per call. It must not keep the call alive or block. Any thread.
  void on_cancel(absl::AnyInvocable<void()> work) {
    absl::AnyInvocable<void()>* none = nullptr;
    auto mine = std::make_unique<absl::AnyInvocable<void()>>(std::move(work));
    const bool first = on_cancel_.compare_exchange_strong(none, mine.get());
    KV_CHECK(first, "a call has one on_cancel");
    (void)mine.release();
    if (cancelled()) run_on_cancel();
  }

 private:
  void run_on_cancel() {
    const std::unique_ptr<absl::AnyInvocable<void()>> work(on_cancel_.exchange(nullptr));
    if (work) (*work)();
  }

  std::atomic<bool> cancelled_{false};
  std::atomic<absl::AnyInvocable<void()>*> on_cancel_{nullptr};
};
using CallPtr = std::shared_ptr<CallContext>;

// A call that a member makes itself. Posted work runs at once, on the thread that posts it.
class OwnCall final : public CallContext {
 public:
  // For the member's own purposes, which need no rights.
  static std::shared_ptr<OwnCall> of_member() {
    auto call = std::make_shared<OwnCall>();
    call->by_member = true;
    return call;
  }
  // Continues for a call that has ended, with its caller's rights.
  static std::shared_ptr<OwnCall> on_behalf_of(const CallContext& other) {
    auto call = std::make_shared<OwnCall>();
    call->identity = other.identity;
    call->peer = other.peer;
    call->connection = other.connection;
    call->by_member = other.by_member;
    return call;
  }
  void post(absl::AnyInvocable<void()> work) override { work(); }
  bool has_own_thread() const override { return false; }
};

// Called exactly once, from any thread. The front end serialises the response and sends it.
template <typename Response>
using Done = absl::AnyInvocable<void(Status, Response&&)>;

// Parses a message that is split into two pieces. False when they are not a valid message.
template <typename Message>
bool parse_pieces(std::string_view own, std::string_view shared, Message* message) {
  std::string whole;
  whole.reserve(own.size() + shared.size());
  whole.append(own).append(shared);
  return message->ParseFromString(whole);
}

// The sending half of a stream, for handlers. write() never blocks. A handler that produces faster than the client
// reads must watch queued_bytes() and continue at on_drained. Any thread. Nothing is sent after finish().
template <typename Response>
class Sink {
 public:
  virtual ~Sink() = default;
  // False when the stream is over (the client went away); the message is then dropped.
  virtual bool write(const Response& response) = 0;
  // The same for a message that is already encoded: the bytes of `own`, which are only borrowed, followed by
  // those of `shared`, which `owner` keeps alive and which may go to many streams. `shared` has only fields that
  // follow those of `own`. A front end that can send raw bytes overrides this and the next one.
  virtual bool write_encoded(std::string_view own, [[maybe_unused]] std::shared_ptr<const void> owner,
                             std::string_view shared) {
    Response response;
    return parse_pieces(own, shared, &response) && write(response);
  }
  // Whether write_encoded() passes the bytes on. Otherwise it takes much longer.
  virtual bool sends_encoded() const { return false; }
  virtual void finish(Status status) = 0;
  virtual size_t queued_bytes() const = 0;
  // `ready` is called once, when less than `below_bytes` are queued (at once if so already) or the stream is over.
  virtual void on_drained(size_t below_bytes, absl::AnyInvocable<void()> ready) = 0;
};

}  // namespace kv
