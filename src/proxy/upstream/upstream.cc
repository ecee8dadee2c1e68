#include "proxy/upstream/upstream.h"

#include <algorithm>
#include <array>
#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/post.hpp>
#include <deque>
#include <mutex>
#include <optional>
#include <set>
#include <thread>
#include <unordered_map>
#include <utility>

#include "accept/by_origin.h"
#include "base/keyed_hash.h"
#include "base/random.h"
#include "base/system/thread.h"
#include "client/connection/retry.h"
#include "proxy/upstream/lane.h"
#include "server/call/errors.h"

namespace kv::proxy {
namespace {

namespace asio = boost::asio;
using std::chrono::milliseconds;
using std::chrono::steady_clock;

// Each kind has lanes of its own, so that short answers wait neither for places nor behind long ones, and a backup
// does not wait for watchers that fill their connection at the member. kCrowd is for the streams of a network beyond
// its first few: a member that is short of memory closes whole connections, the fullest first. kBulk is for the
// large requests of a network that has many under way: a member refuses all calls on a connection that they fill.
enum class Kind : uint8_t { kShort, kWaiting, kLong, kBulk, kStream, kCrowd, kBackup };
constexpr size_t kKinds = 7;
constexpr size_t kSmallRequestBytes = 4 << 10;
constexpr size_t kFewRequestBytes = 256 << 10;  // of one network's larger requests
constexpr size_t kFewStreams = 64;
constexpr size_t kUnaskedBytesMax = 1 << 20;  // of an answer to a call without room_for_answer
constexpr size_t kCallLanesMax = 128;         // of each kind. The front end limits the streams.
constexpr size_t kAvoidedLanesMax = 16;       // of each kind
constexpr std::chrono::seconds kLongestOutage{60};
constexpr std::chrono::seconds kSpareLaneTime{5};  // up to twice as long; the first lane of each kind stays

// Whether a call may wait until its member serves a further one on that connection. The others may never end.
bool may_queue(Kind kind) { return kind == Kind::kShort || kind == Kind::kLong || kind == Kind::kBulk; }

// A unary call is refused or admitted as soon as its size is known, so its window holds no memory.
constexpr Link::Options kForCalls{.window_bytes = 2 << 20, .quiet = milliseconds(500)};
constexpr Link::Options kForStreams{.window_bytes = Exchange::kShortBytes, .quiet = milliseconds(5000)};

// The front end counts the least window with each stream. Streams that are answered get wider ones, while a share of
// the budget lasts.
struct WideWindows {
  static constexpr size_t kBudgetShare = 32;

  WideWindows(size_t window_bytes, size_t budget_bytes)
      : each_bytes(window_bytes), bytes_left(std::max(window_bytes, budget_bytes / kBudgetShare)) {}

  size_t take() {
    if (bytes_left < each_bytes) return 0;
    bytes_left -= each_bytes;
    return each_bytes;
  }

  const size_t each_bytes;
  size_t bytes_left;
};

// A member does not count the reset of a stream that it has answered. Internal: the member has reset it. It limits its
// refusals on a connection in the same way.
bool counts_as_reset(const Status& status) {
  return status.code() == Code::kCanceled || status.code() == Code::kDeadlineExceeded ||
         status.code() == Code::kInternal || status == server::errors::connection_full();
}

// Turns later calls away from a member that has no quorum, or from a lane that is full there.
void learn_from(const Status& status, Lane& lane, std::optional<size_t> member) {
  const bool has_no_quorum = status.text().starts_with(server::errors::no_leader().text()) ||
                             status.text().starts_with(server::errors::timed_out().text());
  if (member && has_no_quorum) lane.move_on_from(*member);
  if (status == server::errors::connection_full()) lane.avoid();
}

// What calls and streams share. Only on the upstream's thread.
struct Cluster {
  // One that is under way.
  struct Work {
    virtual ~Work() = default;
    virtual void abort(const Status& why) = 0;
  };

