#include "api/net/http2_session.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <utility>

#include "api/net/io/block_pool.h"
#include "api/net/nghttp2_session.h"
#include "base/check.h"
#include "base/log.h"
#include "base/log_limit.h"

namespace kv::api {
namespace {

constexpr uint64_t kUnlimited = 1 << 30;
constexpr size_t kLeastConnectionWindowBytes = 4 << 20, kMostConnectionWindowBytes = 16 << 20;
constexpr size_t kMaxFields = 64;         // of a response's head or trailers
constexpr int64_t kDrainNoticeMs = 1000;  // the first GOAWAY is followed by the second after a round trip, or this
constexpr std::string_view kDrainPing = "draining";  // 8 bytes, which the answer has too

// nghttp2's allocator. `sum` is the size_t that counts its bytes.
void* counted_reallocate(void* block, size_t size, void* sum) {
  const size_t before = pool_bytes_of(block);
  void* const now = pool_reallocate(block, size);
  if (now != nullptr) *static_cast<size_t*>(sum) += pool_bytes_of(now) - before;
  return now;
}
void* counted_allocate(size_t size, void* sum) { return counted_reallocate(nullptr, size, sum); }
void* counted_zeros(size_t n, size_t size, void* sum) {
  void* const block = counted_allocate(n * size, sum);  // nghttp2 asks for a few structs at a time: no overflow
  if (block != nullptr) std::memset(block, 0, n * size);
  return block;
}
void counted_free(void* block, void* sum) {
  *static_cast<size_t*>(sum) -= pool_bytes_of(block);
  pool_free(block);
}

class FieldArray {
 public:
  explicit FieldArray(std::span<const HeaderField> fields) : size_(std::min(fields.size(), kMaxFields)) {
    for (size_t i = 0; i < size_; ++i) {
      const HeaderField& field = fields[i];
      const uint8_t flags =
          field.immortal ? NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE : NGHTTP2_NV_FLAG_NONE;
      array_[i] = {bytes_of(field.name), bytes_of(field.value), field.name.size(), field.value.size(), flags};
    }
  }
  const nghttp2_nv* data() const { return array_.data(); }
  size_t size() const { return size_; }

 private:
  std::array<nghttp2_nv, kMaxFields> array_;
  size_t size_;
};

}  // namespace

struct NgHttp2Session::Callbacks {
  static NgHttp2Session& of(void* user) { return *static_cast<NgHttp2Session*>(user); }

  static int begin_frame(nghttp2_session*, const nghttp2_frame_hd* head, void* user) {
    return of(user).on_begin_frame(*head);
  }
  static int invalid_frame(nghttp2_session*, const nghttp2_frame* frame, int, void* user) {
    return of(user).on_invalid_frame(*frame);
  }
  static int begin_headers(nghttp2_session*, const nghttp2_frame* frame, void* user) {
    return of(user).on_begin_headers(*frame);
  }
  static int header(nghttp2_session*, const nghttp2_frame* frame, const uint8_t* name, size_t name_size,
                    const uint8_t* value, size_t value_size, uint8_t, void* user) {
    return of(user).on_header(*frame, view(name, name_size), view(value, value_size));
  }
  static int data_chunk(nghttp2_session*, uint8_t flags, int32_t id, const uint8_t* data, size_t size, void* user) {
    return of(user).on_data_chunk(id, flags, view(data, size));
  }
  static int frame_recv(nghttp2_session*, const nghttp2_frame* frame, void* user) { return of(user).on_frame(*frame); }
  static int frame_send(nghttp2_session*, const nghttp2_frame* frame, void* user) {
    return of(user).on_frame_sent(*frame);
  }
  static int stream_close(nghttp2_session*, int32_t id, uint32_t, void* user) { return of(user).on_stream_closed(id); }
  static ssize_t read(nghttp2_session*, int32_t id, uint8_t* into, size_t room, uint32_t* flags,
                      nghttp2_data_source* source, void* user) {
    return of(user).on_read(id, *static_cast<Http2Stream*>(source->ptr), reinterpret_cast<char*>(into), room, flags);
  }

