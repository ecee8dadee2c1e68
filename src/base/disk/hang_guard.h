// Lets a thread give up a call of the file system that does not return, as on a mount whose server is gone.
//
// No such call can be interrupted. So each runs on a thread of its own, which is left behind when the time is over. A
// later call can succeed meanwhile, since the folder may have been mounted anew.
#pragma once

#include <absl/functional/any_invocable.h>

#include <chrono>
#include <memory>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>

#include "base/status.h"

namespace kv {

// All methods: any thread. It may be destroyed while calls still hang.
class HangGuard {
 public:
  static constexpr std::chrono::minutes kUsualPatience{1};

  // `path` names what the calls use, in errors. The time for a call is `patience`, and doubles with each call that
  // still hangs. So few threads are left behind. One that ends late shows a slow file system: from then on, calls get
  // twice its time. Both stop at an hour. Zero: calls run on the caller's thread, without a limit.
  HangGuard(std::string path, std::chrono::milliseconds patience);

  // Returns what `call` returns, which is a Status or a Result, or DeadlineExceeded. After that error the call goes on,
  // so it must own all that it uses. It is destroyed on its own thread: closing a file can hang too.
  // `extra`: the time that its work may take, on top of the patience.
  template <typename Call>
  std::invoke_result_t<Call&> run(Call call, std::chrono::milliseconds extra = {}) const {
    const auto result = std::make_shared<std::optional<std::invoke_result_t<Call&>>>();
    KV_RETURN_IF_ERROR(wait_for([result, call = std::move(call)]() mutable { result->emplace(call()); }, extra));
    return std::move(**result);
  }

  // Releases `owner` in that way.
  void release(std::shared_ptr<void> owner) const {
    (void)wait_for([owner = std::move(owner)] {}, {});
  }

  // No call is waited for beyond `grace` from now, whenever it begins.
  void cancel(std::chrono::milliseconds grace);

 private:
  struct Shared;

  Status wait_for(absl::AnyInvocable<void()> call, std::chrono::milliseconds extra) const;

  const std::string path_;
  const std::chrono::milliseconds patience_;
  const std::shared_ptr<Shared> shared_;
};

}  // namespace kv
