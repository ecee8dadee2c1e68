#include "proxy/tunnel.h"

#include <algorithm>
#include <mutex>
#include <stop_token>
#include <utility>

#include "api/net/wire/grpc_wire.h"
#include "proxy/key_prefix.h"
#include "proxy/large_message.h"
#include "server/call/errors.h"

namespace kv::proxy {
namespace {

constexpr size_t kUnreadBytesMax = 4 << 20;   // for a client that reads slowly
constexpr size_t kShortQueueBytes = 8 << 10;  // the same, with Row::short_queue
constexpr size_t kRequestsMax = 64;           // for a member that does
constexpr size_t kRequestBytesMax = 256 << 10;
constexpr size_t kConvertAtOnceBytes = 4 << 10;
constexpr size_t kFreeRequestBytes = 4 << 10;  // keep-alives pass even when others have used up the budget

class Tunnel final : public Exchange::Listener, public std::enable_shared_from_this<Tunnel> {
 public:
  Tunnel(std::shared_ptr<Upstream> upstream, Intake& intake, Converter& converter, const api::Row& row,
         std::shared_ptr<api::ServerStream> stream)
      : upstream_(std::move(upstream)),
        intake_(intake),
        converter_(converter),
        prototype_(*row.response_prototype),
        unread_bytes_max_(row.short_queue ? kShortQueueBytes : kUnreadBytesMax),
        stream_(std::move(stream)),
        memory_(stream_->call()->memory, stream_->call()->client) {}

  void open(DropLimit& drops, Callers& callers, const std::string& path) {
    const auto self = shared_from_this();
    stream_->on_request = [self](const api::MessagePtr& request) { self->take(request->SerializeAsString()); };
    stream_->on_half_close = [self] { self->upstream_->post([self] { self->half_close(); }); };
    stream_->on_cancel = [self] { self->end(server::errors::canceled()); };
    drops.admit(*stream_->call(), stop_.get_token(), [self, &callers, path](const Ticket& ticket) {
      if (ticket) self->introduce(callers, path, ticket);
    });
  }

 private:
  using Ticket = DropLimit::Ticket;
  using Request = std::shared_ptr<const std::string>;
  using Room = std::shared_ptr<Intake::Room>;

  // ---- any thread ----

  void introduce(Callers& callers, const std::string& path, const Ticket& ticket) {
    const auto introduced = [self = shared_from_this(), path, ticket](Result<client::Metadata> metadata) {
      if (!metadata.ok()) return self->end(metadata.status());
      const Exchange::Head head{.path = path, .metadata = *std::move(metadata)};
      if (!self->upstream_->post_in_turn(origin_of(*self->stream_->call()),
                                         [self, head, ticket] { self->connect(head, ticket); }))
        self->end(server::errors::stopped());
    };
    callers.introduce(*upstream_, *stream_->call(), stop_.get_token(), introduced);
  }

  // The first status counts, and what the stop ends has another.
  void end(const Status& status) {
    stream_->finish(status);
    stop_.request_stop();
    upstream_->post([self = shared_from_this()] {
      if (const auto exchange = self->exchange_) exchange->abort(server::errors::canceled());
    });
  }

  void take(std::string bytes) {
    if (stop_.stop_requested()) return;
    if (!count(1, static_cast<ptrdiff_t>(bytes.size()))) return end(server::errors::too_many_requests());
    upstream_->post([self = shared_from_this(), request = std::make_shared<const std::string>(std::move(bytes))] {
      self->exchange_ ? self->exchange_->send(request) : self->early_requests_.push_back(request);
    });
  }

  // Of the requests that wait for the member. False when the budget has no room for more.
  bool count(ptrdiff_t requests, ptrdiff_t bytes) {
    const std::lock_guard lock(mutex_);
    const size_t all_bytes = request_bytes_ + static_cast<size_t>(bytes);
    if (!memory_.resize(all_bytes - std::min(all_bytes, kFreeRequestBytes))) return false;
    request_bytes_ = all_bytes;
    requests_ += static_cast<size_t>(requests);
    const bool is_full = requests_ >= kRequestsMax || request_bytes_ >= kRequestBytesMax;
    if (is_full != std::exchange(is_paused_, is_full)) is_full ? stream_->pause_reading() : stream_->resume_reading();
    return true;
  }

  // Short events take many times their bytes when they are parsed, and again as JSON.
  Status room_to_convert(const std::string& message) const {
    if (message.size() <= kConvertAtOnceBytes) return {};
    // A large message is not compressed, and so not parsed.
    const bool is_passed_on = stream_->compresses() && message.size() > kLargeMessageBytes && !removes_prefix(*stream_);
    const size_t parsed = is_passed_on ? 0 : api::parsed_bytes(*prototype_.GetDescriptor(), message).value_or(0);
    return room_for_message(stream_->call()->memory, message.size() + 2 * parsed / kConvertedCopies, true);
  }

