// --config-file: kvd's settings, or etcd's, in YAML.
#pragma once

#include <string>
#include <vector>

#include "kvd/settings/problems.h"

namespace CLI {
class App;
}

namespace kvd {

// Sets each flag that the file has, and that neither the command line nor a KVD_* variable has set. Adds a sentence
// to `warnings` for each setting that is overridden, or has no effect here.
void read_file(CLI::App& app, const std::string& path, std::vector<std::string>* warnings, Problems* problems);

}  // namespace kvd
