// --feature-gates, as etcd reads it: "InitialCorruptCheck=true,CompactHashCheck=false". In kvd a gate stands for a
// flag, or for something that kvd always does. A gate that would switch on something that kvd lacks stays off,
// with a warning.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/status.h"

namespace kvd {

struct FeatureGate {
  std::string name;
  std::string stage;  // "ALPHA" or "BETA", as in etcd's metric
  bool on = false;
};

struct FeatureGates {
  // Gates that mean the same as one of our flags; nullopt: the gate was not given.
  std::optional<bool> initial_corrupt_check;
  std::optional<bool> compact_hash_check;
  std::optional<bool> lease_checkpoint;
  // All gates that etcd has, by name, with their values.
  std::vector<FeatureGate> all;
  std::vector<std::string> warnings;  // sentences for the log
};

// InvalidArgument, with etcd's text if etcd refuses it too.
kv::Result<FeatureGates> parse_feature_gates(const std::string& text);

}  // namespace kvd
