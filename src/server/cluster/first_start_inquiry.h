// Asks the other first members whether this member, which holds no data or only a backup, has taken part before
// (raft/core/first_start.h), until the answer is certain. Uses plain HTTP on their peer ports, as a
// joining member does.
#pragma once

#include <condition_variable>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "base/status.h"
#include "kvdpb/command.pb.h"
#include "raft/core/first_start.h"
#include "server/cluster/peer_http.h"

namespace kv::server {

class FirstStartInquiry {
 public:
  struct Options {
    std::string data_dir;     // named in errors
    raft::Index restored_at;  // where the logs of a restored cluster begin; 0: this member has no data
    std::shared_ptr<tls::Context> tls;
    int64_t answer_ms = 1000;  // for one request
    int64_t patience_ms = 3000;
    // These two are called on the inquiry's thread. The first gives a peer that shows that the cluster has begun, or
    // 0. The second must make `has_seen_cluster` true for later starts.
    std::function<raft::NodeId()> peer_with_history;
    std::function<Status()> record_seen_cluster;
    bool has_seen_cluster = false;
  };
  // Called once, on the inquiry's thread. Ok: the member may take part. FailedPrecondition: it must not, and the text
  // says what to do. Not called if stop() comes first.
  using Done = std::function<void(Status)>;

  FirstStartInquiry(const kvdpb::Bootstrap& self, Options options, Done done);
  ~FirstStartInquiry() { stop(); }
  FirstStartInquiry(const FirstStartInquiry&) = delete;
  FirstStartInquiry& operator=(const FirstStartInquiry&) = delete;

  // Returns when the thread has ended. A running request may take `answer_ms`.
  void stop();

 private:
  void run();
  Status ask_all();  // an error: this member must not begin
  Status ask(const etcdserverpb::Member& other);
  // A cluster that was restored has another id than the flags give, and so may one whose members have changed.
  Status check_not_in(const ClusterInfo& other_cluster, const std::string& url) const;
  bool pause(int64_t ms);  // false: stopped
  void tell_why_it_waits() const;
  Status refusal(raft::FirstStart::Verdict verdict) const;

  const kvdpb::Bootstrap self_;
  const Options options_;
  const Done done_;
  raft::FirstStart first_start_;             // used by the thread only
  std::map<raft::NodeId, std::string> why_;  // a member's answer does not count; thread only

  std::mutex mutex_;  // guards stopped_
  std::condition_variable stop_;
  bool stopped_ = false;
  std::thread thread_;
};

// What another member's answer to GET /members says about the member `id`.
raft::FirstStart::Testimony testimony_about(uint64_t id, const ClusterInfo& cluster);

}  // namespace kv::server
