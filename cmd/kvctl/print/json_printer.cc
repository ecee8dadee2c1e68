// JSON as Go's encoding/json makes it from etcd's messages: bytes in base64, numbers as numbers, fields in the order
// of the .proto files, empty ones left out.
#include <algorithm>
#include <optional>
#include <ostream>
#include <utility>
#include <variant>

#include "base/utf8.h"
#include "kvctl/print/printer.h"
#include "kvctl/text/go_format.h"
#include "kvctl/text/json_object.h"
#include "kvctl/text/json_text.h"

namespace kv::kvctl {
namespace {

std::optional<std::string> header(const client::ResponseHeader& from) {
  if (from == client::ResponseHeader{}) return std::nullopt;
  JsonObject o;
  o.number("cluster_id", from.cluster_id);
  o.number("member_id", from.member_id);
  o.number("revision", from.revision);
  o.number("raft_term", from.raft_term);
  return o.done();
}

void add_bytes(JsonObject& o, const std::string& name, const std::string& bytes, bool plain) {
  if (!plain) return o.bytes(name, bytes);
  is_utf8(bytes) ? o.raw(name, json_string(bytes)) : o.bytes(name + "_base64", bytes);
}

std::string key_value(const client::KeyValue& from, bool plain) {
  JsonObject o;
  add_bytes(o, "key", from.key, plain);
  o.number("create_revision", from.create_revision);
  o.number("mod_revision", from.mod_revision);
  o.number("version", from.version);
  add_bytes(o, "value", from.value, plain);
  o.number("lease", from.lease);
  return o.done();
}

std::string json(const client::GetResponse& from, bool plain) {
  JsonObject o;
  o.optional("header", header(from.header));
  o.list("kvs", from.kvs, [plain](const auto& one) { return key_value(one, plain); });
  o.boolean("more", from.more);
  o.number("count", from.count);
  return o.done();
}

std::string json(const client::PutResponse& from, bool plain) {
  JsonObject o;
  o.optional("header", header(from.header));
  if (from.prev_kv) o.raw("prev_kv", key_value(*from.prev_kv, plain));
  return o.done();
}

std::string json(const client::RemoveResponse& from, bool plain) {
  JsonObject o;
  o.optional("header", header(from.header));
  o.number("deleted", from.deleted);
  o.list("prev_kvs", from.prev_kvs, [plain](const auto& one) { return key_value(one, plain); });
  return o.done();
}

std::string json(const client::TxnResponse& from, bool plain);

std::string op_response(const client::OpResponse& from, bool plain) {
  JsonObject answer;
  if (const auto* got = std::get_if<client::GetResponse>(&from.answer)) answer.raw("response_range", json(*got, plain));
  if (const auto* done = std::get_if<client::PutResponse>(&from.answer)) answer.raw("response_put", json(*done, plain));
  if (const auto* removed = std::get_if<client::RemoveResponse>(&from.answer)) {
    answer.raw("response_delete_range", json(*removed, plain));
  }
  if (const auto* nested = std::get_if<client::TxnResponse>(&from.answer))
    answer.raw("response_txn", json(*nested, plain));
  JsonObject o;
  o.raw("Response", std::move(answer).done());
  return o.done();
}

std::string json(const client::TxnResponse& from, bool plain) {
  JsonObject o;
  o.optional("header", header(from.header));
  o.boolean("succeeded", from.succeeded);
  o.list("responses", from.responses, [plain](const auto& one) { return op_response(one, plain); });
  return o.done();
}

// clientv3's own structs have no JSON names: fields keep their Go names, and no field is left out.
std::string json(const WatchAnswer& from, bool plain) {
  const auto event = [plain](const client::Event& e) {
    JsonObject o;
    o.number("type", static_cast<int>(e.type));
    o.raw("kv", key_value(e.kv, plain));
    if (e.prev_kv) o.raw("prev_kv", key_value(*e.prev_kv, plain));
    return o.done();
  };
  JsonObject o;
  o.raw("Header", header(from.response.header).value_or("{}"));
  o.raw("Events", JsonObject::array(from.response.events, event));
  o.raw("CompactRevision", std::to_string(from.compact_revision));
  o.raw("Canceled", from.canceled ? "true" : "false");
  o.raw("Created", "false");
  o.raw("CancelReason", go_json_string(from.cancel_reason));
  return o.done();
}

// In answers about leases, the header's fields are among the others.
JsonObject with_header(const client::ResponseHeader& from) {
  JsonObject o;
  o.number("cluster_id", from.cluster_id);
  o.number("member_id", from.member_id);
  o.number("revision", from.revision);
  o.number("raft_term", from.raft_term);
  return o;
}

std::string json(const client::LeaseGrantResponse& from) {
  JsonObject o = with_header(from.header);
  o.raw("ID", std::to_string(from.id));
  o.raw("TTL", std::to_string(from.ttl.count()));
  o.raw("Error", "\"\"");
  return o.done();
}

std::string json(const client::LeaseRevokeResponse& from) {
  JsonObject o;
  o.optional("header", header(from.header));
  return o.done();
}

std::string json(const client::LeaseKeepAliveResponse& from) {
  JsonObject o = with_header(from.header);
  o.raw("ID", std::to_string(from.id));
  o.raw("TTL", std::to_string(from.ttl.count()));
  return o.done();
}

std::string json(const client::LeaseTimeToLiveResponse& from, bool plain) {
  JsonObject o = with_header(from.header);
  o.raw("id", std::to_string(from.id));
  o.raw("ttl", std::to_string(from.ttl.count()));
  o.raw("granted-ttl", std::to_string(from.granted_ttl.count()));
  const bool as_text = plain && std::ranges::all_of(from.keys, is_utf8);
  const auto quoted = [as_text](const std::string& key) {
    return as_text ? json_string(key) : '"' + base64(key) + '"';
  };
  o.raw(plain && !as_text ? "keys_base64" : "keys", from.keys.empty() ? "null" : JsonObject::array(from.keys, quoted));
  return o.done();
}

std::string json(const client::LeaseListResponse& from) {
  JsonObject o = with_header(from.header);
  o.raw("leases", JsonObject::array(from.ids, [](int64_t id) { return "{\"id\":" + std::to_string(id) + '}'; }));
  return o.done();
}

std::string member(const client::Member& from, bool with_hex) {
  JsonObject o;
  if (with_hex) {
    o.raw("ID", '"' + hex(from.id) + '"');
  } else {
    o.number("ID", from.id);
  }
  o.text("name", from.name);
  o.list("peerURLs", from.peer_urls, go_json_string);
  o.list("clientURLs", from.client_urls, go_json_string);
  o.boolean("isLearner", from.is_learner);
  return o.done();
}

std::string json(const client::MemberListResponse& from) {
  JsonObject o;
  o.optional("header", header(from.header));
  o.list("members", from.members, [](const auto& m) { return member(m, false); });
  return o.done();
}

std::string header_hex(const client::ResponseHeader& from) {
  JsonObject h;
  h.raw("cluster_id", '"' + hex(from.cluster_id) + '"');
  h.raw("member_id", '"' + hex(from.member_id) + '"');
  h.number("revision", from.revision);
  h.number("raft_term", from.raft_term);
  return std::move(h).done();
}

std::string added(const client::MemberAddResponse& from, bool with_hex) {
  JsonObject o;
  o.optional("header", with_hex ? header_hex(from.header) : header(from.header));
  o.raw("member", member(from.member, with_hex));
  o.list("members", from.members, [&](const auto& m) { return member(m, with_hex); });
  return o.done();
}

// --hex changes the ids of members here and nowhere else in this format.
std::string json_hex(const client::MemberListResponse& from) {
  JsonObject o;
  o.raw("header", header_hex(from.header));
  o.raw("members", JsonObject::array(from.members, [](const auto& m) { return member(m, true); }));
  return o.done();
}

std::string json(const client::MemberStatus& from) {
  JsonObject o;
  o.optional("header", header(from.header));
  o.text("version", from.version);
  o.number("dbSize", from.db_size);
  o.number("leader", from.leader);
  o.number("raftIndex", from.raft_index);
  o.number("raftTerm", from.raft_term);
  o.number("raftAppliedIndex", from.raft_applied_index);
  o.list("errors", from.errors, go_json_string);
  o.number("dbSizeInUse", from.db_size_in_use);
  o.boolean("isLearner", from.is_learner);
  o.text("storageVersion", from.storage_version);
  o.number("dbSizeQuota", from.db_size_quota);
  if (from.downgrade_info) {
    JsonObject d;
    d.boolean("enabled", from.downgrade_info->enabled);
    d.text("targetVersion", from.downgrade_info->target_version);
    o.raw("downgradeInfo", std::move(d).done());
  }
  return o.done();
}

std::string json(const client::HashKvResponse& from) {
  JsonObject o;
  o.optional("header", header(from.header));
  o.number("hash", from.hash);
  o.number("compact_revision", from.compact_revision);
  o.number("hash_revision", from.hash_revision);
  return o.done();
}

std::string json(const client::AlarmListResponse& from) {
  JsonObject o;
  o.optional("header", header(from.header));
  o.list("alarms", from.alarms, [](const client::Alarm& alarm) {
    JsonObject a;
    a.number("memberID", alarm.member_id);
    a.number("alarm", static_cast<int>(alarm.type));
    return std::move(a).done();
  });
  return o.done();
}

std::string json(const client::MoveLeaderResponse& from) {
  JsonObject o;
  o.optional("header", header(from.header));
  return o.done();
}

std::string json(const client::DowngradeResponse& from) {
  JsonObject o;
  o.optional("header", header(from.header));
  o.text("version", from.version);
  return o.done();
}

std::string endpoint_health(const EndpointHealth& from) {
  JsonObject o;
  o.raw("endpoint", go_json_string(from.endpoint));
  o.raw("health", from.health ? "true" : "false");
  o.raw("took", go_json_string(go_duration(from.took)));
  o.text("error", from.error);
  return o.done();
}

class JsonPrinter final : public Printer {
 public:
  JsonPrinter(bool with_hex, std::ostream& out, bool plain) : hex_(with_hex), plain_(plain), out_(out) {}

