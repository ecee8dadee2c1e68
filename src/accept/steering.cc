#include "accept/steering.h"

#include <arpa/inet.h>
#include <linux/filter.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cstdint>
#include <vector>

namespace kv {
namespace {

using Program = std::vector<sock_filter>;
constexpr uint32_t kWords = 4, kWordBits = 32;  // of an address

sock_filter step(int code, uint32_t operand) { return {static_cast<uint16_t>(code), 0, 0, operand}; }
sock_filter load_from_ip_header(uint32_t at) {
  return step(BPF_LD | BPF_W | BPF_ABS, static_cast<uint32_t>(SKF_NET_OFF) + at);
}

// Appends `then`, which is skipped unless the accumulator is `value`.
void add_if_equal(uint32_t value, const Program& then, Program& program) {
  program.push_back({BPF_JMP | BPF_JEQ | BPF_K, 0, static_cast<uint8_t>(then.size()), value});
  program.insert(program.end(), then.begin(), then.end());
}

// Stores the packet's source in the first words of the scratch memory, in the form of IpAddress.
Program store_source() {
  constexpr uint32_t kIpv4SourceAt = 12, kIpv6SourceAt = 8, kVersionShift = 28;
  const std::array<sock_filter, kWords> of_ipv4 = {step(BPF_LD | BPF_IMM, 0), step(BPF_LD | BPF_IMM, 0),
                                                   step(BPF_LD | BPF_IMM, 0xffff), load_from_ip_header(kIpv4SourceAt)};
  Program program, of_ipv6;
  for (uint32_t word = 0; word < kWords; ++word) {
    program.insert(program.end(), {of_ipv4[word], step(BPF_ST, word)});
    of_ipv6.insert(of_ipv6.end(), {load_from_ip_header(kIpv6SourceAt + 4 * word), step(BPF_ST, word)});
  }
  program.insert(program.end(), {load_from_ip_header(0), step(BPF_ALU | BPF_RSH | BPF_K, kVersionShift)});
  add_if_equal(6, of_ipv6, program);
  return program;
}

// Chooses the second socket if the source is in `network`, from this word on.
Program match(const AddressList::Network& network, uint32_t word = 0) {
  if (word * kWordBits >= network.bits) return {step(BPF_RET | BPF_K, 1)};
  const uint32_t mask = UINT32_MAX << (kWordBits - std::min<size_t>(network.bits - word * kWordBits, kWordBits));
  Program program = {step(BPF_LD | BPF_MEM, word), step(BPF_ALU | BPF_AND | BPF_K, mask)};
  const auto words = std::bit_cast<std::array<uint32_t, kWords>>(network.address.bytes);
  add_if_equal(ntohl(words[word]) & mask, match(network, word + 1), program);
  return program;
}

}  // namespace

bool steer_to_second_socket(int first, const AddressList& hosts) {
  Program program = store_source();
  for (const AddressList::Network& network : hosts.networks())
    for (const sock_filter& one : match(network)) program.push_back(one);
  program.push_back(step(BPF_RET | BPF_K, 0));
  // The kernel refuses far shorter ones than that.
  const sock_fprog whole{static_cast<uint16_t>(std::min<size_t>(program.size(), UINT16_MAX)), program.data()};
  return ::setsockopt(first, SOL_SOCKET, SO_ATTACH_REUSEPORT_CBPF, &whole, sizeof whole) == 0;
}

}  // namespace kv
