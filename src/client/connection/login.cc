#include "client/connection/login.h"

#include <absl/cleanup/cleanup.h>

#include <algorithm>
#include <utility>

namespace kv::client {
namespace {

namespace pb = etcdserverpb;
using std::chrono::milliseconds;
using std::chrono::steady_clock;

// How long a refused password is not tried again: the first time, and at most.
constexpr milliseconds kFirstPause{1000};
constexpr milliseconds kLongestPause{16'000};

// Whether the server has judged the password, or doesn't do so now because there were too many wrong ones.
bool refuses(const Status& status) {
  return status.code() == Code::kInvalidArgument || status.code() == Code::kResourceExhausted ||
         status.code() == Code::kPermissionDenied || status.code() == Code::kUnauthenticated;
}

std::function<Result<Credentials>()> credentials_of(const ClientOptions& options) {
  if (options.credentials || options.user.empty()) return options.credentials;
  return [fixed = Credentials{options.user, options.password}] { return fixed; };
}

}  // namespace

bool token_refused(const Status& status) {
  return status.text() == "etcdserver: invalid auth token" || status.text() == "etcdserver: user name is empty" ||
         status.text() == "etcdserver: revision of auth store is old";
}

Login::Login(const ClientOptions& options) : credentials_(credentials_of(options)), token_(options.token) {}

std::optional<std::string> Login::token() {
  const std::lock_guard lock(mutex_);
  if (token_.empty() && can_renew()) return std::nullopt;
  return token_;
}

void Login::forget_token() {
  const std::lock_guard lock(mutex_);
  token_.clear();
}

Result<pb::AuthenticateRequest> Login::request() {
  auto now = credentials_();
  if (!now.ok()) return now.status();
  {
    const std::lock_guard lock(mutex_);
    if (refusal_ && refusal_->credentials == *now && steady_clock::now() < refusal_->until) return refusal_->why;
  }
  pb::AuthenticateRequest request;
  request.set_name(std::move(now->user));
  request.set_password(std::move(now->password));
  return request;
}

Result<std::string> Login::answered(const pb::AuthenticateRequest& request, const Status& status,
                                    pb::AuthenticateResponse&& response) {
  // A cluster without authentication serves every client; etcd's own client continues too.
  if (status.text() == "etcdserver: authentication is not enabled") return std::string();
  // gRPC aborts when a header has any other byte.
  if (status.ok() && !std::ranges::all_of(response.token(), [](char c) { return c >= ' ' && c <= '~'; }))
    return Status(Code::kInternal, "the server's token is not printable");
  const std::lock_guard lock(mutex_);
  if (status.ok()) {
    refusal_.reset();
    token_ = response.token();
    return token_;
  }
  if (refuses(status)) {
    Credentials tried{request.name(), request.password()};
    const bool again = refusal_ && refusal_->credentials == tried;
    const milliseconds pause = again ? std::min(2 * refusal_->pause, kLongestPause) : kFirstPause;
    refusal_ = Refusal{std::move(tried), status, pause, steady_clock::now() + pause};
  }
  return status;
}

Result<std::string> Login::share(const std::string& server, SteadyTime deadline, const std::stop_token& stop,
                                 const std::function<Result<std::string>()>& log_in) {
  std::unique_lock lock(mutex_);
  while (token_.empty() && running_.contains(server)) {
    const std::shared_ptr<Outcome> outcome = running_[server];
    if (!ended_.wait_until(lock, stop, deadline, [&] { return outcome->has_value(); })) {
      return stop.stop_requested() ? Status(Code::kCanceled, "context canceled")
                                   : Status(Code::kDeadlineExceeded, "context deadline exceeded");
    }
    // These two say that the other thread gave up, which is no reason for this one.
    const Code code = (*outcome)->ok() ? Code::kOk : (*outcome)->status().code();
    if (code != Code::kCanceled && code != Code::kDeadlineExceeded) return **outcome;
  }
  if (!token_.empty()) return token_;

  const auto outcome = running_[server] = std::make_shared<Outcome>();
  Result<std::string> result = Status(Code::kCanceled, "the login threw an exception");  // a callback of the program
  const absl::Cleanup tell_others = [&] {
    lock.lock();
    *outcome = result;
    running_.erase(server);
    ended_.notify_all();
  };
  lock.unlock();
  result = log_in();
  return {result};  // a copy: the cleanup still reads it
}

}  // namespace kv::client
