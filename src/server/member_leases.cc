// Calls of leases and watches.
#include <absl/cleanup/cleanup.h>

#include <algorithm>

#include "server/local_member.h"
#include "server/reads/long_answer.h"
#include "store/files/read_limit.h"

namespace kv::server {
namespace {

constexpr int64_t kMaxListedWatchers = 1000;
constexpr size_t kMaxListedKeyBytes = 256;
constexpr int kMaxWatcherLists = 8;  // at a time: no event is sent while the hub makes one

kvdpb::WatchersResponse watchers_of(const store::WatchHub& hub, int64_t limit) {
  if (limit <= 0 || limit > kMaxListedWatchers) limit = kMaxListedWatchers;
  kvdpb::WatchersResponse response;
  response.set_count(static_cast<int64_t>(hub.counts().watchers));
  for (const store::WatchHub::Listed& listed : hub.list(static_cast<size_t>(limit))) {
    kvdpb::Watcher& watcher = *response.add_watchers();
    watcher.set_key(listed.spec->key.substr(0, kMaxListedKeyBytes));
    watcher.set_range_end(listed.spec->range_end.substr(0, kMaxListedKeyBytes));
    watcher.set_watch_id(listed.watch_id);
    watcher.set_author(listed.sink->author());
    watcher.set_address(listed.sink->address());
    watcher.set_start_revision(listed.start_revision);
    watcher.set_revision(listed.revision);
    watcher.set_behind(hub.cursor() - listed.revision);
    watcher.set_queued_bytes(static_cast<int64_t>(listed.queued_bytes));
  }
  return response;
}

}  // namespace

bool LocalMember::has_room_for_lease(const CallContext& call, const kvdpb::NodeRequest* node,
                                     std::unique_ptr<LeaseShares::Grant>* grant) {
  LeaseShares& shares = leases_.grants();
  const uint64_t applied_index = store_->applied_index();
  const size_t count = store_->lease_count(), max = shares.max();
  const LeaseShares::State state{count, applied_index, engine_->commit_index(), now_ms()};
  if (call.memory == nullptr || max == 0) return true;
  if (count >= (node != nullptr ? max / 4 * 5 : max)) return false;
  if (call.by_member || !store_->auth_enabled() || store_->auth()->permit_root(call.identity).ok()) return true;
  // What is beyond the limit is kept for refreshes.
  if (count < max) *grant = shares.admit(call.identity.user, state);
  if (!*grant && node != nullptr && replaces_lease(call, *node))
    *grant = shares.admit(call.identity.user, state, /*replaces=*/true);
  return *grant != nullptr;
}

void LocalMember::lease_grant(CallPtr call, std::unique_ptr<LeaseGrantRequest> request, Done<LeaseGrantResponse> done) {
  if (Status bad = store::check(*request); !bad.ok()) return done(std::move(bad), {});
  // Decided here, because members could decide differently: the id, and the minimum TTL, which is etcd's.
  while (request->id() == 0) request->set_id(static_cast<int64_t>(random_number() >> 1));
  std::unique_ptr<LeaseShares::Grant> grant;
  if (!has_room_for_lease(*call, /*node=*/nullptr, &grant)) return done(errors::too_many_leases(), {});
  if (grant) {
    done = [this, grant = std::move(grant), done = std::move(done)](Status status,
                                                                    LeaseGrantResponse&& response) mutable {
      if (status.code() == Code::kUnavailable) grant->keep_until(engine_->commit_index());
      grant.reset();
      done(std::move(status), std::move(response));
    };
  }
  request->set_ttl(std::max(request->ttl(), min_lease_ttl_s()));
  propose(call, &kvdpb::Command::set_allocated_lease_grant, std::move(request), std::move(done));
}

void LocalMember::lease_revoke(CallPtr call, std::unique_ptr<LeaseRevokeRequest> request,
                               Done<LeaseRevokeResponse> done) {
  propose(call, &kvdpb::Command::set_allocated_lease_revoke, std::move(request), std::move(done));
}

void LocalMember::lease_keep_alive(CallPtr call, std::unique_ptr<LeaseKeepAliveRequest> request,
                                   Done<LeaseKeepAliveResponse> done) {
  // Keeping a lease alive keeps the keys on it. A stream can outlast the caller's rights, so each request is checked,
  // with rights that are at least as new as the request.
  const int64_t id = request->id();
  if (is_open_to_all() || call->by_member) return keep_alive(std::move(call), id, std::nullopt, std::move(done));
  const auto who = authorizer_->who(*call);
  if (!who.ok() || !trusts_own_state()) return keep_alive_after_barrier(std::move(call), id, std::move(done));
  // A read barrier waits for all writes before it, and another user can make those slow. The lease must not expire
  // meanwhile. So this member's own rights are asked, and the leader asks its own if they are newer.
  const std::shared_ptr<const store::AuthState> auth = store_->auth();
  kvdpb::RightsCheck check;
  check.set_user(who->user);
  check.set_auth_revision(who->revision);
  check.set_checked_at(auth->revision());
  check_lease(
      call, *who, [this, auth, who = *who, id] { return rights_of(*auth, who).permit_to_write_lease(id); },
      [this, call, id, check = std::move(check), done = std::move(done)](const Status& status) mutable {
        if (!status.ok()) return keep_alive_after_barrier(std::move(call), id, std::move(done));
        keep_alive(std::move(call), id, std::move(check), std::move(done));
      });
}

void LocalMember::keep_alive_after_barrier(CallPtr call, int64_t id, Done<LeaseKeepAliveResponse> done) {
  struct Waiting {
    Done<LeaseKeepAliveResponse> done;  // for the first that takes it
    std::atomic<bool> is_taken{false};
  };
  const auto waiting = std::make_shared<Waiting>();
  waiting->done = std::move(done);
  // The barrier needs this member's own log, which may stand still.
  Leaderless::Registration stall;
  if (call->has_leader) {
    stall = leaderless_.when_lost([waiting] {
      if (!waiting->is_taken.exchange(true)) waiting->done(errors::no_leader(), {});
    });
  }
  CallContext& context = *call;
  read_for(context, [this, call = std::move(call), id, waiting, stall](const Status& ready) mutable {
    if (waiting->is_taken.exchange(true)) return;
    Done<LeaseKeepAliveResponse> answer = std::move(waiting->done);
    if (!ready.ok()) return answer(ready, {});
    if (call->cancelled()) return answer(errors::canceled(), {});
    const auto who = authorizer_->who(*call);
    if (!who.ok()) return answer(who.status(), {});
    auto may_write = [this, who = *who, id] { return rights_of(*store_->auth(), who).permit_to_write_lease(id); };
    check_lease(call, *who, std::move(may_write), [this, call, id, answer = std::move(answer)](Status status) mutable {
      if (!status.ok()) return answer(std::move(status), {});
      keep_alive(std::move(call), id, std::nullopt, std::move(answer));
    });
  });
}

void LocalMember::check_lease(const CallPtr& call, const store::Identity& who, std::function<Status()> check,
                              absl::AnyInvocable<void(Status)> then, Effort effort) {
  auto [verdict, needed] = store::read_with(effort, check);
  if (!needed) return then(std::move(verdict));
  auto again = [this, call, who, check = std::move(check), then = std::move(then),
                more = *needed](const Status& turn) mutable {
    turn.ok() ? check_lease(call, who, std::move(check), std::move(then), more) : then(turn);
  };
  read_threads_.with(*needed).add_for(who.user, call, std::move(again));
}

void LocalMember::keep_alive(CallPtr call, int64_t id, std::optional<kvdpb::RightsCheck> check,
                             Done<LeaseKeepAliveResponse> done) {
  // As in etcd, the header shows the state before the lease was found alive. So a lease that is revoked in one revision
  // is never reported as kept alive in a later one.
  ResponseHeader header;
  fill(&header);
  kvdpb::PeerRequest question;
  question.mutable_lease_keep_alive()->set_id(id);
  const std::optional<uint64_t> checked_at = check ? std::optional(check->checked_at()) : std::nullopt;
  if (check) *question.mutable_rights_check() = *std::move(check);
  ask_leader(call, std::move(question), request_timeout_ms(),
             [this, call, id, checked_at, header, done = std::move(done)](Status status,
                                                                          kvdpb::PeerResponse&& answer) mutable {
               if (is_disowned_) return done(errors::stopped(), {});
               // In both cases the lease lives and ends in another cluster.
               if (alarms_.closed_by_migration()) return done(errors::moved(), {});
               if (alarms_.following()) return done(errors::following(), {});
               if (status.ok() && checked_at && *checked_at != answer.auth_revision() && !answer.is_permitted())
                 return keep_alive_after_barrier(std::move(call), id, std::move(done));
               *answer.mutable_lease_keep_alive()->mutable_header() = header;
               done(std::move(status), std::move(*answer.mutable_lease_keep_alive()));
             });
}

PeerCalls::Reply LocalMember::with_rights_check(const kvdpb::PeerRequest& request, PeerCalls::Reply reply) {
  return [this, id = request.lease_keep_alive().id(), check = request.rights_check(),
          reply = std::move(reply)](kvdpb::PeerResponse&& response) mutable {
    // Only a renewal has a revision. It follows a quorum round, so these rights are at least as new as the request.
    if (response.auth_revision() == 0 || response.auth_revision() == check.checked_at())
      return reply(std::move(response));
    const store::Identity who{check.user(), check.auth_revision()};
    auto may_write = [this, who, id] { return rights_of(*store_->auth(), who).permit_to_write_lease(id); };
    check_lease(OwnCall::of_member(), who, std::move(may_write),
                [response = std::move(response), reply = std::move(reply)](const Status& status) mutable {
                  response.set_is_permitted(status.ok());
                  reply(std::move(response));
                });
  };
}

void LocalMember::lease_time_to_live(CallPtr call, std::unique_ptr<LeaseTimeToLiveRequest> request,
                                     Done<LeaseTimeToLiveResponse> done) {
  // The leader knows the time. This member reads the keys and the rights, once it has all that is committed.
  time_to_live(call, request->id(),
               [this, call, keys = request->keys(), done = std::move(done)](
                   Status status, LeaseTimeToLiveResponse&& response) mutable {
                 if (!status.ok() || (!keys && is_open_to_all())) return done(std::move(status), std::move(response));
                 complete_time_to_live(std::move(call), keys, std::move(response), std::move(done));
               });
}

void LocalMember::time_to_live(CallPtr call, int64_t id, Done<LeaseTimeToLiveResponse> done) {
  kvdpb::PeerRequest question;
  question.mutable_lease_time_to_live()->set_id(id);
  ask_leader(std::move(call), std::move(question), request_timeout_ms(),
             [this, done = std::move(done)](Status status, kvdpb::PeerResponse&& answer) mutable {
               fill(answer.mutable_lease_time_to_live()->mutable_header());
               done(std::move(status), std::move(*answer.mutable_lease_time_to_live()));
             });
}

void LocalMember::complete_time_to_live(CallPtr call, bool with_keys, LeaseTimeToLiveResponse of_leader,
                                        Done<LeaseTimeToLiveResponse> done) {
  auto attempt = [this, call, with_keys, of_leader = std::move(of_leader)](
                     Effort effort, store::AnswerRoom* room,
                     Done<LeaseTimeToLiveResponse>& answer) -> std::optional<Effort> {
    LeaseTimeToLiveResponse response = of_leader;
    const auto may_read = [&](const store::Rights& rights) {
      return rights.permit_to_read_directory_on(response.id());
    };
    const auto [status, needed] = store::read_with(effort, [&]() -> Status {
      if (with_keys) KV_RETURN_IF_ERROR(add_lease_keys(*call, room, &response));
      return read_permitted(*call, may_read, [] { return Status(); });
    });
    if (needed) return needed;
    if (status.ok() && room->full()) return Effort::kAny;
    answer(status, status.ok() ? std::move(response) : LeaseTimeToLiveResponse());
    return std::nullopt;
  };
  CallContext& context = *call;
  read_for(context, [this, call = std::move(call), attempt = std::move(attempt),
                     done = std::move(done)](const Status& ready) mutable {
    if (!ready.ok()) return done(ready, {});
    auto brief = store::AnswerRoom::brief();
    if (const std::optional<Effort> needed = attempt(Effort::kMemory, &brief, done))
      read_threads_.go_on(*needed, std::move(call), std::move(attempt), std::move(done));
  });
}

Status LocalMember::add_lease_keys(const CallContext& call, store::AnswerRoom* room,
                                   LeaseTimeToLiveResponse* response) {
  const int64_t id = response->id();
  // A lease may have millions of keys. They must not be read for a caller who will be refused.
  KV_RETURN_IF_ERROR(read_permitted(
      call, [id](const store::Rights& rights) { return rights.permit_to_read_lease(id); }, [] { return Status(); }));
  const bool had_lease = response->grantedttl() != 0;
  if (!had_lease) return {};
  bool exists = false;
  auto keys = store_->lease_keys(id, room, &exists);
  if (!keys.ok() || room->full()) return keys.status();
  // The lease may have got more keys since that check, or have ended since the leader's answer.
  KV_RETURN_IF_ERROR(read_permitted(
      call, [&](const store::Rights& rights) { return rights.permit_to_read_keys(*keys); }, [] { return Status(); }));
  if (exists) {
    for (std::string& key : *keys) response->add_keys(std::move(key));
  } else {
    response->set_ttl(-1);
    response->clear_grantedttl();
  }
  response->clear_header();  // it is older than the keys
  fill(response->mutable_header());
  return {};
}

void LocalMember::lease_leases(CallPtr call, std::unique_ptr<LeaseLeasesRequest>, Done<LeaseLeasesResponse> done) {
  CallContext& context = *call;
  // There may be a hundred thousand leases, and the rights to each are checked.
  auto list = [this, call](store::AnswerRoom* room, Done<LeaseLeasesResponse>& answer) {
    constexpr size_t kBytesPerLease = 40;  // it counts twice, which covers the copies that are sorted
    if (!room->take(kBytesPerLease * store_->lease_count()) || !room->look(0)) return false;
    LeaseLeasesResponse response;
    // etcd's rule: a client may see the leases only if it may read the keys on them.
    Status read = read_permitted(
        *call,
        [&](const store::Rights& rights) {
          KV_RETURN_IF_ERROR(rights.permit_to_read_keys({}));  // there may be no lease, but there must be a user
          for (const store::Lease& lease : store_->leases()) {
            if (call->cancelled()) return errors::canceled();
            KV_RETURN_IF_ERROR(rights.permit_to_read_lease(lease.id));
          }
          return Status();
        },
        [&] {
          response.Clear();
          for (const int64_t id : leases_.lease_ids()) response.add_leases()->set_id(id);
          return Status();
        });
    if (read.ok()) fill(response.mutable_header());
    answer(read, read.ok() ? std::move(response) : LeaseLeasesResponse());
    return true;
  };
  read_for(context, [this, call = std::move(call), list, done = std::move(done)](const Status& ready) mutable {
    ready.ok() ? make_long_answer(long_reads_, std::move(call), list, std::move(done)) : done(ready, {});
  });
}

std::unique_ptr<WatchStream> LocalMember::watch(CallPtr call, std::shared_ptr<WatchStream::Responses> sink) {
  const bool needs_leader = call->has_leader;
  if (Status refused = require_leader(*call); !refused.ok()) {
    sink->finish(std::move(refused));
    return nullptr;
  }
  if (Status refused = check_readable(/*from_own_state=*/true); !refused.ok()) {
    sink->finish(std::move(refused));
    return nullptr;
  }
  // Several I/O threads can open and drop streams faster than the hub closes them. Strangers are refused first.
  constexpr size_t kMaxClosingForStrangers = 6000, kMaxClosingForUsers = 12'000;
  const bool is_user = call->by_member || (call->client && call->client->has_user());
  if (watch_parts_.hub->closing_streams() > (is_user ? kMaxClosingForUsers : kMaxClosingForStrangers)) {
    sink->finish({Code::kUnavailable, "etcdserver: too many watch streams are being closed"});  // clients try again
    return nullptr;
  }
  auto stream = std::make_unique<WatchStream>(watch_parts_, std::move(call), std::move(sink));
  if (needs_leader) stream->end_without(leaderless_);
  return stream;
}

void LocalMember::list_watchers(CallPtr, std::unique_ptr<kvdpb::WatchersRequest> request,
                                Done<kvdpb::WatchersResponse> done) {
  if (watcher_lists_.fetch_add(1) >= kMaxWatcherLists) {
    watcher_lists_.fetch_sub(1);
    return done(errors::too_many_requests(), {});
  }
  const auto answer = std::make_shared<Done<kvdpb::WatchersResponse>>(std::move(done));
  // A hub that has stopped destroys its work without running it.
  absl::Cleanup dropped = [answer] { (*answer)(errors::stopped(), {}); };
  (void)watch_parts_.hub->post(
      [this, limit = request->limit(), answer, dropped = std::move(dropped)](store::WatchHub& hub) mutable {
        std::move(dropped).Cancel();
        kvdpb::WatchersResponse response = watchers_of(hub, limit);
        fill(response.mutable_header());
        response.mutable_header()->set_revision(hub.cursor());
        watcher_lists_.fetch_sub(1);
        (*answer)(Status(), std::move(response));
      });
}

LeaseCalls::Options LocalMember::lease_options(const MemberOptions& options) {
  LeaseCalls::Options leases;
  leases.lessor.checkpoints = options.lease_checkpoints;
  leases.lessor.checkpoint_interval_ms = options.lease_checkpoint_interval_ms;
  return leases;
}

void LocalMember::start_leases() {
  LeaseThread::Ports ports;
  ports.store = store_.get();
  ports.engine = engine_.get();
  ports.peers = &peer_calls_;
  ports.clock = &Clock::system();
  ports.record_authors = options_.record_authors;
  ports.run_slowly = [this](absl::AnyInvocable<void()> work) { return heavy_work_.push(std::move(work)); };
  leases_.start(ports);
}

int64_t LocalMember::min_lease_ttl_s() const {
  const int64_t ticks = options_.election_timeout_ms / options_.heartbeat_interval_ms;
  return (3 * ticks / 2 * options_.heartbeat_interval_ms + 999) / 1000;
}

void LocalMember::ask_leader(CallPtr call, kvdpb::PeerRequest question, int64_t timeout_ms, LeaseThread::Done done) {
  // A follower whose disk hangs can still ask.
  if (call->has_leader && (!expects_leader() || is_cut_off_)) return done(errors::no_leader(), {});
  // Raft's thread ends thousands of questions at once. Only the answer to a keep-alive is cheap enough for it.
  if (!question.has_lease_keep_alive()) {
    done = [call, then = std::move(done)](Status status, kvdpb::PeerResponse&& answer) mutable {
      call->post([then = std::move(then), status = std::move(status), answer = std::move(answer)]() mutable {
        then(std::move(status), std::move(answer));
      });
    };
  }
  leases_.ask(std::move(question), std::move(call), now_ms() + timeout_ms, std::move(done));
}

}  // namespace kv::server
