#include "fuzz/member_target.h"

#include <google/protobuf/descriptor.h>
#include <google/protobuf/text_format.h>

#include <array>
#include <future>
#include <set>

#include "api/services/all.h"
#include "base/check.h"
#include "base/random.h"
#include "embed/serving_member.h"
#include "fuzz/http2_frames.h"
#include "fuzz/scratch.h"
#include "fuzz/unix_client.h"
#include "harness/ports.h"

namespace kv::fuzz {
namespace {

using namespace etcdserverpb;
using google::protobuf::FieldDescriptor;
using server::Member;

constexpr int kCallsOfAnInput = 24;
constexpr size_t kInputBytes = 300;
constexpr int kInputsOfAMember = 300;
constexpr int kAnswerWaitMs = 10;  // locks and watches may never answer

// After one of these a member rightly refuses other calls.
const std::set<std::string_view> kLeftOut = {"/etcdserverpb.Auth/AuthEnable", "/etcdserverpb.Cluster/MemberAdd",
                                             "/etcdserverpb.Maintenance/Alarm"};

// Most calls of an input are among these: they meet each other's keys.
const std::set<std::string_view> kFrequent = {"/etcdserverpb.KV/Put",      "/etcdserverpb.KV/Txn",
                                              "/etcdserverpb.KV/Range",    "/etcdserverpb.KV/DeleteRange",
                                              "/etcdserverpb.Watch/Watch", "/etcdserverpb.Lease/LeaseGrant"};
constexpr size_t kFrequentWeight = 12;

// What the user of the target `rights` must never receive. No request holds it.
constexpr std::string_view kSecret = "SECRET";

// ---- the member ----

struct Method {
  std::string path;
  const google::protobuf::Message* request;
  bool streams_requests;
};

class RunningMember {
 public:
  RunningMember() {
    options_.data_dir = scratch("member");
    static const uint16_t peer_port = harness::free_port();
    options_.listen_peer_urls = {"http://127.0.0.1:" + std::to_string(peer_port)};
    options_.initial_advertise_peer_urls = options_.listen_peer_urls;
    options_.bcrypt_cost = 4;
    options_.record_authors = true;
    options_.min_free_bytes = 0;
    // So that small requests reach the code for large revisions.
    options_.watch_chunk_bytes = 16;
    options_.max_request_bytes = 4 << 10;
    options_.write_buffer_bytes = 4 << 20;
    std::filesystem::remove_all(options_.data_dir);
    start();
  }

  // All rows of the call table, so that a new call is fuzzed without a change here.
  std::vector<Method> methods() {
    server::Locks locks(member());
    server::Elections elections(member());
    api::CallTable table(nullptr);
    api::add_all_services(table, member(), locks, elections, [] { return true; });
    std::vector<Method> all;
    for (const auto& row : table.rows())
      if (!kLeftOut.contains(row->path))
        all.insert(all.end(), kFrequent.contains(row->path) ? kFrequentWeight : 1,
                   {row->path, row->request_prototype, row->kind == api::Kind::kBidi});
    return all;
  }

  // Checks that the member still writes, and returns its revision.
  int64_t write() {
    PutRequest put;
    put.set_key("written");
    return ask(&Member::put, put).header().revision();
  }

