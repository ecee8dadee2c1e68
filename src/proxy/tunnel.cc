#include "proxy/tunnel.h"

#include <grpcpp/generic/generic_stub.h>

#include <algorithm>
#include <chrono>
#include <deque>
#include <mutex>
#include <stop_token>
#include <utility>

#include "api/net/wire/announcement.h"
#include "client/connection/calls.h"
#include "client/connection/loop.h"
#include "client/connection/poller.h"
#include "proxy/bytes.h"
#include "proxy/large_message.h"

namespace kv::proxy {
namespace {

constexpr size_t kUnreadBytesMax = 4 << 20;  // for a client that reads slowly
constexpr size_t kRequestsMax = 64;          // for a member that does
constexpr size_t kRequestBytesMax = 256 << 10;
constexpr size_t kConvertAtOnceBytes = 4 << 10;
constexpr size_t kFreeResponseBytes = 16 << 10;
constexpr size_t kFreeRequestBytes = 4 << 10;  // keep-alives pass even when others have used up the budget

class Tunnel : public std::enable_shared_from_this<Tunnel> {
 public:
  Tunnel(Upstream& upstream, Intake& intake, Converter& converter, std::string path,
         const google::protobuf::Message& prototype, std::shared_ptr<api::ServerStream> stream)
      : upstream_(upstream),
        intake_(intake),
        converter_(converter),
        path_(std::move(path)),
        prototype_(prototype),
        stream_(std::move(stream)),
        memory_(stream_->call()->memory, stream_->call()->client) {}

  void open(Callers& callers) {
    const auto self = shared_from_this();
    stream_->on_request = [self](const api::MessagePtr& request) {
      self->take(to_buffer(request->SerializeAsString()));
    };
    stream_->on_half_close = [self] { self->half_close(); };
    stream_->on_cancel = [self] {
      self->stop_.request_stop();
      self->context_.TryCancel();
    };
    callers.introduce(upstream_, *stream_->call(), stop_.get_token(),
                      [self](const Result<client::Metadata>& metadata) { self->introduced(metadata); });
  }

 private:
  using Done = client::Poller::Done;

  void introduced(const Result<client::Metadata>& metadata) {
    if (!metadata.ok()) return stream_->finish(metadata.status());
    client::put(context_, *metadata);
    context_.AddMetadata(std::string(api::kAnnounceSizes), "1");
    wait_for_turn(upstream_.stream_turns(), *stream_->call(), stop_.get_token(),
                  [self = shared_from_this()](Turn turn) {
                    if (!turn) return self->stream_->finish({Code::kCanceled, "context canceled"});
                    if (!self->upstream_.loop().post([self, turn] { self->connect(); }))
                      self->stream_->finish({Code::kUnavailable, "etcdserver: server stopped"});
                  });
  }

  void connect() {
    if (stream_->call()->cancelled()) return stream_->finish({Code::kCanceled, "context canceled"});
    auto member = upstream_.endpoint_for(path_, opened_);
    if (!member.ok()) return stream_->finish(member.status());
    place_ = std::move(member->place);
    endpoint_ = member->endpoint;
    self_ = shared_from_this();
    upstream_.poller().stream_begins();
    grpc::GenericStub stub(member->endpoint->channel);
    call_ = stub.PrepareCall(&context_, path_, upstream_.poller().queue());
    started_ = [this](bool) { begin(); };
    wrote_ = [this](bool) { wrote(); };
    read_ = [this](bool ok) { ok ? pass_back() : finish(); };
    finished_ = [this](bool) { end(); };
    call_->StartCall(client::Poller::tag(started_));
  }

  // After an error these fail at once, and the read ends the stream.
  void begin() {
    wrote();
    read();
  }
  void read() { call_->Read(&response_, client::Poller::tag(read_)); }

  void take(grpc::ByteBuffer request) {
    if (enqueue(std::move(request))) return write_next();
    stream_->finish({Code::kResourceExhausted, "etcdserver: too many requests"});
    context_.TryCancel();
  }

  // False when the budget has no room for the request. No later one is passed on then.
  bool enqueue(grpc::ByteBuffer request) {
    const std::lock_guard lock(mutex_);
    if (over_) return true;
    if (!hold(request_bytes_ + request.Length())) {
      over_ = true;
      return false;
    }
    requests_.push_back(std::move(request));
    const bool full = requests_.size() >= kRequestsMax || request_bytes_ >= kRequestBytesMax;
    if (full && !std::exchange(paused_, true)) stream_->pause_reading();
    return true;
  }

  // With the mutex held.
  bool hold(size_t request_bytes) {
    if (!memory_.resize(request_bytes - std::min(request_bytes, kFreeRequestBytes))) return false;
    request_bytes_ = request_bytes;
    return true;
  }

  void half_close() {
    {
      const std::lock_guard lock(mutex_);
      half_closed_ = true;
    }
    write_next();
  }

  void wrote() {
    bool last = false;
    {
      const std::lock_guard lock(mutex_);
      writing_ = false;
      hold(request_bytes_ - writes_.Length());
      writes_.Clear();
      last = ended_;
    }
    last ? release() : write_next();
  }