  // Null: there are too many calls.
  Lane* lane_for(Kind kind) {
    std::deque<Lane>& among = lanes[static_cast<size_t>(kind)];
    const bool is_stream = kind == Kind::kStream || kind == Kind::kCrowd || kind == Kind::kBackup;
    const bool may_add = is_stream || among.size() < kCallLanesMax;
    Lane* least_avoided = nullptr;
    size_t avoided = 0;
    for (Lane& lane : among) {
      if (!lane.has_room(may_queue(kind))) continue;
      if (lane.avoided_until() <= steady_clock::now()) return &lane;
      if (avoided++ == 0 || lane.avoided_until() < least_avoided->avoided_until()) least_avoided = &lane;
    }
    // A member may refuse a client on every connection.
    if (avoided >= kAvoidedLanesMax || !may_add) return least_avoided;
    Link::Options options = is_stream ? kForStreams : kForCalls;
    if (members.size() == 1) options.quiet = {};  // there is no better one
    return &among.emplace_back(io, members, among.size(), options, dial_timeout);
  }

  // A burst of calls leaves hundreds of connections. They would keep the files that clients need.
  void close_spare_lanes() {
    for (std::deque<Lane>& among : lanes)
      for (size_t number = 1; number < among.size(); ++number) among[number].close_if_unused();
    sweeper.expires_after(kSpareLaneTime);
    sweeper.async_wait([this](const boost::system::error_code& error) {
      if (!error) close_spare_lanes();
    });
  }

