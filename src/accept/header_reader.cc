#include "accept/header_reader.h"

#include <sys/socket.h>

#include <array>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <boost/asio/steady_timer.hpp>
#include <cerrno>
#include <utility>

#include "accept/proxy_header.h"
#include "accept/trusted_proxies.h"
#include "base/log.h"

namespace kv {

namespace asio = boost::asio;
using boost::system::error_code;
using std::chrono::steady_clock;

// Only waiting_ keeps it. Its handlers do nothing once it is gone.
struct HeaderReader::Waiting {
  Waiting(asio::io_context& context, Accepted from, steady_clock::time_point until)
      : accepted(std::move(from)), readable(context), timer(context), deadline(until) {}
  ~Waiting() { (void)readable.release(); }

  Accepted accepted;
  asio::posix::stream_descriptor readable;  // borrows its socket
  asio::steady_timer timer;
  const steady_clock::time_point deadline;
  All::Place place;
};

HeaderReader::HeaderReader(asio::io_context& context, size_t max_waiting, std::chrono::milliseconds timeout, Done done)
    : context_(context), max_waiting_(max_waiting), timeout_(timeout), done_(std::move(done)) {}

HeaderReader::~HeaderReader() = default;

void HeaderReader::close() { waiting_ = All(); }

void HeaderReader::read(Accepted accepted) {
  const Outcome outcome = take_header(accepted);
  if (outcome == Outcome::kReady) return done_(std::move(accepted));
  if (outcome == Outcome::kFailed) return;
  const Origin origin = accepted.origin();
  if (waiting_.size() >= max_waiting_) make_room(origin);
  const auto waiting = std::make_shared<Waiting>(context_, std::move(accepted), steady_clock::now() + timeout_);
  error_code error;
  if (waiting->readable.assign(waiting->accepted.socket(), error)) return;
  waiting->place = waiting_.add(origin, waiting);
  wait(waiting, outcome);
}

// During a burst the event loop is late, so the header may have come by now.
void HeaderReader::make_room(const Origin& newcomer) {
  const std::shared_ptr<Waiting> oldest = waiting_.take_first_to_go(newcomer);
  (void)oldest->readable.release();
  const Outcome outcome = take_header(oldest->accepted);
  if (outcome == Outcome::kReady) return done_(std::move(oldest->accepted));
  if (outcome == Outcome::kFailed) return;
  if (const auto suppressed = full_log_.next())
    log_warning("closing a proxy's connection: too many wait for their PROXY header",
                {{"proxy", oldest->accepted.client()->name()}, {"suppressed", *suppressed}});
}

void HeaderReader::wait(const std::shared_ptr<Waiting>& waiting, Outcome so_far) {
  const auto ready = [this, weak = std::weak_ptr(waiting)](const error_code& error) {
    if (const auto alive = weak.lock(); alive && error != asio::error::operation_aborted) go_on(alive);
  };
  // The first part stays in the socket, so a wait for more would end at once. Proxies send a header in one piece.
  constexpr std::chrono::milliseconds kPause{50};
  waiting->timer.expires_at(so_far == Outcome::kPartial ? steady_clock::now() + kPause : waiting->deadline);
  waiting->timer.async_wait(ready);
  if (so_far == Outcome::kSilent) waiting->readable.async_wait(asio::posix::descriptor_base::wait_read, ready);
}

void HeaderReader::go_on(const std::shared_ptr<Waiting>& waiting) {
  const Outcome outcome = take_header(waiting->accepted);
  const bool is_incomplete = outcome == Outcome::kSilent || outcome == Outcome::kPartial;
  if (is_incomplete && steady_clock::now() < waiting->deadline) return wait(waiting, outcome);
  waiting_.remove(waiting->place);
  (void)waiting->readable.release();
  if (outcome == Outcome::kReady) done_(std::move(waiting->accepted));
}

HeaderReader::Outcome HeaderReader::take_header(Accepted& accepted) {
  std::array<char, ProxyHeader::kMaxBytes> bytes;
  const ssize_t got = ::recv(accepted.socket(), bytes.data(), bytes.size(), MSG_PEEK);
  if (got < 0 && (errno == EAGAIN || errno == EINTR)) return Outcome::kSilent;
  if (got <= 0) return Outcome::kFailed;
  const ProxyHeader header = ProxyHeader::parse({bytes.data(), static_cast<size_t>(got)});
  switch (header.state) {
    case ProxyHeader::State::kIncomplete: return accepted.has_given_up() ? Outcome::kFailed : Outcome::kPartial;
    case ProxyHeader::State::kAbsent: return Outcome::kReady;
    case ProxyHeader::State::kInvalid:
      if (const auto suppressed = invalid_log_.next())
        log_warning("closing a proxy's connection: its PROXY header is invalid",
                    {{"proxy", accepted.client()->name()}, {"suppressed", *suppressed}});
      return Outcome::kFailed;
    case ProxyHeader::State::kComplete: break;
  }
  if (::recv(accepted.socket(), bytes.data(), header.size, 0) != static_cast<ssize_t>(header.size))
    return Outcome::kFailed;
  accepted.set_client(TrustedProxies::client_behind(*accepted.client(), header.client));
  return Outcome::kReady;
}

}  // namespace kv
