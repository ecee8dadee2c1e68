#include "api/net/connection.h"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <utility>

#include "api/net/http1_session.h"
#include "api/net/http2_session.h"
#include "api/net/io/work_line.h"
#include "api/net/relief.h"
#include "api/net/wire/probe.h"
#include "base/free_memory.h"

namespace kv::api {
namespace {

constexpr std::string_view kPreface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
// The first read. A few kilobytes can hold a hundred requests, so only what costs little is read in larger pieces.
constexpr size_t kFirstReadBytes = 4 << 10;
constexpr size_t kManyUnheard = 16;  // of one network
constexpr int64_t kLingerMs = 1000;
constexpr ptrdiff_t kWithoutSessionBytes = 4 << 10;
constexpr size_t kLingerBytes = 4 << 20;
constexpr size_t kKeepBytes = 16 << 10;                // capacity that an idle connection may keep
constexpr auto kSlice = std::chrono::milliseconds(1);  // for reading, or writing, before it is the others' turn
constexpr auto kLongestRead = 4 * kSlice;              // for the bytes of one read; the rest is copied and waits

uint64_t next_number() {
  static std::atomic<uint64_t> last{0};
  return ++last;
}

}  // namespace

void Connection::start(std::shared_ptr<ServerCore> core, IoThread& thread, std::unique_ptr<Socket> socket,
                       const Origin& origin, bool has_priority) {
  const auto made = std::make_shared<Connection>(std::move(core), thread, std::move(socket), origin, has_priority);
  thread.adopt(made);
  thread.timers().set(*made, thread.now_ms() + made->core_->options.header_timeout_ms);
  made->queue_up();
  if (!thread.has_line() || !made->read_probe()) made->wait_readable();
}

Connection::Connection(std::shared_ptr<ServerCore> core, IoThread& thread, std::unique_ptr<Socket> socket,
                       const Origin& origin, bool has_priority)
    : core_(std::move(core)),
      thread_(thread),
      number_(next_number()),
      origin_(origin),
      socket_(std::move(socket)),
      memory_(core_->memory),
      opened_ms_(thread.now_ms()),
      last_moved_ms_(thread.now_ms()) {
  client_->has_priority = has_priority;
  if (has_priority) socket_->set_standing(SocketGuard::Standing::kPriority);
  core_->connection_opened();
  set_hoards(core_->holdings.hoards(origin));
}

// No account counts a connection before it has a session, so their number is limited.
void Connection::queue_up() {
  if (!secure()) {
    auto& unheard = thread_.unheard(has_priority());
    if (unheard.size() >= core_->max_unheard) {
      // Local and regular hosts have lines of their own, but thousands of connections can arrive before their turn.
      unheard.spare_oldest(kManyUnheard, [this](const TurnMember* one) {
        return one->origin().is_local() || core_->regulars.contains(one->origin());
      });
      // A health check may have arrived while this thread was taking over a burst. Reading it frees its place too.
      auto& oldest = static_cast<Connection&>(*unheard.oldest_or_own(origin_, kManyUnheard));
      if (!oldest.read_probe()) oldest.abandon();
    }
    unheard_ = unheard.add(origin_, this);
    return;
  }
  thread_.cut_handshakes_to(core_->handshake_places() - 1, origin_);
  ++core_->handshakes;
  if (core_->known_hosts.contains(origin_)) host_class_ = HostClass::kKnown;
  if (has_priority()) host_class_ = HostClass::kPriority;
  handshaking_ = thread_.handshaking(host_class_).add(origin_, this);
}

void Connection::leave_queue() {
  if (unheard_) thread_.unheard(has_priority()).remove(*std::exchange(unheard_, std::nullopt));
  if (!handshaking_) return;
  thread_.handshaking(host_class_).remove(*handshaking_);
  handshaking_.reset();
  --core_->handshakes;
}

Connection::~Connection() { core_->connection_closed(); }

void Connection::wait_readable() {
  // In the line, go_on() will read.
  if (in_line() || state_ == State::kClosed || input_ended_) return;
  if (!unread_.empty()) return thread_.line_up(*this);
  if (reading_) return;
  reading_ = true;
  auto self = std::static_pointer_cast<Connection>(shared_from_this());
  // A callback with a number needs an allocation. Only priority clients get look_for_input(), and so need one.
  if (!has_priority()) return socket_->wait_readable([self = std::move(self)] { self->on_readable(); });
  socket_->wait_readable([self = std::move(self), wait = ++read_wait_] {
    if (self->reading_ && wait == self->read_wait_) self->on_readable();  // unless look_for_input() was first
  });
}

void Connection::look_for_input() {
  if (reading_ && state_ != State::kClosed && socket_->has_input()) on_readable();
}

void Connection::on_readable() {
  reading_ = false;
  thread_.refresh_now();
  // A step of a TLS handshake costs as much as hundreds of small requests, so networks take turns.
  if (handshaking_) return thread_.line_up_handshake(*this, host_class_);
  // So they do when many connections have had work for this turn already.
  if (!thread_.turn_is_spent()) return thread_.charge(*this, [this] { read_some(); });
  if (!read_probe()) thread_.line_up(*this);
}

bool Connection::is_between_requests() const {
  if (is_http2_ || blocked_ || !unread_.empty()) return false;
  return state_ == State::kSniffing ? sniffed_.empty() : state_ == State::kTalking && session_->idle();
}

bool Connection::read_probe() {
  if (!is_between_requests()) return false;
  char* const bytes = thread_.read_buffer();
  const size_t size = socket_->peek(bytes, kMaxProbeBytes);
  if (!is_probe({bytes, size})) return false;
  receive_in_time({bytes, socket_->read(bytes, size).bytes});
  count_memory();
  wait_readable();
  return true;
}

std::shared_ptr<WorkLine> Connection::make_work_line() {
  return std::make_shared<WorkLine>(thread_, origin_, client_, debt_);
}

void Connection::resume_reading() { wait_readable(); }

// In HTTP/2, the end of input cancels all calls. A busy thread would begin hundreds for each client that has left, and
// keep them until that connection's next turn. So it looks ahead, here and in start_session().
void Connection::go_on() {
  has_waited_ = true;
  if (is_http2_ && state_ == State::kTalking && socket_->peer_has_closed()) return close();
  write_some();
  if (!unread_.empty() || (!reading_ && !input_ended_)) read_some();
}

void Connection::read_some() {
  thread_.begin_slice(kSlice);
  for (size_t most = kFirstReadBytes;; most = std::min(2 * most, IoThread::kReadBytes)) {
    if (state_ == State::kClosed) return;
    if (state_ == State::kTalking && !session_->wants_read()) return;
    if (!unread_.empty()) {
      receive_in_time(std::exchange(unread_, {}));
      count_memory();
      return thread_.line_up(*this);
    }
    const Transfer got = socket_->read(thread_.read_buffer(), most);
    if (got.state == Transfer::State::kFailed) return close();
    if (got.state == Transfer::State::kClosed) return on_end_of_input();
    receive_in_time({thread_.read_buffer(), got.bytes});
    count_memory();
    // TLS records may hold no data.
    if (got.bytes == 0 && !got.more) break;
    if (!thread_.has_time())
      return handshaking_ ? thread_.line_up_handshake(*this, host_class_) : thread_.line_up(*this);
    if (!got.more) break;
  }
  if (state_ != State::kTalking || session_->wants_read()) wait_readable();
}

void Connection::on_end_of_input() {
  input_ended_ = true;
  if (state_ != State::kTalking || !session_->end_of_input()) close();
}

// Cheap bytes make the reads long, and costly ones may follow them.
void Connection::receive_in_time(std::string_view bytes) {
  if (bytes.empty()) return;
  if (!is_http2_) client_->probes.store(is_probe(bytes) && is_between_requests(), std::memory_order_relaxed);
  if (bytes.size() <= kFirstReadBytes) return receive(bytes);
  const auto end = std::chrono::steady_clock::now() + kLongestRead;
  do {
    const std::string_view piece = bytes.substr(0, kFirstReadBytes);
    bytes.remove_prefix(piece.size());
    receive(piece);
  } while (!bytes.empty() && std::chrono::steady_clock::now() < end);
  unread_ = bytes;
}

void Connection::receive(std::string_view bytes) {
  last_moved_ms_ = thread_.now_ms();
  switch (state_) {
    case State::kTalking: session_->receive(bytes); return;
    case State::kLingering:
      lingered_bytes_ += bytes.size();
      if (lingered_bytes_ > kLingerBytes) close();
      return;
    case State::kClosed: return;
    case State::kSniffing: break;
  }
  if (const std::string_view agreed = socket_->protocol(); !agreed.empty())
    return start_session(/*http2=*/agreed == "h2", bytes);
  if (sniffed_.empty() && bytes.starts_with(kPreface)) return start_session(/*http2=*/true, bytes);
  sniffed_ += bytes;
  const size_t known = std::min(sniffed_.size(), kPreface.size());
  const bool maybe_http2 = sniffed_.compare(0, known, kPreface, 0, known) == 0;
  if (maybe_http2 && known < kPreface.size()) return;  // a piece of the preface; the timer is running
  start_session(maybe_http2, std::exchange(sniffed_, {}));
}

void Connection::start_session(bool http2, std::string_view first_bytes) {
  if (http2 && has_waited_ && socket_->peer_has_closed()) return close();
  Timer::cancel();
  leave_queue();
  certificate_user_ = socket_->certificate_user();
  core_->regulars.saw(origin_, thread_.now_ms());
  is_http2_ = http2;
  session_ = http2 ? make_http2_session(core_, *this) : make_http1_session(core_, *this);
  state_ = State::kTalking;
  if (draining_) session_->drain();
  session_->receive(first_bytes);
}

size_t Connection::write(const char* data, size_t size) {
  size_t taken = 0;
  while (taken < size) {
    const Transfer put = socket_->write(data + taken, size - taken);
    taken += put.bytes;
    if (put.bytes > 0) last_moved_ms_ = thread_.now_ms();
    if (put.state == Transfer::State::kOk) continue;
    if (put.state != Transfer::State::kWouldBlock) {
      close();
      return taken;
    }
    blocked_ = true;
    thread_.timers().set(*this, thread_.now_ms() + core_->options.stall_timeout_ms);
    socket_->wait_writable([self = std::static_pointer_cast<Connection>(shared_from_this())] {
      self->thread_.refresh_now();
      self->on_writable();
    });
    return taken;
  }
  return taken;
}

void Connection::on_writable() {
  blocked_ = false;
  unblocked_ms_ = thread_.now_ms();
  if (state_ != State::kTalking) return;
  Timer::cancel();
  want_write();
}

void Connection::count_memory() {
  // Handshakes have a limit of their own: ServerCore::max_handshakes.
  if (state_ != State::kTalking && state_ != State::kLingering) return;
  const size_t buffers = unread_.size() + (unsent_.empty() ? 0 : unsent_.capacity()) + socket_->held_bytes();
  memory_.add(static_cast<ptrdiff_t>(buffers) + (state_ == State::kLingering ? kWithoutSessionBytes : 0) -
              memory_.held());
}

void Connection::give_up() {
  given_up_ = true;
  want_write();
}

void Connection::write_some() {
  if (given_up_) return close();
  if (state_ != State::kTalking || blocked_) return;
  if (!made_host_known_ && (has_user() || certificate_user_)) {
    made_host_known_ = true;
    core_->known_hosts.add(origin_);
    if (!has_priority()) socket_->set_standing(SocketGuard::Standing::kUser);
  }
  if (!unsent_.empty()) {
    unsent_.erase(0, write(unsent_.data(), unsent_.size()));
    if (!unsent_.empty()) return;
    if (unsent_.capacity() > kKeepBytes) unsent_.shrink_to_fit();
    count_memory();
  }
  thread_.begin_slice(kSlice);
  // What the socket does not take must be kept. So while memory is scarce, it first gets little.
  size_t room = std::min(core_->memory.backlog_share(), IoThread::kWriteBytes);
  do {
    const size_t made = session_->produce(thread_.write_buffer(), room);
    if (made == 0) {
      if (session_->finished()) linger();
      return;
    }
    const size_t taken = write(thread_.write_buffer(), made);
    if (taken < made) {
      unsent_.assign(thread_.write_buffer() + taken, made - taken);
      count_memory();
      unsent_since_ms_ = thread_.now_ms();
      return;
    }
    room = std::min(room + taken / 2, IoThread::kWriteBytes);
  } while (thread_.has_time());
  thread_.line_up(*this);
}

size_t Connection::slow_making_bytes() {
  constexpr int64_t kSlowMs = 2000, kUnseenMs = 1000;
  const int64_t now_ms = thread_.now_ms();
  const size_t bytes = client_->passing_bytes.load();
  if (now_ms - std::exchange(making_seen_ms_, now_ms) > kUnseenMs || bytes == 0) making_since_ms_ = now_ms;
  return now_ms - making_since_ms_ > kSlowMs ? bytes : 0;
}

size_t Connection::overdue_bytes() const {
  if (state_ != State::kTalking) return 0;
  const bool stands = blocked_ && is_overdue(unsent_.size(), unsent_since_ms_, thread_.now_ms());
  return session_->overdue_bytes() + (stands ? unsent_.size() : 0);
}

void Connection::end_overdue() {
  // While the socket accepts nothing, the end of a single request would wait behind all other data.
  blocked_ ? close() : session_->end_overdue();
  if (given_up_) close();  // its turn may be far off, and the caller counts its memory as freed
}

void Connection::abandon() {
  state_ == State::kTalking && session_->needs_last_words() ? abandon_saying("the server can't keep this connection")
                                                            : close();
}

void Connection::abandon_saying(std::string_view why) {
  if (state_ == State::kTalking && !blocked_ && unsent_.empty()) {
    if (const std::string words = session_->last_words(why); !words.empty())
      (void)socket_->write(words.data(), words.size());
  }
  close();
}

void Connection::drain() {
  draining_ = true;
  if (state_ == State::kSniffing) return close();
  if (state_ == State::kTalking) session_->drain();
}

void Connection::end_calls() {
  if (state_ == State::kTalking) session_->end_calls();
}

void Connection::linger() {
  if (input_ended_) return close();
  session_->disconnected();
  state_ = State::kLingering;
  lingers_since_ms_ = thread_.now_ms();
  socket_->shutdown_write();
  count_memory();
  free_session_soon();
  thread_.timers().set(*this, thread_.now_ms() + kLingerMs);
  wait_readable();
}

void Connection::on_timer() {
  // Its first request has arrived, and it is the server that is late.
  const bool waits_for_turn = state_ == State::kSniffing && !handshaking_ && in_line();
  // A slow reader keeps its place, since SocketGuard has only a few for closed sockets.
  const bool is_being_read = state_ == State::kLingering && !draining_ && !core_->memory.is_short() &&
                             thread_.now_ms() - lingers_since_ms_ < core_->options.stall_timeout_ms &&
                             socket_->has_output();
  waits_for_turn || is_being_read ? thread_.timers().set(*this, thread_.now_ms() + kLingerMs) : close();
}

void Connection::close() {
  if (state_ == State::kClosed) return;
  const State was = std::exchange(state_, State::kClosed);
  Timer::cancel();
  leave_queue();
  socket_->close();
  if (was == State::kTalking) {
    session_->disconnected();
    free_session_soon();
  }
  memory_.add(-memory_.held());
  thread_.release(this);
}

// The budget no longer counts the session, but the connection may linger, or wait long in the line. Not at once,
// because the session's functions may be on the stack.
void Connection::free_session_soon() {
  thread_.post([self = std::static_pointer_cast<Connection>(shared_from_this())] {
    self->session_.reset();
    free_memory(self->unread_);
    free_memory(self->unsent_);
  });
}

}  // namespace kv::api