  static const nghttp2_session_callbacks* get() {
    static const nghttp2_session_callbacks* const made = [] {
      nghttp2_session_callbacks* callbacks = nullptr;
      KV_CHECK(nghttp2_session_callbacks_new(&callbacks) == 0, "no memory");
      nghttp2_session_callbacks_set_on_begin_frame_callback(callbacks, begin_frame);
      nghttp2_session_callbacks_set_on_invalid_frame_recv_callback(callbacks, invalid_frame);
      nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, begin_headers);
      nghttp2_session_callbacks_set_on_header_callback(callbacks, header);
      nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, data_chunk);
      nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, frame_recv);
      nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, frame_send);
      nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, stream_close);
      return callbacks;
    }();
    return made;
  }
};

NgHttp2Session::NgHttp2Session(std::shared_ptr<ServerCore> core, SessionHost& host)
    : core_(std::move(core)),
      host_(host),
      memory_(core_->memory),
      stream_room_(std::make_shared<StreamRoom>(std::shared_ptr<const MemoryBudget>(core_, &core_->memory),
                                                core_->options.max_queued_bytes, host.client())),
      resets_(core_->options.max_resets_per_second),
      control_frames_(core_->options.max_control_frames_per_second),
      last_ping_ms_(host.thread().now_ms() - kLonelyPingMs),
      last_receive_ms_(host.thread().now_ms()),
      last_stream_ms_(last_receive_ms_) {
  nghttp2_option* option = nullptr;
  KV_CHECK(nghttp2_option_new(&option) == 0, "no memory");
  nghttp2_option_set_no_auto_window_update(option, 1);
  nghttp2_option_set_no_http_messaging(option, 1);  // see HeadRules
  nghttp2_option_set_no_closed_streams(option, 1);  // see on_begin_frame()
  // Our own limit, which spares streams that were answered, is the one that counts.
  nghttp2_option_set_stream_reset_rate_limit(option, kUnlimited, kUnlimited);
  nghttp2_mem memory{.mem_user_data = &library_bytes_,
                     .malloc = counted_allocate,
                     .free = counted_free,
                     .calloc = counted_zeros,
                     .realloc = counted_reallocate};
  const int made = nghttp2_session_server_new3(&session_, Callbacks::get(), this, option, &memory);
  nghttp2_option_del(option);
  KV_CHECK(made == 0, nghttp2_strerror(made));

  const ServerOptions& options = core_->options;
  const std::array settings{
      nghttp2_settings_entry{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS,
                             options.max_concurrent_streams != 0 ? options.max_concurrent_streams : UINT32_MAX},
      nghttp2_settings_entry{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, kStreamWindowBytes},
      nghttp2_settings_entry{NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, static_cast<uint32_t>(options.max_header_bytes)},
      nghttp2_settings_entry{NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES, 1},
  };
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, settings.data(), settings.size());
  // What a client sends before it hears from us must fit into its share.
  const size_t window = std::clamp(core_->memory.max() / 16, kLeastConnectionWindowBytes, kMostConnectionWindowBytes);
  nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, 0, static_cast<int32_t>(window));
  constexpr size_t kUsualTableBytes = 4 << 10;  // HPACK's, of an ordinary client
  usual_library_bytes_ = library_bytes_ + kUsualTableBytes;
  memory_.add(kConnectionBytes);
  check_readiness();
  check_liveness();
}

void NgHttp2Session::check_readiness() {
  if (core_->options.is_ready()) return host_.want_write();
  // Most starts are quick. During a long one, thousands of connections may wait.
  constexpr int64_t kSoonMs = 8, kLatestMs = 250;
  const int64_t now_ms = thread().now_ms();
  thread().timers().set(readiness_timer_, now_ms + std::clamp((now_ms - last_stream_ms_) / 4, kSoonMs, kLatestMs));
}

bool NgHttp2Session::keeps_silent() const {
  return readiness_timer_.is_set() && !dying_ && !draining_ && nghttp2_session_want_read(session_) != 0;
}

NgHttp2Session::~NgHttp2Session() { nghttp2_session_del(session_); }

void NgHttp2Session::disconnected() {
  liveness_timer_.cancel();
  readiness_timer_.cancel();
  header_timer_.cancel();
  drain_timer_.cancel();
  stall_timer_.cancel();
  starving_timer_.cancel();
  upload_timer_.cancel();
  upload_probe_timer_.cancel();
  inflation_timer_.cancel();
  dying_ = true;
  while (streams_ != nullptr) end_stream(*streams_);
  memory_.add(-memory_.held());  // now, because Relief goes on closing connections until it sees this
}

