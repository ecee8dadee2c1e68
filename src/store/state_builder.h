// Builds a state from what another store holds: its changes in order, with their revisions there. It bypasses the
// store's own rules, where every change gets the next revision and its key's version follows from the change before.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "base/status.h"
#include "etcdserverpb/rpc.pb.h"
#include "store/files/encoding.h"
#include "store/store.h"

namespace kv::store {

class StateBuilder {
 public:
  // `path` becomes the state's directory and must not exist. Everything up to `compact_revision` is compacted; -1:
  // nothing. Memory use does not depend on the amount of data.
  static Result<std::unique_ptr<StateBuilder>> create(const std::string& path, int64_t compact_revision);
  virtual ~StateBuilder() = default;

  // The next change; for a deletion only the key matters. InvalidArgument when the revisions do not ascend, or
  // `kv` contradicts itself.
  virtual Status add(Rev rev, const mvccpb::KeyValue& kv, bool deleted) = 0;
  // Leases are numbered in the order of these calls. One that is not `counted` has the number 0.
  virtual Status add_lease(int64_t id, int64_t ttl_s, int64_t remaining_s, bool counted) = 0;
  // As ApplyBatch::put_record.
  virtual Status add_record(std::string_view name, std::string_view value) = 0;

  // Sets what the state has applied, and its revision, which must be no lower than that of any change. The state is
  // closed and on disk when this returns, and can be opened.
  virtual Status finish(const Applied& applied) = 0;
};

}  // namespace kv::store
