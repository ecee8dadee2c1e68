#include "proxy/upstream/exchange.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace kv::proxy {
namespace {

using Told = std::vector<std::string>;

std::string framed(const std::string& message) {
  std::string frame(1, '\0');
  for (const int shift : {24, 16, 8, 0}) frame += static_cast<char>(message.size() >> shift);
  return frame + message;
}

// Both sides of an exchange.
struct Sides final : Exchange::Listener, Exchange::Wire {
  void on_long_message(size_t bytes) override { told.push_back("long " + std::to_string(bytes)); }
  void on_message(std::string message) override { told.push_back(std::move(message)); }
  void on_sent(size_t, size_t bytes) override { sent_bytes += bytes; }
  void on_end(const Status& status, bool) override { told.push_back("end " + status.text()); }
  void has_output(int32_t) override {}
  void allow(int32_t, size_t bytes) override { window = bytes; }
  void reset(int32_t) override {}

  Told told;
  size_t sent_bytes = 0;
  size_t window = 0;
};

class ExchangeTest : public testing::Test {
 protected:
  ExchangeTest() { exchange_->attach(sides_, 1); }
  ~ExchangeTest() override { exchange_->abort({}); }

  void arrives(std::string_view bytes) {
    exchange_->receive(bytes);
    exchange_->deliver();
  }

  const std::shared_ptr<Sides> sides_ = std::make_shared<Sides>();
  const std::shared_ptr<Exchange> exchange_ = std::make_shared<Exchange>(Exchange::Head{}, sides_);
};

TEST_F(ExchangeTest, Messages_are_whole_however_they_are_cut) {
  const std::string bytes = framed("one") + framed("") + framed("three");
  for (size_t cut = 1; cut <= bytes.size(); ++cut) {
    sides_->told.clear();
    for (size_t at = 0; at < bytes.size(); at += cut) arrives(std::string_view(bytes).substr(at, cut));
    EXPECT_EQ(sides_->told, Told{"one"});
    for (int i = 0; i < 3; ++i) exchange_->read_on();
    EXPECT_EQ(sides_->told, (Told{"one", "", "three"}));
  }
}

TEST_F(ExchangeTest, A_long_message_gets_its_window_only_when_it_is_wanted) {
  const std::string message(100'000, 'x'), bytes = framed(message);
  arrives(bytes.substr(0, 1005));
  EXPECT_EQ(sides_->told, Told{"long 100000"});
  EXPECT_EQ(sides_->window, 0U);
  exchange_->read_on();
  EXPECT_EQ(sides_->window, 99'000 + Exchange::kShortBytes);
  arrives(bytes.substr(1005) + bytes.substr(0, 5));
  exchange_->read_on();
  EXPECT_EQ(sides_->told, (Told{"long 100000", message, "long 100000"}));
}

TEST_F(ExchangeTest, The_status_follows_the_last_message) {
  exchange_->receive(framed("a") + framed("b"));
  exchange_->receive_status({Code::kUnavailable, "gone"});
  exchange_->deliver();
  exchange_->read_on();
  EXPECT_EQ(sides_->told, (Told{"a", "b"}));
  exchange_->read_on();
  EXPECT_EQ(sides_->told, (Told{"a", "b", "end gone"}));
}

TEST_F(ExchangeTest, An_answer_that_is_cut_is_no_success) {
  exchange_->receive_status({});
  arrives(framed("abc").substr(0, 6));
  EXPECT_EQ(sides_->told, Told{"end the member's answer ends within a message"});
}

TEST_F(ExchangeTest, A_compressed_message_is_refused) {
  arrives("\1" + framed("abc").substr(1));
  EXPECT_EQ(sides_->told, Told{"end the member has compressed its answer"});
}

TEST_F(ExchangeTest, Requests_are_framed_however_little_room_there_is) {
  for (const char* const request : {"one", "", "three"}) exchange_->send(std::make_shared<const std::string>(request));
  exchange_->close_output();
  std::string bytes;
  for (char two[2]; !exchange_->has_sent_all();) bytes.append(two, exchange_->take_output(two, sizeof two));
  EXPECT_EQ(bytes, framed("one") + framed("") + framed("three"));
  exchange_->deliver();
  EXPECT_EQ(sides_->sent_bytes, 8U);
}

}  // namespace
}  // namespace kv::proxy