  // Gives a user the keys that begin with "a" or "/a/b", lets it write "0" without reading it, and turns authentication
  // on. All other keys are root's secrets, and lease 60 holds one of them.
  void add_user_and_secrets() {
    tell(&Member::lease_grant, "ID: 60 TTL: 100000");
    for (const char* key : {R"("b" lease: 60)", R"("b-SECRET" lease: 60)", R"("0")", R"("/b")", R"("/a/_hidden")"})
      tell(&Member::put, std::string(R"(value: "SECRET" key: )") + key);
    tell(&Member::user_add, R"(name: "root" password: "root's own")");
    tell(&Member::user_grant_role, R"(user: "root" role: "root")");
    tell(&Member::user_add, R"(name: "user" password: "user's own")");
    tell(&Member::role_add, R"(name: "some")");
    for (const char* right :
         {R"(READWRITE key: "a" range_end: "b")", R"(READWRITE key: "/a/b" range_end: "/a/c")", R"(WRITE key: "0")"})
      tell(&Member::role_grant_permission, std::string(R"(name: "some" perm { permType: )") + right + "}");
    tell(&Member::user_grant_role, R"(user: "user" role: "some")");
    tell(&Member::auth_enable, "");
    token_ = tell(&Member::authenticate, R"(name: "user" password: "user's own")").token();
  }
  // Empty without a user.
  const std::string& token() const { return token_; }

  // Everything that the user has no right to change.
  std::string protected_state() {
    std::string state = std::to_string(tell(&Member::auth_status, "").authrevision());
    const RangeResponse all = tell(&Member::range, R"(key: "\0" range_end: "\0")");
    for (const mvccpb::KeyValue& kv : all.kvs()) {
      const std::string& key = kv.key();
      if (!key.starts_with("a") && !key.starts_with("/a/b") && key != "0" && key != "written")
        state += kv.DebugString();
    }
    return state;
  }

  // The member starts again on what the calls have left, with the same history.
  void check_restart() {
    HashKVRequest request;
    request.set_revision(write());
    const HashKVResponse before = ask(&Member::hash_kv, request);
    serving_.reset();
    start();
    write();
    const HashKVResponse after = ask(&Member::hash_kv, request);
    KV_CHECK(before.hash() == after.hash(), "a restart changes no key");
  }

 private:
  Member& member() { return serving_->member(); }

  void start() {
    api::ServerOptions doors;
    doors.listen_urls = {"unix://" + scratch("port").string()};
    doors.io_threads = 1;
    const auto failed = [](const Status& why) { KV_CHECK(why.ok(), "the member has stopped: " + why.to_string()); };
    auto started = embed::ServingMember::start(options_, doors, failed, {});
    KV_CHECK(started.ok(), started.status().to_string());
    serving_ = *std::move(started);
  }

  template <typename Request, typename Response>
  Response ask(void (Member::*method)(CallPtr, std::unique_ptr<Request>, Done<Response>), const Request& request) {
    std::promise<Response> promise;
    auto answer = promise.get_future();
    (member().*method)(OwnCall::of_member(), std::make_unique<Request>(request),
                       [promise = std::move(promise)](const Status& status, Response&& response) mutable {
                         KV_CHECK(status.ok(), "the member still serves: " + status.to_string());
                         promise.set_value(std::move(response));
                       });
    return answer.get();
  }

  // The same with a request in protobuf's text format.
  template <typename Request, typename Response>
  Response tell(void (Member::*method)(CallPtr, std::unique_ptr<Request>, Done<Response>), const std::string& text) {
    Request request;
    KV_CHECK(google::protobuf::TextFormat::ParseFromString(text, &request), text);
    return ask(method, request);
  }

  std::string token_;
  server::MemberOptions options_;
  std::unique_ptr<embed::ServingMember> serving_;
};

// ---- its client ----

class Client {
 public:
  explicit Client(const std::string& token) : token_field_(token.empty() ? "" : field("authorization", token)) {
    send(std::string(kClientPreface) + frame(kSettings, 0, 0, "") + frame(kWindow, 0, 0, number(1 << 30, 4)));
  }

  // Opens the next stream.
  void open(std::string_view method, std::string_view path, const std::string& more_fields) {
    stream_ += stream_ == 0 ? 1 : 2;
    const std::string head = field(":method", method) + field(":scheme", "http") + field(":path", path) +
                             field(":authority", "localhost") + token_field_ + more_fields;
    send(frame(kHeaders, kEndHeaders, stream_, head));
  }
  void write(const std::string& bytes, bool last) { send(frame(kData, last ? kEndStream : 0, stream_, bytes)); }
  void reset_earlier(size_t streams_ago) {
    if (2 * streams_ago < stream_) send(frame(kReset, 0, stream_ - 2 * streams_ago, number(/*CANCEL*/ 8, 4)));
  }

  // Drops frames up to the first one of the newest stream, or until none comes.
  void wait_for_answer() {
    constexpr size_t kFrameHeadBytes = 9;
    for (bool answered = false; !answered && receive();) {
      while (received_.size() >= kFrameHeadBytes) {
        Choices head(received_);
        const size_t size = kFrameHeadBytes + read_number(head, 3);
        if (received_.size() < size) break;
        head.bytes(2);
        answered |= read_number(head, 4) == stream_;
        received_.erase(0, size);
      }
    }
  }

 private:
  static size_t read_number(Choices& bytes, int width) {
    size_t value = 0;
    while (width-- > 0) value = value << 8 | bytes.byte();
    return value;
  }

  void send(const std::string& bytes) { socket_.send(bytes); }

  bool receive() {
    const std::string bytes = socket_.receive(kAnswerWaitMs);
    received_ += bytes;
    KV_CHECK(token_field_.empty() || received_.find(kSecret) == std::string::npos, "a user has read another's key");
    return !bytes.empty();
  }

  UnixClient socket_{scratch("port")};
  const std::string token_field_;
  size_t stream_ = 0;
  std::string received_;
};

// ---- requests ----

// Chooses mostly among a few values, so that the calls of an input meet each other's keys, leases and revisions.
class Requests {
 public:
  Requests(Choices& choices, int64_t revision) : choices_(choices), revision_(revision) {}

  std::string text() {
    using namespace std::string_view_literals;
    static constexpr std::array kTexts = {""sv,
                                          "\0"sv,
                                          "a"sv,
                                          "a\0"sv,
                                          "b"sv,
                                          "a/"sv,
                                          "a/1"sv,
                                          "a0"sv,
                                          "/"sv,
                                          "/a"sv,
                                          "/a/"sv,
                                          "/a/b"sv,
                                          "/a/b/c"sv,
                                          "0"sv,
                                          "\xff"sv,
                                          "\xff\xff"sv,
                                          "root"sv,
                                          "3.6"sv,
                                          "http://localhost:1"sv};
    const size_t which = choices_.byte();
    if (which >= 250) return std::string(choices_.byte() * 8, 'a');
    const std::string_view text = which >= 230 ? choices_.bytes(which - 229) : kTexts[which % kTexts.size()];
    return std::string(text.substr(0, text.find(kSecret)));
  }

  int64_t integer() {
    static constexpr std::array<int64_t, 12> kNumbers = {
        0, 1, 2, 3, 60, -1, -2, INT32_MAX, 9'000'000'000, INT64_MAX - 1, INT64_MAX, INT64_MIN};
    const size_t which = choices_.byte();
    return which >= 192 ? revision_ + static_cast<int64_t>(which % 16) - 4 : kNumbers[which % kNumbers.size()];
  }

  void fill(google::protobuf::Message& message, int depth = 0) {
    const auto& type = *message.GetDescriptor();
    if (type.field_count() == 0 || depth > 8) return;
    const size_t how_many = choices_.byte();
    // Without its key or its kind, a message is refused at once.
    if (const auto* key = type.FindFieldByName("key"); key != nullptr && how_many < 240) set(message, key, depth);
    const bool is_choice = type.field(0)->containing_oneof() != nullptr;
    for (size_t more = is_choice && how_many < 240 ? 1 : how_many % 8; more > 0 && ++fields_ < kMaxFields; --more)
      set(message, type.field(static_cast<int>(choices_.byte()) % type.field_count()), depth);
  }

  // The form of a call of /v2/keys.
  std::string form() {
    static constexpr std::array<std::string_view, 11> kFlags = {
        "dir=true",  "recursive=true", "sorted=true", "prevExist=true", "prevExist=false", "refresh=true",
        "wait=true", "stream=true",    "value=a",     "prevValue=a",    "quorum=true"};
    static constexpr std::array<std::string_view, 3> kNumbers = {"ttl=", "prevIndex=", "waitIndex="};
    std::string out;
    for (size_t more = choices_.byte() % 5; more > 0; --more) {
      const size_t which = choices_.byte() % (kFlags.size() + kNumbers.size());
      out += which < kFlags.size() ? std::string(kFlags[which])
                                   : std::string(kNumbers[which - kFlags.size()]) + std::to_string(integer());
      out += '&';
    }
    return out;
  }

 private:
  static constexpr int kMaxFields = 400;

  void set(google::protobuf::Message& message, const FieldDescriptor* field, int depth) {
    const auto& in = *message.GetReflection();
    const auto give = [&](auto add, auto set_one, auto value) {
      (in.*(field->is_repeated() ? add : set_one))(&message, field, std::move(value));
    };
    using google::protobuf::Reflection;
    switch (field->cpp_type()) {
      case FieldDescriptor::CPPTYPE_MESSAGE:
        return fill(field->is_repeated() ? *in.AddMessage(&message, field) : *in.MutableMessage(&message, field),
                    depth + 1);
      case FieldDescriptor::CPPTYPE_STRING: {
        std::string value = text();
        // Protobuf would refuse the whole request, and log that.
        if (field->type() == FieldDescriptor::TYPE_STRING) std::erase_if(value, [](char c) { return (c & 0x80) != 0; });
        return give(&Reflection::AddString, &Reflection::SetString, std::move(value));
      }
      case FieldDescriptor::CPPTYPE_BOOL: return give(&Reflection::AddBool, &Reflection::SetBool, true);
      case FieldDescriptor::CPPTYPE_ENUM:
        return give(&Reflection::AddEnumValue, &Reflection::SetEnumValue, static_cast<int>(choices_.byte() % 8) - 1);
      case FieldDescriptor::CPPTYPE_INT64: return give(&Reflection::AddInt64, &Reflection::SetInt64, integer());
      case FieldDescriptor::CPPTYPE_UINT64:
        return give(&Reflection::AddUInt64, &Reflection::SetUInt64, static_cast<uint64_t>(integer()));
      case FieldDescriptor::CPPTYPE_INT32:
        return give(&Reflection::AddInt32, &Reflection::SetInt32, static_cast<int32_t>(integer()));
      case FieldDescriptor::CPPTYPE_UINT32:
        return give(&Reflection::AddUInt32, &Reflection::SetUInt32, static_cast<uint32_t>(integer()));
      default: return;
    }
  }

  Choices& choices_;
  const int64_t revision_;
  int fields_ = 0;
};

void call_grpc(Client& client, const Method& method, Choices& choices, Requests& requests) {
  constexpr size_t kMaxFrameBytes = 16384;
  std::string fields = field("content-type", "application/grpc");
  const size_t style = choices.byte();
  if (style >= 240) fields += field("at-revision", std::to_string(requests.integer()));
  client.open("POST", method.path, fields);
  for (size_t left = method.streams_requests ? 1 + style % 4 : 1; left > 0; --left) {
    const std::unique_ptr<google::protobuf::Message> request(method.request->New());
    requests.fill(*request);
    const std::string bytes = number(0, 1) + number(request->ByteSizeLong(), 4) + request->SerializeAsString();
    client.write(bytes.substr(0, kMaxFrameBytes), /*last=*/!method.streams_requests);
  }
}

void call_v2(Client& client, Choices& choices, Requests& requests) {
  static constexpr std::array<std::string_view, 4> kVerbs = {"GET", "PUT", "POST", "DELETE"};
  static constexpr std::array<std::string_view, 6> kNodes = {"/", "/a", "/a/b", "/a/b/c", "/a/_hidden", "/b"};
  const std::string_view verb = kVerbs[choices.byte() % kVerbs.size()];
  const std::string node(kNodes[choices.byte() % kNodes.size()]);
  client.open(verb, "/v2/keys" + node + "?" + requests.form(), "");
  client.write("", /*last=*/true);
}

void make_calls(const std::vector<Method>& methods, std::string_view input, RunningMember& member) {
  Choices choices(input);
  Requests requests(choices, member.write());
  Client client(member.token());
  for (int calls = 0; calls < kCallsOfAnInput && !choices.empty(); ++calls) {
    const size_t which = choices.byte();
    if (which >= 224) {
      call_v2(client, choices, requests);
    } else {
      call_grpc(client, methods[which % methods.size()], choices, requests);
    }
    const size_t then = choices.byte();
    if (then < 192) client.wait_for_answer();
    if (then % 8 == 7) client.reset_earlier(then / 8 % 4);
  }
}

template <bool kAsUser>
void run(std::string_view input) {
  static std::unique_ptr<RunningMember> member;
  static std::string protected_state;
  static int inputs = 0;
  if (member == nullptr) {
    member = std::make_unique<RunningMember>();
    if (kAsUser) {
      member->add_user_and_secrets();
      protected_state = member->protected_state();
    }
  }
  static const std::vector<Method> methods = member->methods();
  // The last handler to be registered runs first, so the member stops before anything that it uses.
  static const bool stops_at_exit = std::atexit([] { member.reset(); }) == 0;
  KV_CHECK(stops_at_exit, "atexit() works");

  make_calls(methods, input, *member);
  if (kAsUser) {
    const std::string now = member->protected_state();
    KV_CHECK(now == protected_state, "a user has changed what is another's:\n" + protected_state + "\nis now\n" + now);
  }
  if (++inputs % kInputsOfAMember != 0) return;
  member->check_restart();
  member.reset();
}

// Random sequences of calls. The calls of an input are chosen by single bytes, so these have all of them.
std::vector<std::string> seeds() {
  Random random(1);
  std::vector<std::string> all(40);
  for (std::string& seed : all)
    while (seed.size() < kInputBytes) seed += static_cast<char>(random.below(256));
  return all;
}

}  // namespace

Target member_target() {
  return {.name = "member",
          .run = run<false>,
          .seeds = seeds(),
          .words = {},
          .has_passing_threads = true,
          .max_bytes = kInputBytes};
}

Target rights_target() {
  return {.name = "rights",
          .run = run<true>,
          .seeds = seeds(),
          .words = {},
          .has_passing_threads = true,
          .max_bytes = kInputBytes};
}

}  // namespace kv::fuzz
