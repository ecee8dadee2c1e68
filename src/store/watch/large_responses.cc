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
  const Response& response = forgotten.mapped();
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
  while (!counted_.empty() && counted_.begin()->first <= now_ms) look_at(counted_.begin()->second, now_ms);
  std::vector<uint64_t> invited;
  for (const uint64_t number : std::exchange(changed_, {})) {
    Caller& caller = callers_.at(number);
    invite_line(caller, now_ms, &invited);
    if (caller.counted_bytes == 0) callers_.erase(number);
  }
  return invited;
}

int64_t LargeResponses::next_ms() const {
  if (!finished_.empty() || !changed_.empty()) return 0;
  return counted_.empty() ? INT64_MAX : counted_.begin()->first;
}

void LargeResponses::look_at(uint64_t stream, int64_t now_ms) {
  Response& response = responses_.at(stream);
  const uint64_t progress = progress_of_(stream);
  if (std::exchange(response.progress, progress) == progress || now_ms - response.since_ms >= kCountedMs)
    return uncount(stream, response);
  counted_.erase({response.look_ms, stream});
  response.look_ms = std::min(now_ms + kStillMs, response.since_ms + kCountedMs);
  counted_.emplace(response.look_ms, stream);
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
  return caller.counted_bytes == 0 || caller.counted_bytes + bytes <= bytes_max_ / callers_.size();
}

void LargeResponses::count(uint64_t stream, Response& response, int64_t now_ms) {
  response.since_ms = now_ms;
  // Buffers take the first bytes at once, whether or not the client reads.
  response.look_ms = now_ms + kQuickMs;
  response.progress.reset();
  counted_.emplace(response.look_ms, stream);
  callers_.at(response.caller).counted_bytes += response.bytes;
}

void LargeResponses::uncount(uint64_t stream, const Response& response) {
  if (counted_.erase({response.look_ms, stream}) == 0) return;
  callers_.at(response.caller).counted_bytes -= response.bytes;
  changed_.insert(response.caller);
}

}  // namespace kv::store
