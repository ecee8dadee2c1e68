// The session's class, which only the files that implement it include: http2_session.cc (its life, and what it
// sends), http2_receive.cc (what clients send), http2_uploads.cc (when they may) and http2_memory.cc (what they hold).
#pragma once

#include <nghttp2/nghttp2.h>

#include <array>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "api/net/http2_session.h"
#include "api/net/io/io_thread.h"
#include "api/net/io/rate_limit.h"
#include "api/net/io/timer_wheel.h"
#include "api/net/io/work_line.h"
#include "api/net/wire/frame_scanner.h"
#include "api/net/wire/head_rules.h"
#include "api/net/wire/upload_reserve.h"

namespace kv::api {

inline std::string_view view(const uint8_t* data, size_t size) { return {reinterpret_cast<const char*>(data), size}; }
inline uint8_t* bytes_of(std::string_view text) {
  return reinterpret_cast<uint8_t*>(const_cast<char*>(text.data()));  // nghttp2 asks for non-const, and only reads
}

class NgHttp2Session final : public Http2Session {
 public:
  // Measured, with the call that a stream carries and without its head's fields.
  static constexpr ptrdiff_t kConnectionBytes = 16 << 10;
  static constexpr ptrdiff_t kStreamBytes = 4 << 10;
  static constexpr uint32_t kStreamWindowBytes = 1 << 20;
  // Frames that are made but not sent yet. They include refusals, which count towards no stream.
  static constexpr size_t kMaxQueuedFrames = 4096;
  static constexpr int64_t kStarvingCheckMs = 1000;
  static constexpr int kStarvingChecks = 3;
  static constexpr int64_t kLonelyPingMs = 7200'000;  // pings with no stream open may come this often (grpc-go's rule)

  NgHttp2Session(std::shared_ptr<ServerCore> core, SessionHost& host);
  ~NgHttp2Session() override;

  void receive(std::string_view bytes) override;
  // While answers wait for a client that does not read, its next request can wait too.
  bool wants_read() const override { return !dying_ && !crowded(); }
  bool end_of_input() override { return false; }
  size_t produce(char* into, size_t room) override;
  bool finished() const override;
  bool idle() const override { return open_streams_ == 0; }
  size_t held_bytes() const override { return static_cast<size_t>(memory_.held() + held_shared_); }
  size_t standing_bytes() const override {
    return static_cast<size_t>(held_heads_) + open_streams_ * static_cast<size_t>(kStreamBytes);
  }
  size_t passing_bytes() const override;
  size_t sending_bytes() const override;
  size_t overdue_bytes() const override;
  size_t overdue_shared_bytes() const override;
  void end_overdue() override;
  std::string last_words(std::string_view why) const override;
  void room_may_have_grown() override;
  void drain() override;
  void end_calls() override;
  void disconnected() override;

  IoThread& thread() override { return host_.thread(); }
  const std::string& peer() const override { return host_.peer(); }
  const Origin& origin() const override { return host_.origin(); }
  uint64_t connection() const override { return host_.number(); }
  const std::shared_ptr<ClientRecord>& client() const override { return host_.client(); }
  bool secure() const override { return host_.secure(); }
  bool has_certificate() const override { return host_.has_certificate(); }
  const std::optional<std::string>& certificate_user() const override { return host_.certificate_user(); }
  void respond(Http2Stream& stream, std::span<const HeaderField> fields) override;
  void respond_without_body(Http2Stream& stream, std::span<const HeaderField> fields) override;
  void submit_trailers(Http2Stream& stream, std::span<const HeaderField> fields) override;
  void resume(Http2Stream& stream) override;
  void reset(Http2Stream& stream) override;
  void consumed(Http2Stream& stream, size_t bytes) override;
  void expect_upload(Http2Stream& stream, size_t bytes) override;
  void when_inflatable(Http2Stream& stream, size_t bytes, absl::AnyInvocable<void()> work) override;
  void hold_pieces(Http2Stream& stream, ptrdiff_t bytes, ptrdiff_t shared_bytes) override;
  SharedPieces& shared_pieces() override { return core_->shared_pieces; }
  bool hold_request(Http2Stream& stream, ptrdiff_t bytes) override;
  bool may_answer(Work kind) const override {
    return has_room(kind) && (kind == Work::kWrite || host_.thread().has_time());
  }
  void when_room(Http2Stream& stream, Work kind, absl::AnyInvocable<void()> work) override;
  std::shared_ptr<const StreamRoom> stream_room() const override { return stream_room_; }
  const std::shared_ptr<WorkLine>& work_line() override;

 private:
  struct SessionTimer final : Timer {
    SessionTimer(NgHttp2Session& s, void (NgHttp2Session::*f)()) : session(s), on_due(f) {}
    void on_timer() override { (session.*on_due)(); }
    NgHttp2Session& session;
    void (NgHttp2Session::*const on_due)();
  };
  struct Callbacks;  // nghttp2's, which are plain functions

