// Connections that compete for places, and the rules for which of them gives way to a new one at the limit.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <unordered_map>
#include <vector>

#include "accept/by_origin.h"
#include "api/net/io/turn_member.h"

namespace kv::api {

// One thread.
class Places {
 public:
  struct Wanted {
    Origin newcomer;
    int64_t idle_before_ms;  // a member that has been idle since then may go, whatever its host has
    // While most members have no user, one of those goes instead of a user's, a login, or none. It is the oldest of a
    // network that has many of them, or else of all. Waiting logins are spared then, unless they are the majority.
    bool users_first = false;
    // Above 0: the limit of a port of short calls, where no connection needs to stay. The oldest member goes, so a host
    // can send a few probes at once. Only those that have more than a few give up their own.
    size_t short_call_places = 0;
  };

  void add(std::shared_ptr<TurnMember> member);
  // Null: it has no place here.
  std::shared_ptr<TurnMember> remove(TurnMember* member);
  size_t size() const { return members_.size(); }
  void append_to(std::vector<std::shared_ptr<TurnMember>>& all) const;

  // The member that gives way; null: none has to. Another host that has more members than the newcomer's loses one in
  // any case, if possible an idle one. Otherwise the member goes that has been idle for the longest time.
  TurnMember* choose(const Wanted& wanted);
  // The same when one must go. Null only if there is no member.
  TurnMember* choose_any(const Wanted& wanted);

 private:
  struct Member {
    std::shared_ptr<TurnMember> member;
    ByOrigin<TurnMember*>::Place place;
    uint64_t number;  // in the order of arrival
  };

  TurnMember* find_dispensable(const Wanted& wanted);
  TurnMember* find_among_short_calls(const Wanted& wanted);
  TurnMember* find_in_crowd_of_strangers() const;

  uint64_t added_ = 0;
  std::unordered_map<TurnMember*, Member> members_;
  ByOrigin<TurnMember*> by_origin_;  // the same members
};

}  // namespace kv::api
