#include "proxy/opening_line.h"

#include <chrono>

#include "base/keyed_hash.h"

namespace kv::proxy {
namespace {

constexpr size_t kShortBytes = 2 << 10;
constexpr size_t kOpeningBytesMax = 256 << 10;  // about 500 short watches
constexpr std::chrono::milliseconds kPause{5};

}  // namespace

bool was_accepted(client::Watcher& watcher) { return watcher.wait_created({.deadline = {}}).ok(); }

OpeningLine::Line& OpeningLine::line_for(size_t bytes) { return lines_[bytes <= kShortBytes ? 0 : 1]; }

OpeningLine::Place OpeningLine::add(const WatchShares::Payer& payer, uint64_t group, size_t bytes) {
  const auto& [network, host, stream] = payer;
  return line_for(bytes).waiting.add({.network = keyed_hash(network) ^ host, .host = stream}, group);
}

void OpeningLine::remove(const Place& place, size_t bytes) { line_for(bytes).waiting.remove(place); }

void OpeningLine::opens(std::shared_ptr<client::Watcher> watcher, size_t bytes) {
  opening_.push_back({std::move(watcher), bytes});
  line_for(bytes).opening_bytes += bytes;
}

void OpeningLine::open_next() {
  const auto is_answered = [](client::Watcher& watcher) { return watcher.end() || was_accepted(watcher); };
  for (; !opening_.empty() && is_answered(*opening_.front().watcher); opening_.pop_front())
    line_for(opening_.front().bytes).opening_bytes -= opening_.front().bytes;
  for (Line& line : lines_) {
    while (!line.waiting.empty() && line.opening_bytes < kOpeningBytesMax) open_(line.waiting.take_next());
  }
  if (opening_.empty() || std::exchange(opens_soon_, true)) return;
  loop_.post_at(std::chrono::steady_clock::now() + kPause, [this] {
    opens_soon_ = false;
    open_next();
  });
}

}  // namespace kv::proxy
