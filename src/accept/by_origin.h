// Things of many connections, by where those come from. Networks take turns, and so do the hosts of each network. When
// there are too many things, the busiest host of the busiest network gives one up: one network can't push all others
// aside, nor one host its neighbours.
//
// A site (origin.h) may be one customer with thousands of networks, or a whole data centre. So every second turn goes
// by sites, and the others by networks: neither case gets less than half of what is fair. A site that has most of the
// things gives way first.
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
  struct Site {
    std::list<uint64_t> networks;  // in the order of their turns
    size_t items = 0;
  };
  using Sites = RoundRobin<uint64_t, Site>;
  struct Network {
    Hosts hosts;
    size_t items = 0;
    typename Sites::At site;
    std::list<uint64_t>::iterator in_site;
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
    Network& network = place.network->line;
    if (network.items == 0) {
      network.site = sites_.find_or_add(site_or_network(origin.network));
      network.in_site = network.site->line.networks.insert(network.site->line.networks.end(), origin.network);
    }
    place.host = network.hosts.find_or_add(origin.host);
    Items& items = place.host->line;
    hosts_ += items.empty();
    if (items.empty()) place.host->line.since = ++events_;
    place.item = items.insert(items.end(), std::move(item));
    ++network.items;
    ++network.site->line.items;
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
    --network.site->line.items;
    if (--network.items == 0) {
      network.site->line.networks.erase(network.in_site);
      if (network.site->line.items == 0) sites_.remove(network.site);
      networks_.remove(place.network);
    }
    --size_;
    return item;
  }

  // The oldest item of the host whose turn it is. This and take_next(): call only when there is one.
  const T& next() { return *place_of_next().item; }
  T take_next() {
    const Place next = place_of_next();
    goes_by_site_ = !goes_by_site_;
    return take_in_turn(next);
  }
  // The same among the networks for whose number `may_go` returns true. The others lose their turn. It ignores sites.
  template <typename Predicate>
  std::optional<T> take_next_if(Predicate may_go) {
    for (size_t left = networks_.size(); left > 0; --left) {
      if (may_go(networks_.begin()->name)) return take_in_turn(first_of(networks_.begin()));
      networks_.move_to_end(networks_.begin());
    }
    return std::nullopt;
  }
  // The same for the host that has waited longest for a turn, whatever its network. It looks at every network.
  T take_of_longest_waiting_host() {
    Place next = first_of(networks_.begin());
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

  // How many items would be taken before one that a new host of this network adds now. It ignores sites.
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
    if (own == nullptr || own->size() < many) return *first_of(networks_.begin()).item;
    const Host* const of_host = own->hosts.find(newcomer.host);
    return (of_host != nullptr ? *of_host : own->hosts.begin()->line).front();
  }

  // Call it before oldest_or_own(). It moves the first network to the end if that has fewer than `many` items, and
  // `is_spared` returns true for its next one. It repeats that only a few times, because a crowd may be all spared.
  template <typename Predicate>
  void spare_oldest(size_t many, Predicate is_spared) {
    constexpr size_t kMostInRow = 8;
    for (size_t left = std::min(networks_.size(), kMostInRow); left > 0; --left) {
      if (networks_.begin()->line.size() >= many || !is_spared(*first_of(networks_.begin()).item)) return;
      networks_.move_to_end(networks_.begin());
    }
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
  // A network without a site counts as one of its own.
  static uint64_t site_or_network(uint64_t network) { return site_of(network) == 0 ? network : network | 0xffff; }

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
    Network& network = place.network->line;
    std::list<uint64_t>& of_site = network.site->line.networks;
    sites_.move_to_end(network.site);
    of_site.splice(of_site.end(), of_site, network.in_site);
    networks_.move_to_end(place.network);
    network.hosts.move_to_end(place.host);
    place.host->line.since = ++events_;
    return remove(place);
  }

  static Place first_of(typename Networks::At network) {
    Place first;
    first.network = network;
    first.host = network->line.hosts.begin();
    first.item = first.host->line.begin();
    return first;
  }

  Place place_of_next() {
    return first_of(goes_by_site_ ? networks_.find_or_add(sites_.begin()->line.networks.front()) : networks_.begin());
  }

  Place place_of_first_to_go(const Origin& newcomer) {
    Place place = first_of(networks_.begin());
    if (const std::optional<Place> busier = find_busier_than(newcomer)) {
      place = *busier;
    } else if (of(newcomer) != nullptr) {
      place.network = networks_.find_or_add(newcomer.network);
      place.host = place.network->line.hosts.find_or_add(newcomer.host);
    }
    place.item = place.host->line.begin();
    return place;
  }

  // The site that has most of the items, and more than two; 0: none.
  uint64_t crowded_site() const {
    for (const auto& [number, site] : sites_)
      if (site.items > std::max<size_t>(size_ / 2 + 1, 2)) return site_of(number);
    return 0;
  }

  std::optional<Place> find_busier_than(const Origin& newcomer) {
    constexpr size_t kLargePart = 8;  // a crowded site takes places only from networks that have this part of all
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

  Sites sites_;
  Networks networks_;
  bool goes_by_site_ = false;  // the next turn
  uint64_t events_ = 0;
  size_t hosts_ = 0;
  size_t size_ = 0;
};

}  // namespace kv
