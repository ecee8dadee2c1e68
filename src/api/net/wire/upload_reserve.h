// The clients of a proxy share its connection, and so its line of long requests. A place in that line is kept until the
// answer, so one host's slow requests could hold up those of all others. Therefore each host may have one request
// under way beside the line. Hosts take turns for those places.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <utility>

namespace kv::api {

// Hosts are hashes, and requests are the ids of their streams. One thread.
class UploadReserve {
 public:
  // A request of this many bytes has to wait in the line.
  void add(size_t host, int32_t id, size_t bytes) {
    Host& of = hosts_[host];
    of.waiting.emplace(id, bytes);
    update(host, of);
  }

  // The line has admitted the request, or it has ended. Requests that were never added are ignored.
  void remove(size_t host, int32_t id) {
    const auto found = hosts_.find(host);
    if (found == hosts_.end()) return;
    Host& of = found->second;
    of.waiting.erase(id);
    if (of.admitted && of.admitted->first == id) {
      bytes_ -= of.admitted->second;
      of.admitted.reset();
    }
    update(host, of);
  }

  // Admits the oldest request of the first host in turn for which that has at most `room_bytes`. A host that is passed
  // over keeps its turn, and its request still advances in the line.
  std::optional<int32_t> admit(size_t room_bytes) {
    constexpr int kHostsAsked = 16;
    auto turn = turns_.begin();
    for (int asked = 0; asked < kHostsAsked && turn != turns_.end(); ++asked, ++turn) {
      const size_t host = turn->second;
      Host& of = hosts_.at(host);
      if (of.waiting.begin()->second > room_bytes) continue;
      const auto [id, bytes] = of.admitted.emplace(*of.waiting.begin());
      of.waiting.erase(id);
      bytes_ += bytes;
      update(host, of);
      return id;
    }
    return std::nullopt;
  }

  // Of the requests that it has admitted.
  size_t bytes() const { return bytes_; }

 private:
  struct Host {
    std::map<int32_t, size_t> waiting;                   // their bytes, by id
    std::optional<std::pair<int32_t, size_t>> admitted;  // by the reserve
    uint64_t turn = 0;                                   // its key in turns_; 0: it is not there
  };

  // May destroy `of`.
  void update(size_t host, Host& of) {
    const bool wants_turn = !of.admitted && !of.waiting.empty();
    if (wants_turn && of.turn == 0) turns_.emplace(of.turn = ++last_turn_, host);
    if (!wants_turn) turns_.erase(std::exchange(of.turn, 0));
    if (!of.admitted && of.waiting.empty()) hosts_.erase(host);
  }

  std::map<size_t, Host> hosts_;
  std::map<uint64_t, size_t> turns_;  // the hosts that wait for a place
  uint64_t last_turn_ = 0;
  size_t bytes_ = 0;
};

}  // namespace kv::api
