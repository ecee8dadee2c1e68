#include "store/watch/large_responses.h"

#include <algorithm>

namespace kv::store {

bool LargeResponses::admit(uint64_t stream, uint64_t caller, size_t bytes, int64_t now_ms) {
  Response& response = responses_[stream];
  if (response.state == Response::State::kWaiting) return false;
  const bool was_invited = response.state == Response::State::kInvited;
  uncount(stream, response);
  response.state = Response::State::kUnderWay;
  response.caller = caller;
  response.bytes = bytes;
  response.since_ms = now_ms;
  // It does not count either, or quick streams could keep the line from moving.
  if (bytes <= 2 * response.quick_bytes) return true;
  Caller& own = callers_[caller];
  if (was_invited || (own.line.empty() && has_room(own, bytes))) {
    count(stream, response, now_ms);
    return true;
  }
  response.state = Response::State::kWaiting;
  response.place = own.line.insert(own.line.end(), stream);
  return false;
}

bool LargeResponses::has_line(uint64_t caller) const {
  const auto found = callers_.find(caller);
  return found != callers_.end() && !found->second.line.empty();
}

void LargeResponses::finish(uint64_t stream) {
  const auto found = responses_.find(stream);
  if (found == responses_.end() || found->second.state != Response::State::kUnderWay) return;
  uncount(stream, found->second);
  found->second.state = Response::State::kNone;
  finished_.push_back(stream);
}

void LargeResponses::withdraw(uint64_t stream) {
  const auto found = responses_.find(stream);
  if (found != responses_.end() && found->second.state != Response::State::kUnderWay) forget(stream);
}

void LargeResponses::forget(uint64_t stream) {
  const auto forgotten = responses_.extract(stream);
  if (!forgotten) return;
  Response& response = forgotten.mapped();
  uncount(stream, response);
  if (response.state != Response::State::kWaiting) return;
  callers_.at(response.caller).line.erase(response.place);
  changed_.insert(response.caller);
}

std::vector<uint64_t> LargeResponses::invite(int64_t now_ms) {
  for (const uint64_t stream : std::exchange(finished_, {})) {
    const auto found = responses_.find(stream);
    if (found == responses_.end() || found->second.state != Response::State::kNone) continue;
    Response& response = found->second;
    response.quick_bytes = now_ms - response.since_ms <= kQuickMs ? response.bytes : 0;
  }
  while (!looks_.empty() && looks_.begin()->first <= now_ms) look_at(looks_.begin()->second, now_ms);
  std::vector<uint64_t> invited;
  for (const uint64_t number : std::exchange(changed_, {})) {
    Caller& caller = callers_.at(number);
    invite_line(caller, now_ms, &invited);
    if (caller.counted_bytes + caller.overdue_bytes == 0) callers_.erase(number);
  }
  return invited;
}

int64_t LargeResponses::next_ms() const {
  if (!finished_.empty() || !changed_.empty()) return 0;
  return looks_.empty() ? INT64_MAX : looks_.begin()->first;
}

void LargeResponses::look_at(uint64_t stream, int64_t now_ms) {
  Response& response = responses_.at(stream);
  const uint64_t progress = progress_of_(stream);
  const std::optional<uint64_t> before = std::exchange(response.progress, progress);
  if (before && before != progress) response.moved_ms = now_ms;
  int64_t look_ms = now_ms + kStillMs;
  if (response.weight == Response::Weight::kCounted && before != progress && now_ms - response.since_ms < kCountedMs) {
    look_ms = std::min(look_ms, response.since_ms + kCountedMs);
  } else if (response.state == Response::State::kUnderWay) {
    const bool moves = response.moved_ms && now_ms - *response.moved_ms < kCountedMs;
    weigh(response, moves ? Response::Weight::kOverdue : Response::Weight::kNone);
  } else {
    return uncount(stream, response);
  }
  looks_.erase({response.look_ms, stream});
  response.look_ms = look_ms;
  looks_.emplace(look_ms, stream);
}

void LargeResponses::invite_line(Caller& caller, int64_t now_ms, std::vector<uint64_t>* invited) {
  while (!caller.line.empty()) {
    const uint64_t stream = caller.newest_is_next ? caller.line.back() : caller.line.front();
    Response& response = responses_.at(stream);
    if (!has_room(caller, response.bytes)) return;
    caller.newest_is_next = !caller.newest_is_next;
    caller.line.erase(response.place);
    response.state = Response::State::kInvited;
    count(stream, response, now_ms);
    invited->push_back(stream);
  }
}

bool LargeResponses::has_room(const Caller& caller, size_t bytes) const {
  const size_t share = bytes_max_ / callers_.size();
  const size_t room = caller.overdue_bytes >= share ? share / kSlowLinkDivisor : share;
  return caller.counted_bytes == 0 || caller.counted_bytes + bytes <= room;
}

void LargeResponses::count(uint64_t stream, Response& response, int64_t now_ms) {
  response.since_ms = now_ms;
  // Buffers take the first bytes at once, whether or not the client reads.
  response.look_ms = now_ms + kQuickMs;
  response.progress.reset();
  response.moved_ms.reset();
  looks_.emplace(response.look_ms, stream);
  weigh(response, Response::Weight::kCounted);
}

void LargeResponses::uncount(uint64_t stream, Response& response) {
  looks_.erase({response.look_ms, stream});
  weigh(response, Response::Weight::kNone);
}

void LargeResponses::weigh(Response& response, Response::Weight weight) {
  const Response::Weight before = std::exchange(response.weight, weight);
  if (before == weight) return;
  Caller& caller = callers_[response.caller];
  if (before == Response::Weight::kCounted) caller.counted_bytes -= response.bytes;
  if (before == Response::Weight::kOverdue) caller.overdue_bytes -= response.bytes;
  if (weight == Response::Weight::kCounted) caller.counted_bytes += response.bytes;
  if (weight == Response::Weight::kOverdue) caller.overdue_bytes += response.bytes;
  if (before != Response::Weight::kNone) changed_.insert(response.caller);
}

}  // namespace kv::store
