#include "server/members/peer_hosts.h"

#include <sstream>

#include "base/log.h"
#include "base/system/files.h"

namespace kv::server {
namespace {

constexpr size_t kMaxFileBytes = 64 << 10;

}  // namespace

raft::PeerOrigins PeerHosts::load() {
  std::string text;
  (void)read_file_part(path_, 0, kMaxFileBytes, &text);
  std::istringstream lines(text);
  saved_.clear();
  uint64_t id = 0;
  for (Origin origin; lines >> std::hex >> id >> origin.network >> origin.host;) saved_[raft::NodeId(id)] = origin;
  return saved_;
}

void PeerHosts::save(const raft::PeerOrigins& origins) {
  if (origins == saved_) return;
  saved_ = origins;
  std::ostringstream lines;
  for (const auto& [id, origin] : origins)
    lines << std::hex << id.value() << ' ' << origin.network << ' ' << origin.host << '\n';
  if (const Status written = write_file_durably(path_, lines.str()); !written.ok())
    log_warning("can't record the hosts that the other members connect from", {{"error", written.text()}});
}

}  // namespace kv::server
