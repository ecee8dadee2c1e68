// The protocol part of a connection: bytes in, bytes out, and no I/O. The connection owns the session, and reads and
// writes the socket for it. A session knows nothing below its connection.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "accept/origin.h"
#include "base/memory_budget.h"

namespace kv::api {

class IoThread;
class WorkLine;

// What a session asks of its connection. Lives longer than the session.
class SessionHost {
 public:
  virtual ~SessionHost() = default;
  virtual IoThread& thread() = 0;
  virtual const std::string& peer() const = 0;
  virtual const Origin& origin() const = 0;
  // See CallContext::connection and client.
  virtual uint64_t number() const = 0;
  virtual const std::shared_ptr<ClientRecord>& client() const = 0;
  // For the work that other threads have for this connection.
  virtual std::shared_ptr<WorkLine> make_work_line() = 0;
  // See Socket.
  virtual bool secure() const = 0;
  virtual bool has_certificate() const = 0;
  virtual const std::optional<std::string>& certificate_user() const = 0;
  // Whether the socket has taken nothing at some moment since then, because the client did not read.
  virtual bool was_blocked_since(int64_t ms) const = 0;
  // There is something to produce(), or finished() has become true. The write happens when the turn ends.
  virtual void want_write() = 0;
  // Closes without sending what waits: the peer has exceeded a limit. Happens when the turn ends.
  virtual void give_up() = 0;
  // There is more work than the others should wait for: produce() is called when it is this connection's turn again.
  virtual void line_up() = 0;
  // wants_read() has become true again.
  virtual void resume_reading() = 0;
};

// All on the I/O thread.
class Session {
 public:
  virtual ~Session() = default;

  virtual void receive(std::string_view bytes) = 0;
  // False: what the peer sends next stays in the socket.
  virtual bool wants_read() const = 0;
  // The peer will send no more. False: it wants no answer either, so close.
  virtual bool end_of_input() = 0;
  // Writes the next bytes to send; 0 when there is nothing.
  virtual size_t produce(char* into, size_t room) = 0;
  // Nothing more will be received or produced: close once all has been sent.
  virtual bool finished() const = 0;
  // There is no request, nor a part of one.
  virtual bool idle() const = 0;
  // All that it has drawn from the budget.
  virtual size_t held_bytes() const = 0;
  // The memory that open requests take for as long as they are open, without the data that passes through them.
  virtual size_t standing_bytes() const = 0;
  // The part of held_bytes() that is passing through: the data of requests and answers that is not stale (relief.h).
  virtual size_t passing_bytes() const = 0;
  // The memory of the longest answer that waits for the client.
  virtual size_t sending_bytes() const = 0;
  // For Relief, see there. The bytes of the largest request that has held its memory for too long; 0: there is none.
  virtual size_t overdue_bytes() const = 0;
  // The part of them that ending it would not free, because others share it.
  virtual size_t overdue_shared_bytes() const { return 0; }
  // Ends that request.
  virtual void end_overdue() = 0;
  // Bytes that tell the client `why` its connection ends, if they follow all that was produced. They leave open whether
  // its requests take effect. Empty if the protocol has no place for them now.
  virtual std::string last_words(std::string_view why) const = 0;
  // A write may be under way, and its client would send it again after silence, as curl and browsers do.
  virtual bool needs_last_words() const { return false; }
  // Other connections may have released memory: work that waits for it may continue.
  virtual void room_may_have_grown() {}
  // Take no new request, end those in flight, then be finished().
  virtual void drain() = 0;
  // The time for a drain is over: answer the requests in progress with "server stopped". Some HTTP clients retry a
  // request whose connection ends without an answer, even a write.
  virtual void end_calls() = 0;
  // The connection has ended. Called once, before the destructor.
  virtual void disconnected() = 0;
};

}  // namespace kv::api
