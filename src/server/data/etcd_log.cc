#include "server/data/etcd_log.h"

#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/wire_format_lite.h>
#include <openssl/evp.h>

#include <algorithm>
#include <cinttypes>
#include <cstdio>
#include <filesystem>
#include <map>
#include <memory>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/crc32c.h"
#include "base/log.h"
#include "base/system/files.h"
#include "kvdpb/command.pb.h"
#include "kvdpb/etcd_log.pb.h"
#include "server/data/etcd_numbers.h"

namespace kv::server {
namespace {

using kvdpb::EtcdRequest;
using raft::Index;
using raft::Term;

enum RecordType : int64_t { kMetadata = 1, kEntry = 2, kState = 3, kCrc = 4, kSnapshot = 5 };

constexpr size_t kSectorBytes = 512;
constexpr uint64_t kUsualFileBytes = 128 << 20;  // etcd begins a new file after 64 MB
// No cluster gets so far. A record's type has no checksum, so such a term is a field of another kind of record.
constexpr uint64_t kMaxTerm = uint64_t{1} << 48;

Status damaged(const std::string& file, size_t offset, const std::string& what) {
  return {Code::kDataLoss, file + " at " + std::to_string(offset) + ": " + what};
}

uint64_t little_endian(std::string_view bytes) {
  uint64_t n = 0;
  for (size_t i = 8; i-- > 0;) n = n << 8 | static_cast<uint8_t>(bytes[i]);
  return n;
}

// A write that a crash has cut short leaves whole sectors as they were when the file was created: zeros.
bool is_torn(std::string_view file, size_t begin, size_t end) {
  while (begin < end) {
    const size_t next = std::min(end, (begin / kSectorBytes + 1) * kSectorBytes);
    if (std::ranges::all_of(file.substr(begin, next - begin), [](char c) { return c == 0; })) return true;
    begin = next;
  }
  return false;
}

struct LooseRecord {
  uint32_t crc = 0;
  std::string_view data;
  size_t next = 0;  // where the next record's length is
};

// The record whose length is at `at`, read without that length. etcd writes type, checksum and data, in this order.
std::optional<LooseRecord> loose_record_at(std::string_view file, size_t at) {
  if (at + 8 >= file.size() || file[at + 8] != 0x08) return std::nullopt;
  const std::string_view head = file.substr(at + 8, 32);
  google::protobuf::io::CodedInputStream in(reinterpret_cast<const uint8_t*>(head.data()),
                                            static_cast<int>(head.size()));
  uint32_t type = 0, crc = 0, size = 0;
  if (in.ReadTag() != 0x08 || !in.ReadVarint32(&type) || in.ReadTag() != 0x10 || !in.ReadVarint32(&crc) ||
      in.ReadTag() != 0x1a || !in.ReadVarint32(&size))
    return std::nullopt;
  const size_t begin = at + 8 + static_cast<size_t>(in.CurrentPosition());
  if (size == 0 || size > file.size() - begin) return std::nullopt;
  return LooseRecord{crc, file.substr(begin, size), (begin + size + 7) / 8 * 8};
}

// Whether a record from `at` on has the right checksum. That depends on the previous record's, which is `crc` at `at`.
// Also true when that takes too long to tell: a client's value can look like thousands of long records.
bool has_whole_record(std::string_view file, size_t at, uint32_t crc) {
  size_t summed_bytes = 0;
  const auto continues = [&](size_t place, uint32_t before) {
    const auto record = loose_record_at(file, place);
    if (!record) return false;
    summed_bytes += record->data.size();
    return summed_bytes > 16 * file.size() || crc32c(before, record->data) == record->crc;
  };
  if (continues(at, crc)) return true;
  for (; at < file.size(); at += 8)
    if (const auto record = loose_record_at(file, at); record && continues(record->next, record->crc)) return true;
  return false;
}

raft::Configuration configuration_of(const kvdpb::EtcdConfiguration& from) {
  raft::Configuration configuration;
  for (const uint64_t id : from.voters()) configuration.voters.emplace_back(id);
  for (const uint64_t id : from.learners()) configuration.learners.emplace_back(id);
  return configuration;
}

std::optional<EtcdMemberEvent> member_event_of(const kvdpb::EtcdEntry& entry) {
  kvdpb::EtcdMemberChange change;
  if (entry.type() != 1 || !change.ParseFromString(entry.data()) || change.type() == 2) return std::nullopt;
  const auto context = nlohmann::json::parse(change.context(), nullptr, /*allow_exceptions=*/false);
  const bool promotes = context.contains("isPromote") && context["isPromote"] == true;
  const auto kind = change.type() == 1   ? EtcdMemberEvent::kRemoved
                    : promotes           ? EtcdMemberEvent::kPromoted
                    : change.type() == 3 ? EtcdMemberEvent::kAddedLearner
                                         : EtcdMemberEvent::kAdded;
  return EtcdMemberEvent{Index(entry.index()), kind, change.node_id()};
}

// In the v2 store, the keys of clients are below /1, and its users below /2. The rest is etcd's own.
void note_v2_write(const kvdpb::EtcdEntry& entry, EtcdLog* log) {
  kvdpb::EtcdV2Request request;
  if (entry.type() != 0 || !request.ParseFromString(entry.data())) return;
  if (request.method() != "PUT" && request.method() != "POST") return;
  log->has_v2_keys |= request.path().starts_with("/1/");
  log->has_v2_auth |= request.path() == "/2/enabled";
}

void note_v2_store(const std::string& v2_store, EtcdLog* log) {
  const auto store = nlohmann::json::parse(v2_store, nullptr, /*allow_exceptions=*/false);
  const nlohmann::json::json_pointer keys("/Root/Children/1/Children");
  const nlohmann::json::json_pointer auth("/Root/Children/2/Children/enabled/Value");
  log->has_v2_keys |= store.contains(keys) && !store[keys].empty();
  log->has_v2_auth |= store.contains(auth) && store[auth] == "true";
}

// All files of a log, one after the other.
class Reader {
 public:
  Reader(EtcdLog* log, Index applied) : log_(*log), applied_(applied) {}

