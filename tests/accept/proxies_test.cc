// What proxies say about their clients, and who is believed.
#include <gtest/gtest.h>

#include "accept/proxy_header.h"
#include "accept/trusted_proxies.h"

namespace kv {
namespace {

using namespace std::string_literals;
using State = ProxyHeader::State;

IpAddress address(std::string_view name) { return IpAddress::of_name(name).value(); }

const std::string kSignature = "\r\n\r\n\0\r\nQUIT\n"s;
const std::string kAddresses = "\xc0\0\2\1\xc0\0\2\x09\xc8\x22\x09\x4b"s;  // 192.0.2.1:51234 to 192.0.2.9:2379

TEST(IpAddressTest, Brackets_need_no_port) { EXPECT_EQ(address("[2001:db8::1]").name(), "[2001:db8::1]:0"); }

TEST(ProxyHeaderTest, A_header_is_complete_with_its_last_byte_and_takes_no_more) {
  const std::vector<std::pair<std::string, std::string>> headers = {
      {"PROXY TCP4 192.0.2.1 192.0.2.9 51234 2379\r\n", "192.0.2.1:51234"},
      {"PROXY TCP6 2001:db8::1 2001:db8::9 7 2379\r\n", "[2001:db8::1]:7"},
      {"PROXY UNKNOWN\r\n", ""},
      {kSignature + "\x21\x11\0\x0c"s + kAddresses, "192.0.2.1:51234"},
      {kSignature + "\x21\x11\0\x10"s + kAddresses + "\4\0\1x"s, "192.0.2.1:51234"},  // with a further field
      {kSignature + "\x20\x11\0\x0c"s + kAddresses, ""},                              // a health check
      {kSignature + "\x21\0\0\0"s, ""},
      {ProxyHeader::write(address("[2001:db8::1]:7"), address("192.0.2.9:1")), "[2001:db8::1]:7"}};
  for (const auto& [bytes, client] : headers) {
    for (size_t size = 0; size < bytes.size(); ++size)
      EXPECT_EQ(ProxyHeader::parse(bytes.substr(0, size)).state, State::kIncomplete) << bytes << size;
    const ProxyHeader header = ProxyHeader::parse(bytes + "PROXY TCP4 10.0.0.1 10.0.0.2 1 2\r\n");
    EXPECT_EQ(header.state, State::kComplete) << bytes;
    EXPECT_EQ(header.size, bytes.size());
    EXPECT_EQ(header.client ? header.client->name() : "", client);
  }
  EXPECT_EQ(ProxyHeader::write(address("192.0.2.1:51234"), address("192.0.2.9:2379")), headers[3].first);
}

TEST(ProxyHeaderTest, Other_protocols_have_none_and_a_wrong_one_is_invalid) {
  for (const char* bytes : {"PRI * HTTP/2.0", "PUT /", "PROP", "\x16", "\r\nGET /"})
    EXPECT_EQ(ProxyHeader::parse(bytes).state, State::kAbsent) << bytes;
  for (const std::string& bytes :
       {"PROXY \r\n"s, "PROXY TCP4 a b 1 2\r\n"s, "PROXY TCP4 192.0.2.1 192.0.2.9 65536 2\r\n"s,
        "PROXY TCP4 192.0.2.1] 192.0.2.9 1 2\r\n"s, "PROXY " + std::string(200, 'a'), kSignature + "\x31\x11\0\0"s,
        kSignature + "\x21\x21\0\x0c"s + kAddresses, kSignature + "\x21\x11\xff\xff"})
    EXPECT_EQ(ProxyHeader::parse(bytes).state, State::kInvalid) << bytes;
}

TEST(TrustedProxiesTest, Entries_are_addresses_or_networks) {
  const auto proxies = TrustedProxies::parse({"192.0.2.1", "10.1.0.0/23", "2001:db8::/64"});
  ASSERT_TRUE(proxies.ok());
  for (const char* in : {"192.0.2.1", "::ffff:192.0.2.1", "10.1.1.255", "2001:db8::5"})
    EXPECT_TRUE(proxies->contains(address(in))) << in;
  for (const char* out : {"192.0.2.2", "10.1.2.0", "2001:db8:0:1::5", "::192.0.2.1"})
    EXPECT_FALSE(proxies->contains(address(out))) << out;
  for (const char* wrong : {"", "proxy.example", "10.0.0.0/33", "10.0.0.0/", "10.0.0.0/-1", "10.0.0.1:80"})
    EXPECT_FALSE(TrustedProxies::parse({wrong}).ok()) << wrong;
}

TEST(TrustedProxiesTest, No_entry_names_all_of_IPv4_by_accident) {
  for (const char* wrong : {"::1/64", "::ffff:10.1.0.0/24", "::ffff:0:0/95"})
    EXPECT_FALSE(TrustedProxies::parse({wrong}).ok()) << wrong;
  EXPECT_TRUE(TrustedProxies::parse({"::/0", "0.0.0.0/0", "::1/128", "::ffff:10.1.0.0/120", "fc00::/7"}).ok());
}

TEST(TrustedProxiesTest, Only_the_last_address_from_a_listed_host_counts) {
  const TrustedProxies proxies = *TrustedProxies::parse({"192.0.2.1"});
  const auto client = [&proxies](const std::string& peer, const std::string& value) {
    return proxies.client_of(peer, {{"x-forwarded-for", "10.9.9.9"}, {"x-forwarded-for", value}, {"a", "b"}});
  };
  EXPECT_EQ(client("192.0.2.1:5", "10.0.0.1, 10.0.0.2"), "10.0.0.2:0");
  EXPECT_EQ(client("192.0.2.1:5", "[2001:db8::1]:7"), "[2001:db8::1]:7");
  EXPECT_EQ(client("192.0.2.2:5", "10.0.0.2"), "192.0.2.2:5");
  EXPECT_EQ(client("unix:77", "10.0.0.2"), "unix:77");
  for (const char* no_client : {"", "10.0.0.1,", "unknown", "127.0.0.1", "::1", "::"})
    EXPECT_EQ(client("192.0.2.1:5", no_client), "192.0.2.1:5") << no_client;
}

}  // namespace
}  // namespace kv
