#include "fuzz/file_targets.h"

#include <cstring>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "base/check.h"
#include "base/crc32c.h"
#include "fuzz/scratch.h"
#include "kvdpb/etcd_log.pb.h"
#include "server/data/etcd_log.h"
#include "store/backup/backup_file.h"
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
  write(files / "000001.sst", std::string(5000, 'x'));
  auto encoder = store::BackupEncoder::open(files, {.revision = 7, .keys = 3, .storage_version = "3.6.0"}).value();
  return read_all(*encoder);
}

// Whatever a file contains, nothing is written outside the directory to which it is restored.
void run_backup(std::string_view input) {
  const fs::path file = scratch("backup"), into = scratch("into");
  write(file, input);
  const auto backup = store::BackupFile::open(file);
  if (!backup.ok()) return;
  (void)(*backup)->verify(/*check_sum=*/false);
  fs::remove_all(into);
  fs::create_directories(into);
  if ((*backup)->extract(into).ok())
    for (const store::BackupEntry& entry : (*backup)->files())
      KV_CHECK(fs::exists(into / entry.name) && entry.name.find('/') == std::string::npos,
               "a file is elsewhere: " + entry.name);
}

// ---- etcd's files ----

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
    const uint64_t sum = fnv1a(std::string_view(file).substr(meta, kSummedBytes));
    std::memcpy(file.data() + meta + kSummedBytes, &sum, sizeof sum);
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

Target etcd_log_target() { return {.name = "etcd_log", .run = run_etcd_log, .seeds = {make_etcd_log()}, .words = {}}; }

Target backup_target() {
  return {.name = "backup", .run = run_backup, .seeds = {make_backup()}, .words = {"../", "/", "000001.sst"}};
}

}  // namespace kv::fuzz
