// The incoming connections that have not said hello yet. Any host can make them, and their TLS handshakes run on the
// thread that carries the heartbeats. So their number and their share of that thread are limited, and the hosts of
// members keep half of both.
//
// Internal to the transport; lives on the transport's thread.
#pragma once

#include <array>
#include <boost/asio/steady_timer.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <utility>

#include "accept/by_origin.h"
#include "raft/transport/transport_inbound.h"

namespace kv::raft {

class Strangers {
 public:
  // `is_members` tells whether a member may connect from there.
  Strangers(boost::asio::io_context& io, size_t max_connections, std::function<bool(const Origin&)> is_members)
      : max_connections_(max_connections), is_members_(std::move(is_members)), rest_timer_(io) {}

  // Starts the connection. Another one fails if there are too many.
  void add(std::shared_ptr<Inbound> connection);
  // It has become a peer's stream, or has failed.
  void remove(Inbound& connection);

  // Calls its handshake_step() when it is its turn.
  void line_up(Inbound& connection);
  // How many hosts wait in that line: those of members, or the others.
  size_t hosts_in_line(bool of_members) const { return lines_[of_members].hosts(); }

  // Fails those that were accepted at this time or earlier.
  void fail_accepted_until(int64_t monotonic_ms);
  // Closes all without telling their Host.
  void close();

 private:
  using Line = ByOrigin<std::shared_ptr<Inbound>>;

  Inbound& first_to_go(const Origin& newcomer);
  void step_after(std::chrono::nanoseconds rest);
  std::shared_ptr<Inbound> take_next();

  const size_t max_connections_;
  const std::function<bool(const Origin&)> is_members_;
  std::list<std::shared_ptr<Inbound>> all_;  // by the time of their last step
  std::array<Line, 2> lines_;                // of handshakes that can go on; the second is for the hosts of members
  std::map<const Inbound*, std::pair<Line*, Line::Place>> places_;
  size_t turn_ = 0;
  boost::asio::steady_timer rest_timer_;
  bool is_resting_ = false;
};

}  // namespace kv::raft
