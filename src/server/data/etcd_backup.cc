#include "server/data/etcd_backup.h"

#include <google/protobuf/wire_format_lite.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "authpb/auth.pb.h"
#include "kvdpb/etcd_log.pb.h"
#include "mvccpb/kv.pb.h"
#include "server/data/etcd_numbers.h"
#include "store/auth/auth_changes.h"
#include "store/backup/bolt_encoder.h"
#include "store/files/encoding.h"
#include "store/state_reader.h"

namespace kv::server {
namespace {

using store::BoltRows;
using store::StateReader;
using Rows = std::vector<std::pair<std::string, std::string>>;

std::string revision_bytes(store::Rev rev) {
  return big_endian(static_cast<uint64_t>(rev.main)) + '_' + big_endian(rev.sub);
}

// The bucket `key`.
class History final : public BoltRows {
 public:
  History(std::shared_ptr<StateReader> state, std::function<bool()> is_cancelled)
      : state_(std::move(state)), is_cancelled_(std::move(is_cancelled)) {}

  Status rewind() override {
    state_->rewind();
    return {};
  }
  Result<bool> next(std::string* key, std::string* value) override {
    if (is_cancelled_ && is_cancelled_()) return Status(Code::kCanceled, "backup: its client has left");
    store::Change change;
    const Result<bool> found = state_->next(&change);
    if (!found.ok() || !*found) return found;
    const store::Record& record = change.record;
    *key = revision_bytes(record.mod);
    kv_.Clear();
    kv_.set_key(change.key.data(), change.key.size());
    if (record.tombstone) {
      *key += 't';
    } else {
      kv_.set_create_revision(record.create_revision);
      kv_.set_mod_revision(record.mod.main);
      kv_.set_version(record.version);
    }
    kv_.SerializeToString(value);
    if (!record.tombstone) append_value_and_lease(record, value);
    return true;
  }

 private:
  // The last two fields of the message. In `kv_`, a large value would be in memory once more.
  static void append_value_and_lease(const store::Record& record, std::string* message) {
    using Wire = google::protobuf::internal::WireFormatLite;
    constexpr size_t kAroundValueBytes = 32;
    message->reserve(message->size() + record.value.size() + kAroundValueBytes);
    if (!record.value.empty()) {
      store::put_varint(message, Wire::MakeTag(mvccpb::KeyValue::kValueFieldNumber, Wire::WIRETYPE_LENGTH_DELIMITED));
      store::put_varint(message, record.value.size());
      message->append(record.value);
    }
    if (record.lease == 0) return;
    store::put_varint(message, Wire::MakeTag(mvccpb::KeyValue::kLeaseFieldNumber, Wire::WIRETYPE_VARINT));
    store::put_varint(message, static_cast<uint64_t>(record.lease));
  }

  const std::shared_ptr<StateReader> state_;
  const std::function<bool()> is_cancelled_;
  mvccpb::KeyValue kv_;
};

// The bucket `lease`.
class LeaseRows final : public BoltRows {
 public:
  explicit LeaseRows(std::shared_ptr<StateReader> state) : state_(std::move(state)) {}

  Status rewind() override {
    state_->rewind_leases();
    return {};
  }
  Result<bool> next(std::string* key, std::string* value) override {
    store::Lease lease;
    const Result<bool> found = state_->next_lease(&lease);
    if (!found.ok() || !*found) return found;
    *key = big_endian(static_cast<uint64_t>(lease.id));
    kvdpb::EtcdLease message;
    message.set_id(lease.id);
    message.set_ttl_s(lease.ttl_s);
    // The remaining time is left out. Without its gate LeaseCheckpoint, etcd would renew the lease for only that long.
    message.SerializeToString(value);
    return true;
  }

 private:
  const std::shared_ptr<StateReader> state_;
};

// kvd's own bucket.
class NodeRows final : public BoltRows {
 public:
  explicit NodeRows(std::shared_ptr<StateReader> state) : state_(std::move(state)) {}

  Status rewind() override {
    state_->rewind_node_records();
    return {};
  }
  Result<bool> next(std::string* key, std::string* value) override { return state_->next_node_record(key, value); }

 private:
  const std::shared_ptr<StateReader> state_;
};

Rows meta_rows(const StateReader& state) {
  Rows rows = {{"consistent_index", big_endian(state.info().applied_index)},
               {"term", big_endian(state.info().applied_term)}};
  const int64_t scheduled = state.info().compact_revision, finished = state.compacted();
  if (scheduled >= 0) rows.emplace_back("scheduledCompactRev", revision_bytes({scheduled, 0}));
  if (finished > 0 || scheduled == 0) rows.emplace_back("finishedCompactRev", revision_bytes({finished, 0}));
  return rows;
}

struct AuthRows {
  Rows state, users, roles;
};

AuthRows auth_rows(const store::AuthState& auth) {
  AuthRows rows;
  rows.state = {{"authEnabled", std::string(1, auth.enabled() ? '\1' : '\0')},
                {"authRevision", big_endian(auth.revision())}};
  for (const auto& [name, user] : auth.users()) {
    authpb::User message;
    message.set_name(name);
    message.set_password(user->password_hash);
    for (const std::string& role : user->roles) message.add_roles(role);
    message.mutable_options()->set_no_password(user->no_password);
    rows.users.emplace_back(name, message.SerializeAsString());
  }
  for (const auto& [name, role] : auth.roles()) {
    authpb::Role message;
    message.set_name(name);
    for (const authpb::Permission& permission : role->permissions) *message.add_keypermission() = permission;
    rows.roles.emplace_back(name, message.SerializeAsString());
  }
  return rows;
}

}  // namespace

Result<std::unique_ptr<store::BackupBytes>> open_etcd_backup(const std::string& directory,
                                                             std::function<bool()> is_cancelled) {
  auto opened = StateReader::open(directory);
  if (!opened.ok()) return opened.status();
  const std::shared_ptr<StateReader> state = *std::move(opened);
  const auto auth = store::AuthTable::read(state->info().records);
  if (!auth.ok()) return auth.status();
  AuthRows users = auth_rows(**auth);
  Rows meta = meta_rows(*state);

  std::vector<store::BoltBucket> buckets;
  const auto add = [&](const char* name, Rows rows) { buckets.push_back({name, store::bolt_rows(std::move(rows))}); };
  add("alarm", {});
  add("auth", std::move(users.state));
  add("authRoles", std::move(users.roles));
  add("authUsers", std::move(users.users));
  add("cluster", {});
  buckets.push_back({"key", std::make_unique<History>(state, std::move(is_cancelled))});
  buckets.push_back({kOwnBucket, std::make_unique<NodeRows>(state)});
  buckets.push_back({"lease", std::make_unique<LeaseRows>(state)});
  add("members", {});
  add("members_removed", {});
  add("meta", std::move(meta));
  auto database = store::BoltEncoder::open(std::move(buckets));
  if (!database.ok()) return database.status();
  return std::unique_ptr<store::BackupBytes>(*std::move(database));
}

}  // namespace kv::server
