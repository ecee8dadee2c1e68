#include "proxy/upstream/lane.h"

#include <algorithm>
#include <boost/asio/io_context.hpp>
#include <utility>

namespace kv::proxy {
namespace {

using std::chrono::milliseconds;
using std::chrono::steady_clock;

// A member that is late by a few seconds reads two rounds of resets at once. These must still be fewer than its limit.
constexpr size_t kPlaces = 450;
constexpr std::chrono::seconds kKeptAfterReset{2};
// A member refuses requests when those of one connection have 16 times its largest one.
constexpr size_t kLaneBytesMax = 8 << 20;
constexpr std::chrono::minutes kAvoidedAfterRefusal{1};
// While one member doesn't answer at all, the next is tried in parallel after this long.
constexpr milliseconds kHeadStart{200};
constexpr milliseconds kBetweenDials{100};
constexpr milliseconds kSearchEvery{50};

}  // namespace

Lane::Lane(boost::asio::io_context& io, std::span<MemberAddress> members, size_t first, const Link::Options& options,
           milliseconds dial_timeout)
    : io_(io),
      members_(members),
      options_(options),
      dial_timeout_(dial_timeout),
      ways_(members.size()),
      current_(first % members.size()) {}

bool Lane::has_room(bool may_queue) {
  while (!reset_places_.empty() && reset_places_.front() <= steady_clock::now()) reset_places_.pop_front();
  if (!may_queue && is_in(current_, Link::State::kReady) && places_taken_ >= ways_[current_].link->exchanges_max())
    return false;
  return places_taken_ + reset_places_.size() < kPlaces && request_bytes_ < kLaneBytesMax;
}

void Lane::take_place(size_t request_bytes) {
  ++places_taken_;
  is_in_use_ = true;
  request_bytes_ += request_bytes;
}

void Lane::leave_place(size_t request_bytes, bool was_reset) {
  --places_taken_;
  request_bytes_ -= request_bytes;
  if (was_reset) reset_places_.push_back(steady_clock::now() + kKeptAfterReset);
}

void Lane::avoid() { avoided_until_ = steady_clock::now() + kAvoidedAfterRefusal; }

bool Lane::is_in(size_t member, Link::State state) const {
  return ways_[member].link && ways_[member].link->state() == state;
}

// Only the first of many calls that fail at one member moves the lane.
void Lane::move_on_from(size_t member) {
  if (member == current_) current_ = (current_ + 1) % ways_.size();
}

void Lane::close_if_unused() {
  if (std::exchange(is_in_use_, places_taken_ > 0)) return;
  for (Way& way : ways_) {
    if (const std::shared_ptr<Link> link = std::exchange(way, {}).link) link->close("it is not needed");
  }
}

void Lane::start(const std::shared_ptr<Exchange>& exchange, std::function<void(size_t)> started,
                 std::function<void()> too_many) {
  if (const auto& link = ways_[current_].link; link && link->take_no_leader()) move_on_from(current_);
  if (waiting_.empty() && is_in(current_, Link::State::kReady)) return begin({exchange, std::move(started)}, current_);
  // Tens of thousands can wait while no member is up.
  if (constexpr size_t kLeastSweep = 64; waiting_.size() >= std::max(kLeastSweep, 2 * left_by_sweep_)) {
    std::erase_if(waiting_, [](const Waiting& one) { return one.exchange.expired(); });
    left_by_sweep_ = waiting_.size();
  }
  const bool is_first = waiting_.empty();
  waiting_.push_back({exchange, std::move(started), std::move(too_many), steady_clock::now() + dial_timeout_});
  if (!is_first) return;
  left_by_sweep_ = 0;
  search();
}

void Lane::begin(const Waiting& waiting, size_t member) {
  const auto exchange = waiting.exchange.lock();
  if (!exchange || exchange->is_over()) return;
  const Link& link = *ways_[member].link;
  if (waiting.too_many && link.exchanges() >= link.exchanges_max()) return waiting.too_many();
  ways_[member].was_used = true;
  waiting.started(member);
  ways_[member].link->start(exchange);
}

void Lane::search() {
  if (waiting_.empty()) return;
  const Time now = steady_clock::now();
  if (const std::optional<size_t> found = try_members(now)) {
    current_ = *found;
    for (const Waiting& waiting : std::exchange(waiting_, {})) begin(waiting, *found);
    return;
  }
  timer_.expires_after(kSearchEvery);
  timer_.async_wait([this](const boost::system::error_code& error) {
    if (!error) search();
  });
  while (!waiting_.empty() && waiting_.front().until <= now) {
    const Waiting late = std::move(waiting_.front());
    waiting_.pop_front();
    size_t silent = 0;  // the last resort
    while (silent < ways_.size() && !is_in(silent, Link::State::kSilent)) ++silent;
    if (silent < ways_.size()) {
      begin(late, silent);
    } else if (const auto exchange = late.exchange.lock()) {
      exchange->abort(unreachable());
    }
  }
}

// Dials the members whose turn has come. Returns the first one that is ready.
std::optional<size_t> Lane::try_members(Time now) {
  for (size_t step = 0; step < ways_.size(); ++step) {
    const size_t member = (current_ + step) % ways_.size();
    if (is_in(member, Link::State::kReady)) return member;
    const Way& way = ways_[member];
    if (!way.link || (is_in(member, Link::State::kClosed) && now - way.dialled_at >= kBetweenDials)) dial(member, now);
    if (is_in(member, Link::State::kClosed)) ways_[member].failure = way.link->failure();
    if (is_in(member, Link::State::kConnecting) && way.has_head_start && now - way.dialled_at < kHeadStart) break;
  }
  return std::nullopt;
}

void Lane::dial(size_t member, Time now) {
  Way& way = ways_[member];
  if (way.link) way.failure = way.link->failure();
  way.has_head_start = !way.link || std::exchange(way.was_used, false);
  way.link = Link::dial(io_, members_[member], options_, [this] { search(); });
  way.dialled_at = now;
}

Status Lane::unreachable() const {
  std::string text = ways_.size() == 1 ? "endpoint " : "no endpoint can be reached: ";
  for (size_t member = 0; member < ways_.size(); ++member) {
    text += (member > 0 ? ", " : "") + members_[member].name + (ways_.size() == 1 ? " can't be reached" : "");
    text += " (" + ways_[member].failure + ")";
  }
  return {Code::kUnavailable, text + ", tried for " + std::to_string(dial_timeout_.count()) + " ms"};
}

}  // namespace kv::proxy
