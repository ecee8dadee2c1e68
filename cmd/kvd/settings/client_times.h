// The time limits of client connections. A member and `kvd grpc-proxy` have the same flags for them.
#pragma once

#include <array>
#include <cstdint>
#include <string>

#include "api/net/server.h"
#include "kvd/settings/problems.h"

namespace kvd {

struct ClientTime {
  // Which durations a flag takes.
  enum class Range : uint8_t { kAny, kLimit, kLimitOrNever };

  const char* flag;
  std::string text;  // the default, until the flag is read
  const char* help;
  int64_t kv::api::ServerOptions::*option_ms;
  Range range = Range::kAny;
};
using ClientTimes = std::array<ClientTime, 7>;

ClientTimes default_client_times();
// Sets the options, and adds a problem for each flag that is wrong.
void take_client_times(const ClientTimes& times, kv::api::ServerOptions& options, Problems& problems);

}  // namespace kvd
