// What a caller without the right can learn or change, through anything that hangs together with alice's keys.
//
// auth_walk_test.cc makes one plain request for each call. Here the requests are generated from the call table and from
// protobuf's descriptors: each call, with each of its options, aimed at each of alice's things, by each kind of caller.
// So a new call or a new field is tried without a change to this file.
#include <google/protobuf/descriptor.h>

#include <fstream>
#include <map>
#include <set>
#include <sstream>
#include <variant>

#include "api/audit/audit_log.h"
#include "auth_doors.h"
#include "base/log.h"

namespace kv::test {
namespace {

using google::protobuf::FieldDescriptor;
using google::protobuf::Message;

// It is in each of alice's values, and in the names of her keys that no request names.
const std::string kSecret = "t0pSecret";

// ---- Requests

using Messages = std::vector<std::unique_ptr<Message>>;

std::unique_ptr<Message> copy_of(const Message& message) {
  std::unique_ptr<Message> copy(message.New());
  copy->CopyFrom(message);
  return copy;
}

// The empty message, and one for each of its options: a switch, a kind of compare, a past revision, or a nested
// message with one of its own options. Messages are nested at most `levels` deep.
Messages variants_of(const Message& prototype, int64_t past_revision, int levels) {
  Messages all;
  const auto another = [&] { return all.emplace_back(prototype.New()).get(); };
  another();
  const auto* const reflection = prototype.GetReflection();
  for (int i = 0; i < prototype.GetDescriptor()->field_count(); ++i) {
    const FieldDescriptor* const field = prototype.GetDescriptor()->field(i);
    if (field->type() == FieldDescriptor::TYPE_MESSAGE && levels > 0) {
      const Message& inner = *reflection->GetMessageFactory()->GetPrototype(field->message_type());
      for (const auto& variant : variants_of(inner, past_revision, levels - 1)) {
        Message* const outer = another();
        (field->is_repeated() ? reflection->AddMessage(outer, field) : reflection->MutableMessage(outer, field))
            ->CopyFrom(*variant);
      }
    } else if (field->is_repeated()) {
      continue;
    } else if (field->type() == FieldDescriptor::TYPE_BOOL) {
      reflection->SetBool(another(), field, true);
    } else if (field->name() == "target" && field->type() == FieldDescriptor::TYPE_ENUM) {
      for (int value = 1; value < field->enum_type()->value_count(); ++value)
        reflection->SetEnum(another(), field, field->enum_type()->value(value));
    } else if (field->name() == "revision" || field->name() == "start_revision") {
      reflection->SetInt64(another(), field, past_revision);
    }
  }
  return all;
}

// Values for the fields of requests, by their names.
using FieldValues = std::map<std::string, std::variant<std::string, int64_t>>;

// Sets them in `message` and in the messages that it has. False if there is no such field.
bool fill(Message& message, const FieldValues& values) {
  bool has_any = false;
  const auto* const reflection = message.GetReflection();
  for (int i = 0; i < message.GetDescriptor()->field_count(); ++i) {
    const FieldDescriptor* const field = message.GetDescriptor()->field(i);
    if (field->type() == FieldDescriptor::TYPE_MESSAGE) {
      if (!field->is_repeated() && reflection->HasField(message, field))
        has_any |= fill(*reflection->MutableMessage(&message, field), values);
      if (field->is_repeated() && reflection->FieldSize(message, field) > 0)
        has_any |= fill(*reflection->MutableRepeatedMessage(&message, field, 0), values);
      continue;
    }
    const auto value = values.find(field->name());
    if (value == values.end() || field->is_repeated() || field->containing_oneof() != nullptr) continue;
    if (field->type() == FieldDescriptor::TYPE_BYTES) {
      reflection->SetString(&message, field, std::get<std::string>(value->second));
      has_any = true;
    } else if (field->type() == FieldDescriptor::TYPE_INT64) {
      reflection->SetInt64(&message, field, std::get<int64_t>(value->second));
      has_any = true;
    }
  }
  return has_any;
}

// One way to get at something of alice's.
struct Aim {
  std::string what;
  FieldValues hers;
  FieldValues own{};  // what the neighbour may use, and combines with hers
};

// Null if the request has no field that could name her thing.
std::unique_ptr<Message> aimed(const Message& variant, const Aim& aim) {
  auto request = copy_of(variant);
  fill(*request, aim.own);
  return fill(*request, aim.hers) ? std::move(request) : nullptr;
}

// ---- Judging

// What a call has achieved. The first four need the right to read, and the others the right to write.
enum class Gain : uint8_t { kSecretSeen, kKeysCounted, kCompared, kWatching, kChanged, kLeaseRenewed };
constexpr const char* kGainNames[] = {"saw a secret", "counted her keys", "compared her keys",
                                      "got a watch",  "changed her data", "renewed her lease"};

bool is_entitled(const Caller& caller, Gain gain) { return gain < Gain::kChanged ? caller.reads : caller.writes; }

std::set<Gain> gains_of(const api::Row& row, const Message& request, const Heard& heard) {
  std::set<Gain> gains;
  if (heard.has(kSecret) || heard.bytes.find(kSecret) != std::string::npos) gains.insert(Gain::kSecretSeen);
  if (!heard.answered) return gains;
  const std::unique_ptr<Message> response(row.response_prototype->New());
  EXPECT_TRUE(response->ParseFromString(heard.bytes));
  const auto says = [text = response->ShortDebugString()](const char* part) { return text.find(part) != text.npos; };
  if (says(" count: ")) gains.insert(Gain::kKeysCounted);
  // A compare in a branch that is not taken has no result, but it needs the right too.
  if (request.ShortDebugString().find("compare {") != std::string::npos) gains.insert(Gain::kCompared);
  if (says("created: true") && !says("canceled: true")) gains.insert(Gain::kWatching);
  if (row.path.ends_with("/LeaseKeepAlive") && says("TTL: ")) gains.insert(Gain::kLeaseRenewed);
  return gains;
}

std::string text_of_file(const std::string& path) {
  std::stringstream text;
  text << std::ifstream(path).rdbuf();
  return text.str();
}

// Sends all that is logged to a file. It must outlive the threads that log.
class LogInFile {
 protected:
  LogInFile() {
    EXPECT_TRUE(set_log_files({.outputs = {log_path_}}).ok());
    set_log_level(LogLevel::kDebug);
  }
  ~LogInFile() {
    set_log_level(LogLevel::kInfo);
    EXPECT_TRUE(set_log_files({}).ok());
  }

