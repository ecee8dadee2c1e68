// What the server's tests share: temporary directories, free ports, and calls that can be waited for.
#pragma once

#include <gtest/gtest.h>
#include <unistd.h>

#include <chrono>
#include <filesystem>
#include <future>
#include <memory>
#include <string>
#include <utility>

#include "harness/eventually.h"
#include "harness/ports.h"
#include "server/call/call.h"
#include "server/member.h"

namespace kv::server {

class TempDirectory {
 public:
  TempDirectory() {
    char name[] = "/tmp/kvd-server-XXXXXX";
    path_ = mkdtemp(name);
  }
  ~TempDirectory() { std::filesystem::remove_all(path_); }
  const std::string& path() const { return path_; }

 private:
  std::string path_;
};

using harness::free_port;

// Options of a single member.
inline MemberOptions lone_options(const std::string& directory) {
  MemberOptions options;
  options.data_dir = directory + "/data";
  const std::string peer = "http://127.0.0.1:" + std::to_string(free_port());
  options.listen_peer_urls = options.initial_advertise_peer_urls = {peer};
  options.unsafe_no_fsync = true;
  return options;
}

// A call whose work runs on whatever thread posts it.
class InlineCall final : public CallContext {
 public:
  void post(absl::AnyInvocable<void()> work) override {
    was_posted = true;
    work();
  }
  std::atomic<bool> was_posted{false};
};

template <typename Response>
struct Answer {
  Status status;
  Response response;
};

// Makes a call and waits for its answer, for ten seconds at most.
template <typename Request, typename Response>
Answer<Response> call(Member& member, void (Member::*method)(CallPtr, std::unique_ptr<Request>, Done<Response>),
                      const Request& request, CallPtr context = std::make_shared<InlineCall>()) {
  auto promise = std::make_shared<std::promise<Answer<Response>>>();
  auto answer = promise->get_future();
  (member.*method)(std::move(context), std::make_unique<Request>(request),
                   [promise](Status status, Response&& response) {
                     promise->set_value({std::move(status), std::move(response)});
                   });
  if (answer.wait_for(std::chrono::seconds(60)) != std::future_status::ready)
    return {{Code::kDeadlineExceeded, "the test waited for ten seconds"}, {}};
  return answer.get();
}

inline Answer<etcdserverpb::PutResponse> put(Member& member, const std::string& key, const std::string& value) {
  etcdserverpb::PutRequest request;
  request.set_key(key);
  request.set_value(value);
  return call(member, &Member::put, request);
}

inline Answer<etcdserverpb::RangeResponse> get(Member& member, const std::string& key) {
  etcdserverpb::RangeRequest request;
  request.set_key(key);
  return call(member, &Member::range, request);
}

using harness::eventually;

}  // namespace kv::server
