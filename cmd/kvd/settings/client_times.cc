#include "kvd/settings/client_times.h"

#include "kvd/settings/durations.h"

namespace kvd {

ClientTimes default_client_times() {
  using enum ClientTime::Range;
  using Options = kv::api::ServerOptions;
  return {{
      {"client-header-timeout", "10s", "time for a client's TLS handshake, and for the headers of each request",
       &Options::header_timeout_ms, kLimit},
      {"client-body-timeout", "60s",
       "time from a request's headers to its end; watches and keep-alives have no such limit",
       &Options::body_timeout_ms, kLimit},
      {"client-stall-timeout", "60s", "end an answer if its client reads hardly anything of it for this long",
       &Options::stall_timeout_ms, kLimit},
      {"client-idle-timeout", "0", "close a connection that has had no call for this long; 0: never",
       &Options::idle_timeout_ms, kLimitOrNever},
      {"grpc-keepalive-min-time", "5s", "disconnect clients that ping more often than this",
       &Options::keepalive_min_time_ms},
      {"grpc-keepalive-interval", "2h", "ping connections that have been idle for this long",
       &Options::keepalive_interval_ms},
      {"grpc-keepalive-timeout", "20s", "close a connection if a ping is not answered for this long",
       &Options::keepalive_timeout_ms},
  }};
}

void take_client_times(const ClientTimes& times, kv::api::ServerOptions& options, Problems& problems) {
  constexpr int64_t kLeastMs = 1000, kMostMs = 24 * 3600 * 1000;
  for (const ClientTime& time : times) {
    const kv::Result<int64_t> ms = parse_duration_ms(time.flag, time.text);
    options.*time.option_ms = problems.take(ms);
    if (!ms.ok() || time.range == ClientTime::Range::kAny) continue;
    const bool may_be_never = time.range == ClientTime::Range::kLimitOrNever;
    problems.check((*ms >= kLeastMs && *ms <= kMostMs) || (may_be_never && *ms == 0),
                   std::string("--") + time.flag + " must be from 1s to 24h" + (may_be_never ? ", or 0" : ""));
  }
}

}  // namespace kvd
