#include "fuzz/link_target.h"

#include <array>
#include <boost/asio/io_context.hpp>
#include <boost/asio/local/stream_protocol.hpp>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/check.h"
#include "fuzz/http2_frames.h"
#include "fuzz/scratch.h"
#include "proxy/upstream/link.h"

namespace kv::fuzz {
namespace {

using proxy::Exchange;
using proxy::Link;
using Unix = boost::asio::local::stream_protocol;

std::string grpc_message(const std::string& bytes) { return number(bytes.size(), 5) + bytes; }

// Checks what exchange.h promises to a listener.
struct CheckedCall final : Exchange::Listener {
  enum class Habit : uint8_t { kReadsOn, kWaits, kAborts };

  explicit CheckedCall(Habit its_habit) : habit(its_habit) {}

  void on_long_message(size_t bytes) override {
    KV_CHECK(bytes > Exchange::kShortBytes && !told_bytes, "a long message is told once");
    told_bytes = bytes;
    constexpr size_t kAffordableBytes = 1 << 20;
    bytes > kAffordableBytes ? abort() : react();
  }
  void on_message(std::string message) override {
    const bool is_long = message.size() > Exchange::kShortBytes;
    KV_CHECK(is_long ? told_bytes == message.size() : !told_bytes, "a message has the size that was told");
    told_bytes.reset();
    received += grpc_message(message);
    react();
  }
  void on_sent(size_t requests, size_t) override {
    KV_CHECK(requests <= unsent, "a request is sent once");
    unsent -= requests;
  }
  void on_end(const Status& status, bool was_ignored) override {
    KV_CHECK(!end, "a call ends once");
    KV_CHECK(!status.ok() || (!is_paused && !told_bytes), "success is told after the last message");
    KV_CHECK(!was_ignored || received.empty(), "a call that was answered is not sent again");
    end = status;
  }

  void react() {
    KV_CHECK(!end && !std::exchange(is_paused, true), "nothing is told before the listener reads on");
    if (habit == Habit::kReadsOn) read_on();
    if (habit == Habit::kAborts) abort();
  }
  void read_on() {
    is_paused = false;
    if (const auto open = exchange.lock()) open->read_on();
  }
  void send(size_t bytes) {
    ++unsent;
    if (const auto open = exchange.lock()) open->send(std::make_shared<const std::string>(bytes, 'r'));
  }
  void close_output() {
    if (const auto open = exchange.lock()) open->close_output();
  }
  void abort() {
    if (const auto open = exchange.lock()) open->abort({Code::kCanceled, "canceled"});
  }

  const Habit habit;
  std::weak_ptr<Exchange> exchange;
  bool is_paused = false;
  size_t unsent = 0;
  std::optional<size_t> told_bytes;
  std::string received;
  std::optional<Status> end;

  // What the member has sent on its stream.
  std::string data;
  bool may_succeed = false;
};

enum Step : uint8_t {
  // The proxy's.
  kBegin,
  kSend,
  kCloseOutput,
  kReadOn,
  kAbort,
  // The member's.
  kHead,
  kTrailers,
  kMessage,
  kSomeData,
  kResets,
  kGoesAway,
  kSetting,
  kWidens,
  kAnyFrame,
  kTogglesReading,
  kTogglesBursts,  // the link gets the frames of several steps at once
  kSteps
};

class FalseMember {
 public:
  FalseMember() {
    static boost::asio::io_context of_port;
    static Unix::acceptor port(of_port, scratch("member").string());
    address_.name = address_.authority = "member";
    address_.unix_path = port.local_endpoint().path();
    link_ = Link::dial(io_, address_, {}, [] {});
    port.accept(socket_);
    socket_.non_blocking(true);
    settle();
    output_ = frame(kSettings, 0, 0, "") + frame(kSettings, /*ACK*/ 1, 0, "");
    settle();
    KV_CHECK(link_->state() == Link::State::kReady, "the link is ready");
  }

  void play(Choices& choices) {
    const auto step = static_cast<Step>(choices.byte() % kSteps);
    if (step == kBegin || calls_.empty()) {
      begin(static_cast<CheckedCall::Habit>(choices.byte() % 3));
    } else {
      const size_t index = choices.byte() % calls_.size();
      act(step, *calls_[index], 2 * index + 1, choices);
    }
    if (!bursts_) settle();
  }

  void close_and_check() {
    settle();
    socket_.close();
    settle();
    KV_CHECK(link_->state() == Link::State::kClosed, "the link notices its end");
    for (const auto& call : calls_) {
      while (call->is_paused && !call->end) call->read_on();
      KV_CHECK(call->end.has_value(), "each call ends with its link");
      if (sent_any_frame_) continue;
      KV_CHECK(call->data.find(call->received) != std::string::npos, "messages are those of their stream");
      KV_CHECK(!call->end->ok() || call->may_succeed, "only the member's status is a success");
    }
    const std::weak_ptr<Link> link = std::exchange(link_, nullptr);
    settle();
    KV_CHECK(link.expired(), "a closed link is freed");
  }

