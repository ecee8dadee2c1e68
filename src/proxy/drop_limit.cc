#include "proxy/drop_limit.h"

#include <algorithm>
#include <utility>

#include "proxy/answer_turns.h"
#include "server/call/caller_shares.h"

namespace kv::proxy {
namespace {

constexpr std::chrono::microseconds kDebtPerDrop{250};  // 4,000 a second keep some twenty lanes full
constexpr std::chrono::seconds kFreeDebt{1};
// Honest clients drop some calls too. They must not answer for the debt of others.
constexpr std::chrono::milliseconds kOwnDebtPerDrop{100};
constexpr std::chrono::seconds kFreeOwnDebt{5};
constexpr std::chrono::seconds kDebtMax{15};  // as many drops as the lanes of one kind have places

// An answer ends a turn sooner. These let 1,600 drops a second pass, so the debt falls while all callers are in line.
constexpr size_t kTurnsOfDebtors = 32;
constexpr std::chrono::milliseconds kDebtorsTurnLasts{20};

// The answer and the timer may end it at the same time.
class LapsingTurn {
 public:
  explicit LapsingTurn(Turn turn) : turn_(std::move(turn)) {}
  void end() {
    if (!is_over_.exchange(true)) turn_.reset();
  }

 private:
  Turn turn_;
  std::atomic<bool> is_over_{false};
};

}  // namespace

class DropLimit::Admitted {
 public:
  // `turn` is null for a call that did not have to wait.
  Admitted(DropLimit& limit, std::atomic<Time>& of_network, const std::stop_token& stop,
           std::shared_ptr<LapsingTurn> turn)
      : stop_(stop), turn_(std::move(turn)), on_stop_(stop, [&limit, &of_network] { limit.count_drop(of_network); }) {}
  ~Admitted() {
    if (turn_ && !stop_.stop_requested()) turn_->end();
  }

 private:
  const std::stop_token stop_;
  const std::shared_ptr<LapsingTurn> turn_;
  const std::stop_callback<std::function<void()>> on_stop_;
};

DropLimit::DropLimit() : line_(kTurnsOfDebtors) {}

void DropLimit::admit(const CallContext& call, const std::stop_token& stop, std::function<void(Ticket)> then) {
  std::atomic<Time>& of_network = paid_at_by_network_[server::Caller(call).number() % paid_at_by_network_.size()];
  const Time now = std::chrono::steady_clock::now();
  if (paid_at_.load() <= now + kFreeDebt || of_network.load() <= now + kFreeOwnDebt)
    return then(std::make_shared<Admitted>(*this, of_network, stop, nullptr));
  wait_for_turn(line_, call, stop, [this, &of_network, stop, then = std::move(then)](Turn turn) {
    if (!turn) return then(nullptr);
    const auto lapsing = std::make_shared<LapsingTurn>(std::move(turn));
    timer_.post_at(std::chrono::steady_clock::now() + kDebtorsTurnLasts, [lapsing] { lapsing->end(); });
    then(std::make_shared<Admitted>(*this, of_network, stop, lapsing));
  });
}

void DropLimit::count_drop(std::atomic<Time>& of_network) {
  const Time now = std::chrono::steady_clock::now();
  const auto add = [now](std::atomic<Time>& paid_at, std::chrono::nanoseconds debt) {
    Time before = paid_at.load();
    while (!paid_at.compare_exchange_weak(before, std::min(std::max(before, now) + debt, now + kDebtMax))) {
    }
  };
  add(paid_at_, kDebtPerDrop);
  add(of_network, kOwnDebtPerDrop);
}

}  // namespace kv::proxy
