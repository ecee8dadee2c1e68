// HTTP/2 by nghttp2: one session per connection, one Http2Stream per request. This header is what the users of
// streams (gRPC calls, plain requests) see of it; nghttp2's types stay in http2_session.cc.
#pragma once

#include <absl/functional/any_invocable.h>

#include <array>
#include <cstdint>
#include <list>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "api/net/core.h"
#include "api/net/io/block_pool.h"
#include "api/net/wire/read_pace.h"
#include "api/net/wire/send_rounds.h"
#include "api/net/wire/session.h"
#include "api/net/wire/stream_room.h"

namespace kv::api {

// A parsed request head. The fields that a gRPC call needs have their own members; `headers` holds the
// rest as received.
struct RequestHead {
  std::string method;
  std::string path;  // with the query
  std::string authority;
  std::string content_type;
  std::string timeout;          // grpc-timeout
  std::string encoding;         // grpc-encoding
  std::string accept_encoding;  // grpc-accept-encoding
  std::string user_agent;
  std::vector<std::pair<std::string, std::string>> headers;

  void clear();
};

struct HeaderField {
  std::string_view name;
  std::string_view value;
  bool immortal = false;  // both point to memory that is never freed: they need no copy
};

class Http2Session;
class WorkLine;

// When a client last took a fair amount of what waits for it. One that takes a byte now and then would otherwise hold
// an answer, and the state that it is read from, for ever.
class Progress {
 public:
  static constexpr size_t kLeastBytes = 16 << 10;

  void begin(int64_t now_ms) {
    since_ms_ = now_ms;
    bytes_ = 0;
  }
  void add(size_t bytes, int64_t now_ms) {
    bytes_ += bytes;
    if (bytes_ >= kLeastBytes) begin(now_ms);
  }
  int64_t since_ms() const { return since_ms_; }

 private:
  int64_t since_ms_ = 0;
  size_t bytes_ = 0;  // taken since then
};

class Http2Stream;

// Work of a stream that its session has put off.
struct WaitingWork {
  Http2Stream* stream;
  absl::AnyInvocable<void()> work;
};
template <typename T>
using PooledList = std::list<T, PoolAllocator<T>>;

// One stream, from its request's head on. All on the I/O thread.
class Http2Stream {
 public:
  Http2Stream() = default;
  Http2Stream(const Http2Stream&) = delete;
  Http2Stream& operator=(const Http2Stream&) = delete;
  virtual ~Http2Stream() = default;

  // The stream is open: the other functions may be called from now on, and session() is set.
  virtual void on_start() = 0;
  // A piece of the body; valid during the call. The stream must return its bytes to the window with
  // Http2Session::consumed(), at once or when it is ready for more.
  virtual void on_data(std::string_view bytes) = 0;
  // The client has sent everything.
  virtual void on_end() = 0;
  // See Session::end_calls.
  virtual void on_stop() {}
  // The stream has ended: it was answered in full or reset by either side, or its connection is gone. The last call;
  // the session must not be used afterwards. Returns the pointer by which the stream has kept itself alive.
  virtual std::shared_ptr<void> on_closed() = 0;

  // Fills `into` with the next part of the response's body.
  enum class Next : uint8_t {
    kMore,   // and there is more, or may be
    kWait,   // nothing for now: Http2Session::resume() when there is
    kEnd,    // that was all, and the stream ends with it
    kTrail,  // that was all, and submit_trailers() was called
  };
  virtual std::pair<size_t, Next> produce(char* into, size_t room) = 0;
  // Of what it holds: the part of its shared pieces that falls to the other streams which have them.
  virtual size_t bytes_kept_by_others() const { return 0; }
  // Called when StreamRoom::add() returned true: waiting writers may continue. Thousands of streams are told in one
  // loop, so they must mind the thread's time.
  virtual void on_room() {}
  // After on_closed(), for a stream whose call is an object of its own: whether others still have that call.
  virtual bool is_call_kept() const { return false; }
  // `count` must live as long as the stream or its call does (left_behind.h).
  virtual void keep_count(std::shared_ptr<void> count) { left_behind_ = std::move(count); }

 protected:
  Http2Session* session() const { return session_; }  // null once closed
  // The answer is written in pieces, and its writer respects a StreamRoom. Must be called before hold_answer().
  void answer_in_pieces() { in_pieces_ = true; }
  // Its answer is made only as Work::kLongRead. Call it before any of that answer is held.
  void set_long_read() { is_long_read_ = true; }
  bool is_long_read() const { return is_long_read_; }
  // Nothing follows the bytes that on_data() is being given.
  bool request_ends() const { return ending_; }

