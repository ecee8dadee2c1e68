// A member that was removed from its cluster must not go on, nor start again with its data. Its id never comes back,
// and its messages would disturb the others. So it leaves a note in its data directory, also for people to read.
#pragma once

#include <optional>
#include <string>

#include "base/status.h"

namespace kv::server {

// FailedPrecondition: why the member stops and what to do. `how`: how it learned of the removal.
Status removed_from_cluster(uint64_t member, uint64_t cluster, const std::string& data_dir, const std::string& how);
// A `how` for the word of another member.
std::string reported_by(uint64_t member);

// Durably writes a note with `status`'s text. Errors are only logged, because the member stops anyway.
void leave_removal_note(const std::string& data_dir, const Status& status);
// The status from such a note, if there is one, or the error that keeps it from being read.
std::optional<Status> removal_note(const std::string& data_dir);
// For --force-new-cluster, which makes a cluster out of whatever data there is.
void delete_removal_note(const std::string& data_dir);

}  // namespace kv::server
