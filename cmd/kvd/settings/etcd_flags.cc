#include "kvd/settings/etcd_flags.h"

#include <algorithm>
#include <array>

namespace kvd {
namespace {

struct Unused {
  std::string_view name;
  bool is_switch;  // may stand without a value
  std::string_view why;
};

constexpr std::string_view kOwnFiles = "kvd stores its files differently";
constexpr std::string_view kAlways = "kvd always does this";
constexpr std::string_view kNoV2Store = "/v2 and v3 share the same keys";
constexpr std::string_view kFixedLimits = "kvd's proxy has fixed time limits";
constexpr std::string_view kWaits = "kvd asks the discovery service until it answers";

// Those of 3.5 and 3.6 also have "experimental-" before their names.
constexpr auto kUnused = std::to_array<Unused>({
    {"backend-batch-interval", false, kOwnFiles},
    {"backend-batch-limit", false, kOwnFiles},
    {"backend-bbolt-freelist-type", false, kOwnFiles},
    {"bootstrap-defrag-threshold-megabytes", false, kOwnFiles},
    {"debug", true, "--log-level debug does this"},
    {"discovery-dial-timeout", false, kWaits},
    {"discovery-keepalive-time", false, kWaits},
    {"discovery-keepalive-timeout", false, kWaits},
    {"discovery-proxy", false, "kvd connects to the discovery service directly"},
    {"discovery-request-timeout", false, kWaits},
    {"downgrade-check-time", false, kAlways},
    {"enable-lease-checkpoint-persist", true, kAlways},
    {"enable-pprof", true, "pprof is only for programs in Go"},
    {"enable-v2v3", false, kNoV2Store},
    {"grpc-additional-server-options", false, "it is only for programs in Go"},
    {"log-package-levels", false, "--log-level applies to everything"},
    {"logger", false, "kvd has one logger"},
    {"max-snapshots", false, kOwnFiles},
    {"max-wals", false, kOwnFiles},
    {"memory-mlock", true, "kvd does not lock its memory"},
    {"metrics", false, "all metrics are always available"},
    {"proxy-dial-timeout", false, kFixedLimits},
    {"proxy-read-timeout", false, kFixedLimits},
    {"proxy-write-timeout", false, kFixedLimits},
    {"raft-read-timeout", false, "--election-timeout determines this"},
    {"raft-write-timeout", false, "--election-timeout determines this"},
    {"set-member-localaddr", true, "the system chooses the address from which a member connects"},
    {"skip-client-san-verification", true, "it is only for peers"},
    {"socket-reuse-address", true, kAlways},
    {"stop-grpc-service-on-defrag", true, "clients are served while a member defragments"},
    {"txn-mode-write-with-shared-buffer", true, kOwnFiles},
    {"v2-deprecation", false, kNoV2Store},
    {"wait-cluster-ready-timeout", false, "kvd starts at once, and clients wait for a leader"},
});

const Unused* find(std::string_view flag) {
  constexpr std::string_view kExperimental = "experimental-";
  if (flag.starts_with(kExperimental)) flag.remove_prefix(kExperimental.size());
  const auto found = std::ranges::lower_bound(kUnused, flag, {}, &Unused::name);
  return found != kUnused.end() && found->name == flag ? &*found : nullptr;
}

// Removes a flag and its values.
void remove_flag(const std::string& flag, std::vector<std::string>* arguments) {
  for (auto at = arguments->begin(); at != arguments->end();) {
    const bool has_next = *at == flag && at + 1 != arguments->end() && !at[1].starts_with("--");
    at = *at == flag || at->starts_with(flag + "=") ? arguments->erase(at, at + 1 + has_next) : at + 1;
  }
}

}  // namespace

std::optional<std::string> unused_flag(std::string_view flag) {
  const Unused* unused = find(flag);
  if (unused == nullptr) return std::nullopt;
  return "--" + std::string(flag) + " has no effect in kvd: " + std::string(unused->why);
}

void take_unused_flags(std::vector<std::string>* arguments, std::vector<std::string>* warnings,
                       std::set<std::string>* emptied) {
  std::vector<std::string> kept;
  for (size_t i = 0; i < arguments->size(); ++i) {
    std::string& argument = (*arguments)[i];
    if (!argument.starts_with("--")) {
      kept.push_back(std::move(argument));
      continue;
    }
    const size_t equals = std::min(argument.find('='), argument.size());
    const std::string flag = argument.substr(2, equals - 2);
    const Unused* unused = find(flag);
    const bool has_value = equals < argument.size();
    const bool next_is_value = !has_value && i + 1 < arguments->size() && (unused == nullptr || !unused->is_switch) &&
                               !(*arguments)[i + 1].starts_with("--");
    const std::string value = has_value ? argument.substr(equals + 1) : next_is_value ? (*arguments)[i + 1] : "";
    const bool empty = (has_value || next_is_value) && value.empty();
    if (unused == nullptr && !empty) {
      kept.push_back(std::move(argument));
      continue;
    }
    if (next_is_value) ++i;
    if (empty) remove_flag("--" + flag, &kept);
    if (empty) emptied->insert("--" + flag);
    if (unused != nullptr && !empty) warnings->push_back(*unused_flag(flag));
  }
  *arguments = std::move(kept);
}

}  // namespace kvd
