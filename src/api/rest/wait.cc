#include "api/rest/wait.h"

#include <algorithm>
#include <charconv>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <utility>

#include "api/rest/node_json.h"
#include "server/call/errors.h"
#include "server/recipes/own_watch.h"
#include "store/nodes/node_actions.h"
#include "store/nodes/node_tree.h"

namespace kv::api {
namespace {

using etcdserverpb::RangeRequest;
using etcdserverpb::RangeResponse;
using etcdserverpb::WatchCreateRequest;
using etcdserverpb::WatchResponse;
using Events = std::span<const mvccpb::Event* const>;

// How often a comment is sent, so that proxies don't take a quiet stream of events for a dead one.
constexpr int64_t kHeartbeatMs = 15'000;

// A wait from the past holds back its head while the history is read, because it may have to answer with an error.
constexpr int64_t kHoldHeadMs = 100;
constexpr int64_t kRevisionsPerMs = 20;  // it holds longer for a longer history

// A wait that is not recursive reads history again after each deletion below its path, but only this often.
constexpr int kMaxRemovalChecks = 32;

void set_node(const mvccpb::KeyValue& kv, kvdpb::Node* node) {
  node->set_key(kv.key());
  node->set_value(kv.value());
  node->set_created_index(kv.create_revision());
  node->set_modified_index(kv.mod_revision());
}

// The expiry as it was when the event happened.
void set_expiry(int64_t expires_at_ms, int64_t now_ms, kvdpb::Node* node) {
  if (expires_at_ms == 0) return;
  node->set_expires_at_ms(expires_at_ms);
  node->set_ttl_s(std::max<int64_t>((expires_at_ms - now_ms + 999) / 1000, 0));
}

// Escapes can make it six times as long as its values. So a long one is allocated once, with room for its framing.
std::string json_of(const kvdpb::NodeResponse& told) {
  constexpr size_t kLongBytes = 16 << 10, kFramingBytes = 256;
  if (told.node().value().size() + told.prev_node().value().size() < kLongBytes) return node_answer(told);
  const size_t bytes = node_bytes_at_most(told.node()) + node_bytes_at_most(told.prev_node()) + kFramingBytes;
  return node_answer(told, /*without_nodes=*/false, bytes);
}

// What a wait for one answer has learnt of a revision. A large one arrives in fragments, which are not kept.
struct RevisionSeen {
  int64_t revision;
  store::NodeAction action;
  int keys = 0;                    // that concern the wait
  kvdpb::NodeResponse first{};     // of those
  bool removes_directory = false;  // that of the action, and it concerns the wait
  bool deletes_below = false;      // the wait's path
  // When the oldest of the keys was created that it has changed below the action's path, and below the wait's.
  int64_t oldest_of_action = revision;
  int64_t oldest_of_wait = revision;
};

class Wait : public std::enable_shared_from_this<Wait> {
 public:
  Wait(server::Member& member, std::shared_ptr<HttpExchange> exchange, CallPtr call, NodeCall request,
       std::shared_ptr<std::atomic<int64_t>> waits, Activity* activity)
      : member_(member),
        report_(activity, "/v2/keys?wait", Deed::kRead, call),
        exchange_(std::move(exchange)),
        call_(std::move(call)),
        request_(std::move(request)),
        waits_(std::move(waits)) {
    waits_->fetch_add(1);
    events_ = exchange_->request().header("accept").starts_with("text/event-stream");
    if (!events_) return;
    // A browser that reconnects says which event it had last.
    const std::string_view last = exchange_->request().header("last-event-id");
    int64_t index = 0;
    const auto [end, wrong] = std::from_chars(last.data(), last.data() + last.size(), index);
    if (wrong == std::errc() && end == last.data() + last.size() && index > 0 && index < INT64_MAX)
      request_.wait_index = index + 1;
    request_.stream = true;
  }

  ~Wait() { waits_->fetch_sub(1); }

  void open() {
    exchange_->on_cancel = [self = shared_from_this()] { self->over(); };
    exchange_->on_closed = [self = shared_from_this()] { self->over(); };
    exchange_->on_server_stop = [self = shared_from_this()] { self->end_at_stop(); };
    if (!member_.gate().closed()) return look();
    member_.gate().admit(call_, Right::kKeys, [self = shared_from_this()](const Status& admitted) {
      admitted.ok() ? self->look() : self->fail(admitted);
    });
  }

