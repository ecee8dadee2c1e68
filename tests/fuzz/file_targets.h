#pragma once

#include "fuzz/target.h"

namespace kv::fuzz {

Target backup_target();
Target bolt_target();      // the pages of etcd's database
Target snapshot_target();  // its rows, converted to a state
Target etcd_log_target();  // etcd's write-ahead log

}  // namespace kv::fuzz
