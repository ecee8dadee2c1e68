// Decides which pieces of a snapshot are under way: a pure rule, driven by the receiver.
//
// The pieces share a stream with raft's messages. They must fill a link with a long round trip, but not queue up on a
// slow one. So the window follows the delay of their answers, as in TCP Vegas. The quickest answer since the window had
// its least size stands for the round trip.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>

#include "kvdpb/peer.pb.h"

namespace kv::server {

// Not thread-safe.
class PieceWindow {
 public:
  struct Options {
    uint32_t least_bytes = 16 << 10;
    uint32_t most_bytes = 8 << 20;  // both members may hold this much in memory
    uint32_t piece_bytes = 1 << 20;
    size_t most_pieces = 16;
    int64_t delay_ms = 250;  // how much longer than the round trip an answer may take
  };

  // `manifest` must outlive it. Begins at the first file.
  PieceWindow(const kvdpb::SnapshotManifest& manifest, const Options& options)
      : manifest_(manifest), options_(options) {}

  // Whether the next answer is for this place.
  bool expects(const std::string& name, uint64_t offset) const;
  // Forgets the pieces that are under way, and goes on at this place with the least window.
  void restart_at(const std::string& name, uint64_t offset);

  // The next piece to ask for. nullopt: the window is full, or all were asked for.
  std::optional<kvdpb::SnapshotRead> ask(int64_t now_ms);
  // The oldest piece that is under way has arrived at that time.
  void arrived(int64_t at_ms);

 private:
  struct Place {
    int file = 0;
    uint64_t offset = 0;
  };
  struct Piece {
    Place place;
    uint32_t bytes;
    int64_t asked_ms;
    uint32_t window_bytes;  // when it was asked for
    bool filled_window;
  };

  const kvdpb::SnapshotManifest& manifest_;
  const Options options_;
  Place next_;
  std::deque<Piece> under_way_;
  uint32_t bytes_under_way_ = 0;
  uint32_t window_bytes_ = options_.least_bytes;
  int64_t round_trip_ms_ = INT64_MAX;
};

}  // namespace kv::server
