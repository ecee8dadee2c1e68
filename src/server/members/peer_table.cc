#include "server/members/peer_table.h"

#include <absl/strings/str_join.h>

#include "base/log.h"

namespace kv::server {

void PeerTable::follow(uint64_t self, const std::vector<etcdserverpb::Member>& members,
                       const std::set<uint64_t>& removed, int64_t now_ms) {
  const std::lock_guard lock(mutex_);
  for (const etcdserverpb::Member& member : members) {
    if (member.id() == self || removed.contains(member.id())) continue;
    const raft::PeerAddress peer{
        raft::NodeId(member.id()), {member.peerurls().begin(), member.peerurls().end()}, member.name()};
    const auto [known, is_new] = peers_.try_emplace(member.id());
    if (!is_new && known->second.urls == peer.urls && known->second.name == peer.name) continue;
    if (!first_ && known->second.urls != peer.urls) {
      log_info(is_new ? "a member was added" : "a member has other peer URLs",
               {{"member", hex_id(member.id())}, {"peer_urls", absl::StrJoin(peer.urls, ",")}});
    }
    known->second = peer;
    ports_.add(peer);
  }
  for (const uint64_t id : removed) {
    if (id == self || refused_.contains(id) || leaving_.contains(id)) continue;
    if (!first_) log_info("a member was removed", {{"member", hex_id(id)}});
    leaving_[id] = first_ ? now_ms : now_ms + ports_.farewell_ms;
  }
  first_ = false;
}

std::string PeerTable::name_of(uint64_t id) const {
  const std::lock_guard lock(mutex_);
  const auto found = peers_.find(id);
  return found != peers_.end() ? found->second.name : "";
}

void PeerTable::expire(int64_t now_ms) {
  const std::lock_guard lock(mutex_);
  for (auto it = leaving_.begin(); it != leaving_.end();) {
    if (it->second > now_ms) {
      ++it;
      continue;
    }
    ports_.remove(raft::NodeId(it->first));
    peers_.erase(it->first);
    refused_.insert(it->first);
    it = leaving_.erase(it);
  }
}

}  // namespace kv::server