  Status read(const std::string& path, bool last) {
    std::string file;
    std::error_code error;
    if (const uint64_t bytes = std::filesystem::file_size(path, error); !error)
      file.reserve(std::min(bytes, kUsualFileBytes));
    KV_RETURN_IF_ERROR(read_file(path, &file));
    const auto shared_path = std::make_shared<const std::string>(path);
    size_t at = 0;
    while (file.size() - at >= 8) {
      const uint64_t field = little_endian(std::string_view(file).substr(at, 8));
      if (field == 0) return end_at(path, file, at);
      const uint64_t size = field & ~(uint64_t{0xff} << 56);
      const uint64_t padding = (field >> 63) != 0 ? field >> 56 & 7 : 0;
      const size_t begin = at + 8;
      // No checksum covers the padding, but etcd ends every record at a multiple of 8.
      if ((size + padding) % 8 != 0)
        return last ? end_at(path, file, at) : damaged(path, at, "a record has a wrong length");
      if (size > file.size() - begin || padding > file.size() - begin - size)
        return last ? end_at(path, file, at) : damaged(path, at, "a record extends beyond the end of the file");
      const std::string_view bytes = std::string_view(file).substr(begin, size);
      const bool torn = last && is_torn(file, begin, begin + size);
      kvdpb::EtcdRecord record;
      if (!record.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())))
        return torn ? end_at(path, file, at) : damaged(path, at, "there is no record");
      if (record.type() == kCrc) {
        if (crc_ != 0 && record.crc() != crc_) return damaged(path, at, "it does not continue the previous file");
        crc_ = record.crc();
      } else {
        const uint32_t crc = crc32c(crc_, record.data());
        if (crc != record.crc()) return torn ? end_at(path, file, at) : damaged(path, at, "wrong checksum");
        crc_ = crc;
        const EtcdEntryPlace place{{}, {}, shared_path, begin, size, crc32c(0, bytes)};
        if (!take(record, place)) return damaged(path, at, "a record can't be read");
      }
      at = begin + size + padding;
    }
    // etcd gives its last file room in advance, and begins another one when that is used up.
    if (last) log_warning("etcd's log has no free room at its end, so this may be a short copy", {{"file", path}});
    return {};
  }

