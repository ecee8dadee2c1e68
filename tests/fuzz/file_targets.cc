#include "fuzz/file_targets.h"

#include <cstring>
#include <filesystem>
#include <fstream>
#include <map>

#include "authpb/auth.pb.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "fuzz/scratch.h"
#include "kvdpb/etcd_log.pb.h"
#include "mvccpb/kv.pb.h"
#include "server/data/etcd_backup.h"
#include "server/data/etcd_log.h"
#include "server/data/etcd_numbers.h"
#include "server/data/etcd_snapshot.h"
#include "store/backup/backup_file.h"
#include "store/backup/backup_layout.h"
#include "store/backup/bolt_encoder.h"
#include "store/backup/bolt_file.h"
#include "store/backup/bolt_layout.h"

namespace kv::fuzz {
namespace {

namespace fs = std::filesystem;

void write(const fs::path& path, std::string_view bytes) { std::ofstream(path, std::ios::binary) << bytes; }

std::string read_all(store::BackupBytes& bytes) {
  std::string all, piece;
  while (bytes.remaining_bytes() > 0) {
    KV_CHECK(bytes.read(1 << 20, &piece).ok(), "a backup can be made");
    all += piece;
  }
  return all;
}

std::string make_backup() {
  const fs::path files = scratch("files");
  fs::create_directories(files);
  write(files / "CURRENT", "MANIFEST-000001\n");
  write(files / "000001.sst", std::string(50, 'x'));
  auto encoder = store::BackupEncoder::open(files, {.revision = 7, .keys = 3, .storage_version = "3.6.0"}).value();
  return read_all(*encoder);
}

void overwrite(std::string& file, size_t at, uint64_t value) { std::memcpy(file.data() + at, &value, sizeof value); }

// Mends the size and the checksums of the header and of the table of files. They would refuse nearly every change.
void mend_head(std::string& file) {
  using namespace store::backup;
  constexpr size_t kSizeAt = 16, kTableBytesAt = 24;
  if (file.size() < kHeaderBytes + kSumBytes) return;
  overwrite(file, kSizeAt, file.size());
  const uint64_t header_sum = checksum(std::string_view(file).substr(0, kHeaderSummedBytes), kHeaderSeed);
  overwrite(file, kHeaderSummedBytes, header_sum);
  const auto table_bytes = load<uint64_t>(file, kTableBytesAt);
  if (table_bytes > file.size() - kHeaderBytes - kSumBytes) return;
  overwrite(file, kHeaderBytes + table_bytes,
            checksum(std::string_view(file).substr(kHeaderBytes, table_bytes), header_sum));
}

// The same for the files. An input is too short for a file of several pieces.
void mend_pieces(std::string& file, const std::vector<store::BackupEntry>& entries) {
  for (const store::BackupEntry& entry : entries) {
    if (entry.bytes == 0) continue;
    overwrite(file, entry.begin + entry.bytes,
              store::backup::piece_checksum(std::string_view(file).substr(entry.begin, entry.bytes), entry.begin));
  }
}

// Whatever a file contains, nothing is written outside the directory to which it is restored.
void run_backup(std::string_view input) {
  const fs::path file = scratch("backup"), into = scratch("into");
  Choices choices(input);
  const size_t mended = choices.byte();
  std::string bytes(choices.rest());
  if (mended > 0) mend_head(bytes);
  write(file, bytes);
  const auto backup = store::BackupFile::open(file);
  if (!backup.ok()) return;
  if (mended > 1) {
    mend_pieces(bytes, (*backup)->files());
    write(file, bytes);
  }
  (void)(*backup)->verify(/*check_sum=*/false);
  fs::remove_all(into);
  fs::create_directories(into);
  if ((*backup)->extract(into).ok())
    for (const store::BackupEntry& entry : (*backup)->files())
      KV_CHECK(fs::exists(into / entry.name) && entry.name.find('/') == std::string::npos,
               "a file is elsewhere: " + entry.name);
}

// ---- etcd's database: hostile pages ----

std::string make_bolt() {
  std::vector<store::BoltBucket> buckets;
  buckets.push_back({"key", store::bolt_rows({{"a", "1"}, {"b", std::string(5000, 'x')}, {"c", ""}})});
  buckets.push_back({"meta", store::bolt_rows({{"consistent_index", "12345678"}})});
  return read_all(*store::BoltEncoder::open(std::move(buckets)).value());
}

// Mends the checksums of both meta pages. They would refuse nearly every change to these pages.
std::string with_meta_sums(std::string file) {
  using namespace store::bolt;
  constexpr size_t kPageBytes = 4096, kSummedBytes = kMetaBytes - sizeof(uint64_t);
  for (const size_t meta : {kPageHeaderBytes, kPageBytes + kPageHeaderBytes}) {
    if (file.size() < meta + kMetaBytes) break;
    overwrite(file, meta + kSummedBytes, fnv1a(std::string_view(file).substr(meta, kSummedBytes)));
  }
  return file;
}

void run_bolt(std::string_view input) {
  const fs::path path = scratch("db");
  write(path, with_meta_sums(std::string(input)));
  const auto file = store::BoltFile::open(path);
  if (!file.ok()) return;
  KV_CHECK((*file)->database_bytes() <= input.size(), "a database lies within its file");
  (void)(*file)->each_bucket([&](std::string_view name) {
    return (*file)->each(name, [](std::string_view, std::string_view) { return Status(); });
  });
}

// ---- etcd's snapshots: a sound database with hostile rows ----

const std::vector<std::string> kBuckets = {"auth",  "authRoles", "authUsers", "key", server::kOwnBucket,
                                           "lease", "meta"};

// An input is a sequence of these.
std::string row(std::string_view bucket, const std::string& key, const std::string& value) {
  const auto number = std::find(kBuckets.begin(), kBuckets.end(), bucket) - kBuckets.begin();
  return std::string{static_cast<char>(number), static_cast<char>(key.size())} + key + static_cast<char>(value.size()) +
         value;
}

std::string database_of(std::string_view rows) {
  std::map<std::string, std::map<std::string, std::string>> content = {{"key", {}}};
  for (Choices choices(rows); !choices.empty();) {
    auto& bucket = content[kBuckets[choices.byte() % kBuckets.size()]];
    const std::string key(choices.bytes(choices.byte()));
    bucket[key] = choices.bytes(choices.byte());
  }
  std::vector<store::BoltBucket> buckets;
  for (const auto& [name, bucket] : content)
    buckets.push_back({name, store::bolt_rows({bucket.begin(), bucket.end()})});
  const auto encoder = store::BoltEncoder::open(std::move(buckets));
  return encoder.ok() ? read_all(**encoder) : "";
}

// A snapshot is refused, or becomes a state that opens and can be saved again.
void run_snapshot(std::string_view input) {
  const fs::path path = scratch("snapshot"), state = scratch("state");
  write(path, database_of(input));
  (void)server::read_etcd_users(path);
  const auto opened = store::BoltFile::open(path);
  if (!opened.ok() || !server::look_at_etcd_snapshot(**opened, /*skip_hash_check=*/false).ok()) return;
  fs::remove_all(state);
  if (!server::convert_etcd_snapshot(path, state, {.records = {}}).ok()) return;
  const auto saved = server::open_etcd_backup(state);
  KV_CHECK(saved.ok(), "a converted snapshot can't be read: " + saved.status().to_string());
  (void)read_all(**saved);
}

std::string make_snapshot_rows() {
  using server::big_endian;
  const auto revision = [](uint64_t main) { return big_endian(main) + '_' + big_endian(0); };
  const auto change = [&](int64_t created, int64_t modified) {
    mvccpb::KeyValue kv;
    kv.set_key("/a");
    kv.set_create_revision(created);
    kv.set_mod_revision(modified);
    kv.set_version(1 + modified - created);
    kv.set_lease(7);
    return row("key", revision(static_cast<uint64_t>(modified)), kv.SerializeAsString());
  };
  kvdpb::EtcdLease lease;
  lease.set_id(7);
  lease.set_ttl_s(60);
  authpb::User user;
  user.set_name("u");
  user.add_roles("r");
  authpb::Role role;
  role.set_name("r");
  role.add_keypermission()->set_key("/a");
  return change(2, 2) + change(2, 3) + row("key", revision(4) + 't', "\n\2/a") + change(5, 5) +
         row("lease", big_endian(7), lease.SerializeAsString()) + row("meta", "finishedCompactRev", revision(2)) +
         row("meta", "consistent_index", big_endian(9)) + row("auth", "authEnabled", "\1") +
         row("auth", "authRevision", big_endian(3)) + row("authUsers", "u", user.SerializeAsString()) +
         row("authRoles", "r", role.SerializeAsString());
}

// ---- etcd's log ----

// Records with right checksums: a type, a length, and that many bytes.
void run_etcd_log(std::string_view input) {
  Choices choices(input);
  const raft::Index applied(choices.byte());
  std::string file;
  uint32_t crc = 0;
  while (!choices.empty()) {
    kvdpb::EtcdRecord record;
    record.set_type(static_cast<int64_t>(choices.byte()));
    record.set_data(std::string(choices.bytes(choices.byte())));
    crc = crc32c(crc, record.data());
    record.set_crc(crc);
    const std::string bytes = record.SerializeAsString();
    const uint64_t padding = (8 - bytes.size() % 8) % 8;
    const uint64_t head = bytes.size() | (padding == 0 ? 0 : (0x80 | padding) << 56);
    for (int shift = 0; shift < 64; shift += 8) file += static_cast<char>(head >> shift);
    file += bytes + std::string(padding, '\0');
  }
  const fs::path folder = scratch("wal");
  fs::create_directories(folder);
  write(folder / "0.wal", file);
  (void)server::read_etcd_log(folder, applied);
}

std::string record(char type, const google::protobuf::Message& data) {
  const std::string bytes = data.SerializeAsString();
  return std::string{type, static_cast<char>(bytes.size())} + bytes;
}

std::string make_etcd_log() {
  kvdpb::EtcdMetadata metadata;
  metadata.set_node_id(1);
  metadata.set_cluster_id(2);
  kvdpb::EtcdRequest put;
  put.mutable_put()->set_key("a");
  kvdpb::EtcdEntry entry;
  entry.set_index(1);
  entry.set_term(1);
  entry.set_data(put.SerializeAsString());
  kvdpb::EtcdHardState state;
  state.set_term(1);
  state.set_commit(1);
  return std::string("\0\4\0", 3) + record(1, metadata) + record(5, kvdpb::EtcdPlace()) + record(2, entry) +
         record(3, state);
}

}  // namespace

Target bolt_target() { return {.name = "bolt", .run = run_bolt, .seeds = {make_bolt()}, .words = {}}; }

Target snapshot_target() {
  return {.name = "snapshot",
          .run = run_snapshot,
          .seeds = {make_snapshot_rows(), make_snapshot_rows() + row(server::kOwnBucket, "rest/d/a", "\x08\2")},
          .words = {"rest/l", "scheduledCompactRev", "term", server::big_endian(INT64_MAX)},
          .has_passing_threads = true,
          .max_bytes = 1024};
}

Target etcd_log_target() { return {.name = "etcd_log", .run = run_etcd_log, .seeds = {make_etcd_log()}, .words = {}}; }

Target backup_target() {
  return {.name = "backup", .run = run_backup, .seeds = {'\2' + make_backup()}, .words = {"../", "/", "000001.sst"}};
}

}  // namespace kv::fuzz
