// Transactions, locks and elections for C.
#include <iterator>
#include <memory>
#include <new>
#include <string>
#include <utility>
#include <variant>

#include "client/c/handles.h"
#include "client/election.h"
#include "client/mutex.h"
#include "client/queue.h"

using namespace kv::client;
using namespace kv::client::c;
using kv::Code;
using kv::Status;

struct kv_txn {
  Txn txn{};
  Status wrong{};  // the first thing that was
};

struct kv_lock {
  std::shared_ptr<Session> session;
  std::variant<std::monostate, Lock, std::unique_ptr<Election>> held{};

  std::stop_token lost() const {
    const auto* const lock = std::get_if<Lock>(&held);
    return lock != nullptr ? lock->lost_token() : std::get<2>(held)->lost_token();
  }
  Compare is_mine() const {
    const auto* const lock = std::get_if<Lock>(&held);
    return lock != nullptr ? lock->is_owner() : std::get<2>(held)->is_leader();
  }
  int64_t token() const {
    const auto* const lock = std::get_if<Lock>(&held);
    return lock != nullptr ? lock->token() : std::get<2>(held)->revision();
  }
};

namespace {

void add(kv_txn* txn, int otherwise, Op op) {
  otherwise != 0 ? txn->txn.otherwise({std::move(op)}) : txn->txn.then({std::move(op)});
}

// Adds to `txn` what `make` says; kv_txn_commit() reports what went wrong.
template <typename Make>
void build(kv_txn* txn, Make&& make) {
  if (txn == nullptr) return;
  kv_error error{};
  const auto made = [&]() -> Status {
    make();
    return {};
  };
  if (guarded(&error, made) != KV_OK && txn->wrong.ok()) txn->wrong = Status(static_cast<Code>(error.code), error.text);
}

GetResponse all_found(TxnResponse&& answer) {
  GetResponse all{.header = answer.header};
  for (OpResponse& one : answer.responses) {
    auto* const got = std::get_if<GetResponse>(&one.answer);
    if (got == nullptr) continue;
    all.count += got->count;
    std::move(got->kvs.begin(), got->kvs.end(), std::back_inserter(all.kvs));
  }
  return all;
}

// Takes `*lock` by `take`, with a session of its own.
template <typename Take>
kv_code hold(kv_client* client, int64_t ttl_s, int64_t timeout_ms, kv_lock** lock, kv_error* error, Take&& take) {
  return guarded(error, [&]() -> Status {
    if (client == nullptr) return missing("client");
    if (lock == nullptr) return missing("lock");
    const Wait wait = within(timeout_ms);
    SessionOptions options{.call = {.deadline = wait.deadline}};
    if (ttl_s > 0) options.ttl = std::chrono::seconds(ttl_s);
    auto session = Session::create(*client->client, options);
    if (!session.ok()) return session.status();
    auto made = std::make_unique<kv_lock>(kv_lock{*std::move(session)});
    KV_RETURN_IF_ERROR(take(*made, wait));
    *lock = made.release();
    return {};
  });
}

}  // namespace

kv_txn* kv_txn_new(void) { return new (std::nothrow) kv_txn; }
void kv_txn_free(kv_txn* txn) { delete txn; }

void kv_txn_if(kv_txn* txn, const char* key, size_t key_size, kv_target target, kv_comparison comparison,
               int64_t operand) {
  build(txn, [&] {
    txn->txn.when({Compare{.key = std::string(bytes(key, key_size)),
                           .target = static_cast<CompareTarget>(target),
                           .comparison = static_cast<Comparison>(comparison),
                           .operand = operand}});
  });
}

void kv_txn_if_value(kv_txn* txn, const char* key, size_t key_size, kv_comparison comparison, const char* value,
                     size_t value_size) {
  build(txn, [&] {
    txn->txn.when({compare_value(bytes(key, key_size), static_cast<Comparison>(comparison), bytes(value, value_size))});
  });
}

