// Why a call failed, when the error alone doesn't say it.
#pragma once

#include <string>
#include <thread>

#include "kvctl/session/globals.h"

namespace kv::kvctl {

// For errors such as "database space exceeded": asks the members, and says which disk or quota is full, or which
// members are missing, and what to do. Empty when that doesn't explain the error. It takes a second or two, so it is
// only done where a person reads the standard error. Elsewhere, only the endpoints are asked why they have no leader.
std::string cause_of(const Context& context, const std::string& error);

// Why the first endpoint that answers has no leader; empty if it has one. nullopt: none answers within half a second.
std::optional<std::string> why_no_leader(const Globals& globals, const std::stop_token& stop = {});

// A call waits for a leader until its timeout, because an election may be under way. This thread tells a person
// meanwhile what the call waits for. It asks nothing in its first half second.
std::jthread tell_while_waiting(const Globals& globals);

}  // namespace kv::kvctl
