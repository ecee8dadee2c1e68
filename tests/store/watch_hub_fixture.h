// A hub on a real store, which the test steps by hand.
#pragma once

#include <gtest/gtest.h>

#include "store/change_source.h"
#include "store/watch/watch_hub.h"
#include "temp_store.h"
#include "watch_client.h"

namespace kv::store {

class WatchHubTest : public testing::Test {
 protected:
  using Kind = WatchReply::Kind;

  explicit WatchHubTest(const StoreOptions& store_options = StoreOptions()) : store_(store_options) {}

  void make_hub() { hub_ = std::make_unique<WatchHub>(store_->changes(), &rights_, options_); }
  WatchHub& hub() {
    if (!hub_) make_hub();
    return *hub_;
  }

  struct Open {
    std::shared_ptr<WatchClient> sink = std::make_shared<WatchClient>();
    WatchHub::Stream* stream = nullptr;
  };
  Open open() {
    Open o;
    o.stream = hub().open(o.sink, now_ms_);
    return o;
  }
  void settle() {
    while (hub().step(now_ms_)) {
    }
  }
  // Everything that a client was sent since the last call, in short: "created 0@5", "put a=1@6", "delete a@7", ...
  std::vector<std::string> told(Open& o) {
    settle();
    std::vector<std::string> out;
    while (!o.sink->replies.empty()) {
      const WatchReply r = o.sink->take(hub(), o.stream);
      settle();
      const std::string id = std::to_string(r.watch_id), at = "@" + std::to_string(r.revision);
      switch (r.kind) {
        case Kind::kCreated: out.push_back("created " + id + at + (r.reason.empty() ? "" : " " + r.reason)); break;
        case Kind::kCanceled:
          out.push_back("canceled " + id + at + " compacted " + std::to_string(r.compact_revision) + r.reason);
          break;
        case Kind::kProgress:
          out.push_back("progress " + id + at);
          for (const int64_t behind : r.behind) out.back() += " without " + std::to_string(behind);
          break;
        case Kind::kFailed: out.push_back("failed " + r.reason); break;
        case Kind::kEvents: {
          std::string events = id + ":";
          for (const auto& e : r.events) {
            events += e.type() == mvccpb::Event::PUT ? " put " + e.kv().key() + "=" + e.kv().value()
                                                     : " delete " + e.kv().key();
            events += "@" + std::to_string(e.kv().mod_revision());
            if (e.has_prev_kv()) events += " was " + e.prev_kv().value();
          }
          out.push_back(events + (r.more ? " ..." : ""));
        }
      }
    }
    return out;
  }
  using Told = std::vector<std::string>;

  TempStore store_;
  WatchHubOptions options_;
  std::atomic<uint64_t> rights_{0};
  std::unique_ptr<WatchHub> hub_;
  int64_t now_ms_ = 0;
};

}  // namespace kv::store