 private:
  void begin(CheckedCall::Habit habit) {
    constexpr size_t kCallsMax = 16;
    if (link_->state() == Link::State::kClosed || calls_.size() == kCallsMax) return;
    const auto& call = calls_.emplace_back(std::make_shared<CheckedCall>(habit));
    const auto& exchange = exchanges_.emplace_back(std::make_shared<Exchange>(Exchange::Head{.path = "/a/B"}, call));
    call->exchange = exchange;
    link_->start(exchange);
  }

  void act(Step step, CheckedCall& call, size_t stream, Choices& choices) {
    switch (step) {
      case kSend: return call.send(choices.below(1 << 16));
      case kCloseOutput: return call.close_output();
      case kReadOn: return call.read_on();
      case kAbort: return call.abort();
      case kHead: return send_head(stream, choices);
      case kTrailers: return send_trailers(call, stream, choices);
      case kMessage: return send_data(call, stream, grpc_message(std::string(choices.below(1 << 16), fill_++)));
      case kSomeData: return send_data(call, stream, std::string(choices.bytes(choices.byte())));
      case kResets: return send(kReset, 0, stream, number(choices.byte(), 4));
      case kGoesAway: return send(kGoaway, 0, 0, number(stream * (choices.byte() % 2), 4) + number(0, 4));
      case kSetting: return send(kSettings, 0, 0, std::string(choices.bytes(6)));
      case kWidens: return send(kWindow, 0, stream * (choices.byte() % 2), number(choices.below(1 << 16), 4));
      case kAnyFrame: return send_any_frame(stream, choices);
      case kTogglesReading: reads_ = !reads_; return;
      default: bursts_ = !bursts_;
    }
  }

  void send_head(size_t stream, Choices& choices) {
    constexpr std::array kStatuses = {"200", "100", "503"};
    send(kHeaders, kEndHeaders, stream, field(":status", kStatuses[choices.byte() % kStatuses.size()]));
  }

  void send_trailers(CheckedCall& call, size_t stream, Choices& choices) {
    const std::string head = choices.byte() % 2 == 0 ? "" : field(":status", "200");
    const std::string_view code = choices.bytes(choices.byte() % 4);
    const std::string_view text = choices.bytes(choices.byte() % 16);
    call.may_succeed = call.may_succeed || (!code.empty() && code.find_first_not_of('0') == code.npos);
    send(kHeaders, kEndHeaders | kEndStream, stream, head + field("grpc-status", code) + field("grpc-message", text));
  }

  // It takes no notice of the window, but the link has time to widen it.
  void send_data(CheckedCall& call, size_t stream, const std::string& bytes) {
    constexpr size_t kFrameBytes = 8 << 10;
    call.data += bytes;
    for (size_t at = 0; at < bytes.size(); at += kFrameBytes) {
      send(kData, 0, stream, bytes.substr(at, kFrameBytes));
      if (!bursts_) settle();
    }
  }

  void send_any_frame(size_t stream, Choices& choices) {
    sent_any_frame_ = true;
    const size_t type = choices.byte() % 16, flags = choices.byte(), on = stream * (choices.byte() % 3);
    send(type, flags, on, std::string(choices.bytes(choices.byte())));
  }

  void send(size_t type, size_t flags, size_t stream, const std::string& payload) {
    output_ += frame(type, flags, stream, payload);
  }

  // Until neither side has anything to do.
  void settle() {
    static std::vector<char> input(64 << 10);
    for (size_t done = 1; done > 0;) {
      boost::system::error_code ignored;
      done = output_.empty() ? 0 : socket_.write_some(boost::asio::buffer(output_), ignored);
      output_.erase(0, done);
      io_.restart();
      done += io_.poll();
      if (reads_) done += socket_.read_some(boost::asio::buffer(input), ignored);
    }
  }

  proxy::MemberAddress address_;
  boost::asio::io_context io_{1};
  Unix::socket socket_{io_};
  std::shared_ptr<Link> link_;
  std::vector<std::shared_ptr<CheckedCall>> calls_;
  std::vector<std::shared_ptr<Exchange>> exchanges_;
  std::string output_;
  char fill_ = 0;
  bool reads_ = true;
  bool bursts_ = false;
  bool sent_any_frame_ = false;
};

void run(std::string_view input) {
  FalseMember member;
  for (Choices choices(input); !choices.empty();) member.play(choices);
  member.close_and_check();
}

// A step for the first call.
std::string step(Step what, const std::string& choices = "") { return number(what, 1) + '\0' + choices; }

}  // namespace

Target link_target() {
  const std::string request = step(kSend, number(100, 2)) + step(kCloseOutput);
  const std::string head = step(kHead, number(0, 1));
  const std::string success = step(kTrailers, number(1, 2) + "0" + number(0, 1));
  const std::string waiting = number(kBegin, 1) + number(1, 1);
  return {.name = "link",
          .run = run,
          .seeds = {step(kBegin) + request + head + step(kMessage, number(100, 2)) + success,
                    step(kBegin) + request + head + step(kMessage, number(50'000, 2)) + success,
                    waiting + head + step(kMessage, number(16'385, 2)) + step(kReadOn) + success + step(kReadOn),
                    waiting + waiting + request + step(kGoesAway, number(1, 1)) + step(kResets, number(7, 1))},
          .words = {head, success, request},
          .max_bytes = 512};
}

}  // namespace kv::fuzz
