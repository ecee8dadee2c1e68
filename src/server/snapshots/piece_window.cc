#include "server/snapshots/piece_window.h"

#include <algorithm>

namespace kv::server {

bool PieceWindow::expects(const std::string& name, uint64_t offset) const {
  const Place& place = under_way_.empty() ? next_ : under_way_.front().place;
  return place.file < manifest_.files_size() && manifest_.files(place.file).name() == name && place.offset == offset;
}

void PieceWindow::restart_at(const std::string& name, uint64_t offset) {
  next_ = {.file = 0, .offset = offset};
  while (next_.file < manifest_.files_size() && manifest_.files(next_.file).name() != name) ++next_.file;
  under_way_.clear();
  bytes_under_way_ = 0;
  window_bytes_ = options_.least_bytes;
}

std::optional<kvdpb::SnapshotRead> PieceWindow::ask(int64_t now_ms) {
  if (next_.file == manifest_.files_size() || under_way_.size() == options_.most_pieces) return std::nullopt;
  const kvdpb::SnapshotFile& file = manifest_.files(next_.file);
  const uint32_t full_piece = std::min(window_bytes_, options_.piece_bytes);
  const auto bytes = static_cast<uint32_t>(std::min<uint64_t>(full_piece, file.size() - next_.offset));
  if (bytes_under_way_ + bytes > window_bytes_) return std::nullopt;
  kvdpb::SnapshotRead read;
  read.set_id(manifest_.id());
  read.set_name(file.name());
  read.set_offset(next_.offset);
  read.set_max_bytes(bytes);
  bytes_under_way_ += bytes;
  under_way_.push_back({next_, bytes, now_ms, window_bytes_, /*filled_window=*/bytes_under_way_ > window_bytes_ / 2});
  next_.offset += bytes;
  if (next_.offset == file.size()) next_ = {.file = next_.file + 1, .offset = 0};
  return read;
}

void PieceWindow::arrived(int64_t at_ms) {
  const Piece piece = under_way_.front();
  under_way_.pop_front();
  bytes_under_way_ -= piece.bytes;
  if (piece.window_bytes != window_bytes_) return;  // it says nothing about the present window
  const int64_t took_ms = at_ms - piece.asked_ms;
  round_trip_ms_ = window_bytes_ == options_.least_bytes ? took_ms : std::min(round_trip_ms_, took_ms);
  const int64_t delay_ms = took_ms - round_trip_ms_;
  // Further pieces would only wait, unless the link is idle for much of the time.
  const bool has_use_for_more = window_bytes_ < options_.piece_bytes || delay_ms < round_trip_ms_;
  if (delay_ms > 4 * options_.delay_ms) {
    window_bytes_ = options_.least_bytes;
  } else if (delay_ms > options_.delay_ms) {
    window_bytes_ = std::max(window_bytes_ / 2, options_.least_bytes);
  } else if (delay_ms < options_.delay_ms / 2 && piece.filled_window && has_use_for_more) {
    window_bytes_ = std::min(window_bytes_ * 2, options_.most_bytes);
  }
}

}  // namespace kv::server
