// Software transactional memory: reads and writes as in plain code, which take effect all at once or are run again.
//
//   const auto moved = transact(client, [&](Stm& stm) -> Status {
//     const auto from = stm.get("/accounts/alice");
//     if (!from.ok()) return from.status();
//     if (balance(*from) < 10) return Status(Code::kFailedPrecondition, "too little money");   // nothing is written
//     stm.put("/accounts/alice", ...);
//     return {};
//   });
//
// All reads of a run see one state: the store's at the revision of the first. The writes are held back until the end.
// They are carried out in one transaction if nothing that was read has changed since and nothing that is written is
// newer; else the body runs again, on a newer state. This is serializable isolation, the level SerializableSnapshot of
// etcd's client/v3/concurrency. Conflicts with Go programs that use that level are detected too.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "client/client.h"
#include "client/model/wait.h"

namespace kv::client {

// What one run of a body sees. Use it only on the body's thread, while the body runs.
class Stm {
 public:
  // The key's value, or nullopt if there is no such key. It includes this run's own puts and removals. After an error
  // the body must return it: whatever the body does then, nothing is written.
  Result<std::optional<std::string>> get(std::string_view key);
  // The revision at which the key last changed before this run; 0 if there is no such key.
  Result<int64_t> mod_revision(std::string_view key);

  void put(std::string_view key, std::string_view value, int64_t lease = 0);
  void remove(std::string_view key);

  // The revision of the state that is read; 0 before the first read.
  int64_t revision() const { return revision_; }

 private:
  friend class StmRunner;
  explicit Stm(Client& client) : client_(client) {}

  using Found = std::optional<KeyValue>;
  struct Write {
    std::optional<std::string> value{};  // none: removed
    int64_t lease = 0;
  };

  Result<const Found*> read(std::string_view key);

  Client& client_;
  CallOptions call_{};
  int64_t revision_ = 0;
  std::map<std::string, Found, std::less<>> known_{};  // of revision_, read before the body asked
  std::map<std::string, Found, std::less<>> reads_{};
  std::map<std::string, Write, std::less<>> writes_{};
  Status failed_{};        // of a read
  bool outdated_ = false;  // the history at revision_ is compacted
};

struct StmOptions {
  // How long it may keep trying, also while members fail; the body itself isn't interrupted. Without a deadline, a read
  // that fails ends it.
  Wait wait{};
  // Keys that are read together at the beginning. They count as read, whether the body asks for them or not.
  std::vector<std::string> prefetch{};
};

struct StmResponse {
  ResponseHeader header{};  // of the commit; of a body without writes, the state that it read
  int runs = 0;             // of the body
};

// Runs `body` until its writes are carried out. An exception of the body leaves this function, and nothing is written.
// Fails with what the body returns, with DeadlineExceeded or Canceled as `wait` says, and as Client::commit() does.
//
// A commit that was not answered is sent again if it changes a key that the body has read and found: the store then
// can't carry it out twice. Any other commit is sent once. It fails with Unavailable or DeadlineExceeded if its outcome
// stays unknown.
//
// A server limits the operations in one transaction (--max-txn-ops, 128): reads and writes count together.
Result<StmResponse> transact(Client& client, const std::function<Status(Stm&)>& body, const StmOptions& options = {});

}  // namespace kv::client
