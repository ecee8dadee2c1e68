// The alarm with which `kvctl migrate --cut-over` closes its source.
#pragma once

#include <cstdint>

#include "client/model/types.h"
#include "server/apply/alarms.h"

namespace kv::kvctl {

using server::kMigrationMark;

inline bool is_closed_by_migration(const client::Alarm& alarm) {
  return alarm.member_id >> 32 == kMigrationMark && alarm.type == client::AlarmType::kCorrupt;
}

}  // namespace kv::kvctl
