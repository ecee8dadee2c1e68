#include "accept/proxy_header.h"

#include <absl/strings/str_split.h>

#include <vector>

namespace kv {
namespace {

using namespace std::string_view_literals;
using State = ProxyHeader::State;

constexpr std::string_view kTextSignature = "PROXY ";
constexpr size_t kMaxTextBytes = 107;

constexpr std::string_view kBinarySignature = "\r\n\r\n\0\r\nQUIT\n"sv;
constexpr size_t kFixedBytes = 16;  // the signature, the command, the family and the length of the rest
constexpr char kLocal = 0x20, kProxy = 0x21;
constexpr char kTcp4 = 0x11, kTcp6 = 0x21;

uint16_t read_16(std::string_view bytes) {
  return static_cast<uint16_t>(static_cast<uint8_t>(bytes[0]) << 8 | static_cast<uint8_t>(bytes[1]));
}

void append_16(size_t number, std::string* out) {
  out->push_back(static_cast<char>(number >> 8));
  out->push_back(static_cast<char>(number));
}

// "PROXY TCP4 192.0.2.1 192.0.2.9 51234 2379\r\n"
ProxyHeader parse_text(std::string_view bytes) {
  const size_t end = bytes.substr(0, kMaxTextBytes).find("\r\n");
  if (end == std::string_view::npos) return {bytes.size() < kMaxTextBytes ? State::kIncomplete : State::kInvalid};
  const std::vector<std::string> words = absl::StrSplit(absl::string_view(bytes.data(), end), ' ');
  if (words[1] == "UNKNOWN") return {State::kComplete, end + 2};
  if (words.size() != 6 || (words[1] != "TCP4" && words[1] != "TCP6")) return {State::kInvalid};
  const auto client = IpAddress::of_name("[" + words[2] + "]:" + words[4]);
  return client ? ProxyHeader{State::kComplete, end + 2, client} : ProxyHeader{State::kInvalid};
}

// The rest has both addresses, both ports, and further fields that are skipped.
ProxyHeader parse_binary(std::string_view bytes) {
  if (bytes.size() < kFixedBytes) return {State::kIncomplete};
  const char command = bytes[kBinarySignature.size()], family = bytes[kBinarySignature.size() + 1];
  const size_t size = kFixedBytes + read_16(bytes.substr(kFixedBytes - 2));
  if ((command != kLocal && command != kProxy) || size > ProxyHeader::kMaxBytes) return {State::kInvalid};
  if (bytes.size() < size) return {State::kIncomplete};
  if (command == kLocal || (family != kTcp4 && family != kTcp6)) return {State::kComplete, size};
  const std::string_view rest = bytes.substr(kFixedBytes, size - kFixedBytes);
  const size_t host_bytes = family == kTcp4 ? 4 : 16;
  if (rest.size() < 2 * (host_bytes + sizeof(uint16_t))) return {State::kInvalid};
  return {State::kComplete, size,
          IpAddress::of_bytes(rest.substr(0, host_bytes), read_16(rest.substr(2 * host_bytes)))};
}

}  // namespace

ProxyHeader ProxyHeader::parse(std::string_view bytes) {
  if (bytes.starts_with(kTextSignature)) return parse_text(bytes);
  if (bytes.starts_with(kBinarySignature)) return parse_binary(bytes);
  return {kTextSignature.starts_with(bytes) || kBinarySignature.starts_with(bytes) ? State::kIncomplete
                                                                                   : State::kAbsent};
}

std::string ProxyHeader::write(const IpAddress& client, const IpAddress& server) {
  const bool is_ipv4 = client.is_ipv4() && server.is_ipv4();
  std::string rest;
  for (const IpAddress* address : {&client, &server})
    rest.append(address->bytes.begin() + (is_ipv4 ? IpAddress::kIpv4At : 0), address->bytes.end());
  append_16(client.port, &rest);
  append_16(server.port, &rest);
  std::string header = std::string(kBinarySignature) + kProxy + (is_ipv4 ? kTcp4 : kTcp6);
  append_16(rest.size(), &header);
  return header + rest;
}

}  // namespace kv
