// One HTTP/2 connection to a member, which carries exchanges. nghttp2 makes and parses its frames.
//
// A member that is stopped or cut off looks healthy to TCP. So when nothing has come for a while, the link sends a
// health check. Without an answer the member counts as silent, until something arrives. A link that does not answer a
// ping either is closed.
//
// A member without a leader still answers some calls, and others may give up before it says so. So a link that is in
// use also sends that check once a second, and asks for a leader with it.
//
// Everything happens on the thread of the io_context.
#pragma once

#include <chrono>
#include <cstddef>
#include <functional>
#include <memory>
#include <string>

#include "proxy/upstream/dialler.h"
#include "proxy/upstream/exchange.h"

namespace kv::proxy {

class Link {
 public:
  struct Options {
    size_t window_bytes = Exchange::kShortBytes;  // with which each exchange begins
    // After this long without a sign of life the member is checked, or sooner after a new exchange. 0: never, nor
    // is it asked for a leader.
    std::chrono::milliseconds quiet{0};
  };
  enum class State : uint8_t {
    kConnecting,
    kReady,
    kSilent,
    kClosed,  // it takes no new exchanges; after a GOAWAY the old ones go on
  };

  // Begins to connect. `on_change` is called after each change of the state, but never from within a function of the
  // link. A link keeps itself alive until it is closed and has no exchanges. `address` must outlive it.
  static std::shared_ptr<Link> dial(boost::asio::io_context& io, MemberAddress& address, const Options& options,
                                    std::function<void()> on_change);
  virtual ~Link() = default;

  virtual State state() const = 0;
  virtual const std::string& failure() const = 0;  // why it is closed
  // Whether the member has had no leader for longer than an election takes. After true, that time begins anew.
  virtual bool take_no_leader() = 0;
  // How many exchanges the member serves at once. Further ones wait. At least 1.
  virtual size_t exchanges_max() const = 0;
  virtual size_t exchanges() const = 0;

  // The link must be ready or silent. The caller keeps the exchange alive until it ends.
  virtual void start(const std::shared_ptr<Exchange>& exchange) = 0;
  // Its exchanges end with Unavailable.
  virtual void close(const std::string& why) = 0;
};

}  // namespace kv::proxy