 private:
  // Finds the newest revision, and whether the history reaches back far enough: both must be known before the
  // head is sent.
  void look() {
    const std::string& path = request_.node.path();
    report_.describe({.key = path, .range_end = request_.node.recursive() ? store::below_end(path) : ""});
    // The watch would be refused only after the head.
    const bool needs_right_to_range = request_.node.recursive() && member_.gate().closed();
    read(path, needs_right_to_range ? store::below_end(path) : "", 0,
         [](Wait& self, const Status& status, const RangeResponse& now) {
           if (!status.ok()) return self.fail(status);
           self.index_ = now.header().revision();
           self.raft_term_ = now.header().raft_term();
           self.raft_index_ = self.member_.applied_index();
           if (self.request_.wait_index == 0) self.request_.wait_index = self.index_ + 1;
           // A member that lags does not know what the path is at a later index.
           const bool is_file = now.count() > 0 && self.request_.wait_index == self.index_ + 1;
           if (self.request_.node.recursive() || self.request_.stream || is_file) return self.look_back();
           // A client that waits for a directory is told of its removal. The path may have been one, or may become one.
           // Its user may have the right to one key only.
           const std::string& place = self.request_.node.path();
           self.read(place, store::below_end(place), 0, [](Wait& again, const Status& there, const RangeResponse&) {
             again.may_be_directory_ = there.ok();
             again.look_back();
           });
         });
  }

  void look_back() {
    if (request_.wait_index > index_) return begin();
    read(request_.node.path(), "", request_.wait_index, [](Wait& self, const Status& there, const RangeResponse&) {
      if (there.code() == Code::kOutOfRange) return self.exchange_->respond(self.cleared());
      there.ok() ? self.begin() : self.fail(there);
    });
  }

  // Clients read all their keys again after this error.
  HttpResponse cleared() const {
    return node_error_response({401, "the requested history has been cleared [" + std::to_string(index_) + "/" +
                                         std::to_string(request_.wait_index) + "]"},
                               member_.cluster_id(), index_);
  }

  template <typename Next>
  void read(const std::string& key, const std::string& range_end, int64_t revision, Next next) {
    auto request = std::make_unique<RangeRequest>();
    request->set_key(key);
    request->set_range_end(range_end);
    request->set_revision(revision);
    request->set_count_only(true);
    request->set_serializable(true);
    member_.range(call_, std::move(request),
                  [self = shared_from_this(), next](const Status& status, const RangeResponse& response) {
                    next(*self, status, response);
                  });
  }

  // False when the exchange was over before the head.
  bool send_head() {
    std::call_once(head_once_, [this] { has_head_ = exchange_->start(make_head()); });
    return has_head_;
  }

  // False when it is too late: the head has been sent.
  bool answer_instead(HttpResponse error) {
    std::call_once(head_once_, [&] { exchange_->respond(std::move(error)); });
    if (!has_head_) stop_watching();  // as in finish()
    return !has_head_;
  }

  HttpResponse make_head() const {
    HttpResponse head;
    head.content_type = events_ ? "text/event-stream" : "application/json";
    add_node_headers(&head, member_.cluster_id(), index_);
    add_raft_headers(&head, raft_index_, raft_term_);
    if (events_) head.headers.emplace_back("Cache-Control", "no-cache");
    return head;
  }

  void begin() {
    report_.end(Code::kOk);
    const bool only_head = exchange_->request().method == "HEAD";
    if (!request_.stream && !only_head && request_.wait_index <= index_) {
      exchange_->post([self = shared_from_this(), ms = kHoldHeadMs + (index_ - request_.wait_index) / kRevisionsPerMs] {
        self->exchange_->call_after(ms, [self] { self->send_head(); });
      });
    } else if (!send_head()) {
      return;
    }
    if (only_head) return finish();
    watch_from(request_.wait_index);
    if (events_) exchange_->post([self = shared_from_this()] { self->beat(); });
  }

  // Replaces an earlier watch. A later call must be posted, so that it can't overtake this one.
  void watch_from(int64_t revision) {
    WatchCreateRequest request;
    const std::string& path = request_.node.path();
    request.set_key(path);
    if (request_.node.recursive() || may_be_directory_) request.set_range_end(store::below_end(path));
    request.set_start_revision(revision);
    request.set_prev_kv(true);
    request.set_fragment(true);  // a revision may be larger than the budget
    auto watch = server::OwnWatch::start(
        member_, call_, std::move(request),
        [weak = weak_from_this(), wanted = true](const Status& status, const WatchResponse* response) mutable {
          if (const auto self = weak.lock(); self && wanted) wanted = self->on_response(status, response);
        },
        {.queued_bytes = [exchange = exchange_] { return exchange->queued_bytes(); },
         .on_drained = [exchange = exchange_](
                           size_t below_bytes,
                           absl::AnyInvocable<void()> ready) { exchange->on_drained(below_bytes, std::move(ready)); }});
    const std::lock_guard lock(mutex_);
    if (!over_) watch_.swap(watch);
  }

