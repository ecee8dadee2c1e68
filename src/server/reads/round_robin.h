// Lines that take turns. A turn costs the same however many wait.
#pragma once

#include <list>
#include <optional>
#include <string>
#include <type_traits>
#include <unordered_map>
#include <utility>

#include "base/keyed_hash.h"

namespace kv::server {

// A `Line` has empty(), and may itself be a RoundRobin. Empty lines are forgotten. Clients may choose the names.
// Not thread-safe.
template <typename Line>
class RoundRobin {
 public:
  RoundRobin() = default;
  RoundRobin(RoundRobin&&) = default;
  RoundRobin& operator=(RoundRobin&&) = default;

  bool empty() const { return lines_.empty(); }

  // A new line is the last to get its turn. The caller must add something to it.
  Line& operator[](const std::string& name) {
    const auto [found, is_new] = by_name_.try_emplace(name);
    if (is_new) found->second = lines_.emplace(lines_.end(), name, Line());
    return found->second->second;
  }

  // Calls `take(name, line)` for the lines in their order, until it returns an optional with a value. That line becomes
  // the last.
  template <typename Take>
  std::invoke_result_t<Take, const std::string&, Line&> take_next(Take take) {
    for (auto line = lines_.begin(); line != lines_.end(); ++line) {
      auto taken = take(line->first, line->second);
      if (!taken) continue;
      lines_.splice(lines_.end(), lines_, line);
      forget_if_empty(line);
      return taken;
    }
    return std::nullopt;
  }

  // `visit(line)` may take from the line, which keeps its place.
  template <typename Visit>
  void for_each(Visit visit) {
    for (auto line = lines_.begin(); line != lines_.end();) {
      visit(line->second);
      forget_if_empty(line++);
    }
  }

 private:
  using Lines = std::list<std::pair<std::string, Line>>;

  void forget_if_empty(typename Lines::iterator line) {
    if (!line->second.empty()) return;
    by_name_.erase(line->first);
    lines_.erase(line);
  }

  Lines lines_;
  std::unordered_map<std::string, typename Lines::iterator, KeyedHash> by_name_;
};

}  // namespace kv::server