  // Returns whether the client has room for the next message. Otherwise that is read when it has.
  bool pass_on(const std::string& message, Room room) {
    const bool converts = !stream_->sends_encoded();
    if (room && converts) (void)room->memory.resize(0);  // its copies are asked for in its place
    const Status copies = converts ? room_to_convert(message) : Status();
    if (!copies.ok() || !stream_->write_encoded(prototype_, message, nullptr, {})) {
      end(copies.ok() ? server::errors::canceled() : copies);
      return false;
    }
    if (stream_->queued_bytes() <= unread_bytes_max_) return true;
    stream_->on_drained(unread_bytes_max_ / 2, [self = shared_from_this()] { self->read_on_soon(); });
    return false;
  }

  void read_on_soon(Room room = nullptr) {
    upstream_->post([self = shared_from_this(), room = std::move(room)]() mutable {
      if (const auto exchange = self->exchange_) {
        self->room_ = std::move(room);
        exchange->read_on();
      }
      room.reset();  // before the call that it belongs to
    });
  }

  // ---- on the upstream's thread ----

  void connect(const Exchange::Head& head, const Ticket& ticket) {
    if (stop_.stop_requested()) return;
    const auto exchange = upstream_->open(origin_of(*stream_->call()), head, shared_from_this());
    if (exchange->is_over()) return;
    exchange_ = exchange;
    ticket_ = ticket;
    if (answer_proves_login(head.path, head.metadata)) vouched_ = stream_->call()->client;
    for (const Request& request : std::exchange(early_requests_, {})) exchange->send(request);
    if (is_half_closed_) exchange->close_output();
  }

  void half_close() {
    is_half_closed_ = true;
    if (exchange_) exchange_->close_output();
  }

  void on_sent(size_t requests, size_t bytes) override {
    count(-static_cast<ptrdiff_t>(requests), -static_cast<ptrdiff_t>(bytes));
  }

  void on_long_message(size_t bytes) override {
    ticket_.reset();
    intake_.wait(stream_->call(), bytes, stop_.get_token(), [self = shared_from_this()](Result<Room> room) {
      room.ok() ? self->read_on_soon(*std::move(room)) : self->end(room.status());
    });
  }

  void on_message(std::string message) override {
    ticket_.reset();
    if (const auto client = std::exchange(vouched_, nullptr)) client->is_vouched = true;
    if (stream_->sends_encoded() || message.size() <= kConvertAtOnceBytes) {
      if (pass_on(message, std::move(room_))) exchange_->read_on();
      return;
    }
    // This thread also completes the calls of all clients.
    const auto waiting = std::make_shared<std::pair<std::string, Room>>(std::move(message), std::move(room_));
    converter_.run(*stream_->call(), stop_.get_token(), [self = shared_from_this(), waiting] {
      auto [bytes, room] = std::move(*waiting);
      if (!self->stop_.stop_requested() && self->pass_on(bytes, std::move(room))) self->read_on_soon();
    });
  }

  void on_end(const Status& status, bool) override {
    exchange_.reset();
    ticket_.reset();
    room_.reset();
    stream_->finish(status);
    stop_.request_stop();
  }

  const std::shared_ptr<Upstream> upstream_;
  Intake& intake_;
  Converter& converter_;
  const google::protobuf::Message& prototype_;
  const size_t unread_bytes_max_;
  const std::shared_ptr<api::ServerStream> stream_;
  std::stop_source stop_;

  // The upstream's thread owns these.
  std::shared_ptr<Exchange> exchange_;     // null before the caller's login, and after the end
  Ticket ticket_;                          // until the first answer
  std::shared_ptr<ClientRecord> vouched_;  // the same: for whom that answer vouches, if for any
  std::vector<Request> early_requests_;
  bool is_half_closed_ = false;
  Room room_;  // for the long message that is arriving

  std::mutex mutex_;  // guards all below
  size_t requests_ = 0;
  size_t request_bytes_ = 0;
  DrawnMemory memory_;
  bool is_paused_ = false;
};

}  // namespace

void open_tunnel(std::shared_ptr<Upstream> upstream, DropLimit& drops, Callers& callers, Intake& intake,
                 Converter& converter, const api::Row& row, std::shared_ptr<api::ServerStream> stream) {
  std::make_shared<Tunnel>(std::move(upstream), intake, converter, row, std::move(stream))
      ->open(drops, callers, row.path);
}

}  // namespace kv::proxy
