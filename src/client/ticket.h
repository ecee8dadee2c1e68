// A session's place in the queue of a lock, an election or a semaphore. Internal.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <stop_token>
#include <string>
#include <string_view>

#include "client/queue.h"
#include "client/session.h"

namespace kv::client {

// The keys of a session's tickets that may exist although the program does not use them. Such a key would block all
// other programs for as long as the session lives. All methods: any thread.
class StrayKeys {
 public:
  // In between, sweep() leaves the key alone.
  void begin_use(const std::string& key);
  void end_use(const std::string& key);

  // A request that puts the key got no answer. There is no limit to how late it may arrive, so every sweep() looks for
  // the key from now on.
  void may_appear(const std::string& key);
  // The key that was created at `revision` must go, and a delete for it may be under way until removed() is called.
  void doom(const std::string& key, int64_t revision);
  void removed(const std::string& key, int64_t revision);
  // 0: none.
  int64_t doomed_revision(const std::string& key) const;

  // Deletes the stray keys. Blocks; ends at the first call that is not answered.
  void sweep(Client& client, const std::stop_token& stop);

 private:
  struct Key {
    int users = 0;
    bool may_appear = false;
    int64_t doomed_revision = 0;
  };
  // Applies `change`, and forgets a key of which there is nothing to remember.
  template <typename Change>
  void update(const std::string& key, Change change);
  Status sweep_one(Client& client, const std::string& key, const CallOptions& call);

  mutable std::mutex mutex_{};  // guards keys_
  std::map<std::string, Key> keys_{};
};

// A request that got no answer may take effect at any later time, for example when a stopped member continues. So:
// - every delete names the create revision of the key that it means, and can't hit a later one;
// - a key for which a delete may be under way is never used again, but deleted and put anew;
// - the session deletes a key that is left behind, or that a late request puts (see StrayKeys).
//
// One thread at a time. Shares the session.
class Ticket {
 public:
  // `prefix` ends in '/'. `recipe` is for errors, such as "mutex". Nothing is sent yet.
  Ticket(Session& session, std::string_view prefix, std::string_view recipe);
  // Calls give_up().
  ~Ticket();
  Ticket(const Ticket&) = delete;
  Ticket& operator=(const Ticket&) = delete;

  // The key that a place has, or would have.
  const std::string& own_key() const { return own_key_; }
  // That key while the place may exist, else empty.
  const std::string& key() const { return key_; }
  // The key's create revision; 0 if it is not known to exist.
  int64_t revision() const { return revision_; }
  // Holds while the key exists with that revision.
  Compare exists() const;

  // Commits `txn`, which puts own_key() unless it exists. Repeats it until it is answered or `wait` is over. The caller
  // then calls entered() or clear(). A failure has given up already.
  Result<TxnResponse> enter(const Txn& txn, const Wait& wait);
  void entered(int64_t revision) { revision_ = revision; }
  // Ok if the key is still ours: it may have been deleted while we waited for others.
  Result<ResponseHeader> verify(const Wait& wait);
  // Gives up after a `wait` that has ended with `why`, and returns what to tell the caller.
  Status fail(const Status& why, const Wait& wait);

  // Deletes the key. False when it was gone before. After an error the place may still exist.
  Result<bool> leave(const Wait& wait);
  // The same within clean_up(). If that fails, the session deletes the key later.
  void give_up(std::chrono::milliseconds most = kAnyTime);
  // For a key that is known not to exist.
  void clear();

 private:
  Result<bool> remove(int64_t revision, const Wait& wait);

  const std::shared_ptr<Session> session_;
  const std::string own_key_;
  const std::string recipe_;
  std::string key_{};
  int64_t revision_ = 0;
};

// Client::commit() for callers that pick answers by position. Internal: the answer does not fit the transaction.
Result<TxnResponse> commit_checked(Client& client, const Txn& txn, const CallOptions& call);

// The key that a get of a transaction has read, when the compares imply that it exists. Fails if a server left it out.
Result<KeyValue> existing_key(const OpResponse& get);

}  // namespace kv::client
