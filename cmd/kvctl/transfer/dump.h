// Keys in a file that people can read and other tools can create: what `kvctl export` writes and `kvctl import` reads.
// docs/formats.md, "Exports", describes the format. Both directions are streams: one key is in memory at a time.
#pragma once

#include <cstdint>
#include <functional>
#include <iosfwd>
#include <memory>
#include <string>
#include <string_view>

#include "base/status.h"

namespace kv::kvctl {

inline constexpr int kDumpVersion = 1;

struct DumpEntry {
  std::string key{};
  std::string value{};
  int64_t lease = 0;  // the id of its lease; keys with the same id shared one
  int64_t ttl_s = 0;  // what that lease had left

  bool operator==(const DumpEntry&) const = default;
};

enum class DumpFormat : unsigned char { kJson, kYaml };

class DumpWriter {
 public:
  virtual ~DumpWriter() = default;

  virtual void begin(int64_t revision, std::string_view prefix) = 0;
  virtual void add(const DumpEntry& entry) = 0;
  // Writes the number of entries, which shows whether a file is complete.
  virtual void end() = 0;

  // The stream outlives it; its state says whether everything could be written.
  static std::unique_ptr<DumpWriter> create(DumpFormat format, std::ostream& out);
};

// Passes the entries of a file to `take`; an error from `take` ends it. InvalidArgument, with the position, for a file
// that is not a valid export: unknown fields, a key without a value, another version, another number of entries than
// the file says. Internal if the stream can't be read.
Status read_dump(DumpFormat format, std::istream& in, const std::function<Status(DumpEntry&&)>& take);

// Guesses from the first character: '{' or '[' is JSON. Consumes only white space from the stream.
DumpFormat guess_format(std::istream& in);

}  // namespace kv::kvctl
