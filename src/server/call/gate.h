// Who may make a call at all. Every front end passes through the gate, because the call table wraps its rows with it.
#pragma once

#include <absl/functional/any_invocable.h>

#include <cstdint>

#include "base/status.h"
#include "server/call/call.h"

namespace kv {

// What right a call needs. Where that depends on the request's keys, the gate only makes sure that there is a
// user. The user's rights are checked where the keys are known: at apply for writes, with the state that was read
// for reads (store/auth/auth_rights.h).
enum class Right : uint8_t {
  kOpen,  // every caller: health, reflection, authenticate
  kUser,  // any user, when authentication is on
  kKeys,  // a user with rights to the request's keys
  kEach,  // a stream that may begin; each of its requests is checked separately (Watch, LeaseKeepAlive)
  kSelf,  // a user for itself, otherwise root: the member decides
  kRoot,  // the root role
};

class Gate {
 public:
  virtual ~Gate() = default;
  // False while every caller may do everything. One atomic load, because it is checked for every call.
  virtual bool closed() const = 0;
  // Identifies the caller, records it in call->identity, and checks whether it has `right`. `admitted` is called
  // at most once: before this returns, or later through call->post(), which may drop it if the call has ended.
  virtual void admit(CallPtr call, Right right, absl::AnyInvocable<void(Status)> admitted) = 0;
};

}  // namespace kv
