#include "raft/transport/transport_moves.h"

#include <algorithm>
#include <vector>

namespace kv::raft {
namespace {

// Null: no list is newer than `own`.
const Inbound* newest_teller(NodeId about, const MemberUrls& own, const InboundStreams& tellers) {
  const Inbound* newest = nullptr;
  for (const auto& [id, stream] : tellers) {
    // Streams that need a told list themselves could keep each other alive.
    if (id == about || stream->conflict || stream->is_vouched_for) continue;
    if (stream->member_urls().index > (newest != nullptr ? newest->member_urls() : own).index) newest = stream.get();
  }
  return newest;
}

std::vector<HostPort> told_places(const Inbound& teller, const PeerLink& link) {
  const auto told = teller.member_urls().urls.find(link.id());
  if (told == teller.member_urls().urls.end()) return {};
  const std::vector<HostPort>& listed = link.listed_addresses();
  // Only this member's own log can turn TLS off.
  const bool needs_tls = std::ranges::any_of(listed, &HostPort::secure);
  std::vector<HostPort> places = parse_peer_urls(told->second);
  std::erase_if(places, [&](const HostPort& place) {
    return std::ranges::count(listed, place) == 0 && (!teller.may_name(place) || (needs_tls && !place.secure));
  });
  return places;
}

}  // namespace

void follow_newest_list(PeerLink& link, const MemberUrls& own, const InboundStreams& tellers) {
  const Inbound* const teller = link.learned ? nullptr : newest_teller(link.id(), own, tellers);
  link.set_newer_addresses(teller != nullptr ? told_places(*teller, link) : std::vector<HostPort>());
}

}  // namespace kv::raft
