// The gate judges by the member's own users and roles. Those of a member that joins or was away are missing or old, and
// an empty state says that authentication is off. So calls for root first wait until the member has caught up.
#pragma once

#include <absl/functional/any_invocable.h>

#include <cstdint>

#include "api/call_table.h"
#include "server/member.h"

namespace kv::api {

// How new the state must be that judges a call.
enum class Freshness : uint8_t {
  kAnyState,   // the member's own. A member that does not trust its state must catch up first
  kIfQuorum,   // the cluster's; the member's own if it trusts it, no quorum answers, and no other member leads
  kConfirmed,  // the cluster's, as of the call's arrival
};

// Makes the table's unary calls for root wait before they reach the gate. A new row gets kConfirmed. Without a quorum
// such a call fails as a linearizable read does, and has no effect. `member` must outlive the table.
void catch_up_before_root_calls(CallTable& table, server::Member& member);

// For a stream whose request has arrived, which may be long after the gate let it begin. `judged` is called once, on
// the call's thread, with the gate's refusal or the error of a linearizable read. It is not called for a cancelled
// call.
void judge_root_stream(server::Member& member, CallPtr call, Freshness freshness,
                       absl::AnyInvocable<void(Status)> judged);

// Whether the caller that the gate has admitted is still root, by the member's own state. Any thread.
Status check_still_root(Gate& gate, const CallContext& call);

}  // namespace kv::api
