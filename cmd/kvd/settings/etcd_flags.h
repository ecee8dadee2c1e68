// Flags of etcd 3.4 to 3.7 that have no effect in kvd. They are accepted, so that a command line, a file or an
// environment made for etcd starts kvd, and each is named in the log.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

namespace kvd {

// For such a flag, without its dashes: a sentence that says why it is not used. nullopt for any other name.
std::optional<std::string> unused_flag(std::string_view flag);

// Removes these flags and their values from a command line, and every flag with an empty value: like etcd, kvd treats
// it as not given, even if it had a value before. Adds the sentences to `warnings`, and the empty flags to `emptied`.
// Each argument begins with two dashes if it is a flag.
void take_unused_flags(std::vector<std::string>* arguments, std::vector<std::string>* warnings,
                       std::set<std::string>* emptied);

}  // namespace kvd