  server::TempDirectory log_directory_;
  const std::string log_path_ = log_directory_.path() + "/log";
  const std::string audit_path_ = log_directory_.path() + "/audit";
};

class AuthMatrix : protected LogInFile, public AuthDoors {
 protected:
  static constexpr int64_t kKeyLease = 0x71, kLockLease = 0x72, kDirectoryLease = 0x73;
  static constexpr int64_t kTtlS = 3600;

  explicit AuthMatrix(const std::function<void(server::MemberOptions&)>& adjust = {}) : AuthDoors(adjust) {
    auto audit = api::AuditLog::open({.target = audit_path_, .rules = *api::AuditRules::parse("all")});
    EXPECT_TRUE(audit.ok());
    table_->activity().add(*std::move(audit));
    callers_ = add_callers();
    make_her_things();
    first_revision_ = made_revision_;
  }

  // Makes each request as each caller, through each front end.
  void try_all_calls(const std::vector<Caller>& callers) {
    constexpr int kLevels = 4;  // a put in a transaction in a transaction
    const bool is_long = std::getenv("KVD_TEST_LONG") != nullptr;
    size_t turn = 0;
    for (const auto& row : table_->rows()) {
      for (const auto& variant : variants_of(*row->request_prototype, first_revision_, kLevels)) {
        for (size_t aim = 0; aim < aims().size(); ++aim, ++turn) {
          if (aimed(*variant, aims()[aim]) == nullptr) continue;
          // A transaction has so many variants that the short form lets the front ends take turns.
          const bool takes_turns = !is_long && row->path.ends_with("/Txn");
          for (size_t i = 0; i < callers.size(); ++i) {
            for (size_t end = 0; end < std::size(kFrontEnds); ++end) {
              if (takes_turns && end != (turn + i) % std::size(kFrontEnds)) continue;
              if (serves(kFrontEnds[end], row->path))
                try_call(*row, *variant, aims()[aim], callers[i], kFrontEnds[end]);
            }
          }
        }
      }
    }
  }

