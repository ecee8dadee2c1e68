#include "fuzz/log_target.h"

#include <algorithm>
#include <filesystem>
#include <fstream>

#include "base/check.h"
#include "fuzz/scratch.h"
#include "raft/log/log_store_record.h"
#include "raft/log/log_store_wal.h"
#include "raft/transport/codec.h"

namespace kv::fuzz {
namespace {

namespace fs = std::filesystem;
using namespace raft;

void read_record(Index index, std::string_view record) {
  (void)index_of_entry_key(record);
  if (const auto entry = decode_entry(index, record))
    KV_CHECK(entry_header(*entry) + (entry->data ? *entry->data : "") == record, "an entry has one encoding");
  if (const auto log_head = decode_head(record)) KV_CHECK(encode(*log_head) == record, "a head has one encoding");
  if (const auto snapshot = decode_snapshot(record))
    KV_CHECK(encode_snapshot(*snapshot) == record, "a snapshot's record has one encoding");
  (void)decode_meta("name", record);
  (void)decode_config_change(record);
  (void)decode_configuration(record);
}

// ---- write-ahead logs ----

struct SyncedFrame {
  size_t begin, end;  // in the file
  std::string body;
};

std::string content_of(const std::string& path) {
  std::string bytes(fs::file_size(path), '\0');
  std::ifstream(path, std::ios::binary).read(bytes.data(), static_cast<std::streamsize>(bytes.size()));
  return bytes;
}

// Writes and syncs until the process crashes. Clients' values may contain `old_file`, whose frames look sound.
std::vector<SyncedFrame> write_frames(Choices& choices, WalFileSystem& files, const std::string& path,
                                      const std::string& old_file) {
  constexpr size_t kMaxFileBytes = 600'000, kLongBytes = 70'000;
  const rocksdb::IOOptions io;
  std::unique_ptr<rocksdb::FSWritableFile> file;
  KV_CHECK(files.NewWritableFile(path, {}, &file, nullptr).ok(), "a write-ahead log can be made");
  std::vector<SyncedFrame> frames;
  std::string body;
  for (size_t step = choices.byte() % 8; step != 0 && file->GetFileSize(io, nullptr) < kMaxFileBytes;
       step = choices.byte() % 8) {
    if (step <= 4) {
      const std::string piece = step == 1   ? old_file.substr(0, choices.below(kLongBytes))
                                : step == 2 ? std::string(kLongBytes - choices.below(10'000), 'x')
                                            : std::string(choices.bytes(choices.byte()));
      KV_CHECK(file->Append(piece, io, nullptr).ok(), "a write-ahead log can be written");
      body += piece;
    } else if (!body.empty()) {
      KV_CHECK(file->Sync(io, nullptr).ok(), "a write-ahead log can be synced");
      const size_t begin = frames.empty() ? 0 : frames.back().end;
      frames.push_back({begin, file->GetFileSize(io, nullptr), std::exchange(body, {})});
    }
  }
  return frames;
}

// One fault of a disk, or none.
std::string damaged(Choices& choices, std::string file) {
  constexpr size_t kSectorBytes = 512;
  const size_t fault = choices.byte() % 4;
  const size_t at = (choices.byte() << 16 | choices.below(1 << 16)) % file.size();
  if (fault == 1) file[at] = static_cast<char>(file[at] ^ static_cast<char>(choices.byte()));
  if (fault == 2) file.resize(at);
  if (const size_t sector = at - at % kSectorBytes; fault == 3)
    std::fill_n(file.data() + sector, std::min(kSectorBytes, file.size() - sector), '\0');
  return file;
}

rocksdb::IOStatus read_frames(WalFileSystem& files, const std::string& path, std::string* bodies) {
  std::unique_ptr<rocksdb::FSSequentialFile> file;
  rocksdb::IOStatus status = files.NewSequentialFile(path, {}, &file, nullptr);
  std::string buffer(32 << 10, '\0');
  for (rocksdb::Slice piece; status.ok(); bodies->append(piece.data(), piece.size())) {
    piece.clear();
    status = file->Read(buffer.size(), {}, &piece, buffer.data(), nullptr);
    if (piece.empty()) break;
  }
  return status;
}

// A file is used up to three times. A sound one gives all that was synced. A damaged one is refused, or gives whole
// frames up to the last intact one.
void write_and_recover(Choices& choices) {
  const fs::path folder = scratch("frames");
  fs::remove_all(folder);
  fs::create_directories(folder);
  WalFileSystem files(rocksdb::FileSystem::Default(), folder, /*prepared_bytes=*/0);
  std::string before;
  for (int use = 0; use < 3 && !choices.empty(); ++use) {
    // A member that is restored, or a client that guesses, may repeat the number.
    const std::string path = folder / (std::to_string(1 + choices.byte() % 2) + ".log");
    const std::vector<SyncedFrame> frames = write_frames(choices, files, path, before);
    before = content_of(path);
    const std::string after = damaged(choices, before);
    if (after != before) std::ofstream(path, std::ios::binary) << after;

    std::string read;
    if (const rocksdb::IOStatus status = read_frames(files, path, &read); !status.ok()) {
      KV_CHECK(status.IsCorruption() && after != before, "a sound file is refused: " + status.ToString());
    } else {
      std::string_view rest = read;
      for (const auto& [begin, end, body] : frames) {
        const bool intact =
            begin < after.size() && after.substr(begin, end - begin) == before.substr(begin, end - begin);
        KV_CHECK(rest.starts_with(body) || (rest.empty() && !intact), "a synced frame is lost without an error");
        rest.remove_prefix(std::min(rest.size(), body.size()));
      }
      KV_CHECK(rest.empty(), "only what was synced is read");
    }
    KV_CHECK(files.DeleteFile(path, {}, nullptr).ok(), "a write-ahead log can be kept as a spare");
  }
}

void read_hostile_file(std::string_view bytes) {
  const std::string path = scratch("1.log");
  std::ofstream(path, std::ios::binary) << bytes;
  WalFileSystem files(rocksdb::FileSystem::Default(), scratch(""), /*prepared_bytes=*/0);
  std::string read;
  (void)read_frames(files, path, &read);
  KV_CHECK(read.size() <= bytes.size(), "frames lie within their file");
}

constexpr unsigned char kWriteAndRecover = 0xfe, kHostileFile = 0xff;

void run_log(std::string_view input) {
  Choices choices(input);
  switch (const size_t first = choices.byte()) {
    case kWriteAndRecover: return write_and_recover(choices);
    case kHostileFile: return read_hostile_file(choices.rest());
    default: return read_record(Index(first), choices.rest());
  }
}

}  // namespace

Target log_target() {
  Target target{.name = "log", .run = run_log, .seeds = {}, .words = {"kvFL"}, .max_bytes = 1024};
  const Entry entry{Index(5), Term(3), EntryType::kCommand, std::make_shared<const std::string>("data")};
  target.seeds.push_back('\x05' + entry_header(entry) + *entry.data);
  target.seeds.push_back('\0' + encode(LogHead{}));
  SnapshotMeta meta;
  meta.configuration.voters = {NodeId(1), NodeId(2), NodeId(3)};
  target.seeds.push_back('\0' + encode_snapshot(meta));
  target.seeds.push_back('\0' + encode_meta("name", "value"));
  target.seeds.push_back('\0' + encode(ConfigChange{.changes = {{ChangeType::kAddVoter, NodeId(4)}}}));
  const std::string use = {/*file*/ 0,     /*write*/ 3, 1, 'a',        /*sync*/ 5,
                           /*old file*/ 1, 1,           0, /*sync*/ 5, /*crash*/ 0};
  const std::string sound = {0, 0, 0, 0}, flipped = {1, 0, 0, 40, 1};
  target.seeds.push_back(static_cast<char>(kWriteAndRecover) + use + sound + use + flipped);
  target.seeds.push_back(static_cast<char>(kHostileFile) + std::string("kvFL\1\0\0\0\1", 9) + std::string(40, '\0'));
  return target;
}

}  // namespace kv::fuzz
