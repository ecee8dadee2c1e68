// A limited number of places for calls, and a link to each member that carries them. Like the client library, a lane
// stays with one member while that works. When it has none, it tries them in turn, each with a head start.
//
// The proxy's clients share the links, so no client may make a member close one. A member does that when 1,000 calls
// are reset in a second. So a lane has far fewer places, and a call that was reset keeps its place a while longer.
//
// Everything happens on the thread of the io_context. A lane lives until that thread has ended.
#pragma once

#include <boost/asio/steady_timer.hpp>
#include <chrono>
#include <cstddef>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "base/status.h"
#include "proxy/upstream/link.h"

namespace kv::proxy {

class Lane {
 public:
  // `members` must outlive the lane, which begins with `first` of them. Calls wait `dial_timeout` for a link.
  Lane(boost::asio::io_context& io, std::span<MemberAddress> members, size_t first, const Link::Options& options,
       std::chrono::milliseconds dial_timeout);

  // A member may serve fewer calls at once than there are places. Only one that `may_queue` gets a place beyond those.
  bool has_room(bool may_queue);
  void take_place(size_t request_bytes);
  void leave_place(size_t request_bytes, bool was_reset);

  // The bytes that streams keep at a member are known only there. A lane on which it has refused a call is avoided,
  // and so is one on which it has cut a stream off.
  void avoid();
  std::chrono::steady_clock::time_point avoided_until() const { return avoided_until_; }

  // Starts the exchange, now or when a member is connected. `started` is told its number first. If no member can be
  // reached in time, the exchange is aborted with Unavailable and each member's own error. `too_many`
  // is called instead if it turns out that the exchange would have to queue at the member. Null: it may.
  void start(const std::shared_ptr<Exchange>& exchange, std::function<void(size_t member)> started,
             std::function<void()> too_many = nullptr);
  // A call at that member failed in a way that another one might not.
  void move_on_from(size_t member);
  // Closes the links if no place was taken or held since the last call. A later exchange dials again.
  void close_if_unused();

 private:
  using Time = std::chrono::steady_clock::time_point;
  struct Way {
    std::shared_ptr<Link> link;  // null: not dialled yet
    Time dialled_at{};
    bool was_used = false;
    bool has_head_start = true;  // the link before this one did not fail to connect
    std::string failure = "no answer";
  };
  struct Waiting {
    std::weak_ptr<Exchange> exchange;
    std::function<void(size_t)> started;
    std::function<void()> too_many{};
    Time until{};
  };

  bool is_in(size_t member, Link::State state) const;
  void search();
  std::optional<size_t> try_members(Time now);
  void dial(size_t member, Time now);
  void begin(const Waiting& waiting, size_t member);
  Status unreachable() const;

  boost::asio::io_context& io_;
  const std::span<MemberAddress> members_;
  const Link::Options options_;
  const std::chrono::milliseconds dial_timeout_;

  std::vector<Way> ways_;  // by member
  size_t current_;
  std::deque<Waiting> waiting_;  // some may have ended
  size_t left_by_sweep_ = 0;     // when those were last removed
  boost::asio::steady_timer timer_{io_};

  size_t places_taken_ = 0;
  bool is_in_use_ = false;  // since close_if_unused()
  size_t request_bytes_ = 0;
  std::deque<Time> reset_places_;  // until when each is kept
  Time avoided_until_{};
};

}  // namespace kv::proxy
