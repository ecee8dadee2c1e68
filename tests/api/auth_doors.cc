#include "auth_doors.h"

#include <google/protobuf/util/json_util.h>
#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/grpcpp.h>

#include <thread>

#include "api/json/paths.h"
#include "api/method.h"
#include "api/services/all.h"
#include "api/websocket_client.h"
#include "embed/serving_member.h"

namespace kv::test {

using namespace etcdserverpb;
using server::Member;

namespace {

constexpr int64_t kShortTokenMs = 100;

// Empty if the gateway does not have the call.
std::string_view gateway_path(std::string_view call) {
  const auto paths = api::gateway_paths();
  const auto found = std::ranges::find(paths, call, &api::GatewayPath::call);
  return found == paths.end() ? "" : found->http;
}

}  // namespace

const char* name_of(FrontEnd front_end) {
  return front_end == FrontEnd::kGrpc ? "gRPC" : front_end == FrontEnd::kJson ? "JSON" : "WebSocket";
}

bool serves(FrontEnd front_end, std::string_view call) {
  return front_end == FrontEnd::kGrpc || !gateway_path(call).empty();
}

AuthDoors::AuthDoors(const std::function<void(server::MemberOptions&)>& adjust) {
  options_ = server::quick_options(directory_.path(), "m", "http://127.0.0.1:" + std::to_string(server::free_port()));
  options_.bcrypt_cost = 4;
  if (adjust) adjust(options_);
  member_ = server::start(options_);
  EXPECT_TRUE(server::eventually([&] { return member_->leader() != 0; }));
  locks_ = std::make_unique<server::Locks>(*member_);
  elections_ = std::make_unique<server::Elections>(*member_);
  table_ = std::make_unique<api::CallTable>(&member_->gate());
  api::add_all_services(*table_, *member_, *locks_, *elections_, [] { return true; });
  request_counts_ = api::serve_request_counts(*table_);
  const api::ServerOptions doors{.listen_urls = {"http://127.0.0.1:0"}};
  routes_ = embed::client_routes(*member_, *table_, doors, {.console = api::ConsoleMode::kOn});
  auto listened = api::Server::listen(doors, *table_, routes_);
  EXPECT_TRUE(listened.ok()) << listened.status().to_string();
  door_ = *std::move(listened);
  door_->start();
  channel_ =
      grpc::CreateChannel("127.0.0.1:" + std::to_string(door_->bound_ports()[0]), grpc::InsecureChannelCredentials());

  for (const char* name : {"root", "alice", "bob"}) add_user(name, std::string("secret of ") + name);
  give_role("root", "root");
  add_role("writer");
  grant("writer", authpb::Permission::READWRITE, "a", "b");
  give_role("alice", "writer");
  must(&Member::auth_enable, AuthEnableRequest());
  root_ = token_of("root", "secret of root");
  alice_ = token_of("alice", "secret of alice");
  bob_ = token_of("bob", "secret of bob");
}

AuthDoors::~AuthDoors() {
  door_.reset();
  member_->stop(0);
}

void AuthDoors::add_user(const std::string& name, const std::string& password) {
  AuthUserAddRequest request;
  request.set_name(name);
  request.set_password(password);
  must(&Member::user_add, request);
}

void AuthDoors::add_role(const std::string& name) {
  AuthRoleAddRequest request;
  request.set_name(name);
  must(&Member::role_add, request);
}

void AuthDoors::grant(const std::string& role, authpb::Permission::Type type, const std::string& key,
                      const std::string& range_end) {
  AuthRoleGrantPermissionRequest request;
  request.set_name(role);
  request.mutable_perm()->set_permtype(type);
  request.mutable_perm()->set_key(key);
  request.mutable_perm()->set_range_end(range_end);
  must(&Member::role_grant_permission, request);
}

void AuthDoors::give_role(const std::string& user, const std::string& role) {
  AuthUserGrantRoleRequest request;
  request.set_user(user);
  request.set_role(role);
  must(&Member::user_grant_role, request);
}

void AuthDoors::put(const std::string& key, const std::string& value, int64_t lease) {
  PutRequest request;
  request.set_key(key);
  request.set_value(value);
  request.set_lease(lease);
  must(&Member::put, request);
}

int64_t AuthDoors::lease_with(const std::string& key) {
  LeaseGrantRequest request;
  request.set_ttl(600);
  const int64_t lease = must(&Member::lease_grant, request).id();
  put(key, "on a lease", lease);
  return lease;
}

std::string AuthDoors::token_of(const std::string& user, const std::string& password) {
  AuthenticateRequest request;
  request.set_name(user);
  request.set_password(password);
  return must(&Member::authenticate, request).token();
}

std::vector<Caller> AuthDoors::add_callers() {
  using authpb::Permission;
  const auto add = [this](const std::string& name) {
    add_user(name, "secret of " + name);
    add_role(name);
    give_role(name, name);
    return token_of(name, "secret of " + name);
  };
  const auto add_with = [&](const std::string& name, Permission::Type type) {
    const std::string token = add(name);
    grant(name, type, "a", "b");
    grant(name, type, "/a", "/b");
    return token;
  };
  grant("writer", Permission::READWRITE, "/a", "/b");
  const std::string neighbour = add("neighbour");
  grant("neighbour", Permission::READWRITE, "b", "c");
  grant("neighbour", Permission::READWRITE, "/N", "/a");

  const std::string reborn = add_with("reborn", Permission::READWRITE);
  AuthUserDeleteRequest gone;
  gone.set_name("reborn");
  must(&Member::user_delete, gone);
  add_user("reborn", "secret of reborn");
  give_role("reborn", "root");

  return {{.name = "a caller without a token", .token = std::nullopt},
          {.name = "a made-up token", .token = "abcdefghijklmnop.3"},
          {.name = "a user that was deleted and made again", .token = reborn},
          {.name = "bob", .token = bob_, .is_user = true},
          {.name = "the neighbour", .token = neighbour, .is_user = true},
          {.name = "a reader", .token = add_with("reader", Permission::READ), .is_user = true, .reads = true},
          {.name = "a writer", .token = add_with("writer only", Permission::WRITE), .is_user = true, .writes = true},
          {.name = "alice", .token = alice_, .is_user = true, .reads = true, .writes = true}};
}

void AuthDoors::shorten_tokens(server::MemberOptions& options) { options.auth_token_ttl_ms = kShortTokenMs; }

// Asking whether it has expired would renew it. A slow machine only makes it older.
std::string AuthDoors::expire(const std::string& token) {
  std::this_thread::sleep_for(std::chrono::milliseconds(2 * kShortTokenMs));
  return token;
}

Heard AuthDoors::by_grpc(const std::string& path, const google::protobuf::Message& request,
                         const std::optional<std::string>& token, const std::string& token_key) {
  grpc::GenericStub stub(channel_);
  grpc::ClientContext context;
  context.set_wait_for_ready(true);
  context.set_deadline(std::chrono::system_clock::now() + std::chrono::seconds(20));
  if (token) context.AddMetadata(token_key, *token);
  grpc::CompletionQueue queue;
  const auto next = [&queue] {
    void* tag = nullptr;
    bool ok = false;
    EXPECT_TRUE(queue.Next(&tag, &ok));
    return ok;
  };
  const auto call = stub.PrepareCall(&context, path, &queue);
  call->StartCall(nullptr);
  bool goes_on = next();
  const api::Row* row = table_->find(path);
  const bool stays_open = row != nullptr && (row->kind == api::Kind::kBidi || row->kind == api::Kind::kClientStream);
  if (goes_on) {
    grpc::Slice slice(request.SerializeAsString());
    call->Write(grpc::ByteBuffer(&slice, 1), nullptr);
    goes_on = next();
  }
  if (goes_on && !stays_open) {
    call->WritesDone(nullptr);
    (void)next();
  }
  Heard heard;
  grpc::ByteBuffer buffer;
  call->Read(&buffer, nullptr);
  if (next()) {
    heard.answered = true;
    std::vector<grpc::Slice> slices;
    (void)buffer.Dump(&slices);
    for (const grpc::Slice& slice : slices)
      heard.bytes.append(reinterpret_cast<const char*>(slice.begin()), slice.size());
    heard.text = heard.bytes;
    if (stays_open || row->kind == api::Kind::kServerStream) context.TryCancel();
  }
  grpc::Status status;
  call->Finish(&status, nullptr);
  (void)next();
  if (!heard.answered) {
    heard.code = status.error_code();
    heard.text = status.error_message();
    heard.answered = status.ok();
    EXPECT_NE(status.error_code(), grpc::StatusCode::DEADLINE_EXCEEDED) << path << " was not answered";
  }
  queue.Shutdown();
  return heard;
}

std::string AuthDoors::json_of(const google::protobuf::Message& request) {
  std::string json;
  google::protobuf::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  EXPECT_TRUE(google::protobuf::util::MessageToJsonString(request, &json, options).ok());
  return json;
}

Heard AuthDoors::by_json(const std::string& path, const std::string& body, const std::optional<std::string>& token,
                         const std::string& more_headers) {
  return by_http("POST", path, token, body, more_headers);
}

Heard AuthDoors::by_http(const std::string& method, const std::string& target, const std::optional<std::string>& token,
                         const std::string& body, const std::string& more_headers) {
  RawPeer peer(door_->bound_ports()[0]);
  EXPECT_TRUE(
      peer.send(method + " " + target +
                " HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: " + std::to_string(body.size()) +
                "\r\n" + more_headers + (token ? "Authorization: " + *token + "\r\n" : "") + "\r\n" + body));
  std::string all;
  const auto has = [&all](std::string_view part) { return all.find(part) != all.npos; };
  for (std::string more; !(more = peer.receive()).empty();) {
    all += more;
    if (has("\"result\"") && has("}\n")) break;
    if (target.find("wait=true") != target.npos && all.starts_with("HTTP/1.1 200")) break;
  }
  Heard heard;
  EXPECT_TRUE(all.starts_with("HTTP/1.1 ")) << target << " was not answered: " << all;
  if (all.starts_with("HTTP/1.1 ")) heard.code = std::atoi(all.c_str() + 9);
  const size_t end_of_head = all.find("\r\n\r\n");
  heard.text = end_of_head == std::string::npos ? "" : all.substr(end_of_head + 4);
  heard.answered = heard.code == 200;
  return heard;
}

Heard AuthDoors::by_websocket(const std::string& path, const std::string& body,
                              const std::optional<std::string>& token) {
  WebSocketPeer peer(door_->bound_ports()[0], path, token ? "Sec-WebSocket-Protocol: Bearer, " + *token + "\r\n" : "");
  EXPECT_TRUE(peer.head().starts_with("HTTP/1.1 101")) << path << ": " << peer.head();
  peer.send(client_frame(0x81, body));
  Heard heard{.text = peer.next()};
  heard.answered = !heard.text.starts_with("{\"error\"");
  return heard;
}

Heard AuthDoors::by(FrontEnd front_end, const std::string& call, const google::protobuf::Message& request,
                    const std::optional<std::string>& token) {
  if (front_end == FrontEnd::kGrpc) return by_grpc(call, request, token);
  const std::string path(gateway_path(call)), body = json_of(request);
  Heard heard = front_end == FrontEnd::kJson ? by_json(path, body, token) : by_websocket(path, body, token);
  if (!heard.answered) return heard;
  std::string json = heard.text.substr(std::min(heard.text.find('{'), heard.text.size()));
  json.resize(json.rfind('}', json.find('\n')) + 1);
  if (constexpr std::string_view kResult = "{\"result\":"; json.starts_with(kResult))
    json = json.substr(kResult.size(), json.size() - kResult.size() - 1);
  const std::unique_ptr<google::protobuf::Message> response(table_->find(call)->response_prototype->New());
  heard.answered = google::protobuf::util::JsonStringToMessage(json, response.get()).ok();
  EXPECT_TRUE(heard.answered || json.starts_with("{\"error\"")) << path << ": " << heard.text.substr(0, 1000);
  heard.bytes = response->SerializeAsString();
  return heard;
}

}  // namespace kv::test