void kv_txn_if_held(kv_txn* txn, const kv_lock* lock) {
  build(txn, [&] {
    if (lock != nullptr) txn->txn.when({lock->is_mine()});
    if (lock == nullptr && txn->wrong.ok()) txn->wrong = missing("lock");
  });
}

void kv_txn_put(kv_txn* txn, int otherwise, const char* key, size_t key_size, const char* value, size_t value_size,
                int64_t lease) {
  build(txn, [&] { add(txn, otherwise, put_op(bytes(key, key_size), bytes(value, value_size), {.lease = lease})); });
}

void kv_txn_delete(kv_txn* txn, int otherwise, const char* key, size_t key_size, const char* end, size_t end_size) {
  build(txn, [&] {
    add(txn, otherwise, remove_op(bytes(key, key_size), {.range_end = std::string(bytes(end, end_size))}));
  });
}

void kv_txn_get(kv_txn* txn, int otherwise, const char* key, size_t key_size, const char* end, size_t end_size) {
  build(txn,
        [&] { add(txn, otherwise, get_op(bytes(key, key_size), {.range_end = std::string(bytes(end, end_size))})); });
}

kv_code kv_txn_commit(kv_client* client, const kv_txn* txn, int* succeeded, int64_t* revision, kv_result** found,
                      kv_error* error) {
  return guarded(error, [&]() -> Status {
    if (client == nullptr) return missing("client");
    if (txn == nullptr) return missing("txn");
    if (!txn->wrong.ok()) return txn->wrong;
    auto answer = client->client->commit(txn->txn);
    if (!answer.ok()) return answer.status();
    const auto [yes, at] = std::pair(answer->succeeded ? 1 : 0, answer->header.revision);
    if (found != nullptr) *found = new kv_result{all_found(*std::move(answer))};
    set(succeeded, yes);
    set(revision, at);
    return {};
  });
}

kv_code kv_lock_acquire(kv_client* client, const char* name, size_t name_size, int64_t ttl_s, int64_t timeout_ms,
                        kv_lock** lock, kv_error* error) {
  return hold(client, ttl_s, timeout_ms, lock, error, [&](kv_lock& made, const Wait& wait) -> Status {
    auto got = acquire(*made.session, bytes(name, name_size), wait);
    if (!got.ok()) return got.status();
    made.held.emplace<Lock>(*std::move(got));
    return {};
  });
}

kv_code kv_election_win(kv_client* client, const char* name, size_t name_size, const char* value, size_t value_size,
                        int64_t ttl_s, int64_t timeout_ms, kv_lock** lock, kv_error* error) {
  return hold(client, ttl_s, timeout_ms, lock, error, [&](kv_lock& made, const Wait& wait) -> Status {
    auto& election = made.held.emplace<2>(std::make_unique<Election>(*made.session, bytes(name, name_size)));
    return election->campaign(bytes(value, value_size), wait);
  });
}

int64_t kv_lock_token(const kv_lock* lock) { return lock != nullptr ? lock->token() : 0; }

int kv_lock_lost(const kv_lock* lock) { return lock == nullptr || lock->lost().stop_requested() ? 1 : 0; }

kv_code kv_lock_wait_lost(kv_lock* lock, int64_t timeout_ms, kv_error* error) {
  return guarded(error, [&]() -> Status {
    if (lock == nullptr) return missing("lock");
    const Wait wait = within(timeout_ms, lock->lost());
    Status over;
    while (over.ok()) over = pause_within(wait, kAnyTime);
    return wait.stop.stop_requested() ? Status() : over;
  });
}

kv_code kv_lock_release(kv_lock* lock, kv_error* error) {
  const std::unique_ptr<kv_lock> last(lock);
  return guarded(error, [&]() -> Status {
    if (lock == nullptr) return {};
    return clean_up(lock->session->client(), [&](const Wait& wait) -> Status {
      if (auto* const held = std::get_if<Lock>(&lock->held)) return held->release(wait);
      const bool lost = lock->lost().stop_requested();
      KV_RETURN_IF_ERROR(std::get<2>(lock->held)->resign(wait));
      return lost ? session_expired("election") : Status();
    });
  });
}
