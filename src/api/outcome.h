// What a client may be told about the end of a unary call. Client libraries retry calls by themselves, depending on the
// code and text of the answer: docs/api.md, "How a call ends", has their rules. So no answer may say "not done" about a
// write that may still take effect. All front ends use these functions.
#pragma once

#include <string_view>

#include "api/call_table.h"
#include "base/status.h"

namespace kv::api {

// The answer to a unary call of `row` whose deadline has passed while the call was worked on.
Status deadline_passed(const Row& row);

// `status`, as it may leave the server.
Status told(const Row& row, Status status);

// etcd's Go client logs in before it resumes a stream, and closes its watches if that fails with one of etcd's own
// texts. So a passing failure of its login gets another text. All other statuses stay as they are.
Status for_another_login(const Row& row, const CallContext& call, Status status);

// Lets the audit log name the user of a call that the gate has refused. Nothing may change its identity afterwards.
inline void name_caller(CallContext& call) {
  if (call.identity.nobody() || call.described.load()) return;
  call.subject.refused = true;
  call.described.store(true, std::memory_order_release);
}

// Logs a call, a watch or a keep-alive that was refused for lack of a login or a permission. The number of lines is
// limited.
void log_denied(std::string_view method, const CallContext& call, const Status& status);

}  // namespace kv::api
