// kvd's command line, as etcd's users write it, and the KVD_* variables.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "kvd/settings/problems.h"

namespace CLI {
class App;
}

namespace kvd {

// Sets the flags of `app`. Adds a sentence to `warnings` for each flag of etcd that has no effect here. Returns what to
// print instead of starting, for --help and --version. `emptied` gets the flags that had an empty value.
std::optional<std::string> read_command_line(CLI::App& app, std::vector<std::string> arguments,
                                             std::set<std::string>* emptied, std::vector<std::string>* warnings,
                                             Problems* problems);

}  // namespace kvd