  std::vector<MemberAddress> members;
  const milliseconds dial_timeout;
  WideWindows for_streams;
  WideWindows for_backups;
  Random random{static_cast<uint64_t>(steady_clock::now().time_since_epoch().count())};
  std::unordered_map<uint64_t, size_t, KeyedHash> streams_by_network{};  // of Kind::kStream
  std::unordered_map<uint64_t, size_t, KeyedHash> bytes_by_network{};    // see UnaryCall::counted_bytes()
  asio::io_context io{1};                                                // its handlers refer to all above
  std::array<std::deque<Lane>, kKinds> lanes{};
  std::set<std::shared_ptr<Work>> under_way{};
  asio::steady_timer sweeper{io};
};

// Its attempts follow one another.
class UnaryCall final : public Cluster::Work,
                        public Exchange::Listener,
                        public std::enable_shared_from_this<UnaryCall> {
 public:
  UnaryCall(Cluster& cluster, Upstream::Request request, Upstream::Answered answered)
      : cluster_(cluster),
        bytes_(std::make_shared<const std::string>(std::move(request.bytes))),
        request_(std::move(request)),
        answered_(std::move(answered)) {}

  void begin(Upstream& upstream) {
    if (request_.stop.stop_requested()) return answered_(server::errors::canceled(), {});
    const auto others = cluster_.bytes_by_network.find(request_.caller.network);
    is_bulk_ = is_large() && others != cluster_.bytes_by_network.end() && others->second >= kFewRequestBytes;
    lane_ = cluster_.lane_for(kind());
    if (lane_ == nullptr) return answered_(server::errors::too_many_requests(), {});
    if (counted_bytes() > 0) cluster_.bytes_by_network[request_.caller.network] += counted_bytes();
    lane_->take_place(bytes_->size());
    cluster_.under_way.insert(shared_from_this());
    const auto weak = weak_from_this();
    on_stop_.emplace(request_.stop, [&upstream, weak] {
      upstream.post([weak] {
        if (const auto self = weak.lock()) self->cancel();
      });
    });
    if (request_.timeout.count() > 0) {
      deadline_.emplace(cluster_.io, began_ + request_.timeout).async_wait([weak](const boost::system::error_code&) {
        if (const auto self = weak.lock()) self->run_out_of_time();
      });
    }
    attempt();
  }

  void abort(const Status& why) override {
    if (!answered_) return;
    const auto self = shared_from_this();
    const bool was_reset = exchange_ && member_;
    is_aborted_ = true;
    if (const auto exchange = std::exchange(exchange_, nullptr)) exchange->abort(why);
    finish(why, was_reset);
  }

 private:
  bool is_large() const { return !request_.waits && bytes_->size() > kSmallRequestBytes; }
  // What it takes of its network's share of the ordinary lanes.
  size_t counted_bytes() const { return is_large() && !is_bulk_ ? bytes_->size() : 0; }

  Kind kind() const {
    if (is_bulk_) return Kind::kBulk;
    return request_.waits ? Kind::kWaiting : request_.may_be_long ? Kind::kLong : Kind::kShort;
  }

  milliseconds time_left() const {
    return request_.timeout - std::chrono::duration_cast<milliseconds>(steady_clock::now() - began_);
  }

  void attempt() {
    member_.reset();
    answer_.reset();
    const auto exchange = exchange_ = std::make_shared<Exchange>(
        Exchange::Head{
            .path = request_.path,
            .metadata = request_.metadata,
            .timeout = request_.timeout.count() > 0 ? std::max(time_left(), milliseconds(1)) : milliseconds(),
            .window_bytes = kForCalls.window_bytes,
            .may_go_elsewhere = request_.reads_only},
        shared_from_this());
    exchange->send(bytes_);
    exchange->close_output();
    start();
  }

  void start() {
    std::function<void()> too_many;
    if (!may_queue(kind())) too_many = [this] { change_lane(); };
    lane_->start(
        exchange_, [this](size_t member) { member_ = member; }, std::move(too_many));
  }

  void change_lane() {
    Lane* const other = cluster_.lane_for(kind());
    if (other == nullptr) return abort(server::errors::too_many_requests());
    move_to(*other, /*was_reset=*/false);
    start();
  }

  // The member has refused the call before it has looked at it, so a write may be repeated too. The calls that fill
  // lanes are not: they would fill the next one.
  bool leave_full_lane() {
    constexpr size_t kLanesTried = 3;
    if (is_bulk_ || bytes_->size() > kFewRequestBytes || attempts_ >= kLanesTried) return false;
    Lane* const other = cluster_.lane_for(kind());
    if (other != nullptr) move_to(*other, /*was_reset=*/true);
    return other != nullptr;
  }

  void move_to(Lane& other, bool was_reset) {
    std::exchange(lane_, &other)->leave_place(bytes_->size(), was_reset);
    lane_->take_place(bytes_->size());
  }

  void on_long_message(size_t bytes) override {
    const Status room = answer_                    ? Status(Code::kInternal, "the member has answered twice")
                        : request_.room_for_answer ? request_.room_for_answer(bytes)
                        : bytes > kUnaskedBytesMax ? Status(Code::kInternal, "the member's answer is too long")
                                                   : Status();
    room.ok() ? exchange_->read_on() : abort(room);
  }

  void on_message(std::string message) override {
    if (answer_) return abort({Code::kInternal, "the member has answered twice"});
    answer_ = std::move(message);
    exchange_->read_on();
  }

  void on_end(const Status& status, bool was_ignored) override {
    if (is_aborted_) return;
    exchange_.reset();
    if (status.ok()) return finish(answer_ ? status : Status(Code::kInternal, "the member has sent no answer"), false);
    if (!member_ && may_wait_for_a_member()) return attempt_after({});
    // A member's answer to an earlier attempt says more than the failure to find one for this.
    if (!member_) return finish(last_.text().starts_with("etcdserver: ") ? last_ : status, false);
    ++attempts_;
    learn_from(status, *lane_, member_);
    if (status.code() == Code::kDeadlineExceeded) return run_out_of_time();
    last_ = explained(status, was_ignored);
    if (status == server::errors::connection_full() && leave_full_lane()) return attempt_after({});
    const auto repeat = request_.reads_only ? client::Repeat::kSafe : client::Repeat::kUnsafe;
    const bool may_repeat = was_ignored || client::may_retry(status, repeat, cluster_.members.size());
    if (may_repeat) lane_->move_on_from(*member_);
    if (!may_repeat || attempts_ == client::kAttemptsMax) return finish(last_, counts_as_reset(status));
    attempt_after(client::retry_pause(attempts_, cluster_.members.size(), cluster_.random));
  }

  // The last wait ends before the deadline, so that the caller learns why it has failed.
  bool may_wait_for_a_member() const {
    return request_.outlasts_outage && time_left() > cluster_.dial_timeout * 5 / 4 &&
           steady_clock::now() - began_ < kLongestOutage;
  }

  void attempt_after(steady_clock::duration pause) {
    pause_.emplace(cluster_.io, pause).async_wait([weak = weak_from_this()](const boost::system::error_code&) {
      if (const auto self = weak.lock(); self && self->answered_) self->attempt();
    });
  }

  Status explained(const Status& status, bool was_ignored) const {
    const bool is_vague = status.code() == Code::kUnavailable || status.code() == Code::kDeadlineExceeded;
    if (!is_vague || !member_ || status.text().starts_with("etcdserver: ")) return status;
    const bool is_unknown = !request_.reads_only && !was_ignored;
    return {status.code(), cluster_.members[*member_].name + ": " + status.text() +
                               (is_unknown ? "; the request may or may not have been carried out" : "")};
  }

  // The member may be stopped or cut off, so the next call begins elsewhere.
  void run_out_of_time() {
    if (!answered_) return;
    if (member_) lane_->move_on_from(*member_);
    const bool knows_more = request_.reads_only && last_.text().starts_with("etcdserver: ");
    abort(knows_more ? last_ : explained({Code::kDeadlineExceeded, "context deadline exceeded"}, false));
  }

  // The front end has the same deadline. It cancels the call just before that has passed here.
  void cancel() {
    constexpr milliseconds kEarly{100};
    if (answered_ && member_ && request_.timeout.count() > 0 && time_left() < kEarly) lane_->move_on_from(*member_);
    abort(server::errors::canceled());
  }

  void finish(const Status& status, bool was_reset) {
    const auto self = shared_from_this();
    cluster_.under_way.erase(self);
    lane_->leave_place(bytes_->size(), was_reset);
    if (counted_bytes() > 0 && (cluster_.bytes_by_network.at(request_.caller.network) -= counted_bytes()) == 0)
      cluster_.bytes_by_network.erase(request_.caller.network);
    std::exchange(answered_, nullptr)(status, status.ok() ? *std::move(answer_) : std::string());
  }

  Cluster& cluster_;
  const std::shared_ptr<const std::string> bytes_;
  const Upstream::Request request_;
  Upstream::Answered answered_;  // null: the call is over
  const steady_clock::time_point began_ = steady_clock::now();
  Lane* lane_ = nullptr;
  std::optional<std::stop_callback<std::function<void()>>> on_stop_;
  std::optional<asio::steady_timer> deadline_;
  std::optional<asio::steady_timer> pause_;
  bool is_bulk_ = false;
  bool is_aborted_ = false;
  size_t attempts_ = 0;  // that have failed at a member
  Status last_;          // the error of the last attempt that reached a member

  std::shared_ptr<Exchange> exchange_;  // of this attempt, as the next two
  std::optional<size_t> member_;
  std::optional<std::string> answer_;
};

// Keeps a stream's place and window until it ends.
class OpenStream final : public Cluster::Work,
                         public Exchange::Listener,
                         public std::enable_shared_from_this<OpenStream> {
 public:
  OpenStream(Cluster& cluster, uint64_t network, std::shared_ptr<Exchange::Listener> listener)
      : cluster_(cluster), network_(network), listener_(std::move(listener)) {}

  std::shared_ptr<Exchange> begin(Exchange::Head head) {
    if (head.path == "/etcdserverpb.Maintenance/Snapshot") {
      kind_ = Kind::kBackup;
    } else if (size_t& streams = cluster_.streams_by_network[network_]; streams < kFewStreams) {
      ++streams;
    } else {
      kind_ = Kind::kCrowd;
    }
    const auto exchange = std::make_shared<Exchange>(std::move(head), shared_from_this());
    exchange_ = exchange;
    cluster_.under_way.insert(shared_from_this());
    take_lane();
    return exchange;
  }

  void abort(const Status& why) override {
    if (const auto exchange = exchange_.lock()) exchange->abort(why);
  }

 private:
  void take_lane() {
    if (lane_ != nullptr) lane_->leave_place(0, false);
    lane_ = cluster_.lane_for(kind_);
    lane_->take_place(0);
    lane_->start(
        exchange_.lock(), [this](size_t member) { member_ = member; }, [this] { take_lane(); });
  }

  WideWindows& windows() { return kind_ == Kind::kBackup ? cluster_.for_backups : cluster_.for_streams; }

  void note_answer() {
    was_answered_ = true;
    if (wide_bytes_ > 0) return;
    wide_bytes_ = windows().take();
    exchange_.lock()->widen_window(wide_bytes_);
  }

  void on_long_message(size_t bytes) override {
    note_answer();
    listener_->on_long_message(bytes);
  }
  void on_message(std::string message) override {
    note_answer();
    listener_->on_message(std::move(message));
  }
  void on_sent(size_t requests, size_t bytes) override { listener_->on_sent(requests, bytes); }
  void on_end(const Status& status, bool was_ignored) override {
    cluster_.under_way.erase(shared_from_this());
    if (kind_ == Kind::kStream && --cluster_.streams_by_network.at(network_) == 0)
      cluster_.streams_by_network.erase(network_);
    windows().bytes_left += wide_bytes_;
    learn_from(status, *lane_, member_);
    // Its member has cut it off, perhaps because others waited behind it. They should not do so again when it resumes.
    if (status.code() == Code::kInternal && was_answered_) lane_->avoid();
    lane_->leave_place(0, member_ && !was_answered_ && counts_as_reset(status));
    listener_->on_end(status, was_ignored);
  }

  Cluster& cluster_;
  const uint64_t network_;
  const std::shared_ptr<Exchange::Listener> listener_;
  std::weak_ptr<Exchange> exchange_;
  Kind kind_ = Kind::kStream;
  size_t wide_bytes_ = 0;
  Lane* lane_ = nullptr;
  std::optional<size_t> member_;
  bool was_answered_ = false;
};

class ThreadUpstream final : public Upstream {
 public:
  ThreadUpstream(std::vector<MemberAddress> members, milliseconds dial_timeout, size_t budget_bytes)
      : cluster_(new Cluster{.members = std::move(members),
                             .dial_timeout = dial_timeout,
                             .for_streams = {64 << 10, budget_bytes},
                             .for_backups = {2 << 20, budget_bytes}}),
        thread_([this] {
          name_this_thread("kvd-proxy");
          const auto busy = asio::make_work_guard(cluster_->io);
          cluster_->close_spare_lanes();
          cluster_->io.run();
        }) {}
  ~ThreadUpstream() override { stop(); }

