// The alarm with which `kvctl migrate --cut-over` closes its source.
#pragma once

#include <cstdint>

#include "client/model/types.h"

namespace kv::kvctl {

// The upper half of the alarm's member id.
inline constexpr uint64_t kMigrationMark = 0x6b766d67;

inline bool is_closed_by_migration(const client::Alarm& alarm) {
  return alarm.member_id >> 32 == kMigrationMark && alarm.type == client::AlarmType::kCorrupt;
}

}  // namespace kv::kvctl
