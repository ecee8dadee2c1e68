// Lines that take turns. A turn costs the same however many wait.
#pragma once

#include <cstddef>
#include <list>
#include <optional>
#include <type_traits>
#include <unordered_map>

#include "base/keyed_hash.h"

namespace kv {

// Keeps lines in the order of their turns, and finds them by name. A `Line` may itself be a RoundRobin. Clients may
// choose the names. Not thread-safe.
template <typename Name, typename Line>
class RoundRobin {
 public:
  struct Named {
    Name name;
    Line line;
  };
  using At = typename std::list<Named>::iterator;  // valid until its line is removed

  RoundRobin() = default;
  RoundRobin(RoundRobin&&) = default;
  RoundRobin& operator=(RoundRobin&&) = default;

  bool empty() const { return lines_.empty(); }
  size_t size() const { return lines_.size(); }
  At begin() { return lines_.begin(); }
  At end() { return lines_.end(); }
  auto begin() const { return lines_.begin(); }
  auto end() const { return lines_.end(); }

  // A new line is the last to get its turn. The caller must add something to it.
  At find_or_add(const Name& name) {
    const auto [found, is_new] = by_name_.try_emplace(name);
    if (is_new) found->second = lines_.insert(lines_.end(), Named{name, Line()});
    return found->second;
  }
  Line& operator[](const Name& name) { return find_or_add(name)->line; }
  // Returns null if no line has this name.
  Line* find(const Name& name) {
    const auto found = by_name_.find(name);
    return found == by_name_.end() ? nullptr : &found->second->line;
  }
  void move_to_end(At at) { lines_.splice(lines_.end(), lines_, at); }
  void remove(At at) {
    by_name_.erase(at->name);
    lines_.erase(at);
  }

  // Calls `take(name, line)` for the lines in their order, until it returns an optional with a value. That line becomes
  // the last, or is removed if it is empty.
  template <typename Take>
  std::invoke_result_t<Take, const Name&, Line&> take_next(Take take) {
    for (At at = begin(); at != end(); ++at) {
      auto taken = take(at->name, at->line);
      if (!taken) continue;
      at->line.empty() ? remove(at) : move_to_end(at);
      return taken;
    }
    return std::nullopt;
  }

  // `visit(line)` may take from the line. It keeps its place, or is removed if it is empty.
  template <typename Visit>
  void for_each(Visit visit) {
    for (At next = begin(); next != end();) {
      const At at = next++;
      visit(at->line);
      if (at->line.empty()) remove(at);
    }
  }

 private:
  std::list<Named> lines_;
  std::unordered_map<Name, At, KeyedHash> by_name_;
};

}  // namespace kv
