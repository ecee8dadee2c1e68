// Where members are: the records of --discovery-srv, and URLs as users write them.
#include "discovery.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "server/members/identity.h"

namespace kvd {
namespace {

using kv::SrvRecord;
using kv::server::MemberOptions;
using kv::server::parse_url_list;

SrvRecord record(const std::string& host, uint16_t port) { return {.port = port, .host = host}; }

TEST(Discovery, Each_record_is_a_member_and_one_of_them_is_this_one) {
  const std::vector<SrvRecord> https = {record("m1.example", 2380), record("m2.example", 2380)};
  const std::vector<SrvRecord> http = {record("m3.example", 2380)};
  for (const auto& [name, url] : {std::pair{"one", "https://m1.example:2380"}, {"three", "http://m3.example:2380"}}) {
    MemberOptions options;
    options.name = name;
    options.initial_advertise_peer_urls = {url};
    ASSERT_TRUE(take_members(https, http, &options).ok());
    EXPECT_EQ(options.initial_cluster.size(), 3U);
    EXPECT_EQ(options.initial_cluster.at(name), std::vector<std::string>{url});
    EXPECT_TRUE(options.initial_cluster.contains("=https://m2.example:2380")) << "the others' names are not known";
  }
}

TEST(Discovery, A_member_is_found_by_its_address_and_advertises_what_the_others_know) {
  MemberOptions options;
  options.initial_advertise_peer_urls = {"http://127.0.0.1:12380"};
  const std::vector<SrvRecord> http = {record("localhost", 12380), record("localhost", 22380)};
  ASSERT_TRUE(take_members({}, http, &options).ok());
  EXPECT_EQ(options.initial_advertise_peer_urls, std::vector<std::string>{"http://localhost:12380"});
  EXPECT_EQ(options.initial_cluster.at(options.name), options.initial_advertise_peer_urls);
}

TEST(Discovery, Records_that_share_an_address_are_not_one_member) {
  const std::vector<SrvRecord> http = {record("localhost", 12380), record("127.0.0.1", 12380)};
  MemberOptions options;
  options.initial_advertise_peer_urls = {"http://127.1:12380"};
  EXPECT_NE(take_members({}, http, &options).text().find("both have an address"), std::string::npos);
  options.initial_advertise_peer_urls = {"http://localhost:12380"};
  ASSERT_TRUE(take_members({}, http, &options).ok());
  EXPECT_EQ(options.initial_cluster.size(), 2U);
}

TEST(Discovery, Records_of_other_members_alone_are_an_error) {
  MemberOptions options;
  options.initial_advertise_peer_urls = {"http://127.0.0.1:12380"};
  const std::vector<SrvRecord> http = {record("127.0.0.1", 22380)};
  const kv::Status status = take_members({}, http, &options);
  EXPECT_NE(status.text().find("http://127.0.0.1:12380"), std::string::npos) << status.text();
  EXPECT_TRUE(options.initial_cluster.empty());
}

TEST(Discovery, A_record_does_not_change_the_scheme_of_this_member) {
  const std::vector<SrvRecord> records = {record("localhost", 12380)};
  MemberOptions options;
  options.initial_advertise_peer_urls = {"http://localhost:12380"};
  EXPECT_FALSE(take_members(records, {}, &options).ok());
  const std::vector<std::string> secure = {"https://localhost:12380"};
  options.initial_advertise_peer_urls = secure;
  EXPECT_NE(take_members({}, records, &options).text().find("another scheme"), std::string::npos);
  ASSERT_TRUE(take_members(records, records, &options).ok());
  EXPECT_EQ(options.initial_advertise_peer_urls, secure);
  EXPECT_EQ(options.initial_cluster.size(), 1U);
}

TEST(UrlLists, A_slash_at_the_end_does_not_count_and_sockets_have_paths) {
  EXPECT_EQ(*parse_url_list("http://a:1/,http://b:2"), (std::vector<std::string>{"http://a:1", "http://b:2"}));
  EXPECT_EQ(kv::server::parse_initial_cluster("m=http://a:1/")->at("m"), std::vector<std::string>{"http://a:1"});
  const char* const sockets = "unix:///run/kvd.sock:0,unixs://relative,http://a:1/";
  EXPECT_EQ(*parse_url_list(sockets),
            (std::vector<std::string>{"unix:///run/kvd.sock:0", "unixs://relative", "http://a:1"}));
  EXPECT_FALSE(parse_url_list("unix://" + std::string(108, 'a')).ok());
  EXPECT_FALSE(parse_url_list("unix://").ok());
}

}  // namespace
}  // namespace kvd
