#include "server/call/write_window.h"

#include <algorithm>

namespace kv::server {
namespace {

using namespace std::chrono_literals;

constexpr size_t kGrowth = 4;  // the factor for each round trip
constexpr WriteWindow::Duration kMaxDebtOfOne = 250ms;
constexpr WriteWindow::Duration kHighDebt = 1s;
constexpr WriteWindow::Duration kMaxDebt = 30s;
constexpr int kRepaidPart = 20;                    // of the time that passes
constexpr WriteWindow::Duration kRaiseEvery = 5s;  // the ceiling, by one write
constexpr WriteWindow::Duration kExpiresAfter = 10s;

}  // namespace

void WriteWindow::end() {
  if (suspects_ > 0) {
    --suspects_;
  } else if (debt_ <= kHighDebt) {
    ceiling_ = kMaxSize;
  }
  // It grows only as far as it is used (RFC 7661).
  if (size_ < under_way_ * kGrowth) size_ = std::min(size_ + kGrowth - 1, ceiling_);
  --under_way_;
  idle_for_ = {};
}

void WriteWindow::charge(Duration time) {
  const size_t least = std::clamp<size_t>(static_cast<size_t>(kLongest / time), 1, kLeastSize);
  ceiling_ = std::min(std::max(static_cast<size_t>(kTarget / time), least), ceiling_);
  size_ = std::min(size_, ceiling_);
  suspects_ = under_way_;
  debt_ = std::min(debt_ + std::min(time, kMaxDebtOfOne), kMaxDebt);
  idle_for_ = {};
}

void WriteWindow::pass(Duration time) {
  debt_ -= std::min(debt_, time / kRepaidPart);
  idle_for_ += time;
  since_raise_ += time;
  ceiling_ = std::min(ceiling_ + static_cast<size_t>(since_raise_ / kRaiseEvery), kMaxSize);
  since_raise_ %= kRaiseEvery;
}

bool WriteWindow::has_expired() const { return under_way_ == 0 && debt_ == 0s && idle_for_ >= kExpiresAfter; }

}  // namespace kv::server
