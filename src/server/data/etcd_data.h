// Turns an etcd data directory into that of a kvd member. It is the same member of the same cluster, with everything
// that it had applied. The rest of its log keeps its terms and indexes, since some of it may have been acknowledged. So
// all members of a cluster can be stopped, and started again as kvd.
//
// etcd's files stay as they are, beside kvd's. After a crash at any moment either program can start on the directory.
#pragma once

#include <string>

#include "base/status.h"

namespace kv::server {

// Whether the directory has data of etcd, and none of kvd yet.
bool is_etcd_data(const std::string& data_dir);
// The same, but true also when an error of the disk leaves it open.
bool may_be_etcd_data(const std::string& data_dir);

// `wal_dir`: where etcd's flag of that name has put its log; empty: in the data directory. FailedPrecondition: etcd is
// running on it. DataLoss, Unimplemented: see read_etcd_log() and try_etcd_entries(). ResourceExhausted: the disk is
// too small. Unavailable: another kvd converts it. After an error etcd's files are unchanged, and kvd has none.
Status take_over_etcd_data(const std::string& data_dir, const std::string& wal_dir);

// Whether the member came from etcd, and its keys have not been compared with the other members' since. Members of etcd
// may differ unnoticed, and each has left its own part of the log for kvd to decide.
bool awaits_comparison(const std::string& data_dir);
Status note_comparison(const std::string& data_dir);

// By the times of two files alone, so a copy of the directory may seem so too. Opens neither.
bool etcd_seems_newer(const std::string& data_dir);

// For every start. Removes what a complete takeover has left. InvalidArgument if etcd has run on the directory since:
// each program may then have writes that the other lacks, and only the operator knows which count.
Status resume_after_takeover(const std::string& data_dir);

}  // namespace kv::server
