// The guard on real sockets. Their tickets name made-up clients, so that each test has its networks.
#include "accept/socket_guard.h"

#include <gtest/gtest.h>
#include <linux/filter.h>
#include <netinet/tcp.h>

#include <algorithm>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/read.hpp>
#include <cstdio>
#include <fstream>
#include <list>
#include <string>

#include "base/system/socket_buffers.h"

namespace kv {
namespace {

using boost::asio::ip::tcp;

class SocketGuardTest : public ::testing::Test {
 protected:
  static constexpr size_t kPlenty = size_t{1} << 40;

  struct Link {
    // Writes until the socket is full, or has taken `most` more.
    void fill(size_t most = SIZE_MAX) {
      const std::string piece(16 << 10, 'x');
      boost::system::error_code error;
      for (const size_t before = written; !error && written - before < most;) {
        written += server.write_some(boost::asio::buffer(piece), error);
        ticket.wrote(piece.size());
      }
    }
    void close() {
      ticket.end();
      server.close();
    }
    bool is_reset() {
      boost::system::error_code error;
      client.remote_endpoint(error);
      return error.failed();
    }
    // Up to the end of the output.
    size_t read_all() {
      std::string all;
      boost::system::error_code error;
      boost::asio::read(client, boost::asio::dynamic_buffer(all), error);
      return error == boost::asio::error::eof ? all.size() : 0;
    }

    tcp::socket client, server;
    SocketGuard::Ticket ticket{};
    size_t written = 0;
  };

  Link& connect(const std::string& client) {
    Link& link = links_.emplace_back(Link{tcp::socket(context_, tcp::v4()), tcp::socket(context_)});
    link.client.set_option(tcp::socket::receive_buffer_size(64 << 10));
    link.client.connect(listener_.local_endpoint());
    listener_.accept(link.server);
    link.server.non_blocking(true);
    link.server.set_option(tcp::socket::send_buffer_size(200 << 10));  // the kernel doubles it
    link.ticket = {guard_, link.server.native_handle(), *IpAddress::of_host(client)};
    return link;
  }
  Link& filled(const std::string& client, size_t most = SIZE_MAX) {
    Link& link = connect(client);
    link.fill(most);
    return link;
  }
  size_t held_bytes() {
    size_t bytes = 0;
    for (Link& link : links_) bytes += link.server.is_open() ? buffered_bytes(link.server.native_handle()) : 0;
    return bytes;
  }
  // Returns when a look has seen it, and has ended.
  void allow(size_t bytes) {
    allowance_ = bytes;
    connect("192.0.2.1").ticket.wrote(kPlenty);
  }
  template <typename Condition>
  static bool comes_true(Condition condition) {
    const auto end = std::chrono::steady_clock::now() + std::chrono::minutes(1);
    while (!condition() && std::chrono::steady_clock::now() < end)
      std::this_thread::sleep_for(std::chrono::milliseconds(5));
    return condition();
  }

