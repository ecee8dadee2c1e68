#include "api/services/fresh_rights.h"

#include <memory>
#include <optional>
#include <string_view>
#include <utility>

#include "api/outcome.h"
#include "server/call/errors.h"

namespace kv::api {
namespace {

bool can_judge_alone(const server::Member& member) { return member.applied_index() != 0 && member.trusts_own_state(); }

// Calls `then` at once, or later on the call's thread.
void catch_up(server::Member& member, CallPtr call, Freshness freshness, absl::AnyInvocable<void(Status)> then) {
  if (freshness == Freshness::kAnyState && can_judge_alone(member)) return then(Status());
  if (call->has_leader && !member.expects_leader()) return then(server::errors::no_leader());
  // AuthStatus is a linearizable read that needs no rights.
  member.auth_status(
      std::move(call), std::make_unique<etcdserverpb::AuthStatusRequest>(),
      [&member, freshness, then = std::move(then)](Status status, etcdserverpb::AuthStatusResponse&&) mutable {
        // Another leader has a quorum, and so a newer state than this member can get.
        const bool lags = freshness == Freshness::kIfQuorum && member.leader() != 0 && member.leader() != member.id();
        const bool own_state_will_do = freshness != Freshness::kConfirmed && !lags && can_judge_alone(member);
        then(own_state_will_do ? Status() : std::move(status));
      });
}

// nullopt: the member judges the call again itself, when it applies it or after a linearizable read.
std::optional<Freshness> freshness_of(std::string_view path) {
  if (path.starts_with("/etcdserverpb.Auth/") || path == "/etcdserverpb.KV/Compact") return std::nullopt;
  // These concern one member, and are needed most when the cluster is in trouble.
  const bool local = path.starts_with("/kvdpb.Activity/") || path == "/etcdserverpb.Maintenance/Hash" ||
                     path == "/etcdserverpb.Maintenance/HashKV" || path == "/etcdserverpb.Maintenance/Defragment";
  return local ? Freshness::kAnyState : Freshness::kConfirmed;
}

void refuse_root_call(CallContext& call, Status status, UnaryDone done) {
  name_caller(call);
  done(std::move(status), nullptr);
}

void catch_up_before(Row* row, server::Member& member, Freshness freshness) {
  row->unary = [&member, freshness, leader_only = row->path.ends_with("/MoveLeader"),
                least = row->right_for ? Right::kUser : Right::kRoot,
                guarded = std::move(row->unary)](CallPtr call, MessagePtr request, UnaryDone done) {
    // Another member only refuses.
    if (leader_only && member.leader() != member.id())
      return guarded(std::move(call), std::move(request), std::move(done));
    auto go_on = [&guarded, call, request = std::move(request), done = std::move(done)](Status status) mutable {
      if (!status.ok()) return refuse_root_call(*call, std::move(status), std::move(done));
      guarded(std::move(call), std::move(request), std::move(done));
    };
    auto wait = [&member, freshness, call, go_on = std::move(go_on)](Status admitted) mutable {
      if (!admitted.ok()) return go_on(std::move(admitted));
      catch_up(member, std::move(call), freshness, std::move(go_on));
    };
    // A stranger is refused without the wait, and its token is not verified on the engine's thread.
    if (member.gate().closed() && call->identity.nobody()) return member.gate().admit(call, least, std::move(wait));
    wait(Status());
  };
}

}  // namespace

void catch_up_before_root_calls(CallTable& table, server::Member& member) {
  for (const auto& row : table.rows()) {
    if (row->right != Right::kRoot || row->kind != Kind::kUnary) continue;
    if (const auto freshness = freshness_of(row->path)) catch_up_before(row.get(), member, *freshness);
  }
}

void judge_root_stream(server::Member& member, CallPtr call, Freshness freshness,
                       absl::AnyInvocable<void(Status)> judged) {
  auto tell = [call, judged = std::move(judged)](Status status) mutable {
    call->post([call, judged = std::move(judged), status = std::move(status)]() mutable {
      if (!call->cancelled()) judged(std::move(status));
    });
  };
  catch_up(member, call, freshness, [&gate = member.gate(), call, tell = std::move(tell)](Status status) mutable {
    if (!status.ok() || !gate.closed()) return tell(std::move(status));
    gate.admit(call, Right::kRoot, std::move(tell));
  });
}

Status check_still_root(Gate& gate, const CallContext& call) {
  // The copy has neither token nor password, so the gate answers at once. The call itself must not change any more.
  const auto answer = std::make_shared<Status>(Code::kInternal, "the gate did not answer");
  gate.admit(OwnCall::on_behalf_of(call), Right::kRoot, [answer](Status status) { *answer = std::move(status); });
  return *answer;
}

}  // namespace kv::api
