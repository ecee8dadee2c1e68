#include "client/asio/coroutines.h"

#include <gtest/gtest.h>

#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/bind_executor.hpp>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/detached.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/use_future.hpp>
#include <thread>

#include "client/embedded.h"

namespace kv::client {
namespace {

namespace asio = boost::asio;

class ClientAsio : public Embedded {
 protected:
  std::thread::id here_ = std::this_thread::get_id();
};

TEST_F(ClientAsio, Coroutine_awaits_calls_on_its_own_executor) {
  asio::io_context io;
  std::string seen;
  const auto work = [&](AsioClient client) -> asio::awaitable<void> {
    const auto put = co_await client.put(key("a"), "1");
    EXPECT_TRUE(put.ok()) << put.status().to_string();
    Txn txn;  // a list inside of co_await is too much for g++ 12
    txn.when({compare_value(key("a"), Comparison::kEqual, "1")}).then({put_op(key("a"), "2")});
    const auto done = co_await client.commit(txn);
    EXPECT_TRUE(done.ok() && done->succeeded);
    const auto got = co_await client.get(key("a"));
    EXPECT_TRUE(got.ok()) << got.status().to_string();
    seen = got->kvs.at(0).value;
    EXPECT_EQ(std::this_thread::get_id(), here_);
    EXPECT_EQ((co_await client.remove(key("a")))->deleted, 1);
  };
  asio::co_spawn(io, work(AsioClient(*client_)), asio::detached);
  io.run();
  EXPECT_EQ(seen, "2");
}

TEST_F(ClientAsio, Other_completion_tokens_work_too) {
  const AsioClient client(*client_);
  auto put = client.put(key("a"), "1", {}, {}, asio::use_future);
  EXPECT_TRUE(put.get().ok());
  asio::io_context io;
  int64_t count = 0;
  client.get(key("a"), {}, {},
             asio::bind_executor(io, [&](Result<GetResponse> got) { count = got.ok() ? got->count : -1; }));
  io.run();
  EXPECT_EQ(count, 1);
}

TEST_F(ClientAsio, Cancellation_ends_the_call_that_a_coroutine_awaits) {
  const std::chrono::minutes long_time(1);
  const auto nowhere = *Client::create(
      {.endpoints = {"unix:" + server_->data_dir() + "/none"}, .dial_timeout = long_time, .call_timeout = long_time});
  asio::io_context io;
  asio::cancellation_signal cancel;
  Status answer;
  const auto work = [&](AsioClient client) -> asio::awaitable<void> {
    asio::post(io, [&] { cancel.emit(asio::cancellation_type::terminal); });
    const auto got = co_await client.get("a");
    answer = got.status();
  };
  asio::co_spawn(io, work(AsioClient(*nowhere)), asio::bind_cancellation_slot(cancel.slot(), asio::detached));
  io.run();
  EXPECT_EQ(answer.code(), Code::kCanceled);
}

}  // namespace
}  // namespace kv::client