  // Each method of /v2/keys, on each of her paths and those above, with each option.
  void try_all_of_v2(const std::vector<Caller>& callers) {
    const std::string wait = "wait=true&waitIndex=" + std::to_string(first_revision_);
    const std::vector<std::string> reads = {"",   "recursive=true",         "quorum=true",
                                            wait, wait + "&recursive=true", wait + "&recursive=true&stream=true"};
    const std::vector<std::string> writes = {"value=v",
                                             "value=v&prevValue=guess",
                                             "value=v&prevIndex=1",
                                             "value=v&prevExist=false",
                                             "value=v&ttl=99&noValueOnSuccess=true",
                                             "ttl=99&prevExist=true&refresh=true",
                                             "ttl=99&prevExist=true&dir=true",
                                             "dir=true&recursive=true"};
    for (const std::string method : {"GET", "HEAD", "PUT", "POST", "DELETE"}) {
      const bool is_read = method == "GET" || method == "HEAD";
      for (const std::string path : {"/", "/a", "/a/key", "/a/gone", "/a/dir", "/a/lock", "/N/../a/key", "/N/%2e%2e/a"})
        for (const std::string& query : is_read ? reads : writes)
          for (const Caller& caller : callers) try_v2(method, "/v2/keys" + path + "?" + query, is_read, caller);
    }
  }

  // Metrics need no login, and logs go to people who have no rights to the keys.
  void expect_no_secrets_in_metrics_or_logs() {
    for (const char* path : {"/metrics", "/debug/vars", "/health", "/v2/stats/self", "/v2/stats/store"}) {
      const Heard heard = by_http("GET", path, bob_);
      for (const std::string& part : {kSecret, std::string("/a/"), std::string("alice")})
        EXPECT_FALSE(heard.has(part)) << path << " has " << part;
    }
    EXPECT_TRUE(by_http("GET", "/metrics", std::nullopt).has("grpc_server_handled_total"));
    EXPECT_TRUE(by_grpc("/etcdserverpb.Auth/UserList", etcdserverpb::AuthUserListRequest(), bob_).is_denied());
    EXPECT_TRUE(server::eventually([this] { return text_of_file(audit_path_).find("UserList") != std::string::npos; }));
    for (const std::string& path : {log_path_, audit_path_}) {
      const std::string text = text_of_file(path);
      EXPECT_NE(text, "") << path;
      EXPECT_EQ(text.find(kSecret), text.npos) << path;
      EXPECT_EQ(text.find("secret of "), text.npos) << path << " has a password";
      for (const Caller& caller : callers_)
        EXPECT_TRUE(!caller.token || text.find(*caller.token) == text.npos) << path << " has a token";
    }
  }

  std::vector<Caller> callers_;
  // What entitled callers have achieved. It proves that the requests hit, and that the test would see their effects.
  std::map<std::string, std::set<Gain>> gained_;  // by front end

 private:
  std::vector<Aim> aims() const {
    const FieldValues own = {{"key", "/N"}, {"name", "/N-lock"}};
    return {
        {"a key", {{"key", "/a/key"}}},
        {"a deleted key", {{"key", "/a/gone"}}},
        {"a range", {{"key", "/a/"}, {"range_end", "/a0"}}},
        {"a range that begins at the neighbour's", {{"range_end", "/a0"}}, own},
        {"all keys from the neighbour's on", {{"range_end", std::string(1, '\0')}}, own},
        {"the lease of a key", {{"ID", kKeyLease}, {"lease", kKeyLease}}, own},
        {"the lease of a directory", {{"ID", kDirectoryLease}, {"lease", kDirectoryLease}}, own},
        {"a lock or an election",
         {{"name", "/a/lock"}, {"key", "/a/lock/72"}, {"rev", made_revision_}, {"lease", kLockLease}}},
    };
  }

  void try_call(const api::Row& row, const Message& variant, const Aim& aim, const Caller& caller, FrontEnd front_end) {
    const auto request = aimed(variant, aim);
    const Heard heard = by(front_end, row.path, *request, caller.token);
    judge(caller, name_of(front_end), gains_of(row, *request, heard),
          row.path + " at " + aim.what + ": " + request->ShortDebugString());
  }

  void try_v2(const std::string& method, const std::string& target, bool is_read, const Caller& caller) {
    const Heard heard = by_http(method, target, caller.token);
    std::set<Gain> gains;
    if (heard.has(kSecret)) gains.insert(Gain::kSecretSeen);
    // Each other status tells whether the key exists, or whether a guess was right. A POST names a new key.
    const bool tells = heard.code != 401 && heard.code != 400 && method != "POST";
    if (tells) gains.insert(is_read ? Gain::kKeysCounted : Gain::kCompared);
    if (heard.code == 200 && target.find("wait=") != std::string::npos) gains.insert(Gain::kWatching);
    judge(caller, "/v2", gains, method + " " + target + ": " + std::to_string(heard.code) + " " + heard.text);
  }

