#include "raft/transport/member_urls.h"

#include <array>
#include <boost/endian/conversion.hpp>

#include "raft/transport/transport_wire.h"

namespace kv::raft {
namespace {

constexpr size_t kMaxListBytes = 16 << 10;
constexpr size_t kListNumberBytes = 8;

void append_list_number(std::string& bytes, uint64_t value) {
  std::array<unsigned char, kListNumberBytes> number;
  boost::endian::store_little_u64(number.data(), value);
  bytes.append(number.begin(), number.end());
}

std::optional<uint64_t> take_list_number(std::string_view& bytes) {
  if (bytes.size() < kListNumberBytes) return std::nullopt;
  const uint64_t value = boost::endian::load_little_u64(reinterpret_cast<const unsigned char*>(bytes.data()));
  bytes.remove_prefix(kListNumberBytes);
  return value;
}

}  // namespace

std::string encode_member_urls(const MemberUrls& list) {
  std::string bytes;
  append_list_number(bytes, list.index.value());
  for (const auto& [member, urls] : list.urls) {
    const std::string joined = join_urls(urls);
    if (joined.size() > kMaxHelloUrlsBytes || bytes.size() + 2 * kListNumberBytes + joined.size() > kMaxListBytes)
      continue;
    append_list_number(bytes, member.value());
    append_list_number(bytes, joined.size());
    bytes += joined;
  }
  return bytes;
}

std::optional<MemberUrls> decode_member_urls(std::string_view bytes) {
  if (bytes.size() > kMaxListBytes) return std::nullopt;
  const auto index = take_list_number(bytes);
  if (!index) return std::nullopt;
  MemberUrls list{.index = Index(*index)};
  while (!bytes.empty()) {
    const auto member = take_list_number(bytes);
    const auto size = take_list_number(bytes);
    if (!member || !size || *size > kMaxHelloUrlsBytes || *size > bytes.size()) return std::nullopt;
    if (!list.urls.emplace(NodeId(*member), split_urls(bytes.substr(0, *size))).second) return std::nullopt;
    bytes.remove_prefix(*size);
  }
  return list;
}

}  // namespace kv::raft