  // Newer versions of etcd need no such file, so it may be missing.
  Status read_newest_snapshot(const std::string& directory) {
    char name[48];
    (void)std::snprintf(name, sizeof name, "/%016" PRIx64 "-%016" PRIx64 ".snap", newest_snapshot_term_.value(),
                        newest_snapshot_.value());
    std::string bytes;
    if (!read_file(directory + name, &bytes).ok()) return {};
    kvdpb::EtcdSnapshotFile file;
    kvdpb::EtcdSnapshot snapshot;
    if (!file.ParseFromString(bytes) || crc32c(0, file.snapshot()) != file.crc() ||
        !snapshot.ParseFromString(file.snapshot()))
      return damaged(directory + name, 0, "the snapshot can't be read");
    if (!log_.snapshot_members) log_.snapshot_members = configuration_of(snapshot.metadata().configuration());
    note_v2_store(snapshot.v2_store(), &log_);
    return {};
  }

  // Checks the entries that are kept.
  Status finish(const std::string& directory) {
    if (newest_snapshot_ > applied_) {
      return {Code::kFailedPrecondition,
              directory +
                  ": etcd was stopped while it installed a snapshot of another member. Start etcd on the directory "
                  "once more, wait until it serves, and stop it"};
    }
    std::erase_if(log_.member_events, [&](const EtcdMemberEvent& event) { return event.index <= newest_snapshot_; });
    if (applied_ != Index(0) && log_.applied_term == Term(0)) return etcd_log_is_behind(directory, applied_);
    Index last = applied_;
    for (const EtcdEntryPlace& entry : log_.entries) {
      if (entry.index != last + 1) return damaged(directory, 0, "entry " + to_string(last + 1) + " is missing");
      KV_RETURN_IF_ERROR(entry.read().status());
      last = entry.index;
    }
    // etcd has entries on disk before it reports them as committed.
    if (log_.hard_state.commit > last)
      return damaged(directory, 0, "entry " + to_string(log_.hard_state.commit) + ", which was committed, is missing");
    return {};
  }

 private:
  // There is no record at `at`. Zeros are not written yet, and anything else must be the rest of a torn write.
  Status end_at(const std::string& path, std::string_view file, size_t at) const {
    if (file.find_first_not_of('\0', at) == std::string_view::npos) return {};
    if (has_whole_record(file, at, crc_)) {
      return damaged(path, at,
                     "the log breaks off, but whole records follow, which may be acknowledged writes. Replace this "
                     "member. If its machine lost power while etcd wrote them, start etcd once more: it drops them");
    }
    log_warning("etcd's log ends with a torn write, which is cut off", {{"file", path}, {"offset", at}});
    return {};
  }

  void drop_from(Index index) {
    while (!log_.entries.empty() && log_.entries.back().index >= index) log_.entries.pop_back();
    while (!log_.member_events.empty() && log_.member_events.back().index >= index) log_.member_events.pop_back();
    term_starts_.erase(term_starts_.lower_bound(index), term_starts_.end());
  }