const std::shared_ptr<WorkLine>& NgHttp2Session::work_line() {
  if (!work_line_) work_line_ = host_.make_work_line();
  return work_line_;
}

// ---- Streams

void NgHttp2Session::attach(Http2Stream& stream, int32_t id) {
  stream.session_ = this;
  stream.id_ = id;
  stream.next_ = streams_;
  stream.link_ = &streams_;
  if (streams_ != nullptr) streams_->link_ = &stream.next_;
  streams_ = &stream;
  ++open_streams_;
  memory_.add(kStreamBytes);
  stream.opened_ms_ = stream.began_ms_ = thread().now_ms();
  nghttp2_session_set_stream_user_data(session_, id, &stream);
}

void NgHttp2Session::end_stream(Http2Stream& stream) {
  nghttp2_session_set_stream_user_data(session_, stream.id_, nullptr);
  *stream.link_ = stream.next_;
  if (stream.next_ != nullptr) stream.next_->link_ = stream.link_;
  --open_streams_;
  add_answer(stream, -stream.held_answer_, -stream.held_shared_);
  if (largest_ == &stream) largest_ = nullptr;
  held_requests_ -= stream.held_request_;
  held_heads_ -= stream.head_bytes_;
  memory_.add(-stream.held_request_ - kStreamBytes);
  if (stream.upload_bytes_ != 0) end_upload(stream);
  if (stream.inflated_bytes_ != 0) end_inflation(stream);
  stream.session_ = nullptr;
  const std::shared_ptr<void> owner = stream.on_closed();
  drop_waiting(stream);
  if (owner.use_count() > 1 || stream.is_call_kept())
    stream.keep_count(core_->left_behind->add(stream.origin_, static_cast<size_t>(stream.held_request_)));
}

// The work keeps its call with all its metadata, and a client may reset one call after another.
void NgHttp2Session::drop_waiting(Http2Stream& stream) {
  PooledList<WaitingWork> dropped;  // destroyed last: that may add work
  for (size_t kind = 0; kind < waiting_.size(); ++kind) {
    for (const auto place : stream.places_[kind]) dropped.splice(dropped.end(), waiting_[kind], place);
    stream.places_[kind].clear();
  }
}

// ---- Sending

void NgHttp2Session::refuse(int32_t id, std::span<const HeaderField> fields) {
  const FieldArray array(fields);
  nghttp2_submit_response(session_, id, array.data(), array.size(), nullptr);
  constexpr size_t kFrameBytes = 512;  // with its stream, in nghttp2
  size_t bytes = kFrameBytes;
  for (const HeaderField& field : fields) bytes += field.value.size();
  queued_refusal_bytes_ += bytes;
  count_own_memory();
}

void NgHttp2Session::count_own_memory() {
  constexpr size_t kUsualStreamBytes = 1 << 10;  // nghttp2's part of kStreamBytes
  if (nghttp2_session_get_outbound_queue_size(session_) == 0) queued_refusal_bytes_ = 0;
  const size_t counted = usual_library_bytes_ + open_streams_ * kUsualStreamBytes;
  const size_t head = 2 * std::min(head_bytes_, core_->options.max_header_bytes);
  const auto now = static_cast<ptrdiff_t>(library_bytes_ - std::min(library_bytes_, counted) + head);
  memory_.add(now - std::exchange(own_bytes_, now));
}

void NgHttp2Session::respond(Http2Stream& stream, std::span<const HeaderField> fields) {
  const FieldArray array(fields);
  nghttp2_data_provider provider{};
  provider.source.ptr = &stream;
  provider.read_callback = Callbacks::read;
  stream.answered_ = true;
  nghttp2_submit_response(session_, stream.id_, array.data(), array.size(), &provider);
  host_.want_write();
}

void NgHttp2Session::respond_without_body(Http2Stream& stream, std::span<const HeaderField> fields) {
  stream.answered_ = true;
  refuse(stream.id_, fields);
  host_.want_write();
}

void NgHttp2Session::submit_trailers(Http2Stream& stream, std::span<const HeaderField> fields) {
  const FieldArray array(fields);
  nghttp2_submit_trailer(session_, stream.id_, array.data(), array.size());
}

void NgHttp2Session::resume(Http2Stream& stream) {
  if (!std::exchange(stream.deferred_, false)) return;
  nghttp2_session_resume_data(session_, stream.id_);
  host_.want_write();
}

void NgHttp2Session::reset(Http2Stream& stream) {
  nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, stream.id_, NGHTTP2_CANCEL);
  host_.want_write();
}

