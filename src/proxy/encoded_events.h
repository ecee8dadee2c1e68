// The events of one response, as they stand in a WatchResponse. Watches that need the same ones share their bytes.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "client/watch.h"

namespace kv::proxy {

// One thread.
class EncodedEvents {
 public:
  using Bytes = std::shared_ptr<const std::string>;

  // A little more than the events take when they are encoded.
  static size_t bytes_of(const std::vector<client::Event>& events);

  // Their keys lose `prefix`. It frees the keys and values of `events`, and leaves their numbers. It may pause for
  // memory.
  EncodedEvents(std::vector<client::Event>& events, std::string_view prefix);

  size_t size() const { return all_->size(); }

  // Those from `revision` on. It must not be beyond the last one.
  Bytes from(int64_t revision);

 private:
  struct Revision {
    int64_t revision;
    size_t offset;
  };

  Bytes all_;
  Bytes rest_;
  std::vector<Revision> revisions_;
};

}  // namespace kv::proxy
