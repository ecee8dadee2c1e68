// Peers that have moved, by a member list that is newer than this member's (member_urls.h).
// Internal to the transport; runs on the transport's thread.
#pragma once

#include <map>
#include <memory>

#include "raft/transport/member_urls.h"
#include "raft/transport/transport_inbound.h"
#include "raft/transport/transport_link.h"

namespace kv::raft {

using InboundStreams = std::map<NodeId, std::shared_ptr<Inbound>>;

// Gives `link` the URLs that its peer has in the newest list among `own` and those of `tellers`, which are listed
// peers. A told list counts only while its stream lasts. A peer's word about itself never counts, because a copy of its
// data directory that runs at one of its earlier URLs would say the same.
void follow_newest_list(PeerLink& link, const MemberUrls& own, const InboundStreams& tellers);

}  // namespace kv::raft
