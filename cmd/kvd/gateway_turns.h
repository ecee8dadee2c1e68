// Lets the connections of a gateway take turns by network and host.
//
// Asio runs whatever is ready in the order of arrival, and looks for new events once in each pass. With thousands of
// busy connections from one host, each step of another client would wait for several such passes. So only a few steps
// are ready at a time, and the others wait here.
#pragma once

#include <absl/functional/any_invocable.h>

#include <algorithm>
#include <boost/asio/async_result.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/post.hpp>
#include <cstddef>
#include <utility>

#include "accept/by_origin.h"

namespace kvd {

// Use it on the thread of `io`, which must outlive it and must not run after it.
class GatewayTurns {
 public:
  static constexpr size_t kStepsPerPass = 16;

  explicit GatewayTurns(boost::asio::io_context& io) : io_(io) {}

  // Whether a step may go on at once. If not, call async_wait() next.
  bool try_take() {
    if (steps_ == kStepsPerPass) return false;
    if (++steps_ == kStepsPerPass) post_pass();
    return true;
  }

  // Completes with no arguments when it is the turn of `origin`. It can't be cancelled.
  template <typename Token>
  auto async_wait(const kv::Origin& origin, Token&& token) {
    const auto park = [this, origin](auto handler) { waiting_.add(origin, std::move(handler)); };
    return boost::asio::async_initiate<Token, void()>(park, token);
  }

 private:
  void post_pass() {
    boost::asio::post(io_, [this] {
      for (size_t left = std::min(kStepsPerPass, waiting_.size()); left > 0; --left) waiting_.take_next()();
      if (waiting_.empty()) {
        steps_ = 0;
      } else {
        post_pass();
      }
    });
  }

  boost::asio::io_context& io_;
  size_t steps_ = 0;  // since the last pass; at the limit, the next one has been posted
  kv::ByOrigin<absl::AnyInvocable<void() &&>> waiting_;
};

}  // namespace kvd
