#include "raft/transport/incarnations.h"

#include <boost/endian/conversion.hpp>

namespace kv::raft {
namespace {

constexpr size_t kIncarnationRowBytes = 16;
// Far above the members of a cluster. A member that lags may list some that were removed long ago.
constexpr size_t kMaxIncarnations = 1024;

}  // namespace

NodeId first_conflict(const Incarnations& ours, const Incarnations& theirs) {
  for (const auto& [member, incarnation] : ours) {
    if (const auto other = theirs.find(member); other != theirs.end() && other->second != incarnation) return member;
  }
  return {};
}

std::string encode_incarnations(const Incarnations& incarnations) {
  std::string bytes(incarnations.size() * kIncarnationRowBytes, '\0');
  auto* row = reinterpret_cast<unsigned char*>(bytes.data());
  for (const auto& [member, incarnation] : incarnations) {
    boost::endian::store_little_u64(row, member.value());
    boost::endian::store_little_u64(row + 8, incarnation);
    row += kIncarnationRowBytes;
  }
  return bytes;
}

std::optional<Incarnations> decode_incarnations(std::string_view bytes) {
  if (bytes.size() % kIncarnationRowBytes != 0 || bytes.size() > kMaxIncarnations * kIncarnationRowBytes)
    return std::nullopt;
  Incarnations incarnations;
  for (; !bytes.empty(); bytes.remove_prefix(kIncarnationRowBytes)) {
    const auto* row = reinterpret_cast<const unsigned char*>(bytes.data());
    const NodeId member(boost::endian::load_little_u64(row));
    if (!member || !incarnations.emplace(member, boost::endian::load_little_u64(row + 8)).second) return std::nullopt;
  }
  return incarnations;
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
