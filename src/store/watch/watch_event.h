// Events in wire format, encoded once for all watchers of the same keys.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "store/files/encoding.h"

namespace kv::store {

// Events in ascending order of revision, each encoded as one element of etcdserverpb.WatchResponse's field `events`,
// tag and length included: appended to the bytes of a response's other fields they form the complete message.
struct WatchEvents {
  struct Event {
    Rev rev;
    uint32_t end;  // in `bytes`; it begins where the one before ends
  };
  std::string bytes;
  std::vector<Event> events;

  size_t begin_of(size_t i) const { return i == 0 ? 0 : events[i - 1].end; }
  size_t memory_bytes() const { return bytes.size() + events.size() * sizeof(Event); }
  // One copy of `bytes` for all who ask. Short events take less than their index. No event may be added afterwards.
  std::shared_ptr<const std::string> bytes_without_index() const {
    if (!copy_) copy_ = std::make_shared<const std::string>(bytes);
    return copy_;
  }
  // A copy of `part` of `bytes`. All who ask share it, for as long as one of them keeps it.
  std::shared_ptr<const std::string> copy_of(std::string_view part) const {
    std::weak_ptr<const std::string>& known = parts_[{part.data(), part.size()}];
    if (auto same = known.lock()) return same;
    copied_bytes_ += part.size();
    const auto copy = std::make_shared<const std::string>(part);
    known = copy;
    return copy;
  }
  // By copy_of(), so far.
  size_t copied_bytes() const { return copied_bytes_; }

 private:
  mutable std::shared_ptr<const std::string> copy_;
  mutable std::map<std::pair<const char*, size_t>, std::weak_ptr<const std::string>> parts_;
  mutable size_t copied_bytes_ = 0;
};

// Events [first, last) of a set that may be shared.
struct WatchSlice {
  std::shared_ptr<const WatchEvents> all;  // may be null for an empty slice
  size_t first = 0;
  size_t last = 0;

  bool empty() const { return first == last; }
  size_t size() const { return last - first; }
  std::string_view bytes() const {
    if (empty()) return {};
    const size_t begin = all->begin_of(first);
    return std::string_view(all->bytes).substr(begin, all->events[last - 1].end - begin);
  }
  // The budget counts only the slice. So a message may keep `kept_bytes` for it only if that is little more.
  bool is_worth(size_t kept_bytes) const { return kept_bytes <= bytes().size() + bytes().size() / 2 + 512; }
  // Whether each stream needs its own copy.
  bool needs_copy() const { return !empty() && !is_worth(all->bytes.size()); }
};

// Appends one event. `prev`: the key's record at the revision before; null: none, or not requested.
void append_watch_event(const Change& change, const Record* prev, std::string* out);

}  // namespace kv::store
