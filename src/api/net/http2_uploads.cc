// Long requests of one connection take turns, by flow control.
//
// gRPC's clients interleave the messages of their calls. Of a hundred concurrent puts of a megabyte, all would be half
// received when the connection's memory is used up, and nearly all would be refused. So only some are admitted, and the
// others wait at their client.
//
// A small window for every stream would cost each long request a round trip. So the initial window is narrowed only
// while requests wait (RFC 9113, 6.9.2). That shrinks the windows of open streams too, so each one that does not wait
// is widened again. A client that ignores all this meets the limit of hold_request().
//
// A proxy such as HAProxy passes its client's frames on in order. There a request that waits blocks the admitted ones.
// Such a peer answers pings, but sends nothing although it has a window. Its requests take no turns from then on.
//
// A compressed request shows its real size only with its last bytes. So it takes a second turn, before it is inflated.
#include <algorithm>
#include <utility>

#include "api/net/nghttp2_session.h"

namespace kv::api {
namespace {

constexpr uint32_t kNarrowWindowBytes = 4 << 10;
// Requests up to this size have a line of their own, so they don't wait for megabytes.
constexpr size_t kMediumUploadBytes = 64 << 10;
// The admitted requests may never end, or wait for a lock. After this time without progress they no longer count.
constexpr int64_t kUploadStallMs = 5000;
constexpr int64_t kUploadProbeMs = 100;
constexpr std::string_view kUploadPing = "blocked?";  // 8 bytes

}  // namespace

NgHttp2Session::UploadLine& NgHttp2Session::line_of(const Http2Stream& stream) {
  return uploads_[stream.upload_bytes_ > kMediumUploadBytes];
}

void NgHttp2Session::expect_upload(Http2Stream& stream, size_t bytes) {
  if (bytes <= kNarrowWindowBytes || stream.upload_bytes_ != 0 || upload_probe_.is_blocked) return;
  stream.upload_bytes_ = bytes;
  UploadLine& line = line_of(stream);
  if (line.admitted_bytes == 0) line.progress.begin(thread().now_ms());
  // The clients of a proxy share its connection. The first request of each does not wait for those of the others.
  const bool is_first = stream.proxied_client_ != 0 && ++line.by_proxied_client[stream.proxied_client_] == 1;
  const size_t room = is_first ? allowance(line) + allowance(line) / 4 : line.waiting.empty() ? allowance(line) : 0;
  if (line.admitted_bytes < room) {
    line.admitted_bytes += bytes;
    return;
  }
  stream.upload_waits_ = true;
  line.waiting.emplace(stream.id_, &stream);
  if (stream.proxied_host_ != 0) line.reserve.add(stream.proxied_host_, stream.id_, bytes);
  admit_uploads();
  if (std::exchange(is_narrow_, true)) return;
  // One that has sent only its head may turn out to be long.
  for (Http2Stream* other = streams_; other != nullptr; other = other->next_)
    if (other->received_ > 0) widen(*other);
  set_initial_window(kNarrowWindowBytes);
}

// The lines take less than the other half of the connection's share, unless single requests are large for it.
size_t NgHttp2Session::room_for_reserves() const {
  const auto share = static_cast<size_t>(max_held());
  const size_t in_lines = uploads_[0].admitted_bytes + uploads_[1].admitted_bytes;
  const size_t taken =
      std::max(in_lines + share / 8, share / 2) + uploads_[0].reserve.bytes() + uploads_[1].reserve.bytes();
  return share - std::min(share, taken);
}

void NgHttp2Session::admit_uploads() {
  if (dying_) return;
  int64_t next_ms = TimerWheel::kNever;
  for (UploadLine& line : uploads_) {
    if (line.waiting.empty()) continue;
    if (thread().now_ms() >= line.progress.since_ms() + kUploadStallMs) forget_stalled(line);
    while (!line.waiting.empty() && line.admitted_bytes < allowance(line)) admit_upload(*line.waiting.begin()->second);
    while (const std::optional<int32_t> id = line.reserve.admit(room_for_reserves())) {
      Http2Stream& stream = *line.waiting.at(*id);
      stream.upload_stalled_ = true;
      let_upload_go_on(stream);
    }
    if (!line.waiting.empty()) next_ms = std::min(next_ms, line.progress.since_ms() + kUploadStallMs);
  }
  if (next_ms != TimerWheel::kNever) thread().timers().set(upload_timer_, next_ms);
  if (next_ms != TimerWheel::kNever && !upload_probe_timer_.is_set())
    thread().timers().set(upload_probe_timer_, thread().now_ms() + kUploadProbeMs);
}

void NgHttp2Session::probe_uploads() {
  if (dying_ || (uploads_[0].waiting.empty() && uploads_[1].waiting.empty())) return;
  thread().timers().set(upload_probe_timer_, thread().now_ms() + kUploadProbeMs);
  if (upload_probe_.awaits_pong) return;
  if (std::exchange(upload_probe_.has_moved, false)) {
    upload_probe_.pongs = 0;
    return;
  }
  for (const Http2Stream* stream = streams_; stream != nullptr; stream = stream->next_) {
    if (stream->upload_bytes_ == 0 || stream->upload_waits_ || stream->ending_) continue;
    upload_probe_.awaits_pong = true;
    nghttp2_submit_ping(session_, NGHTTP2_FLAG_NONE, bytes_of(kUploadPing));
    return host_.want_write();
  }
}

void NgHttp2Session::on_upload_pong(std::string_view payload) {
  if (payload != kUploadPing || !std::exchange(upload_probe_.awaits_pong, false)) return;
  // One answer may have overtaken the data of a client that was only slow.
  constexpr int kPongs = 3;
  if (upload_probe_.has_moved || ++upload_probe_.pongs < kPongs) return;
  upload_probe_.is_blocked = true;
  for (UploadLine& line : uploads_)
    while (!line.waiting.empty()) admit_upload(*line.waiting.begin()->second);
}

void NgHttp2Session::forget_stalled(UploadLine& line) {
  for (Http2Stream* stream = streams_; stream != nullptr; stream = stream->next_)
    if (stream->upload_bytes_ != 0 && !stream->upload_waits_ && &line_of(*stream) == &line)
      stream->upload_stalled_ = true;
  line.admitted_bytes = 0;
  line.progress.begin(thread().now_ms());
}

void NgHttp2Session::admit_upload(Http2Stream& stream) {
  UploadLine& line = line_of(stream);
  line.admitted_bytes += stream.upload_bytes_;
  line.reserve.remove(stream.proxied_host_, stream.id_);
  let_upload_go_on(stream);
}

void NgHttp2Session::let_upload_go_on(Http2Stream& stream) {
  line_of(stream).waiting.erase(stream.id_);
  stream.upload_waits_ = false;
  stream.began_ms_ = thread().now_ms();
  consumed(stream, std::exchange(stream.withheld_bytes_, 0));
}

void NgHttp2Session::end_upload(Http2Stream& stream) {
  UploadLine& line = line_of(stream);
  if (stream.proxied_client_ != 0 && --line.by_proxied_client[stream.proxied_client_] == 0)
    line.by_proxied_client.erase(stream.proxied_client_);
  line.reserve.remove(stream.proxied_host_, stream.id_);
  if (stream.upload_waits_) {
    line.waiting.erase(stream.id_);
  } else if (!stream.upload_stalled_) {
    line.admitted_bytes -= stream.upload_bytes_;
    line.progress.begin(thread().now_ms());
  }
  admit_uploads();
  widen_when_calm();
}

void NgHttp2Session::when_inflatable(Http2Stream& stream, size_t bytes, absl::AnyInvocable<void()> work) {
  stream.inflated_bytes_ = bytes;
  inflations_.emplace(stream.id_, WaitingWork{&stream, std::move(work)});
  admit_inflations();
}

bool NgHttp2Session::admit_inflations() {
  if (dying_ || inflations_.empty()) return false;
  bool admitted = false;
  while (!dying_ && !inflations_.empty() && inflated_bytes_ <= static_cast<size_t>(max_held()) / 4) {
    WaitingWork next = std::move(inflations_.extract(inflations_.begin()).mapped());
    inflated_bytes_ += next.stream->inflated_bytes_;
    next.work();
    admitted = true;
  }
  if (inflations_.empty()) {
    inflation_timer_.cancel();
  } else if (admitted || !inflation_timer_.is_set()) {
    thread().timers().set(inflation_timer_, thread().now_ms() + kUploadStallMs);
  }
  return admitted;
}

void NgHttp2Session::forget_stalled_inflations() {
  for (Http2Stream* stream = streams_; stream != nullptr; stream = stream->next_)
    if (!inflations_.contains(stream->id_)) stream->inflated_bytes_ = 0;
  inflated_bytes_ = 0;
  admit_inflations();
}

// The next one is admitted by use_room(), outside the callbacks of nghttp2.
void NgHttp2Session::end_inflation(Http2Stream& stream) {
  if (inflations_.erase(stream.id_) == 0) inflated_bytes_ -= stream.inflated_bytes_;
  if (!inflations_.empty() && !dying_) host_.want_write();
}

void NgHttp2Session::widen_when_calm() {
  if (!is_narrow_ || dying_) return;
  for (const UploadLine& line : uploads_)
    if (!line.waiting.empty() || line.admitted_bytes > allowance(line) / 2) return;
  // nghttp2 keeps each SETTINGS until it is acknowledged.
  if (unacknowledged_settings_ > 0) return;
  is_narrow_ = false;
  set_initial_window(kStreamWindowBytes);
}

void NgHttp2Session::consumed(Http2Stream& stream, size_t bytes) {
  if (stream.ending_) return;  // nothing more will arrive
  if (stream.upload_waits_) {
    stream.withheld_bytes_ += bytes;
    return;
  }
  if (stream.upload_bytes_ != 0 && !stream.upload_stalled_) line_of(stream).progress.add(bytes, thread().now_ms());
  upload_probe_.has_moved |= stream.upload_bytes_ != 0;
  if (is_narrow_) widen(stream);
  nghttp2_session_consume_stream(session_, stream.id_, bytes);
  host_.want_write();
}

void NgHttp2Session::widen(Http2Stream& stream) {
  if (stream.ending_ || stream.upload_waits_ || std::exchange(stream.is_widened_, true)) return;
  const int32_t now = nghttp2_session_get_stream_effective_local_window_size(session_, stream.id_);
  nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, stream.id_, now + int32_t{kStreamWindowBytes});
}

void NgHttp2Session::set_initial_window(uint32_t bytes) {
  const nghttp2_settings_entry window{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, bytes};
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, &window, 1);
  ++unacknowledged_settings_;
  host_.want_write();
}

}  // namespace kv::api
