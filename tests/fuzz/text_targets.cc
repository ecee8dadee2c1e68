#include "fuzz/text_targets.h"

#include <absl/strings/escaping.h>
#include <absl/strings/str_split.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>

#include <cstdio>
#include <fstream>
#include <memory>
#include <set>

#include "accept/proxy_header.h"
#include "accept/trusted_proxies.h"
#include "api/dns/lookup.h"
#include "api/dns/zone.h"
#include "api/json/json_reader.h"
#include "api/json/json_writer.h"
#include "api/rest/form.h"
#include "base/check.h"
#include "base/system/dns_service.h"
#include "base/url.h"
#include "etcdserverpb/rpc.pb.h"
#include "fuzz/scratch.h"
#include "kvd/settings/config.h"
#include "server/auth/jwt.h"

namespace kv::fuzz {
namespace {

// All requests of etcd's API. The first three have seeds.
const std::vector<const google::protobuf::Descriptor*>& request_types() {
  static const auto all = [] {
    using namespace etcdserverpb;
    std::vector types = {TxnRequest::descriptor(), WatchRequest::descriptor(), LeaseGrantRequest::descriptor()};
    const google::protobuf::FileDescriptor& file = *types.front()->file();
    for (int i = 0; i < file.message_type_count(); ++i)
      if (file.message_type(i)->name().ends_with("Request")) types.push_back(file.message_type(i));
    return types;
  }();
  return all;
}

// What a request holds can be printed, and parses to the same again.
void check_round_trip(const google::protobuf::Message& message) {
  std::string said;
  api::append_json(message, said);
  const std::unique_ptr<google::protobuf::Message> again(message.New());
  const Status read = api::read_json(said, *again);
  KV_CHECK(read.ok(), said + ": " + read.to_string());
  KV_CHECK(again->SerializeAsString() == message.SerializeAsString(), said);
}

std::vector<std::string> split_json(std::string_view text, size_t piece_bytes) {
  std::vector<std::string> values;
  api::JsonSplitter splitter;
  std::string_view value;
  for (size_t at = 0; at < text.size(); at += piece_bytes) {
    splitter.feed(text.substr(at, piece_bytes));
    while (splitter.next(value)) values.emplace_back(value);
  }
  while (splitter.last(value)) values.emplace_back(value);
  return values;
}

void run_json(std::string_view input) {
  Choices choices(input);
  const size_t kind = choices.byte();
  const std::string_view text = choices.rest();
  const auto* const prototype = google::protobuf::MessageFactory::generated_factory()->GetPrototype(
      request_types()[kind % request_types().size()]);
  const std::unique_ptr<google::protobuf::Message> message(prototype->New()), first(prototype->New());
  if (api::read_json(text, *message).ok()) check_round_trip(*message);
  (void)api::read_first_json(text, *first);
  KV_CHECK(split_json(text, 1 + kind % 7) == split_json(text, text.size()),
           "a body's values don't depend on its pieces");
}

void run_proxy(std::string_view input) {
  const ProxyHeader header = ProxyHeader::parse(input);
  if (header.state == ProxyHeader::State::kComplete) {
    KV_CHECK(ProxyHeader::parse(input.substr(0, header.size - 1)).state == ProxyHeader::State::kIncomplete &&
                 ProxyHeader::parse(input.substr(0, header.size)).client == header.client,
             "a header ends where it says");
  }
  if (header.client) {
    KV_CHECK(ProxyHeader::parse(ProxyHeader::write(*header.client, *header.client)).client == header.client,
             "an address survives a header");
  }
  static const TrustedProxies proxies = *TrustedProxies::parse({"192.0.2.1"});
  const std::string client = proxies.client_of("192.0.2.1:5", {{"x-forwarded-for", std::string(input)}});
  KV_CHECK(IpAddress::of_name(client).value().name() == client, "a client is always an address");
}

void run_rest(std::string_view input) {
  Choices choices(input);
  api::HttpRequest request;
  constexpr const char* kMethods[] = {"GET", "PUT", "POST", "DELETE"};
  request.method = kMethods[choices.byte() % 4];
  const size_t path = choices.byte(), query = choices.byte();
  request.path = "/v2/keys" + std::string(choices.bytes(path));
  request.query = std::string(choices.bytes(query));
  request.headers.emplace_back("content-type", "application/x-www-form-urlencoded");
  request.body = std::string(choices.rest());
  api::NodeCall call;
  if (!api::read_node_call(request, 8, &call)) {
    const std::string& key = call.node.path();
    KV_CHECK(api::clean_node_path(key) == key, "a node's path is clean: " + key);
  }
}

constexpr std::string_view kHmacKey = "a key that inputs are signed with";

std::unique_ptr<server::Jwt> make_jwt(const std::string& method, EVP_PKEY* key) {
  const std::string file = scratch("key");
  FILE* out = std::fopen(file.c_str(), "w");
  KV_CHECK(out != nullptr, "a file for the key");
  if (key == nullptr) std::fwrite(kHmacKey.data(), 1, kHmacKey.size(), out);
  if (key != nullptr) PEM_write_PrivateKey(out, key, nullptr, nullptr, 0, nullptr, nullptr);
  std::fclose(out);
  EVP_PKEY_free(key);
  return server::Jwt::make("sign-method=" + method + ",ttl=1h,priv-key=" + file, /*cluster_id=*/7).value();
}

struct Signer {
  std::unique_ptr<server::Jwt> jwt;
  std::string token;  // the only one that it has issued
};

// One of each family. The first has kHmacKey.
const std::vector<Signer>& signers() {
  static const auto all = [] {
    std::vector<Signer> made;
    made.push_back({make_jwt("HS256", nullptr), ""});
    made.push_back({make_jwt("ES256", EVP_EC_gen("P-256")), ""});
    made.push_back({make_jwt("RS256", EVP_RSA_gen(2048)), ""});
    made.push_back({make_jwt("PS256", EVP_RSA_gen(2048)), ""});
    made.push_back({make_jwt("EdDSA", EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519")), ""});
    for (Signer& signer : made) signer.token = signer.jwt->sign({"alice", 5}, 4'000'000'000).value();
    return made;
  }();
  return all;
}

// Only a good signature lets a token's JSON be parsed.
std::string signed_token(std::string_view head, std::string_view claims) {
  const auto base64url = [](std::string_view bytes) { return absl::WebSafeBase64Escape({bytes.data(), bytes.size()}); };
  const std::string text = base64url(head) + "." + base64url(claims);
  unsigned char signature[EVP_MAX_MD_SIZE];
  unsigned size = 0;
  HMAC(EVP_sha256(), kHmacKey.data(), kHmacKey.size(), reinterpret_cast<const unsigned char*>(text.data()), text.size(),
       signature, &size);
  return text + "." + base64url({reinterpret_cast<const char*>(signature), size});
}

// An input is a head and claims, which are signed here; or bytes that replace a part of a good token.
void run_token(std::string_view input) {
  Choices choices(input);
  const size_t which = choices.byte() % (2 * signers().size());
  if (which >= signers().size()) {
    const std::string_view head = choices.bytes(choices.byte());
    const auto claims = signers().front().jwt->verify(signed_token(head, choices.rest()));
    KV_CHECK(claims == nullptr || claims->identity.revision > 0, "a token has a revision");
    return;
  }
  const Signer& signer = signers()[which];
  const size_t at = choices.below(signer.token.size() + 1), replaced = choices.byte();
  const std::string token = std::string(signer.token).replace(at, replaced, choices.rest());
  const std::string_view signed_part = std::string_view(signer.token).substr(0, signer.token.rfind('.') + 1);
  KV_CHECK(!signer.jwt->verify(token) || token.starts_with(signed_part), "a made-up token is good: " + token);
}

// Answers a question from one registration, whose key and value follow it in the input.
void answer_question(std::string_view input) {
  constexpr size_t kUdpBytes = 512;
  static const api::dns::Zone zone{{"b"}, "/services/"};
  Choices choices(input);
  const auto query = api::dns::parse_query(choices.bytes(choices.byte()));
  if (!query) return;
  api::dns::Answer answer{.outcome = query->problem};
  if (query->problem == api::dns::Outcome::kOk && api::dns::ends_with(query->name, zone.domain)) {
    etcdserverpb::RangeResponse found;
    mvccpb::KeyValue& registration = *found.add_kvs();
    registration.set_key(zone.prefix + std::string(choices.bytes(choices.byte())));
    registration.set_value(std::string(choices.rest()));
    const auto of_address = api::dns::answer_address_name(zone, *query);
    answer = of_address ? *of_address : api::dns::answer_from(zone, *query, found);
  }
  KV_CHECK(api::dns::encode(*query, answer, kUdpBytes).size() <= kUdpBytes, "an answer fits its datagram");
}

// Follows aliases. After the question, the input says for each read which registrations it finds.
void look_up(std::string_view input) {
  constexpr size_t kUdpBytes = 512;
  static const std::vector<api::dns::Zone> zones = {{{"b"}, "/services/"}};
  Choices choices(input);
  const auto query = api::dns::parse_query(choices.bytes(choices.byte()));
  if (!query || query->problem != api::dns::Outcome::kOk || !api::dns::zone_of(zones, query->name)) return;
  api::dns::Lookup lookup(zones, *query);
  while (const auto request = lookup.next()) {
    const std::string& folder = request->success().rbegin()->request_range().key();
    etcdserverpb::TxnResponse response;
    auto* const found = response.add_responses()->mutable_response_range();
    for (int left = choices.byte() % 4; left > 0; --left) {
      mvccpb::KeyValue& registration = *found->add_kvs();
      registration.set_key(folder + std::string(choices.bytes(choices.byte())));
      registration.set_value(std::string(choices.bytes(choices.byte())));
    }
    lookup.take(response);
  }
  KV_CHECK(api::dns::encode(*query, lookup.answer(), kUdpBytes).size() <= kUdpBytes, "an answer fits its datagram");
}

void run_dns(std::string_view input) {
  answer_question(input);
  look_up(input);
  const auto records = srv_records({reinterpret_cast<const unsigned char*>(input.data()), input.size()});
  if (records.ok()) (void)std::string((*records).empty() ? "" : records->front().host);
}

void run_config(std::string_view input) {
  Choices choices(input);
  if (choices.byte() % 2 == 0) {
    const std::string file = scratch("yaml");
    std::ofstream(file, std::ios::binary) << choices.rest();
    const std::string flag = "--config-file=" + file;
    const char* arguments[] = {"kvd", flag.c_str()};
    (void)kvd::parse(2, arguments);
    return;
  }
  const std::string text(choices.rest());
  (void)parse_url(text);
  std::vector<std::string> words = {"kvd"};
  for (size_t begin = 0; begin <= text.size();) {
    const size_t end = std::min(text.find('\n', begin), text.size());
    words.push_back(text.substr(begin, end - begin));
    begin = end + 1;
  }
  std::vector<const char*> arguments;
  for (const std::string& word : words) arguments.push_back(word.c_str());
  (void)kvd::parse(static_cast<int>(arguments.size()), arguments.data());
}

}  // namespace

Target json_target() {
  Target target{
      .name = "json",
      .run = run_json,
      .seeds = {std::string(1, '\0') +
                    R"({"compare":[{"key":"YQ==","result":"EQUAL","target":"MOD","mod_revision":"5"}],)"
                    R"("success":[{"requestPut":{"key":"YQ==","value":"Yg=="}},{"request_txn":{"success":[]}}]})",
                "\x01"
                R"({"create_request":{"key":"YQ==","range_end":"AA==","filters":["NOPUT",1]}} {"cancelRequest":{}})",
                "\x02"
                R"({"TTL":"-1","ID":1e3,"unknown":[null,true,{"a":"\ud83d\ude00\u0000"}]})"},
      .words = {"{", "}", "[", "]", "\"", ",", ":", "null", "\\u", "\\ud800", "1e999", "-0",
                "AA==", "\"key\":", "\"success\":[{"}};
  std::set<std::string> fields;
  for (const auto* type : request_types())
    for (int i = 0; i < type->field_count(); ++i) fields.insert('"' + type->field(i)->name() + "\":");
  target.words.insert(target.words.end(), fields.begin(), fields.end());
  return target;
}

Target rest_target() {
  return {.name = "rest",
          .run = run_rest,
          .seeds = {std::string("\x01\x05\x11/a//bprevExist=true&x=value=v%20w&ttl=5&dir=false"),
                    std::string("\0\x08\x1c/a/%2e%2ewait=true&recursive=true&wait", 38)},
          .words = {"%2f", "%00", "..", "/", "//", "&", "=", "+", "ttl=", "prevIndex=", "waitIndex=", "refresh=true",
                    "stream=true", "99999999999999999999"}};
}

Target token_target() {
  Target target{.name = "token",
                .run = run_token,
                .seeds = {"\x05\x0f"
                          R"({"alg":"HS256"}{"username":"a","revision":5,"exp":4e9,"nbf":1,"cluster":"7"})"},
                .words = {".", "=", "eyJhbGciOiJub25lIn0", "eyJhbGciOiJIUzI1NiJ9", "\"crit\":[],", "\"none\"", "null",
                          "1e999", "-1", "[[[[", "\\ud800"}};
  for (char signer = 0; signer < 5; ++signer) target.seeds.push_back({signer, 0, 40, 1, 'A'});
  return target;
}

Target proxy_target() {
  const IpAddress v4 = *IpAddress::of_name("192.0.2.7:51234"), v6 = *IpAddress::of_name("[2001:db8::1]:7");
  return {.name = "proxy",
          .run = run_proxy,
          .seeds = {"PROXY TCP4 192.0.2.1 192.0.2.9 51234 2379\r\n", ProxyHeader::write(v4, v4),
                    ProxyHeader::write(v6, v6), "10.0.0.1, [fe80::1%eth0]:7"},
          .words = {"UNKNOWN", "TCP6", "::ffff:", "\r\n"}};
}

Target dns_target() {
  // One question for a.b, answered by 10 5 2380 m.b.
  const std::string question("\1a\1b\0\0\x21\0\1", 9);
  // The address of a.b, which is an alias of c.b.
  const std::string address_question("\x15\0\7\1\0\0\1\0\0\0\0\0\0\1a\1b\0\0\1\0\1", 22);
  const std::string alias = "\1\1m\16{\"host\":\"c.b\"}", address = "\1\1m\23{\"host\":\"10.0.0.7\"}";
  return {.name = "dns",
          .run = run_dns,
          .seeds = {std::string("\0\7\x81\x80\0\1\0\1\0\0\0\0", 12) + question +
                        std::string("\xc0\x0c\0\x21\0\1\0\0\0\x3c\0\x0b\0\x0a\0\5\x09\x4c\1m\1b\0", 23),
                    std::string("\x15\0\7\1\0\0\1\0\0\0\0\0\0", 13) + question +
                        "\3a/m"
                        R"({"host":"10.0.0.7","port":8080,"ttl":5,"text":"t"})",
                    address_question + alias + address},
          .words = {std::string("\xc0\x0c", 2), std::string("\0\x21\0\1", 4), "\x3f", "[::1]:80",
                    "\"Addr\":", "\"weight\":"}};
}

Target config_target() {
  Target target{
      .name = "config",
      .run = run_config,
      .seeds = {std::string(1, '\0') + "name: m1\ndata-dir: /tmp/x\nlisten-client-urls: http://127.0.0.1:2379\n"
                                       "client-transport-security:\n  cert-file: a\n",
                "\x01--name=m1\n--initial-cluster=m1=http://[::1]:2380,m2=http://h:1\n--auto-compaction-retention=5m\n"
                "--listen-peer-urls=https://127.0.0.1:2380"},
      .words = {"http://", "https://", "unix://", "[::1]", ":2380", ",", "=", "\n", "--", "- ", ": ", "&a ", "*a", "{",
                "}", "1h", "--initial-cluster-state=existing", "--quota-backend-bytes=-1"},
      .max_bytes = 512};
  // Each flag of the help, so that a new one is fuzzed without a change here. A mutation would rarely spell it.
  const char* arguments[] = {"kvd", "--help"};
  const std::string help = kvd::parse(2, arguments).value().text;
  for (const absl::string_view line : absl::StrSplit(help, '\n')) {
    const std::vector<std::string> parts = absl::StrSplit(line, absl::ByAnyChar(" =,"), absl::SkipEmpty());
    if (parts.empty() || !parts.front().starts_with("--")) continue;
    target.words.push_back("\n" + parts.front() + "=");
    target.words.push_back("\n" + parts.front().substr(2) + ": ");
  }
  return target;
}

}  // namespace kv::fuzz