ssize_t NgHttp2Session::on_read(int32_t, Http2Stream& stream, char* into, size_t room, uint32_t* flags) {
  if (rounds_.pauses(stream.id_, stream.share_)) return NGHTTP2_ERR_DEFERRED;
  const auto [made, next] = stream.produce(into, std::min(room, rounds_.longest_share()));
  rounds_.count(stream.id_, stream.share_, made, last_opened_);
  if (made > 0) {
    stream.moved_ms_ = thread().now_ms();
    stream.pace_.add(made, static_cast<size_t>(stream.held_answer_), stream.moved_ms_);
    stream.progress_.add(made, stream.moved_ms_);
    progress_.add(made, stream.moved_ms_);
  }
  switch (next) {
    case Http2Stream::Next::kMore: break;
    case Http2Stream::Next::kWait:
      if (made == 0) {
        stream.deferred_ = true;
        return NGHTTP2_ERR_DEFERRED;
      }
      break;
    case Http2Stream::Next::kEnd: *flags |= NGHTTP2_DATA_FLAG_EOF; break;
    case Http2Stream::Next::kTrail: *flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM; break;
  }
  return static_cast<ssize_t>(made);
}

int NgHttp2Session::on_frame_sent(const nghttp2_frame& frame) {
  if (frame.hd.type == NGHTTP2_GOAWAY && frame.goaway.last_stream_id == INT32_MAX) {
    // Only now, because nghttp2 sends a PING before all other frames. Its answer shows that the client has
    // read the GOAWAY.
    nghttp2_submit_ping(session_, NGHTTP2_FLAG_NONE, bytes_of(kDrainPing));
    return 0;
  }
  if (frame.hd.type != NGHTTP2_HEADERS && frame.hd.type != NGHTTP2_DATA) return 0;
  sent_since_ping_ = true;
  if ((frame.hd.flags & NGHTTP2_FLAG_END_STREAM) == 0) return 0;
  // The answer is complete, and the client is still sending: it need not (RFC 9113, 8.1).
  if (nghttp2_session_get_stream_remote_close(session_, frame.hd.stream_id) == 0) {
    nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, frame.hd.stream_id, NGHTTP2_NO_ERROR);
  }
  return 0;
}

size_t NgHttp2Session::produce(char* into, size_t room) {
  if (keeps_silent()) return 0;
  const MemoryAccount::Burst burst(memory_);
  was_crowded_ |= crowded();  // answers may have made it so since the last receive()
  (void)use_room();
  size_t made = take_frames(into, room);
  // nghttp2 closes a stream when it is asked for the frame after its last one: only now may there be room.
  while (made == 0 && use_room()) made = take_frames(into, room);
  count_own_memory();
  if (std::exchange(was_crowded_, crowded()) && !was_crowded_) host_.resume_reading();
  return made;
}

ssize_t NgHttp2Session::make_frame() {
  if (!rounds_.is_over()) {
    const ssize_t size = nghttp2_session_mem_send(session_, &frame_);
    // Without a window, others may still be waiting for their turn.
    if (size != 0 || !rounds_.has_paused() || nghttp2_session_get_remote_window_size(session_) <= 0) return size;
  }
  for (const int32_t id : rounds_.begin_next()) nghttp2_session_resume_data(session_, id);
  return nghttp2_session_mem_send(session_, &frame_);
}

size_t NgHttp2Session::take_frames(char* into, size_t room) {
  size_t made = 0;
  while (made < room) {
    if (frame_bytes_ == 0) {
      const ssize_t size = make_frame();
      if (size <= 0) {
        if (size < 0) dying_ = true;
        break;
      }
      frame_bytes_ = static_cast<size_t>(size);
      has_made_frame_ = true;
    }
    const size_t n = std::min(frame_bytes_, room - made);
    std::memcpy(into + made, frame_, n);
    frame_ += n;
    frame_bytes_ -= n;
    made += n;
  }
  return made;
}

// ---- The end

bool NgHttp2Session::finished() const {
  if (frame_bytes_ > 0) return false;
  if (dying_) return true;
  return nghttp2_session_want_read(session_) == 0 && nghttp2_session_want_write(session_) == 0;
}