  void stop() override {
    {
      const std::lock_guard lock(mutex_);
      if (std::exchange(is_stopped_, true)) return;
    }
    asio::post(cluster_->io, [this] {
      while (run_next_in_line()) {
      }
      for (const auto& work : std::set(cluster_->under_way)) work->abort(server::errors::stopped());
      cluster_->io.stop();
    });
    thread_.join();
    cluster_.reset();
  }

  void call(Request request, Answered answered) override {
    // The call is destroyed on the upstream's thread, like its timers.
    const auto wanted = std::make_shared<std::pair<Request, Answered>>(std::move(request), std::move(answered));
    const bool is_posted = post_in_turn(wanted->first.caller, [this, wanted] {
      std::make_shared<UnaryCall>(*cluster_, std::move(wanted->first), std::exchange(wanted->second, nullptr))
          ->begin(*this);
    });
    if (!is_posted) wanted->second(server::errors::stopped(), {});
  }

  std::shared_ptr<Exchange> open(const Origin& caller, Exchange::Head head,
                                 std::shared_ptr<Exchange::Listener> listener) override {
    return std::make_shared<OpenStream>(*cluster_, caller.network, std::move(listener))->begin(std::move(head));
  }

  bool post(std::function<void()> task) override {
    const std::lock_guard lock(mutex_);
    if (!is_stopped_) asio::post(cluster_->io, std::move(task));
    return !is_stopped_;
  }

