// What the DNS listener answers, read by the C library's own functions.
#include <arpa/nameser.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <resolv.h>

#include <algorithm>
#include <map>

#include "api/dns/lookup.h"
#include "api/dns/search.h"
#include "api/dns/zone.h"
#include "base/random.h"
#include "base/system/dns_service.h"

// The C library says that ns_sprintrr is not for programs; for a test it is good enough.
#pragma GCC diagnostic ignored "-Wdeprecated-declarations"

namespace kv::api::dns {
namespace {

using testing::ElementsAre;
using testing::UnorderedElementsAre;

const std::vector<Zone> kZones = Zone::parse("kvd.local=/services/,skydns.local=/skydns/local/skydns/").value();

std::string question(const std::string& name, ns_type type) {
  unsigned char bytes[512];
  const int n = ::res_mkquery(ns_o_query, name.c_str(), ns_c_in, type, nullptr, 0, nullptr, bytes, sizeof bytes);
  return {reinterpret_cast<char*>(bytes), static_cast<size_t>(n)};
}

using Keys = std::vector<std::pair<std::string, std::string>>;

// Answers as a member with these keys would. Counts the keys that it reads.
etcdserverpb::TxnResponse respond(const etcdserverpb::TxnRequest& request, const Keys& keys, int* read = nullptr) {
  const std::map<std::string, std::string> sorted(keys.begin(), keys.end());
  etcdserverpb::TxnResponse response;
  for (const auto& op : request.success()) {
    const auto& range = op.request_range();
    const std::string end = range.range_end().empty() ? range.key() + '\0' : range.range_end();
    auto& answer = *response.add_responses()->mutable_response_range();
    for (auto at = sorted.lower_bound(range.key()); at != sorted.end() && at->first < end; ++at) {
      answer.set_more(range.limit() > 0 && answer.kvs_size() == range.limit());
      if (answer.more()) break;
      answer.add_kvs()->set_key(at->first);
      answer.mutable_kvs()->rbegin()->set_value(at->second);
      if (read != nullptr) ++*read;
    }
  }
  return response;
}

// Drives a search or a lookup to its end.
template <typename Machine>
Machine driven(Machine search, const Keys& keys, int* read = nullptr) {
  while (const auto request = search.next()) search.take(respond(*request, keys, read));
  return search;
}

Search searched(const Zone& zone, const Name& name, const Keys& keys, int* read = nullptr) {
  return driven(Search(zone, name), keys, read);
}

Answer looked_up(const std::string& name, const Keys& keys, int* read = nullptr) {
  return driven(Lookup(kZones, {.name = parse_name(name).value(), .type = kA}), keys, read).answer();
}

// The records of the answer as the C library prints them, without the name, class and TTL; first an error, if any.
std::vector<std::string> asked(const std::string& name, ns_type type, const Keys& keys, size_t max_bytes = 512,
                               uint16_t id = 0) {
  auto query = parse_query(question(name, type));
  if (!query) return {"no query"};
  if (zone_of(kZones, query->name) == nullptr) return {"no zone"};
  query->id = id;
  const std::string bytes = encode(*query, driven(Lookup(kZones, *query), keys).answer(), max_bytes);
  EXPECT_LE(bytes.size(), max_bytes);
  ns_msg message;
  if (::ns_initparse(reinterpret_cast<const unsigned char*>(bytes.data()), static_cast<int>(bytes.size()), &message) !=
      0)
    return {"no message"};
  std::vector<std::string> out;
  if (ns_msg_getflag(message, ns_f_tc)) out.emplace_back("cut off");
  if (ns_msg_getflag(message, ns_f_rcode) == ns_r_nxdomain) out.emplace_back("no such name");
  if (ns_msg_getflag(message, ns_f_rcode) == ns_r_servfail) out.emplace_back("failure");
  for (int i = 0; i < ns_msg_count(message, ns_s_an); ++i) {
    ns_rr record;
    char text[1024];
    if (::ns_parserr(&message, ns_s_an, i, &record) != 0 ||
        ::ns_sprintrr(&message, &record, nullptr, nullptr, text, sizeof text) < 0) {
      return {"no record"};
    }
    std::string line = text;
    line.erase(0, line.find(" IN ") + 4);
    std::ranges::replace(line, '\t', ' ');
    const auto both_spaces = [](char a, char b) { return a == ' ' && b == ' '; };
    line.erase(std::unique(line.begin(), line.end(), both_spaces), line.end());
    out.push_back(line);
  }
  return out;
}

const Keys kKeys = {
    {"/services/web/a", "10.0.0.1:8080"},
    {"/services/web/b", R"({"Op":0,"Addr":"10.0.0.2:8080","Metadata":null})"},
    {"/services/web/c", R"({"addr":"[fe80::3]:8080","weight":5})"},
    {"/services/web-2/a", "10.0.0.9:1"},
    {"/services/db/10.0.0.7:5432", "10.0.0.7:5432"},
    {"/services/mail", "mx.example:25"},
    {"/services/flag", "yes"},
    {"/skydns/local/skydns/east/x1", R"({"host":"1.2.3.4","port":80,"priority":7,"ttl":60,"text":"hi"})"}};

TEST(Dns, A_name_stands_for_the_keys_below_it) {
  EXPECT_THAT(asked("web.kvd.local", ns_t_a, kKeys), UnorderedElementsAre("A 10.0.0.1", "A 10.0.0.2"));
  EXPECT_THAT(asked("WEB.kvd.Local", ns_t_aaaa, kKeys), ElementsAre("AAAA fe80::3"));
  EXPECT_THAT(asked("a.web.kvd.local", ns_t_a, kKeys), ElementsAre("A 10.0.0.1"));
  EXPECT_THAT(asked("none.kvd.local", ns_t_a, kKeys), ElementsAre("no such name"));
  EXPECT_THAT(asked("web.kvd.local", ns_t_mx, kKeys), ElementsAre());
  EXPECT_THAT(asked("flag.kvd.local", ns_t_a, kKeys), ElementsAre());
  EXPECT_THAT(asked("mail.kvd.local", ns_t_a, kKeys), ElementsAre("CNAME mx.example."));
  EXPECT_THAT(asked("example.com", ns_t_a, kKeys), ElementsAre("no zone"));
}

TEST(Dns, Labels_with_an_underscore_stand_for_keys_too) {
  const Keys keys = {{"/services/corp/_tcp/_ldap/1", "10.0.0.1:389"},
                     {"/services/corp/_tcp/_kerberos/1", "10.0.0.2:88"},
                     {"/services/corp/_dmarc", R"({"text":"v=DMARC1"})"},
                     {"/services/corp/spf", R"({"text":"v=spf1"})"}};
  EXPECT_THAT(asked("_ldap._tcp.corp.kvd.local", ns_t_a, keys), ElementsAre("A 10.0.0.1"));
  EXPECT_THAT(asked("_dmarc.corp.kvd.local", ns_t_txt, keys), ElementsAre("TXT \"v=DMARC1\""));
  // A resolver may deny all names below one that does not exist (RFC 8020).
  EXPECT_THAT(asked("_tcp.web.kvd.local", ns_t_mx, kKeys), ElementsAre());
}

TEST(Dns, Fields_are_read_in_any_case) {
  EXPECT_THAT(asked("up.kvd.local", ns_t_srv, {{"/services/up", R"({"Host":"10.0.0.3","PORT":80})"}}),
              ElementsAre("SRV 10 100 80 up.kvd.local."));
  EXPECT_THAT(asked("up.kvd.local", ns_t_a, {{"/services/up", R"({"Host":"node7","Addr":"10.0.0.9:80"})"}}),
              ElementsAre("A 10.0.0.9"));
}

TEST(Dns, SRV_records_lead_to_names_that_have_an_address) {
  EXPECT_THAT(asked("_http._tcp.web.kvd.local", ns_t_srv, kKeys),
              UnorderedElementsAre("SRV 10 100 8080 a.web.kvd.local.", "SRV 10 100 8080 b.web.kvd.local.",
                                   "SRV 10 5 8080 c.web.kvd.local."));
  EXPECT_THAT(asked("db.kvd.local", ns_t_srv, kKeys), ElementsAre("SRV 10 100 5432 0a000007.addr.kvd.local."));
  EXPECT_THAT(asked("0a000007.addr.kvd.local", ns_t_a, kKeys), ElementsAre("A 10.0.0.7"));
  EXPECT_THAT(asked("mail.kvd.local", ns_t_srv, kKeys), ElementsAre("SRV 10 100 25 mx.example."));
}

TEST(Dns, A_target_that_no_question_would_find_is_replaced_by_its_address) {
  const Keys keys = {{"/services/web/Node1", "1.0.0.1:80"}, {"/services/web/_b", "1.0.0.2:80"}};
  EXPECT_THAT(asked("web.kvd.local", ns_t_srv, keys),
              UnorderedElementsAre("SRV 10 100 80 01000001.addr.kvd.local.", "SRV 10 100 80 01000002.addr.kvd.local."));
  EXPECT_THAT(asked("addr.kvd.local", ns_t_a, keys), testing::Not(testing::Contains("no such name")));
}

TEST(Dns, SkyDNS_finds_its_own_layout) {
  EXPECT_THAT(asked("east.skydns.local", ns_t_srv, kKeys), ElementsAre("SRV 7 100 80 x1.east.skydns.local."));
  EXPECT_THAT(asked("x1.east.skydns.local", ns_t_a, kKeys), ElementsAre("A 1.2.3.4"));
  EXPECT_THAT(asked("x1.east.skydns.local", ns_t_txt, kKeys), ElementsAre("TXT \"hi\""));
}

const Keys kAliases = {{"/skydns/local/skydns/x1", R"({"host":"1.1.1.1","ttl":60})"},
                       {"/skydns/local/skydns/cn", R"({"host":"x1.skydns.local"})"},
                       {"/services/far", "cn.skydns.local"},
                       {"/services/hex", "0a000007.addr.kvd.local"},
                       {"/services/lost", "none.kvd.local"},
                       {"/services/ping", "pong.kvd.local"},
                       {"/services/pong", "ping.kvd.local"},
                       {"/services/all", "any.kvd.local"},
                       {"/services/pool/1", "cn.skydns.local:80"},
                       {"/services/pool/2", "hex.kvd.local:80"},
                       {"/services/pool/3", "lost.kvd.local:80"},
                       {"/services/pool/4", "pool.kvd.local:80"},
                       {"/services/mixed/1", "10.0.0.1"},
                       {"/services/mixed/2", "a.example"},
                       {"/services/out/1", "a.example:80"},
                       {"/services/out/2", "b.example:80"}};

TEST(Dns, An_alias_is_followed_within_the_zones) {
  EXPECT_THAT(asked("far.kvd.local", ns_t_a, kAliases),
              ElementsAre("CNAME cn.skydns.local.", "CNAME x1.skydns.local.", "A 1.1.1.1"));
  EXPECT_EQ(looked_up("far.kvd.local", kAliases).answers.back().name, parse_name("x1.skydns.local"));
  for (const ns_type type : {ns_t_aaaa, ns_t_cname})
    EXPECT_THAT(asked("cn.skydns.local", type, kAliases), ElementsAre("CNAME x1.skydns.local."));
  EXPECT_THAT(asked("hex.kvd.local", ns_t_a, kAliases), ElementsAre("CNAME 0a000007.addr.kvd.local.", "A 10.0.0.7"));
  EXPECT_THAT(asked("lost.kvd.local", ns_t_a, kAliases), ElementsAre("no such name", "CNAME none.kvd.local."));
  EXPECT_THAT(asked("ping.kvd.local", ns_t_a, kAliases), ElementsAre("failure"));
  EXPECT_THAT(asked("all.kvd.local", ns_t_a, kAliases), ElementsAre("CNAME any.kvd.local."));
}

TEST(Dns, An_alias_that_moves_after_each_read_always_has_an_address) {
  const auto keys_at = [](int64_t revision) -> Keys {
    const std::string target = "v" + std::to_string(revision);
    return {{"/services/www", "web.kvd.local"},
            {"/services/web", target + ".kvd.local"},
            {"/services/" + target, "10.0.0.1"},
            {"/services/lost", "none.kvd.local"}};
  };
  const auto look_up = [&](const std::string& name) {
    Lookup lookup(kZones, {.name = parse_name(name).value(), .type = kA});
    for (int64_t now = 1; const auto request = lookup.next(); ++now) {
      const int64_t asked_for = request->success(0).request_range().revision();
      etcdserverpb::TxnResponse response = respond(*request, keys_at(asked_for != 0 ? asked_for : now));
      response.mutable_header()->set_revision(now);
      lookup.take(response);
    }
    return lookup.answer();
  };
  EXPECT_EQ(look_up("web.kvd.local").answers.back().type, kA);
  EXPECT_EQ(look_up("www.kvd.local").answers.back().type, kA);
  EXPECT_EQ(look_up("lost.kvd.local").outcome, looked_up("lost.kvd.local", keys_at(1)).outcome);
}

TEST(Dns, A_name_with_several_hosts_has_their_addresses) {
  EXPECT_THAT(asked("pool.kvd.local", ns_t_a, kAliases), UnorderedElementsAre("A 1.1.1.1", "A 10.0.0.7"));
  const Answer answer = looked_up("pool.kvd.local", kAliases);
  EXPECT_TRUE(answer.authority.empty());
  for (const Record& record : answer.answers) {
    EXPECT_EQ(record.name, parse_name("pool.kvd.local"));
    EXPECT_EQ(record.ttl_s, 10u) << "the shortest on the way";
  }
  EXPECT_THAT(asked("mixed.kvd.local", ns_t_aaaa, kAliases), ElementsAre()) << "a CNAME would hide its address";
  EXPECT_THAT(asked("out.kvd.local", ns_t_a, kAliases), ElementsAre("CNAME a.example."));
}

TEST(Dns, Aliases_share_the_limits_of_one_search) {
  Keys chain, fan;
  for (int i = 0; i < 100; ++i) {
    const std::string number = std::to_string(i);
    chain.emplace_back("/services/" + number, std::to_string(i + 1) + ".kvd.local");
    fan.emplace_back("/services/all/" + number, number + ".kvd.local");
    for (int j = 0; j < 100; ++j) fan.emplace_back("/services/" + number + "/" + std::to_string(j), "text");
  }
  int read = 0;
  EXPECT_EQ(looked_up("0.kvd.local", chain, &read).answers.size(), 1 + Lookup::kMaxAliases);
  EXPECT_EQ(read, 1 + Lookup::kMaxAliases);
  read = 0;
  EXPECT_EQ(looked_up("all.kvd.local", fan, &read).outcome, Outcome::kServerFailure);
  EXPECT_EQ(read, Search::kMaxKeys);
}

TEST(Dns, The_first_address_changes_from_question_to_question) {
  EXPECT_THAT(asked("web.kvd.local", ns_t_a, kKeys, 512, 2), ElementsAre("A 10.0.0.1", "A 10.0.0.2"));
  EXPECT_THAT(asked("web.kvd.local", ns_t_a, kKeys, 512, 3), ElementsAre("A 10.0.0.2", "A 10.0.0.1"));
  EXPECT_THAT(asked("out.kvd.local", ns_t_a, kAliases, 512, 1), ElementsAre("CNAME b.example."));
}

TEST(Dns, A_wildcard_stands_for_any_one_part_of_a_key) {
  const Keys keys = {{"/services/east", "1.0.0.1"},         {"/services/east/db/a", "1.0.0.2"},
                     {"/services/east/web/a", "1.0.0.3"},   {"/services/east/web-2/a", "1.0.0.4"},
                     {"/services/west/web", "1.0.0.5"},     {"/services/west/x/web", "1.0.0.6"},
                     {"/services/any/mail/a", "1.0.0.7:25"}};
  for (const char* name : {"web.*.kvd.local", "web.any.kvd.local", "_http._tcp.web.ANY.kvd.local"})
    EXPECT_THAT(asked(name, ns_t_a, keys), ElementsAre("A 1.0.0.3", "A 1.0.0.5")) << name;
  EXPECT_THAT(asked("web.*.*.kvd.local", ns_t_a, keys), ElementsAre("A 1.0.0.6"));
  EXPECT_THAT(asked("*.east.kvd.local", ns_t_a, keys), ElementsAre("A 1.0.0.2", "A 1.0.0.4", "A 1.0.0.3"));
  EXPECT_THAT(asked("none.*.kvd.local", ns_t_a, keys), ElementsAre("no such name"));
  EXPECT_THAT(asked("mail.*.kvd.local", ns_t_srv, keys), ElementsAre("SRV 10 100 25 01000007.addr.kvd.local."));
}

TEST(Dns, A_search_skips_no_key_that_matches) {
  const std::vector<std::string> parts = {"a", "b", "b-", "b0", "bb", "c", "d", "e", "f", "g", "h", "i"};
  Random random(1);
  Keys keys;
  std::map<std::string, std::vector<std::string>> split;
  while (split.size() < 4000) {
    std::string key = "/services";
    std::vector<std::string> its(1 + random.below(5));
    for (std::string& part : its) key += '/' + (part = parts[random.below(parts.size())]);
    split[key] = its;
    keys.emplace_back(key, "");
  }
  for (int round = 0; round < 40; ++round) {
    std::vector<std::string> pattern(2 + random.below(3), "*");
    for (size_t i = 1; i < pattern.size(); ++i)
      if (random.below(4) > 0) pattern[i] = parts[random.below(parts.size())];
    std::vector<std::string> wanted, found;
    for (const auto& [key, its] : split) {
      const auto fits = [](const std::string& label, const std::string& part) { return label == "*" || label == part; };
      if (its.size() >= pattern.size() && std::equal(pattern.begin(), pattern.end(), its.begin(), fits) &&
          wanted.size() < Search::kMaxKeys)
        wanted.push_back(key);
    }
    Name name(pattern.rbegin(), pattern.rend());
    name.insert(name.end(), {"kvd", "local"});
    const Search search = searched(kZones[0], name, keys);
    for (const auto& kv : search.found().kvs()) found.push_back(kv.key());
    ASSERT_EQ(found, wanted) << testing::PrintToString(name);
  }
}

TEST(Dns, A_search_reads_a_limited_number_of_keys) {
  const Name name = parse_name("web.*.kvd.local").value();
  Keys deep = {{"/services/east/web", ""}, {"/services/west/web", ""}}, wide;
  for (int i = 0; i < 10000; ++i) {
    for (const char* folder : {"/services/east/db/", "/services/east/web-2/", "/services/east/zoo/"})
      deep.emplace_back(folder + std::to_string(i), "");
    wide.emplace_back("/services/" + std::to_string(i), "");
  }
  int read = 0;
  EXPECT_EQ(searched(kZones[0], name, deep, &read).found().kvs_size(), 2);
  EXPECT_LE(read, 4 * Search::kMaxKeys) << "large folders with other names are skipped";
  read = 0;
  EXPECT_TRUE(searched(kZones[0], name, wide, &read).gave_up());
  EXPECT_EQ(read, Search::kMaxReads * Search::kMaxKeys);
  EXPECT_FALSE(searched(kZones[0], name, {{"/services/east/db", ""}}).gave_up());
}

TEST(Dns, An_answer_that_does_not_fit_is_cut_off) {
  Keys many;
  for (int i = 0; i < 100; ++i) many.emplace_back("/services/web/" + std::to_string(i), "10.0.1." + std::to_string(i));
  EXPECT_THAT(asked("web.kvd.local", ns_t_a, many), ElementsAre("cut off"));
  EXPECT_EQ(asked("web.kvd.local", ns_t_a, many, 65535).size(), 100u);
}

TEST(Dns, Bytes_that_are_no_question_do_no_harm) {
  const std::string good = question("web.kvd.local", ns_t_a);
  for (size_t n = 0; n < good.size(); ++n) {
    const auto query = parse_query(good.substr(0, n));
    EXPECT_TRUE(!query || query->problem == Outcome::kFormatError) << n;
  }
  for (size_t at = 0; at < good.size(); ++at) {
    for (int byte = 0; byte < 256; ++byte) {
      std::string bytes = good;
      bytes[at] = static_cast<char>(byte);
      if (const auto query = parse_query(bytes)) (void)encode(*query, {.outcome = query->problem}, 512);
    }
  }
}

}  // namespace
}  // namespace kv::api::dns
