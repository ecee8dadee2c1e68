#include "raft/transport/incarnations.h"

#include <array>
#include <boost/endian/conversion.hpp>

namespace kv::raft {
namespace {

constexpr size_t kIncarnationRowBytes = 16;
// Far above the members of a cluster. A member that lags may list some that were removed long ago.
constexpr size_t kMaxMembers = 1024;

template <typename Key>
Key first_difference(const std::map<Key, uint64_t>& ours, const std::map<Key, uint64_t>& theirs) {
  for (const auto& [key, incarnation] : ours) {
    if (const auto other = theirs.find(key); other != theirs.end() && other->second != incarnation) return key;
  }
  return {};
}

void append_row(std::string& bytes, uint64_t key, uint64_t incarnation) {
  std::array<unsigned char, kIncarnationRowBytes> row;
  boost::endian::store_little_u64(row.data(), key);
  boost::endian::store_little_u64(row.data() + 8, incarnation);
  bytes.append(row.begin(), row.end());
}

// Takes rows from `bytes` up to its end, or up to and with a row of zeros. False: they are invalid, or above `most`.
template <typename Key>
bool take_rows(std::string_view& bytes, size_t most, std::map<Key, uint64_t>& rows) {
  while (bytes.size() >= kIncarnationRowBytes) {
    const auto* row = reinterpret_cast<const unsigned char*>(bytes.data());
    bytes.remove_prefix(kIncarnationRowBytes);
    const Key key(boost::endian::load_little_u64(row));
    const uint64_t incarnation = boost::endian::load_little_u64(row + 8);
    if (!key) return incarnation == 0;
    if (rows.size() == most || !rows.emplace(key, incarnation).second) return false;
  }
  return true;
}

}  // namespace

bool Incarnations::add_terms(const std::map<Term, uint64_t>& more) {
  const auto before = terms;
  terms.insert(more.begin(), more.end());
  while (terms.size() > kMaxTerms) terms.erase(terms.begin());
  return terms != before;
}

Conflict first_conflict(const Incarnations& ours, const Incarnations& theirs) {
  return {.member = first_difference(ours.members, theirs.members), .term = first_difference(ours.terms, theirs.terms)};
}

std::string encode_incarnations(const Incarnations& incarnations) {
  std::string bytes;
  for (const auto& [member, incarnation] : incarnations.members) append_row(bytes, member.value(), incarnation);
  if (!incarnations.terms.empty()) append_row(bytes, 0, 0);
  for (const auto& [term, incarnation] : incarnations.terms) append_row(bytes, term.value(), incarnation);
  return bytes;
}

std::optional<Incarnations> decode_incarnations(std::string_view bytes) {
  Incarnations incarnations;
  const bool is_valid = take_rows(bytes, kMaxMembers, incarnations.members) &&
                        take_rows(bytes, Incarnations::kMaxTerms, incarnations.terms) && bytes.empty();
  return is_valid ? std::optional(std::move(incarnations)) : std::nullopt;
}

std::string encode_told(const ToldIncarnations& told) {
  return static_cast<char>(told.may_keep) + encode_incarnations(told.known);
}

std::optional<ToldIncarnations> decode_told(std::string_view bytes) {
  if (bytes.empty() || (bytes[0] != 0 && bytes[0] != 1)) return std::nullopt;
  auto known = decode_incarnations(bytes.substr(1));
  if (!known) return std::nullopt;
  return ToldIncarnations{.known = *std::move(known), .may_keep = bytes[0] == 1};
}

}  // namespace kv::raft
