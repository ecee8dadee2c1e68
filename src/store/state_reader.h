// Reads a state that is not being served, for example a checkpoint, change by change: the reverse of StateBuilder.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "base/status.h"
#include "store/files/encoding.h"
#include "store/store.h"

namespace kv::store {

// One thread at a time.
class StateReader {
 public:
  // Changes no files. DataLoss when they are damaged.
  static Result<std::unique_ptr<StateReader>> open(const std::string& path);
  virtual ~StateReader() = default;

  virtual const StateInfo& info() const = 0;
  // Up to this revision history holds only what can still be read. From there to the compact revision, which may be
  // higher, it holds more than can be read. 0: nothing is compacted.
  virtual int64_t compacted() const = 0;

  // The leases, in the order of their ids, taken as unsigned.
  virtual void rewind_leases() = 0;
  // False after the last one.
  virtual Result<bool> next_lease(Lease* lease) = 0;

  // The records of /v2/keys, which info() leaves out, by name. There may be as many as keys.
  virtual void rewind_node_records() = 0;
  // False after the last one.
  virtual Result<bool> next_node_record(std::string* name, std::string* value) = 0;

  // All that is left of history, in order.
  virtual void rewind() = 0;
  // False after the last change. A change is valid until the next call.
  virtual Result<bool> next(Change* change) = 0;
};

}  // namespace kv::store
