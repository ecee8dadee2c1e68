// --config-file: kvd's settings, or etcd's, in YAML.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "kvd/settings/problems.h"

namespace CLI {
class App;
}

namespace kvd {

// Names a copy that is read in place of the file. A process that begins anew (disk_wait.h) must keep its settings,
// although the file may have been a pipe, or may have changed.
inline constexpr const char* kConfigCopyVariable = "_KVD_CONFIG_COPY";

// Sets each flag that the file has, and that neither the command line nor a KVD_* variable has set. Adds a sentence
// to `warnings` for each setting that is overridden, or has no effect here. `text` gets the file's bytes, and
// `emptied` the flags whose value is an empty string (empty_values.h).
void read_file(CLI::App& app, const std::string& path, std::string* text, std::set<std::string>* emptied,
               std::vector<std::string>* warnings, Problems* problems);

}  // namespace kvd
