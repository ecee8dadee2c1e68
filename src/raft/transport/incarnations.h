// Tells a member from an earlier one with the same id. Ids follow from the flags, so a member that has lost its log
// comes back under its old id, and a majority of them founds a second cluster under the old cluster's id. Raft would
// take equal terms and indexes of the two for equal entries.
//
// So each log gets a random number when it is made: the member's incarnation. Members keep those of each other, and
// pass them on. Two members that disagree about one of them don't listen to each other. Kafka's directory ids
// (KIP-853) serve the same purpose.
//
// A majority that goes back to older copies of its disks keeps its incarnations, but it uses some terms a second time.
// So each term gets an incarnation too, from its leader. One history has at most one leader in a term (thesis, 3.4).
// No I/O here.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "raft/types.h"

namespace kv::raft {

// As far as one member knows them.
struct Incarnations {
  static constexpr size_t kMaxTerms = 256;

  std::map<NodeId, uint64_t> members;  // its own is among them
  std::map<Term, uint64_t> terms{};    // the newest ones that its leaders have known

  // Adds those of `more` whose terms it lacks, and forgets the oldest beyond kMaxTerms. True: something has changed.
  bool add_terms(const std::map<Term, uint64_t>& more);
  bool operator==(const Incarnations&) const = default;
};

// What two members know in different incarnations.
struct Conflict {
  NodeId member;  // 0: they agree on all members
  Term term;      // 0: they agree on all terms

  explicit operator bool() const { return member || term; }
  bool operator==(const Conflict&) const = default;
};
Conflict first_conflict(const Incarnations& ours, const Incarnations& theirs);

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