  int on_begin_frame(const nghttp2_frame_hd& head);
  int on_begin_headers(const nghttp2_frame& frame);
  int on_header(const nghttp2_frame& frame, std::string_view name, std::string_view value);
  int on_data_chunk(int32_t id, uint8_t flags, std::string_view bytes);
  int on_frame(const nghttp2_frame& frame);
  int on_invalid_frame(const nghttp2_frame& frame);
  int on_frame_sent(const nghttp2_frame& frame);
  int on_stream_closed(int32_t id);
  ssize_t on_read(int32_t id, Http2Stream& stream, char* into, size_t room, uint32_t* flags);

  void forget_head();
  // What belongs to no open stream: a head that is arriving, and all that nghttp2 holds beyond the usual.
  void count_own_memory();
  void open_stream(int32_t id, bool ended);
  void refuse(int32_t id, std::span<const HeaderField> fields);
  bool allow_refusal();
  void refuse_grpc(int32_t id, const Status& status, int http_status = 200);
  void attach(Http2Stream& stream, int32_t id);
  ptrdiff_t max_held() const {
    return static_cast<ptrdiff_t>(core_->memory.share(core_->options.max_queued_bytes, client().get()));
  }
  void end_stream(Http2Stream& stream);
  Http2Stream* find(int32_t id) {
    return static_cast<Http2Stream*>(nghttp2_session_get_stream_user_data(session_, id));
  }
  void on_request_end(int32_t id);
  // Refuses what the stream has sent with a stream error.
  void malformed(int32_t id);
  bool forgiven(int32_t id) const;
  void forgive(int32_t id);
  void count_reset();
  void on_ping();
  // Sends GOAWAY with `why`, and ends the session.
  void die(uint32_t error, std::string_view why);

  struct UploadLine {
    size_t part;                                   // of max_held() that may be admitted
    std::map<int32_t, Http2Stream*> waiting{};     // by id
    size_t admitted_bytes = 0;                     // of the others, until their streams end
    Progress progress{};                           // of those
    std::map<size_t, size_t> by_proxied_client{};  // how many wait or are admitted
    UploadReserve reserve{};
  };
  struct UploadProbe {
    bool has_moved = false;  // an admitted request, since the last look
    bool awaits_pong = false;
    int pongs = 0;            // since one has moved
    bool is_blocked = false;  // waiting requests have blocked the admitted ones
  };
  void probe_uploads();
  void on_upload_pong(std::string_view payload);
  UploadLine& line_of(const Http2Stream& stream);
  size_t allowance(const UploadLine& line) const { return static_cast<size_t>(max_held()) / line.part; }
  void forget_stalled(UploadLine& line);
  size_t room_for_reserves() const;
  void admit_uploads();
  void admit_upload(Http2Stream& stream);
  void let_upload_go_on(Http2Stream& stream);
  void end_upload(Http2Stream& stream);
  bool admit_inflations();  // false: none was admitted
  void forget_stalled_inflations();
  void end_inflation(Http2Stream& stream);
  void widen(Http2Stream& stream);
  void widen_when_calm();
  void set_initial_window(uint32_t bytes);

  bool has_room(Work kind) const;
  bool crowded() const { return nghttp2_session_get_outbound_queue_size(session_) > kMaxQueuedFrames; }
  void add_answer(Http2Stream& stream, ptrdiff_t bytes, ptrdiff_t shared_bytes);
  // Whether its client reads a whole answer at a pace that takes about a minute at most, and no other waits for the
  // memory.
  bool is_being_read(const Http2Stream& stream) const;
  size_t overdue_bytes(const Http2Stream& stream) const;
  Http2Stream* find_overdue() const;
  // Ends the stream because its client does not send or read what it should.
  void cut_off(Http2Stream& stream);
  void drop_waiting(Http2Stream& stream);
  // Resumes work that waited for room; false when there was none that has room now.
  bool use_room();
  ssize_t make_frame();  // as nghttp2_session_mem_send(), into frame_
  size_t take_frames(char* into, size_t room);
  // Ends streams, or the connection, if the client has hardly read anything of what waits for stall_timeout_ms. The
  // connection itself handles a client that does not read its socket.
  void check_stalls();
  // A proxy puts the streams of many clients on one connection. If they keep its StreamRoom shut for seconds while a
  // stream that is read waits, the client that holds most has streams cut off. Only the server can tell that:
  // the proxy knows neither what waits here nor the limit. A client that can hold up only itself is left alone.
  void check_starving();
  bool has_several_clients() const;
  // A gRPC client does not use a connection before it has the server's SETTINGS. So those wait until the server is
  // ready, unless the client sends a request anyway or the connection ends.
  bool keeps_silent() const;
  void check_readiness();
  void check_liveness();  // keep-alive pings and the idle timeout
  void on_slow_headers();
  void finish_drain();
  bool answers_drain_ping(const nghttp2_frame& frame) const;

