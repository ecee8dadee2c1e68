// Checks that kvd would decide the entries of etcd's log as etcd did. The log has requests, not their outcomes, and
// versions of etcd differ in what they refuse. An entry that is decided otherwise loses an acknowledged write, and
// makes this member differ from those whose etcd had applied it.
#pragma once

#include <functional>
#include <string>

#include "base/status.h"
#include "raft/types.h"

namespace kv::server {

// Applies the translated entries `read(0)` to `read(count - 1)` to a copy of the closed state in the directory `state`,
// which stays as it is. The copy shares its tables and is made at `scratch`, which must not exist; the caller removes
// it. Unimplemented: the outcome of an entry is in doubt, and the text says what to do. Otherwise the errors of files
// and of the store.
Status try_etcd_entries(const std::string& state, size_t count, const std::function<Result<raft::Entry>(size_t)>& read,
                        const std::string& scratch);

}  // namespace kv::server
