// The pieces of a snapshot on simulated links.
#include "server/snapshots/piece_window.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <vector>

namespace kv::server {
namespace {

kvdpb::SnapshotManifest manifest_with(const std::vector<uint64_t>& sizes) {
  kvdpb::SnapshotManifest manifest;
  for (const uint64_t size : sizes) {
    kvdpb::SnapshotFile& file = *manifest.add_files();
    file.set_name(std::to_string(manifest.files_size()));
    file.set_size(size);
  }
  return manifest;
}

struct SimulatedFetch {
  int64_t took_ms = 0;
  int64_t longest_queue_ms = 0;  // a heartbeat waits this long
};

SimulatedFetch fetch_over_link(const std::vector<uint64_t>& sizes, int64_t round_trip_ms, int64_t bytes_per_ms) {
  const kvdpb::SnapshotManifest manifest = manifest_with(sizes);
  PieceWindow window(manifest, {});
  std::map<std::string, uint64_t> asked_bytes;
  std::deque<int64_t> arrivals_ms;
  int64_t now_ms = 0, busy_until_ms = 0, longest_queue_ms = 0;
  while (true) {
    while (const auto read = window.ask(now_ms)) {
      EXPECT_EQ(read->offset(), asked_bytes[read->name()]);
      asked_bytes[read->name()] += read->max_bytes();
      busy_until_ms = std::max(busy_until_ms, now_ms) + read->max_bytes() / bytes_per_ms;
      longest_queue_ms = std::max(longest_queue_ms, busy_until_ms - now_ms);
      arrivals_ms.push_back(busy_until_ms + round_trip_ms);
    }
    if (arrivals_ms.empty()) break;
    now_ms = arrivals_ms.front();
    arrivals_ms.pop_front();
    window.arrived(now_ms);
  }
  for (const kvdpb::SnapshotFile& file : manifest.files()) EXPECT_EQ(asked_bytes.at(file.name()), file.size());
  return {now_ms, longest_queue_ms};
}

TEST(PieceWindow, Fills_a_link_with_a_long_round_trip) {
  EXPECT_LT(fetch_over_link({60'000'000, 0, 16, 40'000'000}, 100, 50'000).took_ms, 3500);
}

TEST(PieceWindow, Small_files_travel_together) {
  EXPECT_LT(fetch_over_link(std::vector<uint64_t>(800, 5000), 100, 50'000).took_ms, 8000);
}

TEST(PieceWindow, Keeps_the_queue_of_any_link_short) {
  for (const int64_t round_trip_ms : {0, 10, 100, 600}) {
    for (const int64_t bytes_per_ms : {100, 1000, 10'000, 100'000})
      EXPECT_LT(fetch_over_link({50'000'000, 70, 50'000'000}, round_trip_ms, bytes_per_ms).longest_queue_ms, 600);
  }
  EXPECT_LE(fetch_over_link({100'000'000}, 1, 100'000).longest_queue_ms, 10) << "one piece fills a near link";
}

TEST(PieceWindow, Begins_small_again_where_a_piece_was_lost) {
  const kvdpb::SnapshotManifest manifest = manifest_with({10, 100'000'000});
  PieceWindow window(manifest, {});
  for (int64_t now_ms = 0; now_ms < 2000; window.arrived(now_ms += 100)) ASSERT_TRUE(window.ask(now_ms));
  ASSERT_EQ(window.ask(2000).value().max_bytes(), 1u << 20);
  EXPECT_FALSE(window.expects("2", 7));
  window.restart_at("2", 7);
  EXPECT_EQ(window.ask(2000).value().max_bytes(), 16u << 10);
  EXPECT_TRUE(window.expects("2", 7));
  EXPECT_FALSE(window.ask(2000));
}

}  // namespace
}  // namespace kv::server
