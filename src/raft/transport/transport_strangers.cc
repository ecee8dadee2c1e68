#include "raft/transport/transport_strangers.h"

#include <algorithm>
#include <boost/asio/io_context.hpp>

namespace kv::raft {
namespace {

// A made-up certificate chain costs 30 ms. So each step of a handshake is followed by a rest of this many times its
// length.
constexpr int kRestPerStep = 3;
constexpr std::chrono::nanoseconds kLongestRest = std::chrono::seconds(1);  // the process may have been paused

}  // namespace

void Strangers::add(std::shared_ptr<Inbound> connection) {
  if (!all_.empty() && all_.size() >= max_connections_)
    first_to_go(connection->origin()).fail("too many connections without a handshake");
  all_.push_back(connection);
  connection->start();
}

void Strangers::remove(Inbound& connection) {
  const auto self = connection.shared_from_this();
  all_.remove(self);
  if (const auto waiting = places_.extract(&connection)) waiting.mapped().first->remove(waiting.mapped().second);
}

// An honest one says hello at once, unless its handshake waits for this thread.
Inbound& Strangers::first_to_go(const Origin& newcomer) {
  ByOrigin<Inbound*> of_members, of_others;
  for (const bool waits : {false, true}) {
    for (const auto& one : all_) {
      if (places_.contains(one.get()) == waits)
        (is_members_(one->origin()) ? of_members : of_others).add(one->origin(), one.get());
    }
  }
  return *(of_members.size() > of_others.size() ? of_members : of_others).first_to_go(newcomer);
}

void Strangers::line_up(Inbound& connection) {
  Line& line = lines_[is_members_(connection.origin())];
  places_[&connection] = {&line, line.add(connection.origin(), connection.shared_from_this())};
  if (!is_resting_) step_after({});
}

void Strangers::step_after(std::chrono::nanoseconds rest) {
  is_resting_ = true;
  rest_timer_.expires_after(rest);
  rest_timer_.async_wait([this](const boost::system::error_code&) {
    is_resting_ = false;
    const auto connection = take_next();
    if (!connection) return;
    if (const auto place = std::ranges::find(all_, connection); place != all_.end())
      all_.splice(all_.end(), all_, place);
    const auto began = std::chrono::steady_clock::now();
    connection->handshake_step();
    const std::chrono::nanoseconds took = std::chrono::steady_clock::now() - began;
    step_after(std::min(took * kRestPerStep, kLongestRest));
  });
}

// Every second turn is for the hosts of members. Null: no connection waits.
std::shared_ptr<Inbound> Strangers::take_next() {
  for (size_t i = 0; i < lines_.size(); ++i) {
    Line& line = lines_[++turn_ % lines_.size()];
    if (line.empty()) continue;
    places_.erase(line.next().get());
    return line.take_next();
  }
  return nullptr;
}

void Strangers::fail_accepted_until(int64_t monotonic_ms) {
  // fail() takes the connection out of the list.
  for (const auto& one : std::list(all_))
    if (one->accepted_ms() <= monotonic_ms) one->fail("no handshake in time");
}

void Strangers::close() {
  rest_timer_.cancel();
  places_.clear();
  for (Line& line : lines_) line = {};
  for (const auto& one : std::exchange(all_, {})) one->close();
}

}  // namespace kv::raft