  // This and the functions that it calls return whether more events of this watch are wanted.
  bool on_response(const Status& status, const WatchResponse* response) {
    if (!status.ok() || response == nullptr || response->canceled()) {
      if (unfinished_revision_ != 0 && !events_) {
        // Its client would resume after that revision, and miss the rest of it.
        if (exchange_->write(cleared().body)) finish();
      } else if (send_head()) {
        exchange_->break_off();
      }
      return false;
    }
    for (Events rest(response->events().data(), static_cast<size_t>(response->events_size())); !rest.empty();) {
      const int64_t revision = rest.front()->kv().mod_revision();
      size_t count = 1;
      while (count < rest.size() && rest[count]->kv().mod_revision() == revision) ++count;
      const Events events = rest.first(count);
      rest = rest.subspan(count);
      if (seen_ && seen_->revision != revision && !answer()) return false;
      const store::NodeAction action = member_.node_action(revision);
      if (action.action == store::kRefreshAction) continue;
      const bool is_whole = !rest.empty() || !response->fragment();
      if (!(request_.stream ? stream(events, revision, action, is_whole) : note(events, revision, action)))
        return false;
    }
    if (request_.stream) return response->fragment() || finish_revision();
    return !seen_ || (response->fragment() ? keep_seen() : answer());
  }

  // A browser resumes after the last id that it got. So only a revision's last event has the revision as its id.
  bool stream(Events events, int64_t revision, const store::NodeAction& action, bool ends_revision) {
    const auto matters = [this](const mvccpb::Event* event) { return concerns(event->kv().key()); };
    auto left = std::ranges::count_if(events, matters);
    for (const mvccpb::Event* event : events) {
      if (!matters(event)) continue;
      const bool is_last = --left == 0 && ends_revision;
      if (unfinished_revision_ != revision && !finish_revision()) return false;
      unfinished_revision_ = is_last ? 0 : revision;
      if (!send_head() || !exchange_->write(framed(change_of(*event, action), is_last ? revision : revision - 1)))
        return false;
    }
    return true;
  }

  // The last fragments of a revision may have no event for this wait. An id without data moves a browser on.
  bool finish_revision() {
    const int64_t revision = std::exchange(unfinished_revision_, 0);
    return revision == 0 || !events_ || exchange_->write("id: " + std::to_string(revision) + "\n\n");
  }

  // Adds events of one revision to seen_.
  bool note(Events events, int64_t revision, const store::NodeAction& action) {
    if (!seen_) seen_ = {.revision = revision, .action = action};
    RevisionSeen& seen = *seen_;
    const std::string& path = request_.node.path();
    const std::string below_action = store::below_begin(seen.action.path), below_wait = store::below_begin(path);
    for (const mvccpb::Event* event : events) {
      const std::string& key = event->kv().key();
      const int64_t created = event->has_prev_kv() ? event->prev_kv().create_revision() : revision;
      if (key.starts_with(below_action)) seen.oldest_of_action = std::min(seen.oldest_of_action, created);
      if (key.starts_with(below_wait)) seen.oldest_of_wait = std::min(seen.oldest_of_wait, created);
      if (removes_directory(*event, seen.action)) {
        seen.removes_directory = seen.removes_directory || concerns_removed(key, seen.action.path);
      } else if (concerns(key)) {
        if (seen.keys++ == 0) seen.first = change_of(*event, seen.action);
      } else if (may_be_directory_ && key != seen.action.path && event->type() == mvccpb::Event::DELETE) {
        seen.deletes_below = seen.deletes_below || key.starts_with(below_wait);
      }
    }
    // The rest of the revision can't change the answer then. Waiting would cost memory, and the head may be sent
    // meanwhile.
    const bool is_settled = seen.keys + seen.removes_directory > 1 && (has_index_ || seen.action.path.empty());
    return is_settled ? answer() : true;
  }

  // Until the next fragment. Its first change may have megabytes.
  bool keep_seen() {
    if (seen_memory_.resize(seen_->first.ByteSizeLong())) return true;
    seen_.reset();
    if (!answer_instead(node_failure(server::errors::no_memory_for_answer(), member_.cluster_id())))
      exchange_->break_off();
    stop_watching();
    return false;
  }

