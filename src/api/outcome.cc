#include "api/outcome.h"

#include <utility>

#include "base/log.h"
#include "base/log_limit.h"
#include "server/call/errors.h"
#include "store/auth/auth_errors.h"

namespace kv::api {

// etcd answers both in the same way. While its own deadline has not passed, its Go client takes DeadlineExceeded and
// Canceled for the end of a single attempt, and sends the call to the next endpoint, even a write.
Status deadline_passed(const Row& row) {
  if (row.reads_only) return {Code::kDeadlineExceeded, "context deadline exceeded"};
  return server::errors::timed_out();
}

Status told(const Row& row, Status status) {
  const bool repeated = status.code() == Code::kDeadlineExceeded || status.code() == Code::kCanceled;
  return repeated && !row.reads_only ? server::errors::timed_out() : std::move(status);
}

Status for_another_login(const Row& row, const CallContext& call, Status status) {
  if (row.deed != Deed::kLogin || !call.is_of_go_client()) return status;
  constexpr std::string_view kAdvice = ": log in again";
  const bool is_passing = status.code() == Code::kUnavailable || status == server::errors::too_many_requests();
  const bool was_asked_for = call.has_leader && status == server::errors::no_leader();
  // At a proxy, the member has added it already.
  if (!is_passing || was_asked_for || status.text().ends_with(kAdvice)) return status;
  return {Code::kUnavailable, status.text() + std::string(kAdvice)};
}

void log_denied(std::string_view method, const CallContext& call, const Status& status) {
  if (status.code() != Code::kPermissionDenied && status.code() != Code::kUnauthenticated &&
      status != store::user_empty_error())
    return;
  static LogLimit limit;
  if (const auto suppressed = limit.next())
    log_warning("call refused",
                {{"method", method}, {"address", call.peer}, {"error", status.text()}, {"suppressed", *suppressed}});
}

}  // namespace kv::api