  bool take(const kvdpb::EtcdRecord& record, EtcdEntryPlace of_record) {
    switch (record.type()) {
      case kMetadata: {
        kvdpb::EtcdMetadata metadata;
        if (!metadata.ParseFromString(record.data())) return false;
        // Each file repeats it. A record's type has no checksum, so another one is a damaged record of another type.
        if (log_.member_id != 0 && (log_.member_id != metadata.node_id() || log_.cluster_id != metadata.cluster_id()))
          return false;
        log_.member_id = metadata.node_id();
        log_.cluster_id = metadata.cluster_id();
        return true;
      }
      case kState: {
        kvdpb::EtcdHardState state;
        if (!state.ParseFromString(record.data()) || state.term() > kMaxTerm) return false;
        log_.hard_state = {Term(state.term()), raft::NodeId(state.vote()), Index(state.commit())};
        return true;
      }
      case kSnapshot: {
        kvdpb::EtcdPlace place;
        if (!place.ParseFromString(record.data()) || place.term() > kMaxTerm) return false;
        if (Index(place.index()) >= newest_snapshot_) {
          newest_snapshot_ = Index(place.index());
          newest_snapshot_term_ = Term(place.term());
          log_.snapshot_members.reset();
          // A log begins with a snapshot of nothing.
          if (place.has_configuration() || place.index() == 0)
            log_.snapshot_members = configuration_of(place.configuration());
        }
        if (Index(place.index()) == applied_) log_.applied_term = Term(place.term());
        // A snapshot of the leader replaces a log that contradicts it.
        const auto next_term = term_starts_.upper_bound(Index(place.index()));
        if (next_term != term_starts_.begin() && std::prev(next_term)->second != Term(place.term())) {
          drop_from(Index(place.index()) + 1);
          term_starts_[Index(place.index())] = Term(place.term());
        }
        return true;
      }
      case kEntry: {
        kvdpb::EtcdEntry entry;
        if (!entry.ParseFromString(record.data()) || entry.term() > kMaxTerm) return false;
        const Index index(entry.index());
        if (index == applied_) log_.applied_term = Term(entry.term());
        // An entry replaces everything from its index on.
        drop_from(index);
        if (term_starts_.empty() || term_starts_.rbegin()->second != Term(entry.term()))
          term_starts_[index] = Term(entry.term());
        if (const auto event = member_event_of(entry)) log_.member_events.push_back(*event);
        note_v2_write(entry, &log_);
        of_record.index = index;
        of_record.term = Term(entry.term());
        if (index > applied_) log_.entries.push_back(std::move(of_record));
        return true;
      }
      default: return false;  // as in etcd
    }
  }

  EtcdLog& log_;
  const Index applied_;
  Index newest_snapshot_;  // that the log mentions
  Term newest_snapshot_term_;
  std::map<Index, Term> term_starts_;  // of the entries so far
  uint32_t crc_ = 0;
};

// ---- entries ----

// Password hashes are in base64 there, and as bcrypt makes them in the database.
bool decode_hash(std::string* hash) {
  if (hash->empty()) return true;
  std::string bytes(hash->size() / 4 * 3, '\0');
  const int size = EVP_DecodeBlock(reinterpret_cast<uint8_t*>(bytes.data()),
                                   reinterpret_cast<const uint8_t*>(hash->data()), static_cast<int>(hash->size()));
  const size_t padding = hash->ends_with("==") ? 2 : hash->ends_with('=') ? 1 : 0;
  if (size < 0 || static_cast<size_t>(size) < padding) return false;
  bytes.resize(static_cast<size_t>(size) - padding);
  *hash = std::move(bytes);
  return true;
}

