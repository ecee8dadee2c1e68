// What a shell offers when Tab is pressed where a key or a context is to be typed.
#pragma once

#include <string>
#include <vector>

#include "client/client.h"
#include "kvctl/line/completion.h"
#include "kvctl/session/globals.h"

namespace kv::kvctl {

// The keys that begin with `begun`, each up to its next '/': a folder is one candidate, however many keys are in it.
// None when they can't be read in the time of `call`. Keys that can't be typed are left out. A large folder gives
// only some of its keys, which have no more in common than all of them.
std::vector<Candidate> key_candidates(Client& client, const std::string& begun, const client::CallOptions& call);

// Completes the last of `words` by asking the cluster that the other words, variables and contexts name, or the file of
// contexts. Says nothing on errors, never asks for a password, and waits half a second for the cluster.
std::vector<Candidate> complete_live(Command& root, Context& context, const VariableReader& variable,
                                     const std::vector<std::string>& words);

}  // namespace kv::kvctl
