#include "server/data/log_file.h"

#include <google/protobuf/arena.h>

#include <algorithm>

#include "base/checksum.h"
#include "server/apply/applier.h"
#include "store/backup/backup_bytes.h"

namespace kv::server {
namespace {

constexpr std::string_view kLogMagic = "kvd log 1\n";

template <typename Number>
void put_number(Number number, std::string* out) {
  for (size_t i = 0; i < sizeof number; ++i) out->push_back(static_cast<char>(number >> (8 * i)));
}

template <typename Number>
bool take_number(std::string_view* in, Number* number) {
  if (in->size() < sizeof *number) return false;
  uint64_t value = 0;
  for (size_t i = 0; i < sizeof *number; ++i) value |= uint64_t{static_cast<uint8_t>((*in)[i])} << (8 * i);
  *number = static_cast<Number>(value);
  in->remove_prefix(sizeof *number);
  return true;
}

bool take_text(std::string_view* in, std::string_view text) {
  if (!in->starts_with(text)) return false;
  in->remove_prefix(text.size());
  return true;
}

std::string sha256_of(std::string_view bytes) {
  store::Sha256 sha;
  sha.add(bytes);
  return sha.sum();
}

std::string_view data_of(const raft::Entry& entry) { return entry.data ? std::string_view(*entry.data) : ""; }

}  // namespace

std::string LogFile::encode(const archive::Name& name) const {
  std::string out = std::string(kLogMagic) + name.text() + '\n';
  put_number(follows, &out);
  for (const raft::Entry& entry : entries) {
    put_number(entry.term.value(), &out);
    put_number(static_cast<uint8_t>(entry.type), &out);
    put_number(static_cast<uint32_t>(data_of(entry).size()), &out);
    out += data_of(entry);
  }
  out += sha256_of(out);
  return out;
}

Result<LogFile> LogFile::decode(const archive::Name& name, std::string_view bytes) {
  const auto damaged = [&](const char* why) { return Status(Code::kDataLoss, name.text() + " is damaged: " + why); };
  std::string_view in = bytes.substr(0, bytes.size() - std::min<size_t>(bytes.size(), store::kBackupSumBytes));
  if (sha256_of(in) != bytes.substr(in.size())) return damaged("its SHA-256 does not match");
  if (!take_text(&in, kLogMagic)) return damaged("it is not a log, or one of a newer version");
  if (!take_text(&in, name.text() + '\n')) return damaged("it was written under another name");
  LogFile file;
  if (!take_number(&in, &file.follows)) return damaged("it ends early");
  for (uint64_t i = 0; i <= name.index - name.first_index; ++i) {
    uint64_t term = 0;
    uint8_t type = 0;
    uint32_t size = 0;
    if (!take_number(&in, &term) || !take_number(&in, &type) || !take_number(&in, &size) || size > in.size())
      return damaged("it ends early");
    if (type > static_cast<uint8_t>(raft::EntryType::kConfigChange)) return damaged("an entry has an unknown type");
    if (!file.entries.empty() && term < file.entries.back().term.value()) return damaged("its terms decrease");
    file.entries.push_back({raft::Index(name.first_index + i), raft::Term(term), static_cast<raft::EntryType>(type),
                            std::make_shared<const std::string>(in.substr(0, size))});
    in.remove_prefix(size);
  }
  if (!in.empty()) return damaged("it has more entries than its name says");
  return file;
}

raft::Entry without_tokens(raft::Entry entry) {
  if (entry.type != raft::EntryType::kCommand || !entry.data) return entry;
  google::protobuf::Arena arena;
  auto* const batch = google::protobuf::Arena::CreateMessage<kvdpb::Batch>(&arena);
  if (!parse_batch(*entry.data, batch)) return entry;
  bool found = false;
  for (kvdpb::Command& outer : *batch->mutable_commands()) {
    kvdpb::Command& command = outer.has_repeated_change() ? *outer.mutable_repeated_change() : outer;
    if (!command.has_auth_token()) continue;
    command.mutable_auth_token()->clear_prefix();
    found = true;
  }
  if (found) entry.data = std::make_shared<const std::string>(batch->SerializeAsString());
  return entry;
}

uint32_t fingerprint(const raft::Entry& entry) {
  return std::max<uint32_t>(static_cast<uint32_t>(checksum(data_of(entry), entry.term.value())), 1);
}

}  // namespace kv::server