// False when the request changes nothing that is replicated.
Result<bool> translate(Index index, EtcdRequest& request, kvdpb::Command* command) {
  const auto take = [&](auto has, auto release, auto set) {
    if (!(request.*has)()) return false;
    (command->*set)((request.*release)());
    return true;
  };
#define KV_TAKE(from, to) \
  take(&EtcdRequest::has_##from, &EtcdRequest::release_##from, &kvdpb::Command::set_allocated_##to)
  const bool taken =
      KV_TAKE(put, put) || KV_TAKE(delete_range, delete_range) || KV_TAKE(txn, txn) || KV_TAKE(compaction, compact) ||
      KV_TAKE(lease_grant, lease_grant) || KV_TAKE(lease_revoke, lease_revoke) || KV_TAKE(auth_enable, auth_enable) ||
      KV_TAKE(auth_disable, auth_disable) || KV_TAKE(auth_user_add, auth_user_add) ||
      KV_TAKE(auth_user_delete, auth_user_delete) || KV_TAKE(auth_user_change_password, auth_user_change_password) ||
      KV_TAKE(auth_user_grant_role, auth_user_grant_role) || KV_TAKE(auth_user_revoke_role, auth_user_revoke_role) ||
      KV_TAKE(auth_role_add, auth_role_add) || KV_TAKE(auth_role_delete, auth_role_delete) ||
      KV_TAKE(auth_role_grant_permission, auth_role_grant_permission) ||
      KV_TAKE(auth_role_revoke_permission, auth_role_revoke_permission);
#undef KV_TAKE
  command->set_from_etcd(true);
  command->set_user(request.header().username());
  command->set_auth_revision(request.header().auth_revision());
  if (taken) {
    // etcd checks rights for these when they are called, if at all, and not when they are applied.
    if (command->has_lease_grant() || command->has_compact()) command->set_by_member(true);
    if (command->has_lease_grant())
      command->mutable_lease_grant()->set_ttl(std::max(command->lease_grant().ttl(), kEtcdMinLeaseTtlS));
    // Before 3.5 each member hashed the password itself, with its own salt.
    const bool plain =
        (command->has_auth_user_add() && command->auth_user_add().hashedpassword().empty() &&
         !command->auth_user_add().options().no_password()) ||
        (command->has_auth_user_change_password() && command->auth_user_change_password().hashedpassword().empty());
    if (plain) return unapplied_etcd_entry(index, "sets a password that is not hashed");
    const bool read =
        (!command->has_auth_user_add() || decode_hash(command->mutable_auth_user_add()->mutable_hashedpassword())) &&
        (!command->has_auth_user_change_password() ||
         decode_hash(command->mutable_auth_user_change_password()->mutable_hashedpassword()));
    if (!read) return unapplied_etcd_entry(index, "has a password that can't be read");
    return true;
  }
  command->set_by_member(true);
  if (const auto action = request.alarm().action();
      action == etcdserverpb::AlarmRequest::ACTIVATE || action == etcdserverpb::AlarmRequest::DEACTIVATE) {
    command->set_allocated_alarm(request.release_alarm());
    return true;
  }
  if (request.has_member_attributes()) {
    auto& attributes = *command->mutable_member_attributes();
    attributes.set_id(request.member_attributes().member_id());
    attributes.set_name(request.member_attributes().attributes().name());
    *attributes.mutable_client_urls() = request.member_attributes().attributes().client_urls();
    return true;
  }
  const bool changes_nothing =
      request.has_v2() || request.has_range() || request.has_alarm() || request.has_lease_checkpoint() ||
      request.has_authenticate() || request.has_auth_status() || request.has_auth_user_get() ||
      request.has_auth_user_list() || request.has_auth_role_list() || request.has_auth_role_get() ||
      request.has_cluster_version() || request.has_downgrade() || request.has_downgrade_test();
  if (!changes_nothing) return unapplied_etcd_entry(index, "is of a type that kvd does not know");
  return false;
}

// The context is etcd's member as JSON. A promotion says nothing about the member, which stays as it is.
bool read_member(const std::string& text, uint64_t id, kvdpb::MemberChange* change) {
  auto value = nlohmann::json::parse(text, nullptr, /*allow_exceptions=*/false);
  if (!value.is_object()) return false;
  try {
    if (value.value("isPromote", false)) return true;
    etcdserverpb::Member* member = change->mutable_member();
    member->set_id(id);
    for (const char* list : {"peerURLs", "clientURLs"})
      if (value.contains(list) && value[list].is_null()) value.erase(list);
    member->set_name(value.value("name", ""));
    for (const auto& url : value.value("peerURLs", std::vector<std::string>())) member->add_peerurls(url);
    for (const auto& url : value.value("clientURLs", std::vector<std::string>())) member->add_clienturls(url);
    member->set_islearner(value.value("isLearner", false));
  } catch (const nlohmann::json::exception&) {
    return false;
  }
  return true;
}

Result<raft::Entry> translate_member_change(raft::Entry entry, std::string_view data) {
  kvdpb::EtcdMemberChange change;
  kvdpb::MemberChange context;
  const bool read = change.ParseFromArray(data.data(), static_cast<int>(data.size())) &&
                    (change.context().empty() || read_member(change.context(), change.node_id(), &context));
  if (!read || change.type() < 0 || change.type() > 3)
    return unapplied_etcd_entry(entry.index, "is a change of members that can't be read");
  if (change.type() == 2) {
    kvdpb::Batch batch;
    kvdpb::Command& command = *batch.add_commands();
    command.set_by_member(true);
    command.set_from_etcd(true);
    command.mutable_member_update()->set_id(change.node_id());
    *command.mutable_member_update()->mutable_peerurls() = context.member().peerurls();
    entry.type = raft::EntryType::kCommand;
    entry.data = std::make_shared<const std::string>(batch.SerializeAsString());
    return entry;
  }
  constexpr raft::ChangeType kTypes[] = {raft::ChangeType::kAddVoter, raft::ChangeType::kRemove,
                                         raft::ChangeType::kRemove, raft::ChangeType::kAddLearner};
  raft::ConfigChange ours;
  ours.changes = {{kTypes[change.type()], raft::NodeId(change.node_id())}};
  ours.context = context.SerializeAsString();
  entry.type = raft::EntryType::kConfigChange;
  entry.data = std::make_shared<const std::string>(encode(ours));
  return entry;
}

bool parse(std::string_view data, int levels, EtcdRequest* request) {
  google::protobuf::io::CodedInputStream in(reinterpret_cast<const uint8_t*>(data.data()),
                                            static_cast<int>(data.size()));
  in.SetRecursionLimit(levels);
  return request->ParseFromCodedStream(&in) && in.ConsumedEntireMessage();
}

// etcd skips a field whose tag has more than 32 bits, and keeps it in its log. Our parser drops the upper bits, and so
// would read a field that etcd has ignored. `data` must have been parsed, which limits the depth.
bool has_wide_tag(const google::protobuf::Descriptor& type, std::string_view data) {
  using Wire = google::protobuf::internal::WireFormatLite;
  google::protobuf::io::CodedInputStream in(reinterpret_cast<const uint8_t*>(data.data()),
                                            static_cast<int>(data.size()));
  for (uint64_t wide = 0; in.ReadVarint64(&wide);) {
    if (wide > UINT32_MAX) return true;
    const auto tag = static_cast<uint32_t>(wide);
    const auto* const field = type.FindFieldByNumber(Wire::GetTagFieldNumber(tag));
    if (field == nullptr || field->message_type() == nullptr ||
        Wire::GetTagWireType(tag) != Wire::WIRETYPE_LENGTH_DELIMITED) {
      if (!Wire::SkipField(&in, tag)) return true;
      continue;
    }
    int size = 0;
    if (!in.ReadVarintSizeAsInt(&size)) return true;
    const auto nested = data.substr(static_cast<size_t>(in.CurrentPosition()), static_cast<size_t>(size));
    if (!in.Skip(size) || has_wide_tag(*field->message_type(), nested)) return true;
  }
  return false;
}

// etcd before 3.5 logs these as they are.
bool is_v2_request(std::string_view data) {
  constexpr std::string_view kMethods[] = {"PUT", "POST", "DELETE", "QGET", "GET", "HEAD", "SYNC"};
  kvdpb::EtcdV2Request request;
  return request.ParseFromArray(data.data(), static_cast<int>(data.size())) &&
         std::ranges::count(kMethods, std::string_view(request.method())) > 0;
}

// The nesting levels that kvd applies, without the one that a batch adds, and those that etcd applies.
constexpr int kLevels = 109, kLevelsOfEtcd = 10'000;

}  // namespace