  boost::asio::io_context context_;
  tcp::acceptor listener_{context_, {boost::asio::ip::address_v4::loopback(), 0}};
  std::atomic<size_t> allowance_{kPlenty}, sockets_{0};
  SocketGuard guard_;
  std::jthread thread_ = guard_.run({.allowance =
                                         [this](size_t sockets) {
                                           sockets_ = sockets;
                                           return allowance_.load();
                                         },
                                     .max_closed = 3});
  std::list<Link> links_;
};

TEST_F(SocketGuardTest, Sockets_take_little_unsent_output_while_they_hold_much) {
  Link& early = connect("10.0.1.1");
  const size_t usual = filled("10.0.2.1").written;
  allow(held_bytes() * 13 / 10);
  allow(kPlenty);  // the limit stays for some seconds
  early.fill();
  EXPECT_LT(early.written, usual / 2);
  EXPECT_LT(filled("10.0.3.1").written, usual / 2);
  for (Link& link : links_) EXPECT_FALSE(link.is_reset());
}

TEST_F(SocketGuardTest, A_writer_never_gets_far_beyond_the_allowance) {
  constexpr size_t kAllowance = 2 << 20;
  allow(kAllowance);
  for (int i = 0; i < 100; ++i) {
    filled("10.0." + std::to_string(i) + ".1");
    ASSERT_LT(held_bytes(), kAllowance + kAllowance / 4);
  }
}

TEST_F(SocketGuardTest, The_host_that_holds_most_gives_way_although_its_connections_are_smaller) {
  Link& modest = filled("10.0.1.1");
  for (int i = 0; i < 60; ++i) filled("10.0.2.1", modest.written / 2);
  const size_t allowance = held_bytes() / 4 * 3;
  allow(allowance);
  EXPECT_LE(held_bytes(), allowance);
  EXPECT_FALSE(modest.is_reset());
}

TEST_F(SocketGuardTest, Strangers_give_way_before_users_and_those_before_priority_clients) {
  Link& priority = connect("10.0.1.1");
  Link& user = connect("10.0.2.1");
  Link& stranger = connect("10.0.3.1");
  priority.ticket.set_standing(SocketGuard::Standing::kPriority);
  user.ticket.set_standing(SocketGuard::Standing::kUser);
  stranger.fill(350 << 10);
  user.fill(420 << 10);
  priority.fill();
  allow(held_bytes() - (32 << 10));
  EXPECT_TRUE(comes_true([&] { return stranger.is_reset(); }));
  EXPECT_FALSE(user.is_reset());
  allow(held_bytes() - (32 << 10));
  EXPECT_TRUE(comes_true([&] { return user.is_reset(); }));
  EXPECT_FALSE(priority.is_reset());
}

TEST_F(SocketGuardTest, A_large_answer_on_its_way_outlasts_small_ones_that_only_trickle) {
  for (int i = 0; i < 10; ++i) filled("10.0." + std::to_string(i) + ".1", 250 << 10);
  allow(held_bytes() * 5 / 4);
  // Time must pass here: it is what the guard judges by.
  for (int round = 0; round < 15; ++round) {
    for (Link& link : links_) link.client.write_some(boost::asio::buffer("x", 1));
    std::this_thread::sleep_for(std::chrono::milliseconds(200));
  }
  allow(kPlenty);
  Link& honest = connect("10.1.0.1");
  limit_unsent(honest.server.native_handle(), 0);
  honest.fill();
  allow(held_bytes() - (32 << 10));
  EXPECT_TRUE(comes_true([&] { return std::ranges::any_of(links_, &Link::is_reset); }));
  EXPECT_FALSE(honest.is_reset());
}

TEST_F(SocketGuardTest, A_reader_of_short_events_is_not_still_although_some_are_always_under_way) {
  Link& honest = connect("10.1.0.1");
  allow(2 << 20);
  // The cork stands for a long round trip: it holds each event back until the next one.
  const auto next_event = [&] {
    for (const int cork : {0, 1})
      ::setsockopt(honest.server.native_handle(), IPPROTO_TCP, TCP_CORK, &cork, sizeof cork);
    honest.server.write_some(boost::asio::buffer(std::string(400, 'x')));
  };
  for (int round = 0; round < 60; ++round) {
    next_event();
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
  }
  next_event();
  Link& hoarder = filled("10.0.1.1");
  allow(held_bytes() - (32 << 10));
  EXPECT_TRUE(comes_true([&] { return hoarder.is_reset(); }));
  EXPECT_FALSE(honest.is_reset());
}

TEST_F(SocketGuardTest, Unread_input_counts_and_is_freed) {
  Link& link = connect("10.0.1.1");
  link.client.write_some(boost::asio::buffer(std::string(30'000, 'x')));
  ASSERT_TRUE(comes_true([&] { return held_bytes() > 20'000; }));
  allow(20'000);
  EXPECT_TRUE(comes_true([&] { return link.is_reset(); }));
  EXPECT_LT(held_bytes(), 10'000);
}

TEST_F(SocketGuardTest, A_closed_socket_delivers_its_output_and_is_then_let_go) {
  Link& link = filled("10.0.1.1");
  link.close();
  EXPECT_TRUE(comes_true([&] { return sockets_ == 1; }));
  EXPECT_EQ(link.read_all(), link.written);
  EXPECT_TRUE(comes_true([&] { return sockets_ == 0; }));
}

TEST_F(SocketGuardTest, A_closed_socket_still_counts) {
  Link& link = filled("10.0.1.1");
  link.close();
  allow(link.written / 4);
  EXPECT_TRUE(comes_true([&] { return link.is_reset(); }));
}

TEST_F(SocketGuardTest, Of_too_many_closed_sockets_the_host_with_most_loses_its_oldest) {
  Link& modest = filled("10.0.1.1");
  modest.close();
  Link& oldest = filled("10.0.2.1");
  oldest.close();
  for (int i = 0; i < 5; ++i) filled("10.0.2.1").close();
  EXPECT_TRUE(comes_true([&] { return oldest.is_reset(); }));
  EXPECT_EQ(links_.back().read_all(), links_.back().written);
  EXPECT_EQ(modest.read_all(), modest.written);
}

TEST_F(SocketGuardTest, Closed_sockets_whose_peers_are_deaf_do_not_pile_up) {
  allow(4 << 20);
  sock_filter drop_all{BPF_RET | BPF_K, 0, 0, 0};
  const sock_fprog firewall{1, &drop_all};
  for (int i = 0; i < 300; ++i) {
    Link& link = connect("10.0.1.1");
    ASSERT_EQ(::setsockopt(link.client.native_handle(), SOL_SOCKET, SO_ATTACH_FILTER, &firewall, sizeof firewall), 0);
    link.close();
  }
  size_t orphans = 0;
  std::ifstream sockets("/proc/net/tcp");
  for (std::string line; std::getline(sockets, line);) {
    constexpr unsigned kFinWait1 = 4;
    unsigned port = 0, state = 0;
    std::sscanf(line.c_str(), "%*u: %*x:%x %*x:%*x %x", &port, &state);
    orphans += port == listener_.local_endpoint().port() && state == kFinWait1;
  }
  EXPECT_LT(orphans, 100);
  Link& honest = filled("10.0.2.1", 1);
  ASSERT_TRUE(comes_true([&] { return !would_keep_output(honest.server.native_handle()); }));
  honest.close();
  EXPECT_EQ(honest.read_all(), honest.written);
}

TEST_F(SocketGuardTest, A_socket_without_its_ticket_is_left_alone) {
  Link& member = filled("10.0.1.1");
  Link& client = filled("10.0.2.1", member.written / 2);
  member.ticket.drop();
  allow(1);
  EXPECT_TRUE(comes_true([&] { return client.is_reset(); }));
  EXPECT_FALSE(member.is_reset());
}

}  // namespace
}  // namespace kv