  const std::shared_ptr<ServerCore> core_;
  SessionHost& host_;
  nghttp2_session* session_ = nullptr;

  Http2Stream* streams_ = nullptr;  // all that are open
  size_t open_streams_ = 0;
  size_t streams_before_pile_ = 0;  // see LeftBehind::is_piling_up()
  MemoryAccount memory_;            // of all below, and of the fixed cost of a connection and its streams
  ptrdiff_t held_shared_ = 0;       // not in memory_, see hold_pieces()
  ptrdiff_t held_answers_ = 0;      // whole ones, except `largest_`
  ptrdiff_t held_long_reads_ = 0;   // their part of it
  // A whole answer that is longer than the limit by itself: it is being sent, and others need not wait for its end.
  const Http2Stream* largest_ = nullptr;
  const std::shared_ptr<StreamRoom> stream_room_;
  std::shared_ptr<WorkLine> work_line_;  // made for the first stream
  bool streams_may_go_on_ = false;
  bool was_crowded_ = false;
  std::array<PooledList<WaitingWork>, 3> waiting_;  // by Work; of streams that are open
  Progress progress_;                               // of all streams together
  ptrdiff_t held_requests_ = 0;
  ptrdiff_t held_heads_ = 0;         // a part of it
  size_t queued_refusal_bytes_ = 0;  // since nghttp2's queue was last empty
  size_t library_bytes_ = 0;         // that nghttp2 has allocated
  size_t usual_library_bytes_ = 0;   // its part of kConnectionBytes; much of that is never touched
  ptrdiff_t own_bytes_ = 0;          // as count_own_memory() last counted

  std::array<UploadLine, 2> uploads_{{{.part = 8}, {.part = 4}}};  // medium and large requests
  bool is_narrow_ = false;                                         // the initial window
  int unacknowledged_settings_ = 1;
  UploadProbe upload_probe_;
  SessionTimer upload_probe_timer_{*this, &NgHttp2Session::probe_uploads};
  SessionTimer upload_timer_{*this, &NgHttp2Session::admit_uploads};
  std::map<int32_t, WaitingWork> inflations_;  // that wait, by id
  size_t inflated_bytes_ = 0;                  // of the others, until their streams end
  SessionTimer inflation_timer_{*this, &NgHttp2Session::forget_stalled_inflations};

  FrameScanner scanner_;
  uint64_t timed_head_ = 0;  // the head that header_timer_ is set for
  RequestHead head_;         // of the block that is arriving; blocks never interleave
  HeadRules rules_;          // of the same
  size_t head_bytes_ = 0;
  bool head_is_request_ = false;

  int32_t last_opened_ = 0;
  std::deque<int32_t> forgiven_;  // streams that we closed while the client may still have been sending
  int32_t forgiven_up_to_ = 0;    // as are all up to here

  size_t unreturned_bytes_ = 0;     // of the connection's window, since the last receive() began
  size_t data_bytes_left_ = 0;      // of the DATA frame that is arriving, with its padding
  const uint8_t* frame_ = nullptr;  // from nghttp2, and not yet copied out
  size_t frame_bytes_ = 0;
  bool has_made_frame_ = false;  // the first must be SETTINGS

  SendRounds rounds_;
  RateLimit resets_;
  RateLimit control_frames_;
  int64_t last_ping_ms_;
  int ping_strikes_ = 0;
  bool sent_since_ping_ = true;

  int64_t last_receive_ms_;
  int64_t last_stream_ms_;
  int64_t ping_sent_ms_ = 0;  // 0: none is pending
  SessionTimer liveness_timer_{*this, &NgHttp2Session::check_liveness};
  SessionTimer header_timer_{*this, &NgHttp2Session::on_slow_headers};
  SessionTimer drain_timer_{*this, &NgHttp2Session::finish_drain};
  SessionTimer stall_timer_{*this, &NgHttp2Session::check_stalls};
  SessionTimer starving_timer_{*this, &NgHttp2Session::check_starving};
  SessionTimer readiness_timer_{*this, &NgHttp2Session::check_readiness};  // see keeps_silent()
  uint64_t seen_openings_ = 0;                                             // of stream_room_
  int starving_checks_ = 0;                                                // in a row
  bool draining_ = false;
  bool drained_ = false;             // the second GOAWAY is submitted
  int32_t last_served_ = INT32_MAX;  // the last stream that it names; later streams are not carried out
  bool dying_ = false;               // nothing more is received; what is queued is sent
};

}  // namespace kv::api