// etcd 3.4 counts entries as applied only when a later one changes a key.
Status unapplied_etcd_entry(Index index, const std::string& what) {
  return {Code::kUnimplemented,
          "entry " + to_string(index) + " of etcd's log, which its database has not applied, " + what +
              ". To have it applied, start etcd on the directory once more, wait until it serves, put or delete a key, "
              "and stop it. If other members already run kvd, see docs/from-etcd.md"};
}

Status etcd_log_is_behind(const std::string& directory, Index applied) {
  return {Code::kDataLoss,
          directory + ": entry " + to_string(applied) +
              ", which was applied, is missing. That can happen if etcd was killed. Start etcd once more on all "
              "members, put a key, and stop them by SIGTERM. If other members already run kvd, see docs/from-etcd.md"};
}

Result<raft::Entry> translate_etcd_entry(Index index, Term term, int32_t type, std::string_view data) {
  raft::Entry entry{index, term, raft::EntryType::kNoop, std::make_shared<const std::string>()};
  if (type == 1) return translate_member_change(std::move(entry), data);
  if (type != 0) return unapplied_etcd_entry(index, "changes several members at once");
  if (data.empty()) return entry;
  EtcdRequest request;
  if (!parse(data, kLevels, &request)) {
    if (parse(data, kLevelsOfEtcd, &request))
      return unapplied_etcd_entry(index, "has transactions that are nested too deeply");
    if (is_v2_request(data)) return entry;
    return unapplied_etcd_entry(index, "can't be read, perhaps because a name in it is not UTF-8");
  }
  if (has_wide_tag(*EtcdRequest::descriptor(), data))
    return unapplied_etcd_entry(index, "has a field that etcd reads differently");
  kvdpb::Batch batch;
  const Result<bool> changes = translate(index, request, batch.add_commands());
  if (!changes.ok()) return changes.status();
  if (!*changes) return entry;
  entry.type = raft::EntryType::kCommand;
  entry.data = std::make_shared<const std::string>(batch.SerializeAsString());
  return entry;
}

