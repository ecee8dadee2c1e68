// Calls of /v2/keys.
#include <algorithm>
#include <map>
#include <mutex>
#include <set>

#include "base/clock.h"
#include "server/local_member.h"
#include "server/reads/long_answer.h"
#include "store/files/read_limit.h"
#include "store/nodes/node_tree.h"

namespace kv::server {
namespace {

using kvdpb::Node;
using kvdpb::NodeRequest;
using kvdpb::NodeResponse;

// The front end turns an answer into JSON on the thread that calls `done`. Raft's threads do that only for short ones.
constexpr size_t kShortAnswerBytes = 4 << 10;

void collect_leases(const Node& node, std::set<int64_t>* leases) {
  if (node.lease() != 0 && leases->size() < store::kMaxNodesWithTtl) leases->insert(node.lease());
  for (const Node& child : node.nodes()) collect_leases(child, leases);
}

// These stay if the leader does not answer, or if a lease has ended by then. Each refresh ends one.
void set_recorded_ttls(Node* node, int64_t now_ms) {
  if (node->has_expires_at_ms()) {
    // An election or a keep-alive may have extended the lease.
    node->set_expires_at_ms(std::max(node->expires_at_ms(), now_ms + 1));
    node->set_ttl_s((node->expires_at_ms() - now_ms + 999) / 1000);
  }
  for (Node& child : *node->mutable_nodes()) set_recorded_ttls(&child, now_ms);
}

void set_ttls(Node* node, const std::map<int64_t, int64_t>& ttls_s, int64_t now_ms) {
  if (const auto ttl = ttls_s.find(node->lease()); ttl != ttls_s.end()) {
    node->set_ttl_s(ttl->second);
    node->set_expires_at_ms(now_ms + ttl->second * 1000);
  }
  for (Node& child : *node->mutable_nodes()) set_ttls(&child, ttls_s, now_ms);
}

// Whether a write without a TTL may remove the one that a directory has.
bool may_remove_directory_ttl(const NodeRequest& request) {
  if (request.method() != NodeRequest::PUT || request.has_ttl_s()) return false;
  if (request.has_prev_exist() && !request.prev_exist()) return false;          // it needs a path where nothing is
  if (request.prev_index() > 0 || !request.prev_value().empty()) return false;  // refused for every directory
  return request.dir() || (request.prev_exist() && request.value().empty());
}

// A response that waits for the leader, or behind its caller's slow reads.
struct Asking {
  Asking(MemoryBudget* budget, std::shared_ptr<ClientRecord> client) : memory(budget, std::move(client)) {}