  // There is one write at a time.
  void write_next() {
    const std::lock_guard lock(mutex_);
    if (writing_ || over_) return;
    if (!requests_.empty()) {
      writing_ = true;
      writes_ = std::move(requests_.front());
      requests_.pop_front();
      if (requests_.empty() && std::exchange(paused_, false)) stream_->resume_reading();
      call_->Write(writes_, client::Poller::tag(wrote_));
    } else if (half_closed_ && !std::exchange(writes_done_, true)) {
      writing_ = true;
      call_->WritesDone(client::Poller::tag(wrote_));
    }
  }

  void pass_back() {
    answered_ = true;
    if (response_.Length() == api::kAnnouncementBytes) {
      if (const auto bytes = api::announced_bytes(to_string(response_))) return read_when_there_is_room(*bytes);
    }
    if (stream_->sends_encoded() || response_.Length() <= kConvertAtOnceBytes) return write_and_read_on();
    // This thread also completes the calls of all clients. A message of a few kilobytes waits for free.
    const CallContext& call = *stream_->call();
    const size_t bytes = room_ ? 0 : response_.Length() - std::min(response_.Length(), kFreeResponseBytes);
    const auto memory = std::make_shared<DrawnMemory>(call.memory, call.client);
    if (const Status room = draw_for_message(call.memory, *memory, bytes); !room.ok()) {
      stream_->finish(room);
      return give_up();
    }
    converter_.run(call, stop_.get_token(), [self = shared_from_this(), memory] {
      (void)memory->resize(0);
      self->stop_.stop_requested() ? self->give_up() : self->write_and_read_on();
    });
  }

  void read_when_there_is_room(size_t bytes) {
    response_.Clear();
    room_.reset();
    intake_.wait(stream_->call(), bytes, stop_.get_token(),
                 [self = shared_from_this()](Result<std::shared_ptr<Intake::Room>> room) {
                   if (!room.ok()) {
                     self->stream_->finish(room.status());
                     return self->give_up();
                   }
                   self->room_ = *std::move(room);
                   self->read();
                 });
  }

  // The read then ends the stream.
  void give_up() {
    context_.TryCancel();
    response_.Clear();
    room_.reset();
    read();
  }

  void write_and_read_on() {
    const bool converts = !stream_->sends_encoded();
    const bool has_room = room_ && !converts;
    if (room_ && converts) (void)room_->memory.resize(0);  // its copies are asked for in its place
    const Status room = has_room ? Status() : room_for_message(stream_->call()->memory, response_.Length(), converts);
    if (!room.ok()) stream_->finish(room);
    if (!room.ok() || !stream_->write_encoded(prototype_, to_string(response_), nullptr, {})) context_.TryCancel();
    response_.Clear();
    room_.reset();
    if (stream_->queued_bytes() <= kUnreadBytesMax) return read();
    stream_->on_drained(kUnreadBytesMax / 2, [self = shared_from_this()] { self->read(); });
  }

  void finish() {
    room_.reset();
    {
      const std::lock_guard lock(mutex_);
      over_ = true;
    }
    call_->Finish(&status_, client::Poller::tag(finished_));
  }

  void end() {
    bool last = false;
    {
      const std::lock_guard lock(mutex_);
      ended_ = true;
      last = !writing_;  // else gRPC still has the last write
    }
    const Status status = client::to_status(status_);
    // A member does not count the reset of a stream that it has answered.
    upstream_.leave(std::move(place_), endpoint_, answered_ && status.code() != Code::kUnavailable ? Status() : status);
    stream_->finish(status);
    if (last) release();
  }

  void release() {
    upstream_.poller().stream_ends();
    const auto last = std::move(self_);  // until this function returns, which belongs to it
  }

  Upstream& upstream_;
  Intake& intake_;
  Converter& converter_;
  const std::string path_;
  const google::protobuf::Message& prototype_;
  const std::shared_ptr<api::ServerStream> stream_;
  const std::chrono::steady_clock::time_point opened_ = std::chrono::steady_clock::now();
  std::shared_ptr<void> place_;  // on the connection to the member
  const client::Endpoint* endpoint_ = nullptr;
  std::stop_source stop_;
  grpc::ClientContext context_;
  std::unique_ptr<grpc::GenericClientAsyncReaderWriter> call_;
  std::shared_ptr<Tunnel> self_;  // while gRPC uses this object
  Done started_, wrote_, read_, finished_;
  grpc::ByteBuffer response_;
  std::shared_ptr<Intake::Room> room_;  // for an announced message, until it is passed on
  grpc::Status status_;
  bool answered_ = false;

  std::mutex mutex_;  // guards all below
  std::deque<grpc::ByteBuffer> requests_;
  grpc::ByteBuffer writes_;   // what is being written
  size_t request_bytes_ = 0;  // of both
  DrawnMemory memory_;
  bool writing_ = true;  // or not connected yet
  bool half_closed_ = false;
  bool writes_done_ = false;
  bool paused_ = false;
  bool over_ = false;  // nothing more may be written
  bool ended_ = false;
};

}  // namespace

void open_tunnel(Upstream& upstream, Callers& callers, Intake& intake, Converter& converter, const std::string& path,
                 const google::protobuf::Message& response_prototype, std::shared_ptr<api::ServerStream> stream) {
  std::make_shared<Tunnel>(upstream, intake, converter, path, response_prototype, std::move(stream))->open(callers);
}

}  // namespace kv::proxy