Result<raft::Entry> EtcdEntryPlace::read() const {
  std::string bytes;
  KV_RETURN_IF_ERROR(read_file_part(*path, offset, size, &bytes));
  kvdpb::EtcdRecord record;
  kvdpb::EtcdEntry entry;
  if (crc32c(0, bytes) != crc || !record.ParseFromString(bytes) || !entry.ParseFromString(record.data()))
    return damaged(*path, offset, "a record has changed since it was first read");
  return translate_etcd_entry(index, term, entry.type(), entry.data());
}

Result<EtcdLog> read_etcd_log(const std::string& directory, Index applied, const std::string& snapshots) {
  std::vector<std::string> names;
  KV_RETURN_IF_ERROR(list_directory(directory, &names));
  std::erase_if(names, [](const std::string& name) { return !name.ends_with(".wal"); });
  if (names.empty()) return Status(Code::kDataLoss, directory + " contains no log of etcd");
  for (const std::string& name : names) {
    std::error_code error;
    if (!std::filesystem::is_regular_file(directory + "/" + name, error) && !error)
      return Status(Code::kDataLoss, directory + "/" + name + " is not a regular file");
  }
  EtcdLog log;
  Reader reader(&log, applied);
  for (const std::string& name : names)
    KV_RETURN_IF_ERROR(reader.read(directory + "/" + name, /*last=*/name == names.back()));
  KV_RETURN_IF_ERROR(reader.finish(directory));
  if (!snapshots.empty()) KV_RETURN_IF_ERROR(reader.read_newest_snapshot(snapshots));
  if (log.member_id == 0 || log.cluster_id == 0)
    return Status(Code::kDataLoss, directory + " does not say to which member it belongs");
  return log;
}

}  // namespace kv::server
