// One gRPC call at a member, as bytes: the requests that wait to be sent, and the answers as they arrive.
//
// gRPC's libraries receive a whole message as soon as they are asked for one. An exchange tells the size of a long
// message first, and gives the member no window for it until the listener has the memory. So HTTP/2's flow control
// keeps it at the member, and an exchange holds at most its window without having asked.
//
// It has no socket and no thread. Everything happens on the upstream's thread.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"
#include "client/connection/options.h"

namespace kv::proxy {

class Exchange : public std::enable_shared_from_this<Exchange> {
 public:
  // Longer messages are told before they are received.
  static constexpr size_t kShortBytes = 16 << 10;

  struct Head {
    std::string path;  // "/etcdserverpb.KV/Range"
    client::Metadata metadata{};
    std::chrono::milliseconds timeout{0};  // told to the member; 0: none
    size_t window_bytes = kShortBytes;     // at least that of its link
    bool may_go_elsewhere = false;         // it ends when its member falls silent
  };

  // Kept until the end. Its functions may call those of the exchange.
  class Listener {
   public:
    virtual ~Listener() = default;
    // After each of these two, nothing but an error is told until read_on().
    virtual void on_long_message(size_t bytes) = 0;
    virtual void on_message(std::string message) = 0;
    // These requests have been passed to the link.
    virtual void on_sent(size_t /*requests*/, size_t /*bytes*/) {}
    // Called once. `was_ignored`: the member has certainly not acted on the call.
    virtual void on_end(const Status& status, bool was_ignored) = 0;
  };

  // What an exchange needs of its link. None of these calls back.
  class Wire {
   public:
    virtual ~Wire() = default;
    virtual void has_output(int32_t stream) = 0;
    // Lets the member send up to `bytes` more than have arrived.
    virtual void allow(int32_t stream, size_t bytes) = 0;
    virtual void reset(int32_t stream) = 0;
  };

  Exchange(Head head, std::shared_ptr<Listener> listener) : head_(std::move(head)), listener_(std::move(listener)) {}

  // ---- for the listener; they do nothing after the end ----
  // The caller limits what waits, with the help of on_sent().
  void send(std::shared_ptr<const std::string> message);
  void close_output();
  void read_on();
  void widen_window(size_t bytes) { head_.window_bytes = std::max(head_.window_bytes, bytes); }
  // Resets the stream, and tells the listener this end.
  void abort(const Status& status, bool was_ignored = false);

  // ---- for the link ----
  const Head& head() const { return head_; }
  bool is_over() const { return listener_ == nullptr; }
  void attach(std::weak_ptr<Wire> wire, int32_t stream);
  // These three never call the listener. deliver() does that afterwards.
  size_t take_output(char* into, size_t room);
  void receive(std::string_view bytes);
  void receive_status(Status status);  // of the trailers: it is told after the last message
  bool has_sent_all() const { return output_is_closed_ && output_.empty(); }
  void deliver();

 private:
  bool deliver_next();
  Status read_header();
  size_t missing_bytes() const { return is_admitted_ ? *message_bytes_ - message_.size() : 0; }
  std::string_view unread() const { return std::string_view(input_).substr(input_read_); }

  Head head_;
  std::shared_ptr<Listener> listener_;
  std::weak_ptr<Wire> wire_;
  int32_t stream_ = 0;

  std::list<std::shared_ptr<const std::string>> output_;
  size_t output_taken_ = 0;  // of the first, with its header
  size_t untold_sent_bytes_ = 0;
  size_t untold_sent_ = 0;
  bool output_is_closed_ = false;

  std::string input_;  // what has arrived beyond `message_`
  size_t input_read_ = 0;
  std::optional<size_t> message_bytes_;  // of the message whose header has been read
  bool is_admitted_ = false;             // that message is being received
  bool was_told_ = false;                // its size
  std::string message_;
  std::optional<Status> status_;
  bool is_paused_ = false;
  bool is_delivering_ = false;
};

}  // namespace kv::proxy
