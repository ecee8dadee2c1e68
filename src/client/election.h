// An election: of all candidate sessions, the one whose key was created first leads, with a value that others can read.
//
// lead() runs a function whenever this program is elected. Election is what it is made of, and ElectionObserver follows
// the leaders of others.
//
// What mutex.h says about locks holds here too: a leader that was cut off learns late that it no longer leads. Guard
// its writes with is_leader(), or with the fencing token.
#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>

#include "base/status.h"
#include "client/model/txn.h"
#include "client/session.h"

namespace kv::client {

class HeldKey;

// A leader and its value, as of header.revision.
struct Leadership {
  ResponseHeader header{};
  KeyValue kv{};

  // A comparison that holds in a transaction while this leader leads.
  Compare is_leader() const { return compare_create_revision(kv.key, Comparison::kEqual, kv.create_revision); }
  // The fencing token: every later leader has a larger one.
  int64_t token() const { return kv.create_revision; }
};

struct LeadOptions {
  std::chrono::seconds ttl{10};  // how long others have to wait after this program dies
  // Called with the reason when we can't stand for election, and with an ok Status when we can again.
  std::function<void(const Status&)> on_status{};
};

// Stands for election with the value `me`, and runs `body` while it leads. `over` gets a stop request when it no longer
// leads: the session is lost, its key was deleted, or `stop` has one; the body must then return soon. After a lost
// leadership it stands for election again, also after errors.
//
//   lead(client, "/services/scheduler", "10.0.0.7:8080", [&](const Leadership& mine, std::stop_token over) {
//     while (!over.stop_requested()) client.commit(Txn().when({mine.is_leader()}).then({next_step()}));
//   }, stop);
//
// Returns ok when the body returns while it still leads, and Canceled for `stop` and for a client that is closed.
Status lead(Client& client, std::string_view name, std::string_view me,
            const std::function<void(const Leadership& mine, std::stop_token over)>& body, std::stop_token stop = {},
            const LeadOptions& options = {});

// Reports each leader and each value that it proclaims, from now on. The newest is always reported; some before it may
// be skipped. One thread at a time. Shares the client's connections.
class ElectionObserver {
 public:
  ElectionObserver(const Client& client, std::string_view name);

  // Returns the current leader first, and then waits for each change. While there is no leader, it waits for one.
  Result<Leadership> next(const Wait& wait = {});

 private:
  Result<std::optional<Leadership>> look(const Wait& wait);
  Result<std::optional<Leadership>> follow(const Wait& wait);

  const std::unique_ptr<Client> client_;
  const std::string prefix_;
  std::optional<Watcher> watcher_{};  // of the leader's key, or of all while there is none
  bool has_leader_ = false;
  std::deque<Leadership> ready_{};
};

// One thread at a time, except for the token of lost_token(). Shares the session.
class Election {
 public:
  // Keys are put under `name` + '/'. Nothing is sent yet.
  Election(Session& session, std::string_view name);
  // Resigns if we are the leader or a candidate; the result is lost. ClientOptions::clean_up_timeout says how long that
  // may take.
  ~Election();
  Election(const Election&) = delete;
  Election& operator=(const Election&) = delete;

  // Becomes a candidate with `value`, and waits until we lead. Fails as Mutex::lock() does, with "election:
  // session is expired".
  Status campaign(std::string_view value, const Wait& wait = {});
  // Changes our value as the leader. FailedPrecondition "election: not leader" when we don't lead (any more).
  Status proclaim(std::string_view value, const CallOptions& call = {});
  // Ends our leadership, if we have it. While members fail it keeps trying, until the session is lost. After an error
  // we may still lead: call it again, or close the session.
  Status resign(const Wait& wait = {});

  // The current leader. NotFound "election: no leader" when there is none.
  Result<Leadership> leader(const CallOptions& call = {});
  ElectionObserver observe() { return ElectionObserver(session_->client(), name_); }

  // Gets a stop request when we no longer lead: the session is lost, or our key was deleted, by resign() or by others.
  // Without a campaign that was won it has one at once.
  std::stop_token lost_token() const;
  // A comparison that holds in a transaction while we lead.
  Compare is_leader() const;
  const std::string& key() const;
  // The fencing token: every later leader has a larger one. 0 when we aren't a candidate.
  int64_t revision() const;
  const ResponseHeader& header() const { return header_; }

 private:
  const std::shared_ptr<Session> session_;
  const std::string name_;
  const std::string prefix_;
  ResponseHeader header_{};
  std::unique_ptr<HeldKey> held_{};  // while we lead
  const std::unique_ptr<Ticket> ticket_;
};

}  // namespace kv::client
