#include "embed/connection_share.h"

#include <algorithm>
#include <mutex>

#include "base/system/file_limit.h"
#include "base/system/socket_buffers.h"

namespace kv::embed {
namespace {

std::mutex shares_mutex;  // guards the next
size_t files_of_shares = 0;

}  // namespace

ConnectionShare::ConnectionShare(size_t wanted) {
  constexpr size_t kLeastConnections = 16;
  const std::lock_guard lock(shares_mutex);
  const size_t limit = raise_file_limit();
  const size_t left = limit - std::min(limit, files_kept_from_clients() + files_of_shares);
  // The extra quarter is for connections that wait to be admitted.
  connections_ = std::max(std::min({wanted, left / 4, connections_within_memory()}), kLeastConnections);
  files_ = connections_ + connections_ / 4;
  files_of_shares += files_;
}

ConnectionShare::~ConnectionShare() {
  const std::lock_guard lock(shares_mutex);
  files_of_shares -= files_;
}

}  // namespace kv::embed
