// The error texts that clients compare, which are exactly etcd's, and the translation of RocksDB's errors to ours.
#pragma once

#include <rocksdb/status.h>

#include <string_view>

#include "base/status.h"

namespace kv::store {

inline Status compacted_error() {
  return {Code::kOutOfRange, "etcdserver: mvcc: required revision has been compacted"};
}
inline Status future_revision_error() {
  return {Code::kOutOfRange, "etcdserver: mvcc: required revision is a future revision"};
}
inline Status key_not_found_error() { return {Code::kInvalidArgument, "etcdserver: key not found"}; }
// For a command that copies stored values again and again.
inline Status writes_too_much_error() {
  return {Code::kInvalidArgument, "etcdserver: request is too large: it would write more than 128 MiB"};
}
inline Status stopped_error() { return {Code::kUnavailable, "etcdserver: server stopped"}; }
inline Status lease_not_found_error() { return {Code::kNotFound, "etcdserver: requested lease not found"}; }
inline Status lease_exists_error() { return {Code::kFailedPrecondition, "etcdserver: lease already exists"}; }
inline Status lease_ttl_too_large_error() { return {Code::kOutOfRange, "etcdserver: too large lease TTL"}; }

// `what` names the place: "state: reading head". Damage is DataLoss, a full disk ResourceExhausted, everything else
// Internal.
inline Status from_rocksdb(const rocksdb::Status& s, std::string_view what) {
  if (s.ok()) return {};
  const Code code = s.IsCorruption() ? Code::kDataLoss : s.IsNoSpace() ? Code::kResourceExhausted : Code::kInternal;
  return {code, std::string(what) + ": " + s.ToString()};
}

// For code that needs a checkpoint, and got a copy of the state that a crash has left (rollback.h).
inline Status unfinished_state_error(const std::string& path) {
  return {Code::kDataLoss, "state: " + path + " holds a part of an unfinished command"};
}

}  // namespace kv::store
