#include "server/auth/known_logins.h"

#include <iterator>
#include <utility>

#include "server/auth/login_limit.h"

namespace kv::server {

void KnownLogins::Names::add(std::string name) {
  if (const auto found = by_name.find(name); found != by_name.end())
    return order.splice(order.end(), order, found->second);
  if (order.size() >= kMaxPairs) {
    by_name.erase(order.front());
    order.pop_front();
  }
  order.push_back(std::move(name));
  by_name.emplace(order.back(), std::prev(order.end()));
}

void KnownLogins::add(std::string_view user, std::string_view peer) {
  std::string network = name_in_network(user, peer), address = name_at_address(user, peer);
  const std::lock_guard lock(mutex_);
  if (address != network) at_addresses_.add(std::move(address));
  in_networks_.add(std::move(network));
}

bool KnownLogins::contains(std::string_view user, std::string_view peer) {
  const std::string name = name_in_network(user, peer);
  const std::lock_guard lock(mutex_);
  return in_networks_.by_name.contains(name);
}

bool KnownLogins::contains_address(std::string_view user, std::string_view peer) {
  const std::string name = name_at_address(user, peer);
  const std::lock_guard lock(mutex_);
  return at_addresses_.by_name.contains(name) || in_networks_.by_name.contains(name);
}

}  // namespace kv::server