 private:
  friend class NgHttp2Session;
  Http2Session* session_ = nullptr;
  Http2Stream* next_ = nullptr;  // the session's list of open streams
  Http2Stream** link_ = nullptr;
  int32_t id_ = 0;
  ptrdiff_t held_answer_ = 0;
  ptrdiff_t held_shared_ = 0;  // a part of it
  int64_t moved_ms_ = 0;       // when the client last read some of it, or it began to wait
  Progress progress_;
  ReadPace pace_;
  ptrdiff_t longest_write_ = 0;  // since the queue was last empty
  int64_t opened_ms_ = 0;
  int64_t began_ms_ = 0;  // when the request began, and later its answer
  bool in_pieces_ = false;
  bool is_long_read_ = false;
  SendRounds::Share share_;
  ptrdiff_t held_request_ = 0;
  Origin origin_;                      // of its client, which a trusted proxy may name
  size_t proxied_host_ = 0;            // a hash of the client that a proxy names; 0: no proxy
  size_t proxied_client_ = 0;          // the same with its token
  std::shared_ptr<void> left_behind_;  // see LeftBehind
  ptrdiff_t head_bytes_ = 0;           // a part of it
  int64_t promised_ = -1;              // bytes of the body, by content-length; -1: not given
  int64_t received_ = 0;
  bool ending_ = false;    // the last bytes of the client's half have arrived
  bool answered_ = false;  // a response was submitted
  bool deferred_ = false;  // produce() said kWait
  bool cut_off_ = false;   // its end is being sent
  // Its places in the lines of when_room(), by kind and oldest first. A line can have 250,000 entries, so a stream that
  // ends must not search it.
  std::array<PooledList<PooledList<WaitingWork>::iterator>, 3> places_;

  // See http2_uploads.cc.
  size_t upload_bytes_ = 0;    // 0: not a long request
  size_t withheld_bytes_ = 0;  // of its window, while it waits
  size_t inflated_bytes_ = 0;  // 0: it takes no turn to be inflated
  bool upload_waits_ = false;
  bool upload_stalled_ = false;  // it does not count in its line, though it was admitted
  bool is_widened_ = false;
};

// The part of a session that streams use. On the I/O thread, for a stream that is open.
class Http2Session : public Session {
 public:
  virtual IoThread& thread() = 0;
  virtual const std::string& peer() const = 0;
  virtual const Origin& origin() const = 0;
  virtual uint64_t connection() const = 0;  // see CallContext, also for the next
  virtual const std::shared_ptr<ClientRecord>& client() const = 0;
  virtual bool secure() const = 0;
  virtual bool has_certificate() const = 0;
  virtual const std::optional<std::string>& certificate_user() const = 0;
  // Response headers, followed by what produce() gives.
  virtual void respond(Http2Stream& stream, std::span<const HeaderField> fields) = 0;
  // Response headers and nothing else.
  virtual void respond_without_body(Http2Stream& stream, std::span<const HeaderField> fields) = 0;
  // Called within produce(), which then returns kTrail.
  virtual void submit_trailers(Http2Stream& stream, std::span<const HeaderField> fields) = 0;
  virtual void resume(Http2Stream& stream) = 0;
  // Ends the stream with RST_STREAM(CANCEL).
  virtual void reset(Http2Stream& stream) = 0;
  // `bytes` of on_data() take no more memory here: the client may send as many again on this stream. (The session
  // itself manages the connection's window.)
  virtual void consumed(Http2Stream& stream, size_t bytes) = 0;
  // The request will have this many bytes. If many long ones are under way, its client is made to wait with the rest.
  // Call it before consumed(). Further calls are ignored.
  virtual void expect_upload(Http2Stream& stream, size_t bytes) = 0;
  // The request is complete, and will have this many bytes (not 0) when it is inflated. Runs `work` as soon as few
  // enough such requests are under way, unless the stream ends first. Once for a stream.
  virtual void when_inflatable(Http2Stream& stream, size_t bytes, absl::AnyInvocable<void()> work) = 0;
  // Memory of this stream that waits for the client: answers to be read, requests to be completed. Each sum has
  // max_queued_bytes as its limit. What the stream still holds when it closes is released automatically. hold_answer()
  // accepts every answer, however long: the next answers wait instead, see may_answer(). It closes the connection only
  // if a writer of pieces does not wait for its client. hold_request() returns false beyond the limit, and the stream
  // must refuse the request.
  void hold_answer(Http2Stream& stream, ptrdiff_t bytes) { hold_pieces(stream, bytes, 0); }
  [[nodiscard]] virtual bool hold_request(Http2Stream& stream, ptrdiff_t bytes) = 0;
  // As hold_answer(). `shared_bytes` of the `bytes` count for the connection's limits, but shared_pieces() has already
  // drawn them from the budget.
  virtual void hold_pieces(Http2Stream& stream, ptrdiff_t bytes, ptrdiff_t shared_bytes) = 0;
  virtual SharedPieces& shared_pieces() = 0;

  // Whether a whole answer may be made now. Not if too much already waits for the client, and no read if the other
  // clients have waited for this one long enough: a few kilobytes can hold a hundred requests, and each may read and
  // compress much more. when_room() runs `work` as soon as it may, unless the stream ends first. Writes are held back
  // later than reads, because their answers are usually small. The answers of long reads leave some room for both.
  enum class Work : uint8_t { kRead, kWrite, kLongRead };
  virtual bool may_answer(Work kind) const = 0;
  virtual void when_room(Http2Stream& stream, Work kind, absl::AnyInvocable<void()> work) = 0;
  // For streams that answer in pieces.
  virtual std::shared_ptr<const StreamRoom> stream_room() const = 0;
  virtual const std::shared_ptr<WorkLine>& work_line() = 0;
};

std::unique_ptr<Session> make_http2_session(std::shared_ptr<ServerCore> core, SessionHost& host);

}  // namespace kv::api
