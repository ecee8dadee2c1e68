// Things of many connections, by where those come from. Networks take turns, and so do the hosts of each network. When
// there are too many things, the busiest host of the busiest network gives one up: one network can't push all others
// aside, nor one host its neighbours. An IPv6 site (origin.h) that has most of the things gives way first.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <list>
#include <optional>
#include <utility>
#include <vector>

#include "accept/origin.h"
#include "accept/round_robin.h"

namespace kv {

// One thread.
template <typename T>
class ByOrigin {
 public:
  using Items = std::list<T>;  // of one host, the oldest first

 private:
  struct Host : Items {
    uint64_t since = 0;  // when it came or last had a turn, as counted by events_
  };
  using Hosts = RoundRobin<uint64_t, Host>;
  struct Network {
    Hosts hosts;
    size_t items = 0;
    size_t size() const { return items; }
  };
  using Networks = RoundRobin<uint64_t, Network>;

 public:
  // Valid until the item is removed.
  class Place {
    friend class ByOrigin;
    typename Networks::At network;
    typename Hosts::At host;
    typename Items::iterator item;
  };

  ByOrigin() = default;
  ByOrigin(ByOrigin&&) noexcept = default;
  ByOrigin& operator=(ByOrigin&&) noexcept = default;

  size_t size() const { return size_; }
  bool empty() const { return size_ == 0; }
  size_t hosts() const { return hosts_; }

  Place add(const Origin& origin, T item) {
    Place place;
    place.network = networks_.find_or_add(origin.network);
    place.host = place.network->line.hosts.find_or_add(origin.host);
    Items& items = place.host->line;
    hosts_ += items.empty();
    if (items.empty()) place.host->line.since = ++events_;
    place.item = items.insert(items.end(), std::move(item));
    ++place.network->line.items;
    ++size_;
    return place;
  }

  T remove(const Place& place) {
    T item = std::move(*place.item);
    Network& network = place.network->line;
    place.host->line.erase(place.item);
    if (place.host->line.empty()) {
      network.hosts.remove(place.host);
      --hosts_;
    }
    if (--network.items == 0) networks_.remove(place.network);
    --size_;
    return item;
  }

  // The oldest item of the host whose turn it is. This and take_next(): call only when there is one.
  const T& next() { return *place_of_next().item; }
  T take_next() { return take_in_turn(place_of_next()); }
  // The same among the networks for whose number `may_go` returns true. The others lose their turn.
  template <typename Predicate>
  std::optional<T> take_next_if(Predicate may_go) {
    for (size_t left = networks_.size(); left > 0; --left) {
      if (may_go(networks_.begin()->name)) return take_next();
      networks_.move_to_end(networks_.begin());
    }
    return std::nullopt;
  }
  // The same for the host that has waited longest for a turn, whatever its network. It looks at every network.
  T take_of_longest_waiting_host() {
    Place next = place_of_next();
    for (auto network = networks_.begin(); network != networks_.end(); ++network) {
      const auto host = network->line.hosts.begin();
      if (host->line.since >= next.host->line.since) continue;
      next.network = network;
      next.host = host;
    }
    next.item = next.host->line.begin();
    return take_in_turn(next);
  }

  // Goes on with the turn of this host, or else with that of its network. nullopt: they have no item.
  std::optional<T> take_more_of(const Origin& origin) {
    if (networks_.find(origin.network) == nullptr) return std::nullopt;
    Place next;
    next.network = networks_.find_or_add(origin.network);
    auto& hosts = next.network->line.hosts;
    next.host = hosts.find(origin.host) != nullptr ? hosts.find_or_add(origin.host) : hosts.begin();
    next.item = next.host->line.begin();
    return take_in_turn(next);
  }

  // Removes the items for which `goes` returns true.
  template <typename Predicate>
  void remove_if(Predicate goes) {
    std::vector<Place> places;
    Place place;
    for (place.network = networks_.begin(); place.network != networks_.end(); ++place.network) {
      auto& hosts = place.network->line.hosts;
      for (place.host = hosts.begin(); place.host != hosts.end(); ++place.host) {
        for (place.item = place.host->line.begin(); place.item != place.host->line.end(); ++place.item)
          if (goes(*place.item)) places.push_back(place);
      }
    }
    for (const Place& one : places) remove(one);
  }

  // How many items would be taken before one that a new host of this network adds now.
  size_t ahead_of_new_host(uint64_t network) {
    const Network* const own = networks_.find(network);
    const size_t turns = own == nullptr ? 0 : own->hosts.size();
    size_t ahead = turns;
    for (const auto& other : networks_)
      if (&other.line != own) ahead += std::min(other.line.items, turns + 1);
    return ahead;
  }

  // The items of the host that should give one up for a new one from `newcomer`. Null: it is the newcomer's own, no
  // other has more.
  const Items* busier_than(const Origin& newcomer) {
    const auto found = find_busier_than(newcomer);
    return found ? &found->host->line : nullptr;
  }
  // Removes the newest item of that host.
  std::optional<T> take_from_busier_than(const Origin& newcomer) {
    std::optional<Place> found = find_busier_than(newcomer);
    if (!found) return std::nullopt;
    found->item = std::prev(found->host->line.end());
    return remove(*found);
  }