  void post_after(milliseconds pause, std::function<void()> task) override {
    post([this, pause, task = std::move(task)] {
      const auto timer = std::make_shared<asio::steady_timer>(cluster_->io, pause);
      timer->async_wait([timer, task](const boost::system::error_code&) { task(); });
    });
  }

  bool post_in_turn(const Origin& caller, std::function<void()> task) override {
    const std::lock_guard lock(mutex_);
    if (is_stopped_) return false;
    line_.add(caller, std::move(task));
    if (!std::exchange(serves_line_, true)) asio::post(cluster_->io, [this] { serve_line(); });
    return true;
  }

 private:
  void serve_line() {
    constexpr int kTasksInTurn = 64;  // then the links are served
    for (int tasks = 0; tasks < kTasksInTurn; ++tasks)
      if (!run_next_in_line()) return;
    asio::post(cluster_->io, [this] { serve_line(); });
  }

  // False: the line is empty.
  bool run_next_in_line() {
    std::unique_lock lock(mutex_);
    serves_line_ = !line_.empty();
    if (line_.empty()) return false;
    const std::function<void()> task = line_.take_next();
    lock.unlock();
    task();
    return true;
  }

  std::unique_ptr<Cluster> cluster_;
  std::mutex mutex_;  // guards the next three
  bool is_stopped_ = false;
  ByOrigin<std::function<void()>> line_;
  bool serves_line_ = false;  // serve_line() runs, or is posted
  std::thread thread_;
};

}  // namespace

Result<std::shared_ptr<Upstream>> Upstream::create(const client::ClientOptions& options, size_t budget_bytes) {
  auto members = addresses_of(options);
  if (!members.ok()) return members.status();
  return std::shared_ptr<Upstream>(
      std::make_shared<ThreadUpstream>(*std::move(members), options.dial_timeout, budget_bytes));
}

}  // namespace kv::proxy
