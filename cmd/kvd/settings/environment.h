// Environment variables for flags: KVD_NAME for --name, and where that is not set, etcd's ETCD_NAME. So the variables
// that `kvctl member add` prints, and those that an etcd was started with, work unchanged. Images and unit files set
// KVD_DEFAULT_NAME, which never hides a user's setting.
#pragma once

#include <string>
#include <vector>

#include "kvd/settings/problems.h"

namespace CLI {
class App;
}

namespace kvd {

// "KVD_DATA_DIR" for "data-dir" and "KVD_".
std::string variable_of(const std::string& flag, const std::string& prefix);

// `app` has parsed the command line, and the KVD_... of each flag's present name. This sets the other flags by their
// older KVD_... names, then by ETCD_... `environment` has "NAME=value", and a null pointer at the end. Adds a sentence
// to `warnings` for every variable that belongs to no flag, and for each of those two kinds that is not used. As in
// etcd, no ETCD_... is used beside a --config-file.
void read_environment(CLI::App& app, const char* const* environment, std::vector<std::string>* warnings,
                      Problems* problems);

// Sets each flag that is not set yet, and has a KVD_DEFAULT_... variable. The flags in `except` are left out.
void read_defaults(CLI::App& app, const std::vector<std::string>& except, Problems* problems);

}  // namespace kvd
