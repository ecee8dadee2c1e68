// Keeps the streams whose clients don't read from holding up those of other clients.
//
// The answers of such a stream wait at its member. A member stops all streams of a connection when too much waits
// there (api/net/wire/stream_room.h), and it can't know that they belong to different clients. So new streams avoid a
// lane with a stalled one. And a lane that clients share keeps only one stream that stays stalled: the others are
// ended with Unavailable. Clients resume a watch after that, and it then gets another lane. etcd's proxy also ends
// watchers that fall behind.
//
// Everything happens on the thread of the io_context.
#pragma once

#include <boost/asio/steady_timer.hpp>
#include <chrono>
#include <memory>
#include <unordered_map>

#include "proxy/exchange.h"
#include "proxy/lane.h"

namespace kv::proxy {

class Stalls {
 public:
  explicit Stalls(boost::asio::io_context& io) : timer_(io) {}

  // The stream is on this lane from now on, until remove(). The lane must outlive this object.
  void add(std::shared_ptr<Exchange> stream, Lane& lane) { lanes_.insert_or_assign(std::move(stream), &lane); }
  void remove(const std::shared_ptr<Exchange>& stream) { lanes_.erase(stream); }

  // The stream waits for its client, until its read_on(). Does nothing for one that was not added.
  void note(const std::shared_ptr<Exchange>& stream);

 private:
  void check_soon();
  void check();

  std::unordered_map<std::shared_ptr<Exchange>, Lane*> lanes_;
  boost::asio::steady_timer timer_;
  bool is_checking_ = false;  // only while some stream is stalled
};

}  // namespace kv::proxy
