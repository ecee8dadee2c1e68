// Tells a member from an earlier one with the same id. Ids follow from the flags, so a member that has lost its log
// comes back under its old id, and a majority of them founds a second cluster under the old cluster's id. Raft would
// take equal terms and indexes of the two for equal entries.
//
// So each log gets a random number when it is made: the member's incarnation. Members keep those of each other, and
// pass them on. Two members that disagree about one of them don't listen to each other. Kafka's directory ids
// (KIP-853) serve the same purpose. No I/O here.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "raft/types.h"

namespace kv::raft {

// By member, as far as one member knows them. Its own is among them.
using Incarnations = std::map<NodeId, uint64_t>;

// A member that both know, in different incarnations. 0: they agree.
NodeId first_conflict(const Incarnations& ours, const Incarnations& theirs);

// What a member tells a peer, before any message and after each change.
struct ToldIncarnations {
  Incarnations known;
  // The sender has had a leader, and the receiver is in its member list. Before that, the sender may be a member on the
  // wrong disk that is about to be refused, and its incarnation must not be kept in place of the right one.
  bool may_keep = false;
};

// Format: docs/formats.md, "Between peers". The decoders return nullopt for invalid bytes.
std::string encode_incarnations(const Incarnations& incarnations);
std::optional<Incarnations> decode_incarnations(std::string_view bytes);
std::string encode_told(const ToldIncarnations& told);
std::optional<ToldIncarnations> decode_told(std::string_view bytes);

}  // namespace kv::raft