  // What gives way to a new thing from `newcomer` when one must: the oldest item of the host that has most. Call only
  // when there is an item.
  const T& first_to_go(const Origin& newcomer) { return *place_of_first_to_go(newcomer).item; }
  T take_first_to_go(const Origin& newcomer) { return remove(place_of_first_to_go(newcomer)); }

  // The same without a search, for thousands of networks: an item of the newcomer's network if that has `many`, or else
  // of the network that came first.
  const T& oldest_or_own(const Origin& newcomer, size_t many) {
    Network* const own = networks_.find(newcomer.network);
    if (own == nullptr || own->size() < many) return next();
    const Host* const of_host = own->hosts.find(newcomer.host);
    return (of_host != nullptr ? *of_host : own->hosts.begin()->line).front();
  }

  size_t size_of(uint64_t network) {
    const Network* const found = networks_.find(network);
    return found == nullptr ? 0 : found->size();
  }

  // Null: it has none.
  const Items* of(const Origin& origin) {
    Network* const network = networks_.find(origin.network);
    return network == nullptr ? nullptr : network->hosts.find(origin.host);
  }

 private:
  template <typename Part>
  static size_t size_with_one_more(const Part* part) {
    return 1 + (part == nullptr ? 0 : part->size());
  }

  // Of networks or hosts. `counts` must be true for at least one.
  template <typename Parts, typename Predicate>
  static typename Parts::At busiest_if(Parts& parts, Predicate counts) {
    auto most = std::find_if(parts.begin(), parts.end(), counts);
    for (auto at = most; at != parts.end(); ++at)
      if (at->line.size() > most->line.size() && counts(*at)) most = at;
    return most;
  }

  T take_in_turn(const Place& place) {
    networks_.move_to_end(place.network);
    place.network->line.hosts.move_to_end(place.host);
    place.host->line.since = ++events_;
    return remove(place);
  }

  Place place_of_next() {
    Place next;
    next.network = networks_.begin();
    next.host = next.network->line.hosts.begin();
    next.item = next.host->line.begin();
    return next;
  }

  Place place_of_first_to_go(const Origin& newcomer) {
    Place place = place_of_next();
    if (const std::optional<Place> busier = find_busier_than(newcomer)) {
      place = *busier;
    } else if (of(newcomer) != nullptr) {
      place.network = networks_.find_or_add(newcomer.network);
      place.host = place.network->line.hosts.find_or_add(newcomer.host);
    }
    place.item = place.host->line.begin();
    return place;
  }

  // The site that has most of the items, and more than two; 0: none. By the majority vote of Boyer and Moore.
  uint64_t crowded_site() const {
    uint64_t site = 0;
    size_t lead = 0;
    for (const auto& [number, network] : networks_) {
      if (site_of(number) == site) {
        lead += network.size();
      } else if (network.size() > lead) {
        site = site_of(number);
        lead = network.size() - lead;
      } else {
        lead -= network.size();
      }
    }
    if (site == 0) return 0;
    size_t items = 0;
    for (const auto& [number, network] : networks_) items += site_of(number) == site ? network.size() : 0;
    return items > std::max<size_t>(size_ / 2 + 1, 2) ? site : 0;
  }

  std::optional<Place> find_busier_than(const Origin& newcomer) {
    constexpr size_t kLargePart = 8;    // a crowded site takes places only from networks that have this part of all
    // This machine gets and keeps that part, for its health checks beside its other clients.
    const size_t local_places = std::max<size_t>(size_ / kLargePart, 2);
    if (networks_.empty()) return std::nullopt;
    const uint64_t crowd = crowded_site();
    const bool is_of_crowd = site_of(newcomer.network) == crowd;
    Place place;
    place.network = busiest_if(networks_, [&](const auto& one) {
      if (one.line.size() <= size_ / kLargePart && Origin{one.name, 1}.is_localhost()) return false;
      return crowd == 0 || site_of(one.name) == crowd || (is_of_crowd && one.line.size() > size_ / kLargePart);
    });
    Network* const own = networks_.find(newcomer.network);
    const bool goes_first =
        (crowd != 0 && !is_of_crowd) || (newcomer.is_localhost() && size_with_one_more(own) <= local_places);
    const bool other_network =
        &place.network->line != own && (goes_first || place.network->line.size() > size_with_one_more(own));
    if (!other_network && own == nullptr) return std::nullopt;
    if (!other_network) place.network = networks_.find_or_add(newcomer.network);
    auto& hosts = place.network->line.hosts;
    place.host = busiest_if(hosts, [](const auto&) { return true; });
    if (!other_network && place.host->line.size() <= size_with_one_more(hosts.find(newcomer.host))) return std::nullopt;
    return place;
  }

  Networks networks_;
  uint64_t events_ = 0;
  size_t hosts_ = 0;
  size_t size_ = 0;
};

}  // namespace kv
