// Reads the YAML of --config-file as etcd does. kvd and `kvctl snapshot restore` must find the same settings in it.
#pragma once

#include <yaml-cpp/yaml.h>

#include <cstddef>
#include <functional>
#include <string>

#include "base/status.h"

namespace kv::yaml {

inline constexpr size_t kMaxFileBytes = 1 << 20;

// The file's first document. `text` gets its bytes. NotFound if it can't be opened. InvalidArgument if it is too long
// or damaged; that text does not name the file.
Result<YAML::Node> read_settings(const std::string& path, std::string* text);

// Of a repeated key only the last counts, as in etcd: people change a setting by appending a line. `<<: *anchor` stands
// for the entries of that map. Unlike in YAML's standard, but as in etcd, those replace the ones above it too.
void for_each_entry(const YAML::Node& map, const std::function<void(const std::string&, const YAML::Node&)>& visit);

}  // namespace kv::yaml