  // Ends a wait for one answer, if the revision that it has seen matters to it.
  bool answer() {
    RevisionSeen seen = *std::exchange(seen_, std::nullopt);
    (void)seen_memory_.resize(0);
    const int64_t revision = seen.revision;
    if (!seen.removes_directory && seen.keys == 0) {
      if (!seen.deletes_below || request_.node.path() == "/") return true;
      if (++removal_checks_ > kMaxRemovalChecks) {
        ask_to_read_again();
        return false;
      }
      kvdpb::NodeResponse removal = removal_of({.action = action_of(true, seen.action), .path = request_.node.path()},
                                               revision, seen.oldest_of_wait);
      exchange_->post([self = shared_from_this(), removal = std::move(removal)] { self->check_removal(removal); });
      return false;
    }
    kvdpb::NodeResponse told =
        seen.removes_directory ? removal_of(seen.action, revision, seen.oldest_of_action) : std::move(seen.first);
    if (seen.keys + seen.removes_directory > 1) {
      // One answer can't report them all, and a client's next wait begins after the index that it is told.
      if (has_index_) {
        ask_to_read_again();
        return false;
      }
      // This client would not ask for this revision after an empty answer. With the index before it, it does.
      told.mutable_node()->set_modified_index(revision - 1);
    }
    finish_with(told);
    return false;
  }

  // Keys below the path were deleted, by gRPC or by a call that is forgotten. Their directory is gone if they were the
  // last ones, unless it was made through /v2 and still exists. Otherwise the wait goes on.
  void check_removal(const kvdpb::NodeResponse& removal) {
    const std::string& path = request_.node.path();
    read(store::below_begin(path), store::below_end(path), removal.node().modified_index(),
         [removal](Wait& self, const Status& status, const RangeResponse& left) {
           if (!status.ok()) return self.ask_to_read_again();
           left.count() > 0 ? self.watch_after(removal.node().modified_index()) : self.check_directory(removal);
         });
  }

  void check_directory(const kvdpb::NodeResponse& removal) {
    auto request = std::make_unique<kvdpb::NodeRequest>();
    request->set_path(request_.node.path());
    member_.node(call_, std::move(request),
                 [self = shared_from_this(), removal](const Status& status, const kvdpb::NodeResponse& now) {
                   const int64_t revision = removal.node().modified_index(), created = now.node().created_index();
                   if (now.node().dir() && created > 0 && created < revision) return self->watch_after(revision);
                   // A key has taken its place since, and may hide a directory that stayed. That change is the news.
                   const bool replaced = !now.node().dir() && now.node().modified_index() > revision;
                   if (replaced && !self->has_index_) return self->watch_after(revision);
                   // The present does not show at which revision of the past the directory was removed.
                   !status.ok() || self->has_index_ ? self->ask_to_read_again() : self->finish_with(removal);
                 });
  }

  void watch_after(int64_t revision) {
    exchange_->post([self = shared_from_this(), revision] { self->watch_from(revision + 1); });
  }

  void finish_with(const kvdpb::NodeResponse& told) {
    if (send_head() && exchange_->write(json_of(told))) finish();
  }

  // After the head, an empty answer makes the client ask again, as etcd's does when a wait times out.
  void ask_to_read_again() {
    if (!answer_instead(cleared())) finish();
  }

  // A wait for one answer ends empty: v2's clients would take an error after the head for an event.
  void end_at_stop() {
    HttpResponse error = node_failure(server::errors::stopped(), member_.cluster_id());
    if (answer_instead(error)) return;
    if (request_.stream) exchange_->write(events_ ? "event: error\ndata: " + error.body + "\n" : error.body);
    finish();
  }

  static bool is_below(const std::string& key, const std::string& directory) {
    return key.starts_with(store::below_begin(directory));
  }

  static bool removes_directory(const mvccpb::Event& event, const store::NodeAction& action) {
    return event.type() == mvccpb::Event::DELETE && !action.path.empty() && is_below(event.kv().key(), action.path);
  }

  // `key` was removed with `directory`, which may be above this wait's path or below it.
  bool concerns_removed(const std::string& key, const std::string& directory) const {
    const std::string& path = request_.node.path();
    if (path == directory || is_below(path, directory)) return key == path || is_below(key, path);
    return concerns(directory);
  }

  // The removal of a directory is one event, as in etcd: the next wait begins at the next index, so a client that got
  // the first of its keys would never learn of the others.
  static kvdpb::NodeResponse removal_of(const store::NodeAction& action, int64_t revision, int64_t created) {
    kvdpb::NodeResponse told;
    told.set_action(action.action);
    kvdpb::Node& node = *told.mutable_node();
    node.set_key(action.path);
    node.set_dir(true);
    node.set_created_index(created);
    *told.mutable_prev_node() = node;
    told.mutable_prev_node()->set_modified_index(created);
    set_expiry(action.prev_expires_at_ms, action.done_at_ms, told.mutable_prev_node());
    node.set_modified_index(revision);
    return told;
  }

