#include "proxy/watch_shares.h"

namespace kv::proxy {

void WatchShares::add(const Payer& payer, uint64_t group, size_t bytes) {
  all_.bytes += bytes;
  Share* whole = &all_;
  for (const uint64_t number : payer) {
    Share& part = whole->parts[number];
    whole->by_bytes.erase({part.bytes, number});
    whole->by_bytes.emplace(part.bytes += bytes, number);
    whole = &part;
  }
  whole->groups.insert(group);
}

void WatchShares::remove(const Payer& payer, uint64_t group, size_t bytes) {
  all_.bytes -= bytes;
  Share* whole = &all_;
  for (const uint64_t number : payer) {
    Share& part = whole->parts.at(number);
    whole->by_bytes.erase({part.bytes, number});
    if (part.bytes == bytes) return (void)whole->parts.erase(number);
    whole->by_bytes.emplace(part.bytes -= bytes, number);
    whole = &part;
  }
  whole->groups.erase(group);
}

std::optional<uint64_t> WatchShares::victim_for(const Payer& needy) const {
  const Share* whole = &all_;
  for (const uint64_t number : needy) {
    if (whole->parts.empty()) return std::nullopt;
    const auto own = whole->parts.find(number);
    const Share* victim = &whole->heaviest();
    if (own == whole->parts.end() || victim->bytes > 2 * own->second.bytes) {
      while (!victim->parts.empty()) victim = &victim->heaviest();
      return *victim->groups.rbegin();
    }
    whole = &own->second;
  }
  return std::nullopt;
}

}  // namespace kv::proxy