  bool can_print(Printed) const override { return true; }
  void get(const client::GetResponse& response) override { out_ << json(response, plain_) << '\n'; }
  void put(const client::PutResponse& response) override { out_ << json(response, plain_) << '\n'; }
  void remove(const client::RemoveResponse& response) override { out_ << json(response, plain_) << '\n'; }
  void txn(const client::TxnResponse& response) override { out_ << json(response, plain_) << '\n'; }
  void watch(const WatchAnswer& answer) override { out_ << json(answer, plain_) << '\n'; }
  void lease_grant(const client::LeaseGrantResponse& response) override { out_ << json(response) << '\n'; }
  void lease_revoke(int64_t, const client::LeaseRevokeResponse& response) override { out_ << json(response) << '\n'; }
  void lease_keep_alive(const client::LeaseKeepAliveResponse& response) override { out_ << json(response) << '\n'; }
  void lease_time_to_live(const client::LeaseTimeToLiveResponse& response, bool) override {
    out_ << json(response, plain_) << '\n';
  }
  void lease_list(const client::LeaseListResponse& response) override { out_ << json(response) << '\n'; }
  void members(const client::MemberListResponse& response) override {
    out_ << (hex_ ? json_hex(response) : json(response)) << '\n';
  }
  void member_add(const client::MemberAddResponse& response) override { out_ << added(response, hex_) << '\n'; }
  void member_change(uint64_t, std::string_view, const client::MemberListResponse& response) override {
    members(response);
  }
  void health(const std::vector<EndpointHealth>& endpoints) override { list(endpoints, endpoint_health); }
  void status(const std::vector<EndpointStatus>& endpoints) override {
    list(endpoints, [](const EndpointStatus& e) {
      JsonObject o = named(e.endpoint, "Status", json(e.status));
      if (!e.kvd_version.empty()) o.raw("Server", go_json_string("kvd " + e.kvd_version));
      return o.done();
    });
  }
  void hash_kv(const std::vector<EndpointHash>& endpoints) override {
    list(endpoints, [](const EndpointHash& e) { return named(e.endpoint, "HashKV", json(e.hash)).done(); });
  }
  void snapshot_status(const SnapshotStatus& s) override {
    JsonObject o;
    o.raw("hash", std::to_string(s.hash));
    o.raw("revision", std::to_string(s.revision));
    o.raw("totalKey", std::to_string(s.keys));
    o.raw("totalSize", std::to_string(s.bytes));
    o.raw("version", go_json_string(s.version));
    out_ << o.done() << '\n';
  }
  void file_hash(const FileHash& h) override {
    JsonObject o;
    o.raw("hash", std::to_string(h.hash));
    o.raw("hashRevision", std::to_string(h.hash_revision));
    o.raw("compactRevision", std::to_string(h.compact_revision));
    out_ << o.done() << '\n';
  }
  void alarms(const client::AlarmListResponse& response) override { out_ << json(response) << '\n'; }
  void moved_leader(uint64_t, uint64_t, const client::MoveLeaderResponse& response) override {
    out_ << json(response) << '\n';
  }
  void downgrade(std::string_view, const client::DowngradeResponse& response) override {
    out_ << json(response) << '\n';
  }

 private:
  static JsonObject named(std::string_view endpoint, std::string_view name, std::string_view value) {
    JsonObject o;
    o.raw("Endpoint", go_json_string(endpoint));
    o.raw(name, value);
    return o;
  }
  // Go writes an empty list as null here.
  template <typename List, typename ToJson>
  void list(const List& items, ToJson to_json) {
    out_ << (items.empty() ? "null" : JsonObject::array(items, to_json)) << '\n';
  }

  const bool hex_;
  const bool plain_;
  std::ostream& out_;
};

}  // namespace

std::unique_ptr<Printer> make_json_printer(bool hex, std::ostream& out, bool plain) {
  return std::make_unique<JsonPrinter>(hex, out, plain);
}

}  // namespace kv::kvctl
