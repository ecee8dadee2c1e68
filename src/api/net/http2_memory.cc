// Counts what the streams of a connection hold, lets work wait for room, and cuts off streams that hold it for too
// long.
#include <algorithm>
#include <map>
#include <tuple>
#include <utility>
#include <vector>

#include "api/net/nghttp2_session.h"
#include "api/net/relief.h"
#include "base/log.h"
#include "base/log_limit.h"

namespace kv::api {
namespace {

constexpr int kWorkAtOnce = 16;  // reads that have waited for room

}  // namespace

void NgHttp2Session::add_answer(Http2Stream& stream, ptrdiff_t bytes, ptrdiff_t shared_bytes) {
  stream.held_answer_ += bytes;
  stream.held_shared_ += shared_bytes;
  held_shared_ += shared_bytes;
  memory_.add(bytes - shared_bytes);
  if (stream.in_pieces_) {
    streams_may_go_on_ |= stream_room_->add(bytes);
  } else if (&stream != largest_) {
    held_answers_ += bytes;
    if (stream.is_long_read_) held_long_reads_ += bytes;
  }
}

void NgHttp2Session::hold_pieces(Http2Stream& stream, ptrdiff_t bytes, ptrdiff_t shared_bytes) {
  if (bytes <= 0) return add_answer(stream, bytes, shared_bytes);
  if (stream.held_answer_ == 0) {
    stream.moved_ms_ = stream.began_ms_ = thread().now_ms();
    stream.progress_.begin(stream.moved_ms_);
    stream.longest_write_ = 0;
    if (!stall_timer_.is_set()) thread().timers().set(stall_timer_, stream.moved_ms_ + core_->options.stall_timeout_ms);
  }
  if (stream.in_pieces_ && stream.proxied_client_ != 0 && !starving_timer_.is_set())
    thread().timers().set(starving_timer_, thread().now_ms() + kStarvingCheckMs);
  // The writer checks the limit at the time of its write, and others may use up the budget in the meantime.
  const bool ignored = stream.in_pieces_ && stream.held_answer_ - stream.longest_write_ >
                                                static_cast<ptrdiff_t>(core_->options.max_queued_bytes);
  // One response may be longer than the limit, and short ones may follow it at once.
  stream.longest_write_ = std::max(stream.longest_write_, bytes);
  if (!stream.in_pieces_ && bytes > max_held() && largest_ == nullptr) largest_ = &stream;
  if (!stream.in_pieces_ && std::cmp_greater(stream.held_answer_ + bytes, SendRounds::kShortBytes))
    stream.share_.most_bytes = SendRounds::kFrameBytes;
  add_answer(stream, bytes, shared_bytes);
  if (!ignored || dying_) return;
  static LogLimit limit;
  if (const auto suppressed = limit.next())
    log_warning("closing a client's connection: too much unread data",
                {{"client", peer()}, {"queued_bytes", stream.held_answer_}, {"suppressed", *suppressed}});
  dying_ = true;
  host_.give_up();
}

bool NgHttp2Session::has_room(Work kind) const {
  const ptrdiff_t shares = kind == Work::kWrite ? 2 : 1, share = max_held();
  if (held_answers_ < shares * share) return true;
  const ptrdiff_t reserve = std::min<ptrdiff_t>(share, MemoryBudget::kLeastShare);
  return kind != Work::kLongRead && held_answers_ - held_long_reads_ < shares * reserve;
}

void NgHttp2Session::when_room(Http2Stream& stream, Work kind, absl::AnyInvocable<void()> work) {
  if (may_answer(kind)) return work();
  auto& waiting = waiting_[static_cast<size_t>(kind)];
  stream.places_[static_cast<size_t>(kind)].push_back(waiting.insert(waiting.end(), {&stream, std::move(work)}));
  if (has_room(kind)) host_.line_up();
}

bool NgHttp2Session::use_room() {
  bool used = admit_inflations();
  if (std::exchange(streams_may_go_on_, false)) {
    used = true;
    for (Http2Stream* stream = streams_; stream != nullptr;) {
      Http2Stream* const next = stream->next_;
      stream->on_room();
      stream = next;
    }
  }
  for (const Work kind : {Work::kWrite, Work::kLongRead, Work::kRead}) {
    auto& waiting = waiting_[static_cast<size_t>(kind)];
    for (int done = 0; done < kWorkAtOnce && !waiting.empty() && may_answer(kind); ++done) {
      auto work = std::move(waiting.front().work);
      waiting.front().stream->places_[static_cast<size_t>(kind)].pop_front();
      waiting.pop_front();
      work();
      used = true;
    }
    if (!waiting.empty() && has_room(kind) && !may_answer(kind)) host_.line_up();
  }
  return used;
}

void NgHttp2Session::check_stalls() {
  const int64_t now_ms = thread().now_ms();
  const int64_t stall_ms = core_->options.stall_timeout_ms;
  constexpr auto kLeastWindow = static_cast<int32_t>(Progress::kLeastBytes);
  int64_t next_ms = TimerWheel::kNever;
  for (Http2Stream* stream = streams_; stream != nullptr; stream = stream->next_) {
    if (stream->held_answer_ <= 0) continue;
    const int64_t due_ms = stream->progress_.since_ms() + stall_ms;
    if (due_ms > now_ms) {
      next_ms = std::min(next_ms, due_ms);
      continue;
    }
    next_ms = std::min(next_ms, now_ms + stall_ms);
    if (nghttp2_session_get_stream_remote_window_size(session_, stream->id_) < kLeastWindow) {
      static LogLimit limit;
      if (const auto suppressed = limit.next())
        log_warning("cancelling an answer: the client has stopped reading it",
                    {{"client", peer()}, {"queued_bytes", stream->held_answer_}, {"suppressed", *suppressed}});
      cut_off(*stream);
    } else if (nghttp2_session_get_remote_window_size(session_) < kLeastWindow &&
               progress_.since_ms() + stall_ms <= now_ms) {
      static LogLimit limit;
      if (const auto suppressed = limit.next())
        log_warning("closing a client's connection: it has stopped reading",
                    {{"client", peer()}, {"suppressed", *suppressed}});
      dying_ = true;
      return host_.give_up();
    }
  }
  if (next_ms != TimerWheel::kNever) thread().timers().set(stall_timer_, next_ms);
}

bool NgHttp2Session::has_several_clients() const {
  for (const Http2Stream* stream = streams_; stream != nullptr; stream = stream->next_)
    if (stream->proxied_client_ != streams_->proxied_client_) return true;
  return false;
}

void NgHttp2Session::check_starving() {
  std::vector<Http2Stream*> holders;
  for (Http2Stream* stream = streams_; stream != nullptr; stream = stream->next_)
    if (stream->in_pieces_ && stream->held_answer_ > 0 && !stream->cut_off_) holders.push_back(stream);
  const bool is_shared = has_several_clients();
  stream_room_->spare(is_shared ? sending_bytes() : 0);
  if (is_shared) room_may_have_grown();
  const bool has_opened = std::exchange(seen_openings_, stream_room_->openings()) != stream_room_->openings();
  starving_checks_ = !holders.empty() && !has_opened && stream_room_->starves_reader() ? starving_checks_ + 1 : 0;
  if (!holders.empty()) thread().timers().set(starving_timer_, thread().now_ms() + kStarvingCheckMs);
  if (starving_checks_ < kStarvingChecks || !is_shared) return;

  starving_checks_ = 0;
  auto excess = static_cast<ptrdiff_t>(stream_room_->excess_bytes());
  static LogLimit limit;
  if (const auto suppressed = limit.next())
    log_warning("cancelling unread streams: they hold up other clients of a proxy",
                {{"client", peer()}, {"excess_bytes", excess}, {"suppressed", *suppressed}});
  std::map<size_t, ptrdiff_t> by_client;
  for (const Http2Stream* const stream : holders) by_client[stream->proxied_client_] += stream->held_answer_;
  std::ranges::sort(holders, std::greater<>(), [&](const Http2Stream* stream) {
    return std::tuple(by_client[stream->proxied_client_], -stream->moved_ms_);
  });
  for (auto next = holders.begin(); next != holders.end() && excess > 0; ++next) {
    excess -= (*next)->held_answer_;
    cut_off(**next);
  }
}

size_t NgHttp2Session::sending_bytes() const {
  ptrdiff_t most = 0;
  for (const Http2Stream* stream = streams_; stream != nullptr; stream = stream->next_)
    most = std::max(most, stream->held_answer_);
  return static_cast<size_t>(most);
}

bool NgHttp2Session::is_being_read(const Http2Stream& stream) const {
  const int64_t now_ms = host_.thread().now_ms();
  return !stream.in_pieces_ && stream.held_answer_ > 0 && stream.pace_.is_steady(now_ms) &&
         now_ms >= core_->holdings.wanted_until_ms;
}

size_t NgHttp2Session::passing_bytes() const {
  const int64_t now_ms = host_.thread().now_ms();
  size_t passing = 0;
  for (const Http2Stream* stream = streams_; stream != nullptr; stream = stream->next_) {
    const auto request = static_cast<size_t>(stream->held_request_ - stream->head_bytes_);
    const auto answer = static_cast<size_t>(stream->held_answer_);
    if (!is_stale_request(request, stream->ending_, stream->opened_ms_, now_ms)) passing += request;
    if (!is_stale(answer, stream->began_ms_, now_ms) || is_being_read(*stream)) passing += answer;
  }
  return passing;
}

size_t NgHttp2Session::overdue_bytes(const Http2Stream& stream) const {
  if (stream.cut_off_ || is_being_read(stream)) return 0;
  // An answer in pieces has no end: its client only has to read what there is.
  const int64_t since_ms = stream.in_pieces_ ? stream.moved_ms_ : stream.began_ms_;
  const auto bytes = static_cast<size_t>(stream.held_answer_ > 0 ? stream.held_answer_
                                         : stream.ending_        ? 0
                                                                 : stream.held_request_);
  return is_overdue(bytes, since_ms, host_.thread().now_ms()) ? bytes : 0;
}

Http2Stream* NgHttp2Session::find_overdue() const {
  Http2Stream* found = nullptr;
  size_t most = 0;
  for (Http2Stream* stream = streams_; stream != nullptr; stream = stream->next_)
    if (const size_t bytes = overdue_bytes(*stream); bytes > most) std::tie(found, most) = std::pair(stream, bytes);
  return found;
}

size_t NgHttp2Session::overdue_bytes() const {
  const Http2Stream* const stream = find_overdue();
  return stream == nullptr ? 0 : overdue_bytes(*stream);
}

size_t NgHttp2Session::overdue_shared_bytes() const {
  const Http2Stream* const stream = find_overdue();
  return stream == nullptr ? 0 : stream->bytes_kept_by_others();
}

void NgHttp2Session::end_overdue() {
  if (Http2Stream* const stream = find_overdue()) cut_off(*stream);
}

void NgHttp2Session::room_may_have_grown() {
  streams_may_go_on_ |= stream_room_->may_go_on();
  const bool work_waits = std::ranges::any_of(waiting_, [](const auto& waiting) { return !waiting.empty(); });
  if (streams_may_go_on_ || work_waits || !inflations_.empty()) host_.want_write();
}

void NgHttp2Session::cut_off(Http2Stream& stream) {
  // Not CANCEL for an answer: gRPC's clients treat that as their own cancellation, and etcd's then retries writes.
  // Clients resume a watch that ends like this. An unfinished request has not been processed.
  const uint32_t why = stream.held_answer_ > 0 ? NGHTTP2_INTERNAL_ERROR : NGHTTP2_ENHANCE_YOUR_CALM;
  stream.cut_off_ = true;
  nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, stream.id_, why);
  host_.want_write();
}

bool NgHttp2Session::hold_request(Http2Stream& stream, ptrdiff_t bytes) {
  stream.held_request_ += bytes;
  held_requests_ += bytes;
  memory_.add(bytes);
  if (bytes > 0 &&
      core_->left_behind->refuses(stream.origin_, *host_.client(), static_cast<size_t>(stream.held_request_)))
    return false;
  // A complete request is soon done, so it is refused only when very many wait. The others have some room for their
  // heads: sixteen callers with the largest messages at the same moment fill the limit to the byte.
  constexpr ptrdiff_t kHeads = 64 << 10;
  if (bytes <= 0) return true;
  // Requests that can't take turns arrive all at once (http2_uploads.cc).
  const ptrdiff_t shares = upload_probe_.is_blocked ? 3 : 1;
  return held_requests_ <= (stream.request_ends() ? (shares + 1) * max_held() : shares * max_held() + kHeads);
}

}  // namespace kv::api