  bool concerns(const std::string& key) const {
    const std::string& path = request_.node.path();
    if (key == path) return true;
    if (!request_.node.recursive()) return false;
    const std::string below = store::below_begin(path);
    if (!key.starts_with(below) || clean_node_path(key) != key) return false;
    // Hidden nodes are shown only to clients that ask for them by name.
    for (size_t name = below.size(); name < key.size(); name = key.find('/', name) + 1) {
      if (key[name] == '_') return false;
      if (key.find('/', name) == std::string::npos) break;
    }
    return true;
  }

  static std::string action_of(bool deleted, const store::NodeAction& action) {
    return !action.action.empty() ? action.action : deleted ? "delete" : "set";
  }

  static kvdpb::NodeResponse change_of(const mvccpb::Event& event, const store::NodeAction& action) {
    kvdpb::NodeResponse response;
    const bool deleted = event.type() == mvccpb::Event::DELETE;
    response.set_action(action_of(deleted, action));
    set_node(event.kv(), response.mutable_node());
    if (deleted) {
      response.mutable_node()->clear_value();
      // A file that a directory has replaced.
      const bool replaced = event.kv().key() == action.path && action.makes_directory;
      response.mutable_node()->set_dir(replaced);
      response.mutable_node()->set_created_index(replaced ? event.kv().mod_revision()
                                                          : event.prev_kv().create_revision());
    }
    if (event.has_prev_kv() && event.prev_kv().mod_revision() != 0)
      set_node(event.prev_kv(), response.mutable_prev_node());
    if (event.kv().key() == action.path) {
      set_expiry(action.expires_at_ms, action.done_at_ms, response.mutable_node());
      if (response.has_prev_node())
        set_expiry(action.prev_expires_at_ms, action.done_at_ms, response.mutable_prev_node());
    }
    return response;
  }

  std::string framed(const kvdpb::NodeResponse& told, int64_t id) const {
    if (!events_) return json_of(told);
    std::string event = json_of(told);
    event.insert(0, "id: " + std::to_string(id) + "\nevent: " + told.action() + "\ndata: ");
    event += '\n';
    return event;
  }

  void beat() {
    exchange_->call_after(kHeartbeatMs, [self = shared_from_this()] {
      if (self->exchange_->write(":\n\n")) self->beat();
    });
  }

  void fail(const Status& status) {
    report_.end(status.code());
    exchange_->respond(node_failure(status, member_.cluster_id()));
  }

  // The answer may stay unread. A finished exchange no longer makes a watch wait, so the hub would ask it in a loop.
  void finish() {
    exchange_->finish();
    stop_watching();
  }

  void over() {
    call_->cancel();  // its reads may still wait for their turn
    stop_watching();
  }

  void stop_watching() {
    std::unique_ptr<server::OwnWatch> watch;
    const std::lock_guard lock(mutex_);
    over_ = true;
    watch = std::move(watch_);
  }

  server::Member& member_;
  CallReport report_;
  const std::shared_ptr<HttpExchange> exchange_;
  const CallPtr call_;
  NodeCall request_;
  const std::shared_ptr<std::atomic<int64_t>> waits_;  // how many there are
  bool events_ = false;                                // Server-Sent Events
  const bool has_index_ = request_.wait_index != 0;    // the client has named one
  bool may_be_directory_ = false;                      // the path, of a wait that is not recursive
  int64_t index_ = 0;                                  // this and the two below: when the wait began
  uint64_t raft_index_ = 0;
  uint64_t raft_term_ = 0;
  int removal_checks_ = 0;
  int64_t unfinished_revision_ = 0;  // a stream has sent events of it, but not its id
  std::optional<RevisionSeen> seen_;
  DrawnMemory seen_memory_{call_->memory, call_->client};
  std::once_flag head_once_;         // guards the next
  bool has_head_ = false;
  std::mutex mutex_;  // guards both below
  bool over_ = false;
  std::unique_ptr<server::OwnWatch> watch_;
};

}  // namespace

void open_wait(server::Member& member, const std::shared_ptr<HttpExchange>& exchange, CallPtr call, NodeCall request,
               std::shared_ptr<std::atomic<int64_t>> waits, Activity* activity) {
  std::make_shared<Wait>(member, exchange, std::move(call), std::move(request), std::move(waits), activity)->open();
}

}  // namespace kv::api