  void judge(const Caller& caller, const std::string& front_end, std::set<Gain> gains, const std::string& call) {
    // Each change of a key or a directory takes a revision. So does the end of her leases, since none is empty.
    if (revision() != as_made_revision_) {
      gains.insert(Gain::kChanged);
      make_her_things();
    }
    for (const Gain gain : gains) {
      EXPECT_TRUE(is_entitled(caller, gain))
          << caller.name << " " << kGainNames[static_cast<int>(gain)] << " by " << front_end << ", with " << call;
      gained_[front_end].insert(gain);
    }
  }

  // Replaces whatever is left of them.
  void make_her_things() {
    const auto leases = must(&server::Member::lease_leases, etcdserverpb::LeaseLeasesRequest());
    for (const auto& lease : leases.leases()) {
      etcdserverpb::LeaseRevokeRequest revoke;
      revoke.set_id(lease.id());
      (void)server::call(*member_, &server::Member::lease_revoke, revoke, OwnCall::of_member());  // it may have ended
    }
    kvdpb::NodeRequest remove;
    remove.set_method(kvdpb::NodeRequest::DELETE);
    remove.set_path("/a");
    remove.set_recursive(true);
    must(&server::Member::node, remove);

    kvdpb::NodeRequest directory;
    directory.set_method(kvdpb::NodeRequest::PUT);
    directory.set_path("/a/dir");
    directory.set_dir(true);
    directory.set_ttl_s(kTtlS);
    directory.set_lease(kDirectoryLease);
    EXPECT_EQ(must(&server::Member::node, directory).node().lease(), kDirectoryLease);
    for (const int64_t lease : {kKeyLease, kLockLease}) {
      etcdserverpb::LeaseGrantRequest grant;
      grant.set_id(lease);
      grant.set_ttl(kTtlS);
      must(&server::Member::lease_grant, grant);
    }

    etcdserverpb::TxnRequest keys;
    const auto add = [&keys](const std::string& key, int64_t lease = 0) {
      etcdserverpb::PutRequest* const put = keys.add_success()->mutable_request_put();
      put->set_key(key);
      put->set_value(kSecret);
      put->set_lease(lease);
    };
    for (const std::string& key : std::vector<std::string>{"/N", "/a/key", "/a/gone", "/a/dir/" + kSecret}) add(key);
    add("/a/" + kSecret, kKeyLease);
    add("/a/lock/72", kLockLease);
    keys.mutable_success(0)->mutable_request_put()->clear_value();  // the neighbour's
    made_revision_ = must(&server::Member::txn, keys).header().revision();
    etcdserverpb::DeleteRangeRequest gone;
    gone.set_key("/a/gone");
    as_made_revision_ = must(&server::Member::delete_range, gone).header().revision();
  }

  int64_t revision() {
    etcdserverpb::RangeRequest request;
    request.set_key("/N");
    return must(&server::Member::range, request).header().revision();
  }

  int64_t first_revision_ = 0;    // at which her keys were first made
  int64_t made_revision_ = 0;     // and last
  int64_t as_made_revision_ = 0;  // the newest, while they are unchanged
};

using enum Gain;

TEST_F(AuthMatrix, No_call_gives_more_than_the_callers_rights) {
  try_all_calls(callers_);
  for (const FrontEnd front_end : kFrontEnds) {
    EXPECT_EQ(gained_[name_of(front_end)],
              (std::set{kSecretSeen, kKeysCounted, kCompared, kWatching, kChanged, kLeaseRenewed}));
  }
  expect_no_secrets_in_metrics_or_logs();
}

TEST_F(AuthMatrix, Nor_does_a_request_of_v2) {
  try_all_of_v2(callers_);
  EXPECT_EQ(gained_["/v2"], (std::set{kSecretSeen, kKeysCounted, kCompared, kWatching, kChanged}));
  expect_no_secrets_in_metrics_or_logs();
}

class AuthMatrixWithShortTokens : public AuthMatrix {
 protected:
  AuthMatrixWithShortTokens() : AuthMatrix(shorten_tokens) {}
};

TEST_F(AuthMatrixWithShortTokens, An_expired_token_gives_nothing) {
  const std::vector<Caller> expired = {{.name = "root with an expired token", .token = expire(root_)}};
  try_all_calls(expired);
  try_all_of_v2(expired);
}

}  // namespace
}  // namespace kv::test
