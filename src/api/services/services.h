// etcd's v3 services as rows of the call table: each row names the call, the right it needs, and the member's method
// that answers it. The rules of the key space are elsewhere.
#pragma once

#include "api/call_table.h"
#include "server/call/errors.h"
#include "server/member.h"

namespace kv::api {

// `member` must outlive the table.
void add_kv(CallTable& table, server::Member& member);
void add_lease(CallTable& table, server::Member& member);
void add_watch(CallTable& table, server::Member& member);
void add_cluster(CallTable& table, server::Member& member);
void add_maintenance(CallTable& table, server::Member& member);
void add_auth(CallTable& table, server::Member& member);
void add_activity(CallTable& table, server::Member& member);

// Whether a described call may still be carried out. A front end first cancels a call and then reports it, perhaps
// while another thread parses its request. With the opposite order here, either the report has the user and the keys,
// or the call has no effect.
inline bool may_carry_out(CallContext& call) {
  call.described.store(true, std::memory_order_seq_cst);
  return !call.cancelled();
}

// The row of a call that a method of the member answers.
template <typename Request, typename Response>
Row member_row(std::string path, Right right, server::Member& member,
               void (server::Member::*method)(CallPtr, std::unique_ptr<Request>, Done<Response>)) {
  return unary_row<Request, Response>(
      std::move(path), right, [&member, method](CallPtr call, std::unique_ptr<Request> request, Done<Response> done) {
        if (!may_carry_out(*call)) return done(server::errors::canceled(), {});
        (member.*method)(std::move(call), std::move(request), std::move(done));
      });
}

// The same for a call that changes nothing, see Row::reads_only.
template <typename Request, typename Response>
Row read_row(std::string path, Right right, server::Member& member,
             void (server::Member::*method)(CallPtr, std::unique_ptr<Request>, Done<Response>)) {
  Row row = member_row(std::move(path), right, member, method);
  row.reads_only = true;
  return row;
}

}  // namespace kv::api
