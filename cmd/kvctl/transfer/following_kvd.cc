#include <algorithm>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "kvctl/transfer/destination.h"
#include "kvctl/transfer/repeater.h"
#include "server/call/errors.h"

namespace kv::kvctl {
namespace {

class FollowingKvd final : public Destination {
 public:
  FollowingKvd(Client& source, Client& kvd, client::CallOptions call)
      : source_(source), kvd_(kvd), call_(std::move(call)) {}

  Result<bool> follows(const client::CallOptions& call) override {
    Status failure;
    for (const std::string& endpoint : kvd_.endpoints()) {
      const auto status = kvd_.status(endpoint, call);
      failure =
          status.ok() ? Status(Code::kUnavailable, endpoint + " has not received its state yet") : status.status();
      if (status.ok() && status->raft_applied_index > 0)
        return std::ranges::count(status->errors, server::errors::following().text()) > 0;
    }
    return failure;
  }

  // The cluster takes each revision once, however many runs send it.
  Result<bool> take_turn() override { return true; }

  Status begin_at(int64_t revision) override {
    KV_RETURN_IF_ERROR(compare_keys(source_, kvd_, revision, call_));
    repeater_.emplace(kvd_, revision, call_);
    return {};
  }

  Status add(int64_t revision, std::span<const client::Event> events) override {
    if (events.empty()) {
      return {
          Code::kFailedPrecondition,
          "revision " + std::to_string(revision) +
              " changed only directories of /v2, which can't be repeated: restore the destination from a newer backup"};
    }
    std::vector<client::Op> ops;
    for (const client::Event& event : events) ops.push_back(op_of(event));
    return repeater_->add(revision, client::Txn().then(std::move(ops)), bytes_of(events));
  }

  Status finish() override { return repeater_->finish(); }
  int64_t revision() const override { return repeater_ ? repeater_->revision() : 0; }

  client::CallOptions change_call(int64_t at_revision) const override {
    client::CallOptions call = call_;
    call.metadata.emplace_back("at-revision", std::to_string(at_revision));
    return call;
  }

  bool uses_lease(int64_t) const override { return false; }
  Status prepare_to_open() override { return {}; }
  Status open(const client::CallOptions& call) override { return kvd_.alarm_disarm(kFollowingAlarm, call).status(); }

 private:
  Client& source_;
  Client& kvd_;
  const client::CallOptions call_;
  std::optional<Repeater> repeater_;
};

}  // namespace

std::unique_ptr<Destination> following_kvd(Client& source, Client& destination, client::CallOptions call) {
  return std::make_unique<FollowingKvd>(source, destination, std::move(call));
}

}  // namespace kv::kvctl