void NgHttp2Session::die(uint32_t error, std::string_view why) {
  if (dying_) return;
  dying_ = true;
  static LogLimit limit;
  if (const auto suppressed = why.empty() ? std::nullopt : limit.next())
    log_warning("closing a client's connection", {{"client", peer()}, {"reason", why}, {"suppressed", *suppressed}});
  nghttp2_submit_goaway(session_, NGHTTP2_FLAG_NONE, nghttp2_session_get_last_proc_stream_id(session_), error,
                        bytes_of(why), why.size());
  host_.want_write();
}

// Made by hand, since nghttp2 would first send the frames that wait.
std::string NgHttp2Session::last_words(std::string_view why) const {
  if (!has_made_frame_ || frame_bytes_ > 0 || dying_) return {};
  std::string frame;
  const auto put = [&frame](size_t value, int bytes) {
    while (bytes-- > 0) frame += static_cast<char>(value >> (8 * bytes));
  };
  put(8 + why.size(), 3);
  put(NGHTTP2_GOAWAY, 1);
  put(NGHTTP2_FLAG_NONE, 1);
  put(/*stream*/ 0, 4);
  put(static_cast<size_t>(last_served_), 4);
  put(NGHTTP2_NO_ERROR, 4);  // Java's gRPC makes ENHANCE_YOUR_CALM a status after which watches are not resumed
  return frame.append(why);
}

void NgHttp2Session::drain() {
  if (draining_ || dying_) return;
  draining_ = true;
  // The first GOAWAY forbids nothing, so that requests already under way are still served. The second, after a round
  // trip, names the last one.
  nghttp2_submit_shutdown_notice(session_);
  thread().timers().set(drain_timer_, thread().now_ms() + kDrainNoticeMs);
  host_.want_write();
}

void NgHttp2Session::end_calls() {
  for (Http2Stream* stream = streams_; stream != nullptr;) {
    Http2Stream* const next = stream->next_;
    stream->on_stop();
    stream = next;
  }
}

void NgHttp2Session::finish_drain() {
  if (std::exchange(drained_, true)) return;
  drain_timer_.cancel();
  last_served_ = nghttp2_session_get_last_proc_stream_id(session_);
  nghttp2_submit_goaway(session_, NGHTTP2_FLAG_NONE, last_served_, NGHTTP2_NO_ERROR, nullptr, 0);
  host_.want_write();
}

bool NgHttp2Session::answers_drain_ping(const nghttp2_frame& frame) const {
  return draining_ && view(frame.ping.opaque_data, sizeof frame.ping.opaque_data) == kDrainPing;
}

void NgHttp2Session::check_liveness() {
  const ServerOptions& options = core_->options;
  const int64_t now_ms = thread().now_ms();
  int64_t next_ms = TimerWheel::kNever;

  if (options.idle_timeout_ms > 0) {
    const int64_t due_ms = last_stream_ms_ + options.idle_timeout_ms;
    if (open_streams_ == 0 && now_ms >= due_ms) drain();
    next_ms = std::min(next_ms, std::max(due_ms, now_ms + options.idle_timeout_ms / 2));
  }
  if (options.keepalive_interval_ms > 0) {
    const bool awaits_pong = ping_sent_ms_ > last_receive_ms_;
    if (awaits_pong && now_ms >= ping_sent_ms_ + options.keepalive_timeout_ms) {
      static LogLimit limit;
      if (const auto suppressed = limit.next())
        log_info("closing a client's connection: no answer to pings",
                 {{"client", peer()}, {"suppressed", *suppressed}});
      dying_ = true;
      return host_.give_up();
    }
    if (awaits_pong) {
      next_ms = std::min(next_ms, ping_sent_ms_ + options.keepalive_timeout_ms);
    } else if (now_ms - last_receive_ms_ >= options.keepalive_interval_ms) {
      ping_sent_ms_ = now_ms;
      nghttp2_submit_ping(session_, NGHTTP2_FLAG_NONE, nullptr);
      host_.want_write();
      next_ms = std::min(next_ms, now_ms + options.keepalive_timeout_ms);
    } else {
      next_ms = std::min(next_ms, last_receive_ms_ + options.keepalive_interval_ms);
    }
  }
  if (next_ms != TimerWheel::kNever) thread().timers().set(liveness_timer_, next_ms);
}

std::unique_ptr<Session> make_http2_session(std::shared_ptr<ServerCore> core, SessionHost& host) {
  return std::make_unique<NgHttp2Session>(std::move(core), host);
}

}  // namespace kv::api
