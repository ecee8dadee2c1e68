// The commands of this member's own clients on their way into the log: those that wait to be proposed, and those that
// have been proposed, until their outcome is known.
//
// A command is proposed in one term, to that term's leader, and no other leader takes it: the core drops what was
// forwarded in another term than its own. Terms never decrease along the log (thesis 3.3, 3.4.1). So once an entry
// of a later term is applied here, a command proposed in an earlier term has been applied before it, or never will
// be. If its caller still waits, the command is then proposed once more, and it takes effect once. So a change of
// leaders is a pause for writes and not an error, where etcd has to say "request timed out, possibly due to
// previous leader failure".
//
// Owned by the engine's thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <vector>

#include "raft/types.h"
#include "server/call/pending_calls.h"

namespace kv::server {

class ProposalQueue {
 public:
  explicit ProposalQueue(const PendingCalls& calls) : calls_(calls) {}

  // `call`: the number under which its client waits. 0: no client waits, and the command is lost with its leader.
  // `overdue_ms`: see reorder().
  void add(std::string&& command, uint64_t call, int64_t expires_ms, int64_t overdue_ms = INT64_MAX);
  bool waits() const { return !waiting_.empty(); }

  // Whether a command of an earlier call waits.
  bool waits_before(uint64_t call) const;
  // Drops the commands that their clients have given up, from the front until `bytes` of others are passed.
  void drop_given_up(int64_t now_ms, size_t bytes);

  // Appends waiting commands to `batch`, a serialized kvdpb::Batch, as long as it stays within `max_bytes`. An empty
  // batch takes one whatever its size. Returns the number of commands, for proposed().
  size_t join(std::string& batch, size_t max_bytes) const;
  // The first `count` waiting commands have left for the leader of `term`, in one entry. kNo: they are not proposed
  // again, because that leader may pass them on to the next one.
  enum class Kept : uint8_t { kYes, kNo };
  void proposed(size_t count, raft::Term term, Kept kept = Kept::kYes);

  // An entry of `term` and everything before it are applied here, and their calls are answered. True when there are
  // commands to propose again, because they had left in vain.
  bool term_applied(raft::Term term);
  // The state was replaced by one that ends in `term`. This member can't tell which of the commands that left up to
  // then are in it. Returns their calls.
  std::vector<uint64_t> state_replaced(raft::Term term);

  // Drops answered commands from the front of the queue. After each round of the applier.
  void forget_answered();
  // Drops commands that have waited too long, and all that were answered. With each tick.
  void expire(int64_t now_ms);
  // For a queue that does not drain. Callers take turns by bytes, so one caller's flood delays no other. Overdue
  // commands go last, the one that expires first at the very end. If the oldest went first, every write would time out
  // and still be replicated (Maurer, "Fail at Scale": adaptive LIFO).
  void reorder(int64_t now_ms);
  // The calls whose commands were dropped without effect, and whose clients have left. The caller must end them: until
  // then they hold their place, their bytes and their turn to copy.
  std::vector<uint64_t> take_abandoned();

  // How many entries with such commands have left and are not dropped yet.
  size_t under_way() const { return under_way_.size(); }
  // The bytes of these commands.
  size_t bytes_under_way() const { return bytes_under_way_; }

 private:
  struct Departed;
  bool answered(const Departed& departed) const;
  void drop_first_departed();

  struct Proposal {
    std::string command;
    uint64_t call = 0;
    int64_t expires_ms = 0;
    int64_t overdue_ms = 0;
    // For reorder():
    std::optional<uint64_t> caller = std::nullopt;
    size_t bytes_before = 0;  // of that caller, in the queue
  };
  // If so, it also notes the call for take_abandoned().
  bool drops(const Proposal& proposal, int64_t now_ms);
  // The commands of one entry: in the log as a whole or not at all.
  struct Departed {
    raft::Term term;
    std::vector<Proposal> proposals;  // that callers wait for, at least one
    uint64_t last_call = 0;           // the highest of their calls
    size_t bytes = 0;
  };

  const PendingCalls& calls_;
  std::deque<Proposal> waiting_;
  std::deque<Departed> under_way_;  // terms ascend
  size_t bytes_under_way_ = 0;
  std::vector<uint64_t> dropped_;  // calls, until take_abandoned() returns them
};

}  // namespace kv::server
