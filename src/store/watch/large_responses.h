// Limits how many large responses of history one caller's streams have under way. The others wait in line.
//
// A revision can't be cut. If a thousand streams on one slow link each got a megabyte, they would all be ended for want
// of memory before any was sent, and begin again. So a few are sent at a time, and the rest stay in history.
//
// No caller waits for another: each may always have one response under way. Streams that don't read hold up their own
// caller for kStillMs at a time. Every second place is for the stream that came last, so that it need not wait
// for all of those. A stream that was quick does not wait at all.
//
// Responses that are overdue but still move are the sign of a slow link. More of them would only slow each other down,
// so a caller that has its share of those gets few new ones.
//
// Deterministic, without a thread or a clock. Streams are known by their numbers, and each has one response at a time.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

namespace kv::store {

class LargeResponses {
 public:
  // A response counts for this long at most, so the line moves however slow the link is. After that it is overdue, for
  // as long as it has moved within this time.
  static constexpr int64_t kCountedMs = 10'000;
  // Nor does it count once its stream has not moved for this long. Two seconds were too short on a congested link.
  static constexpr int64_t kStillMs = 3000;
  // A stream that has sent a response within this time may send one of twice the size without waiting.
  static constexpr int64_t kQuickMs = 100;
  // A caller whose overdue responses fill its share gets only this fraction of it for new ones.
  static constexpr size_t kSlowLinkDivisor = 8;

  // The callers that have responses under way share `bytes_max` equally. `progress_of` gives a number that changes
  // while a stream sends. It is not asked about a stream that was forgotten.
  LargeResponses(size_t bytes_max, std::function<uint64_t(uint64_t stream)> progress_of)
      : bytes_max_(bytes_max), progress_of_(std::move(progress_of)) {}

  // True: the response may be sent now, and finish() or forget() must follow. False: the stream waits until invite()
  // names it, and its next response is admitted then.
  bool admit(uint64_t stream, uint64_t caller, size_t bytes, int64_t now_ms);
  bool has_line(uint64_t caller) const;
  // The stream has nothing under way any more. It may have had nothing.
  void finish(uint64_t stream);
  // The stream leaves the line, or gives its invitation back. A response that is under way stays.
  void withdraw(uint64_t stream);
  void forget(uint64_t stream);

  // The streams whose wait is over. Call it soon after any of the three above, and at next_ms().
  std::vector<uint64_t> invite(int64_t now_ms);
  // INT64_MAX: never.
  int64_t next_ms() const;

 private:
  struct Response {
    enum class State : uint8_t { kNone, kWaiting, kInvited, kUnderWay };
    enum class Weight : uint8_t { kNone, kCounted, kOverdue };
    State state = State::kNone;
    Weight weight = Weight::kNone;
    uint64_t caller = 0;
    size_t bytes = 0;
    int64_t since_ms = 0;    // invited or under way
    size_t quick_bytes = 0;  // of the last one, if that was quick
    int64_t look_ms = 0;     // when it is looked at next, if it is in `looks_`
    std::optional<uint64_t> progress;  // at the last look
    std::optional<int64_t> moved_ms;   // the last look at which that had changed
    std::list<uint64_t>::iterator place;
  };
  struct Caller {
    size_t counted_bytes = 0;
    size_t overdue_bytes = 0;
    std::list<uint64_t> line;
    bool newest_is_next = false;
  };

  bool has_room(const Caller& caller, size_t bytes) const;
  void count(uint64_t stream, Response& response, int64_t now_ms);
  void uncount(uint64_t stream, Response& response);
  void weigh(Response& response, Response::Weight weight);
  void look_at(uint64_t stream, int64_t now_ms);
  void invite_line(Caller& caller, int64_t now_ms, std::vector<uint64_t>* invited);

  const size_t bytes_max_;
  const std::function<uint64_t(uint64_t)> progress_of_;
  std::map<uint64_t, Response> responses_;          // by stream
  std::map<uint64_t, Caller> callers_;              // those that have weight, or wait
  std::set<std::pair<int64_t, uint64_t>> looks_;    // look_ms and stream
  std::set<uint64_t> changed_;                      // callers whose line may move
  std::vector<uint64_t> finished_;                  // streams that invite() must time
};

}  // namespace kv::store
