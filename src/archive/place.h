// A place for backups. One thread at a time, but for cancel().
#pragma once

#include <absl/functional/function_ref.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "archive/name.h"
#include "base/status.h"

namespace kv::archive {

struct Stored {
  Name name;
  uint64_t bytes = 0;
};

// Which links root follows when it reads a file in a directory. Any other user follows all.
enum class Links {
  kFollowAll,
  kFollowSafe,  // those that PinnedPath::open() follows; for a place that another user may own
};

class Place {
 public:
  // `where` is a directory, or s3://BUCKET/PREFIX (s3_place.h). Connects to nothing yet. InvalidArgument says what is
  // wrong with it. `patience` is that of the HangGuard for a directory; with one, threads are started.
  static Result<std::unique_ptr<Place>> at(const std::string& where, Links links = Links::kFollowAll,
                                           std::chrono::milliseconds patience = {});
  virtual ~Place() = default;

  // The backups and the archived log of all clusters, the oldest first. Other files and unfinished ones are left out.
  virtual Result<std::vector<Stored>> list() = 0;
  // Gives the next bytes; empty: that was all.
  using Give = absl::FunctionRef<Status(std::string* bytes)>;
  // The backup is there as a whole when this returns, or not at all.
  virtual Status write(const Name& name, uint64_t size_bytes, Give give) = 0;
  using Take = absl::FunctionRef<Status(std::string_view bytes)>;
  virtual Status read(const Name& name, Take take) = 0;
  virtual Status remove(const Name& name) = 0;

  // Files of the log leave room for this many bytes of backups, or for a part of the place if it is small.
  virtual void keep_room_for_backups(uint64_t /*bytes*/) {}

  // Changes when the same path leads to another directory, as after a mount. Zeros: it leads to none.
  struct Identity {
    uint64_t device = 0;
    uint64_t inode = 0;
    bool operator==(const Identity&) const = default;
  };
  virtual Result<Identity> identity() const { return Identity{}; }

  // With more files than this, list() may fail.
  virtual size_t max_files() const { return SIZE_MAX; }

  // Ends what another thread waits for here, soon and with an error, now and from now on.
  virtual void cancel() {}

  // Reads it once, and passes it on to `take`. DataLoss if it is not as it was written: it ends with a SHA-256 of all
  // before (docs/formats.md, "Backups").
  Status read_checked(const Name& name, Take take);
};

}  // namespace kv::archive