  DrawnMemory memory;
  NodeResponse response;
  Done<NodeResponse> done;
};

// Collects the remaining times of leases, from several threads.
struct Collecting {
  std::mutex mutex;  // guards all below
  size_t missing = 0;
  std::map<int64_t, int64_t> ttls_s;
};

void add_ttl(int64_t lease, int64_t left_s, int64_t granted_s, std::map<int64_t, int64_t>* ttls_s) {
  // etcd 2 rounds the remaining time up, etcd 3 down.
  if (left_s >= 0) ttls_s->emplace(lease, std::min(left_s + 1, granted_s));
}

}  // namespace

bool LocalMember::replaces_lease(const CallContext& call, const NodeRequest& request) const {
  if (request.method() != NodeRequest::PUT) return false;
  // Otherwise the answer would tell a stranger to the key whether it has a lease.
  if (!rights_of(*store_->auth(), call.identity).permit(request).ok()) return false;
  etcdserverpb::RangeRequest read;
  read.set_key(request.path());
  etcdserverpb::RangeResponse found;
  if (!store_->range(read, &found).ok()) return false;
  // Without a key it is the update of a directory, or it fails.
  return found.kvs().empty() ? request.refresh() || request.prev_exist() : found.kvs(0).lease() != 0;
}

void LocalMember::node(CallPtr call, std::unique_ptr<NodeRequest> request, Done<NodeResponse> done) {
  if (request->method() == NodeRequest::GET) return read_node(std::move(call), std::move(request), std::move(done));
  if (store::parent_bytes(*request) > store::kMaxParentBytes) {
    NodeResponse refusal;
    refusal.set_error_code(store::node_error::kInvalidForm);
    refusal.set_cause("the paths of the directories above the key have more than " +
                      std::to_string(store::kMaxParentBytes) + " bytes together");
    return done(Status(), std::move(refusal));
  }
  write_node(std::move(call), std::move(request), Effort::kMemory, std::move(done));
}

void LocalMember::write_node(CallPtr call, std::unique_ptr<NodeRequest> request, Effort effort,
                             Done<NodeResponse> done) {
  std::unique_ptr<LeaseShares::Grant> grant;
  // Decided here, because members could decide differently.
  if (request->has_ttl_s()) {
    request->set_ttl_s(std::clamp<int64_t>(request->ttl_s(), 1, store::kMaxLeaseTtlS));
    request->set_expires_at_ms(Clock::system().wall_ms() + request->ttl_s() * 1000);
    while (request->lease() == 0) request->set_lease(static_cast<int64_t>(random_number() >> 1));
    const auto [has_room, needed] =
        store::read_with(effort, [&] { return has_room_for_lease(*call, request.get(), &grant); });
    if (needed) {
      auto again = [this, call, request = std::move(request), more = *needed,
                    done = std::move(done)](const Status& turn) mutable {
        turn.ok() ? write_node(std::move(call), std::move(request), more, std::move(done)) : done(turn, {});
      };
      return read_threads_.with(*needed).add_for(call->identity.user, call, std::move(again));
    }
    if (!has_room) return done(errors::too_many_leases(), {});
  }
  // Members of all versions need more rights for a write with a TTL (store/auth/auth_rights.cc), and grant none without
  // a lease.
  if (may_remove_directory_ttl(*request)) request->set_ttl_s(0);
  kvdpb::Command command;
  command.set_allocated_node(request.release());
  const CallPtr client = call;
  propose<NodeResponse>(client, command,
                        [this, call = std::move(call), grant = std::move(grant), done = std::move(done)](
                            Status status, NodeResponse&& response) mutable {
                          if (grant && status.code() == Code::kUnavailable) grant->keep_until(engine_->commit_index());
                          grant.reset();
                          if (!status.ok()) return done(std::move(status), {});
                          add_ttls(call, call->memory, std::move(response), std::move(done));
                        });
}

void LocalMember::read_node(CallPtr call, std::unique_ptr<NodeRequest> request, Done<NodeResponse> done) {
  if (Status refused = require_leader(*call); !refused.ok()) return done(std::move(refused), {});
  if (Status refused = check_readable(!request->quorum()); !refused.ok()) return done(std::move(refused), {});
  CallContext& context = *call;
  const bool linearizable = request->quorum() || !may_read_at_once(context);
  auto serve = [this, call = std::move(call), request = std::move(request),
                done = std::move(done)](const Status& ready) mutable {
    if (!ready.ok()) return done(ready, {});
    serve_node(std::move(call), std::move(request), std::move(done));
  };
  if (!linearizable) return serve(Status());
  read_for(context, std::move(serve));
}

void LocalMember::serve_node(CallPtr call, std::unique_ptr<NodeRequest> request, Done<NodeResponse> done) {
  if (call->cancelled()) return done(errors::canceled(), {});
  auto brief = store::AnswerRoom::brief();
  const std::optional<Effort> needed = try_node(call, call->memory, *request, &brief, Effort::kMemory, done);
  if (!needed) return;
  auto attempt = [this, call, budget = call->memory, request = std::move(request)](
                     Effort effort, store::AnswerRoom* room, Done<NodeResponse>& answer) {
    return try_node(call, budget, *request, room, effort, answer);
  };
  read_threads_.go_on(*needed, std::move(call), std::move(attempt), std::move(done));
}

std::optional<Effort> LocalMember::try_node(const CallPtr& call, MemoryBudget* budget, const NodeRequest& request,
                                            store::AnswerRoom* room, Effort effort, Done<NodeResponse>& done) {
  NodeResponse response;
  // A key and a directory need different permissions, and which one it is is known only once it has been read.
  const auto permitted = [&](const store::Rights& rights) {
    const Status key = rights.permit(request);
    if (!response.has_node()) return key.ok() || rights.permit_to_list(request).ok() ? Status() : key;
    return response.node().dir() ? rights.permit_to_list(request) : key;
  };
  Status status;
  {
    const store::ReadLimit limit(effort);
    status = read_permitted(*call, permitted, [&] {
      KV_RETURN_IF_ERROR(store_->node(request, &response, room));
      if (!store_->auth_enabled()) return Status();
      const auto state = store_->auth();
      return permitted(rights_of(*state, call->identity));
    });
    if (limit.needed()) return limit.needed();
  }
  if (!status.ok()) {
    done(std::move(status), {});
    return std::nullopt;
  }
  if (room->full()) return Effort::kAny;
  room->give_back();  // add_ttls() and the front end draw what they keep
  fill(response.mutable_header());
  response.set_raft_index(static_cast<int64_t>(store_->applied_index()));
  add_ttls(call, budget, std::move(response), std::move(done));
  return std::nullopt;
}

void LocalMember::add_ttls(CallPtr call, MemoryBudget* budget, NodeResponse&& response, Done<NodeResponse> done) {
  if (response.has_node()) set_recorded_ttls(response.mutable_node(), Clock::system().wall_ms());
  if (response.has_prev_node()) set_recorded_ttls(response.mutable_prev_node(), Clock::system().wall_ms());
  std::set<int64_t> leases;
  collect_leases(response.node(), &leases);
  collect_leases(response.prev_node(), &leases);
  for (const int64_t gone : response.revoked_leases()) leases.erase(gone);
  if (!expects_leader()) leases.clear();
  const bool reads = response.action() == "get";  // on the call's own thread, or one for long reads
  if (leases.empty() && reads) return done(Status(), std::move(response));
  const bool is_short = response.ByteSizeLong() <= kShortAnswerBytes;
  if (leases.empty() && is_short) return done(Status(), std::move(response));

  // Many empty files take ten times their encoded size. A single one is never refused.
  const bool is_single = is_short && response.node().nodes().empty();
  const size_t bytes = is_single ? 0 : response.SpaceUsedLong();
  const auto asking = std::make_shared<Asking>(budget, call->client);
  if (bytes > MemoryBudget::kLeastShare) asking->memory.stretch(3 * bytes);  // see make_long_answer()
  // A call that has changed something must be told so.
  if (!asking->memory.resize(bytes) && (reads || response.error_code() != 0))
    return done(errors::no_memory_for_answer(), {});
  asking->memory.force(bytes);
  asking->response = std::move(response);
  asking->done = std::move(done);
  const auto answer = [this, call, asking, is_short] {
    if (is_short) return asking->done(Status(), std::move(asking->response));
    long_reads_.add_first(call, [asking](const Status& turn) {
      turn == errors::canceled() ? asking->done(turn, {}) : asking->done(Status(), std::move(asking->response));
    });
  };
  if (leases.empty()) return answer();
  ask_for_ttls(call, {leases.begin(), leases.end()}, [asking, answer](const std::map<int64_t, int64_t>& ttls_s) {
    const int64_t wall_ms = Clock::system().wall_ms();
    NodeResponse& nodes = asking->response;
    if (nodes.has_node()) set_ttls(nodes.mutable_node(), ttls_s, wall_ms);
    if (nodes.has_prev_node()) set_ttls(nodes.mutable_prev_node(), ttls_s, wall_ms);
    answer();
  });
}

void LocalMember::ask_for_ttls(const CallPtr& call, std::vector<int64_t> leases, TtlsDone done) {
  kvdpb::PeerRequest question;
  question.mutable_lease_time_to_live()->set_id(leases.front());
  question.mutable_more_leases()->Add(leases.begin() + 1, leases.end());
  // A read needs no quorum, so it waits only for a quick election.
  const int64_t timeout_ms = leader() != 0 ? request_timeout_ms() : options_.election_timeout_ms / 2;
  ask_leader(call, std::move(question), timeout_ms,
             [this, call, leases = std::move(leases), done = std::move(done)](const Status& status,
                                                                              kvdpb::PeerResponse&& answer) {
               if (!status.ok()) return done({});
               const int more = static_cast<int>(leases.size()) - 1;
               if (answer.more_ttls_size() != more || answer.more_granted_ttls_size() != more)
                 return ask_for_each_ttl(call, leases, done);
               std::map<int64_t, int64_t> ttls_s;
               add_ttl(leases.front(), answer.lease_time_to_live().ttl(), answer.lease_time_to_live().grantedttl(),
                       &ttls_s);
               for (int i = 0; i < more; ++i)
                 add_ttl(leases[static_cast<size_t>(i) + 1], answer.more_ttls(i), answer.more_granted_ttls(i), &ttls_s);
               done(ttls_s);
             });
}

void LocalMember::ask_for_each_ttl(const CallPtr& call, const std::vector<int64_t>& leases, const TtlsDone& done) {
  const auto all = std::make_shared<Collecting>();
  all->missing = leases.size();
  for (const int64_t id : leases) {
    time_to_live(call, id, [all, id, done](const Status& status, LeaseTimeToLiveResponse&& left) {
      std::unique_lock lock(all->mutex);
      if (status.ok()) add_ttl(id, left.ttl(), left.grantedttl(), &all->ttls_s);
      if (--all->missing > 0) return;
      lock.unlock();
      done(all->ttls_s);
    });
  }
}

}  // namespace kv::server
