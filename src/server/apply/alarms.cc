#include "server/apply/alarms.h"

#include <algorithm>
#include <cinttypes>
#include <cstdio>
#include <cstdlib>
#include <string>

#include "base/check.h"
#include "base/log.h"
#include "server/apply/commands.h"
#include "server/call/errors.h"

namespace kv::server {
namespace {

using etcdserverpb::AlarmMember;
using etcdserverpb::AlarmRequest;

constexpr std::string_view kByDisk = "disk";

std::string name_of(etcdserverpb::AlarmType type) {
  return etcdserverpb::AlarmType_Name(type == kDiskShort ? etcdserverpb::NOSPACE : type);
}

AlarmMember alarm_member(int type, uint64_t member) {
  AlarmMember alarm;
  alarm.set_memberid(member);
  alarm.set_alarm(static_cast<etcdserverpb::AlarmType>(type));
  return alarm;
}

}  // namespace

std::string alarm_record(int type, uint64_t member) {
  char name[64];
  std::snprintf(name, sizeof name, "alarm/%d/%016" PRIx64, type, member);
  return name;
}

void Alarms::load(const store::Store& store, uint64_t self) {
  std::map<Key, Cause> found;
  for (const auto& [name, value] : store.records({kAlarmPrefix})) {
    int type = 0;
    uint64_t member = 0;
    KV_CHECK(std::sscanf(name.c_str(), "alarm/%d/%" SCNx64, &type, &member) == 2, "the record " + name + " is damaged");
    found.emplace(Key{type, member}, value == kByDisk ? Cause::kDisk : Cause::kAsked);
  }
  const std::lock_guard lock(mutex_);
  set_ = std::move(found);
  self_ = self;
  publish_locked();
  following_.store(!store.records({kFollowingRecord}).empty(), std::memory_order_relaxed);
  if (following()) log_info("this cluster follows another one: only `kvctl migrate` changes it until it takes over");
}

void Alarms::publish_locked() {
  bool nospace = false, corrupt = false, self_corrupt = false;
  for (const auto& [key, cause] : set_) {
    nospace |= key.first == etcdserverpb::NOSPACE;
    corrupt |= key.first == etcdserverpb::CORRUPT;
    self_corrupt |= key.first == etcdserverpb::CORRUPT && (key.second == self_ || key.second == 0);
  }
  nospace_.store(nospace, std::memory_order_relaxed);
  corrupt_.store(corrupt, std::memory_order_relaxed);
  self_corrupt_.store(self_corrupt, std::memory_order_relaxed);
}

void Alarms::put(const Key& key, Cause cause, store::ApplyBatch& batch) {
  batch.put_record(alarm_record(key.first, key.second), cause == Cause::kDisk ? kByDisk : "");
  const std::lock_guard lock(mutex_);
  set_[key] = cause;
  publish_locked();
}

Status Alarms::apply(const AlarmRequest& request, store::ApplyBatch& batch, etcdserverpb::AlarmResponse* response) {
  const Key key{request.alarm(), request.memberid()};
  if (key == Key{kFollowing, 0} && request.action() == AlarmRequest::DEACTIVATE && following()) {
    batch.delete_record(kFollowingRecord);
    following_.store(false, std::memory_order_relaxed);
    log_info("this cluster has taken over from the one that it followed");
    *response->add_alarms() = alarm_member(key.first, key.second);
    return {};
  }
  // Only this thread changes the set, so the lock need not be held across both steps.
  bool there;
  size_t count;
  {
    const std::lock_guard lock(mutex_);
    there = set_.contains(key);
    count = set_.size();
  }
  if (request.action() == AlarmRequest::ACTIVATE) {
    if (request.alarm() == etcdserverpb::NONE) return {};
    if (!there && count >= kMaxAlarms) return errors::too_many_requests();
    put(key, Cause::kAsked, batch);
    if (!there) {
      log_warning(request.alarm() == kDiskShort ? "alarm raised: a member's disk is nearly full, and writes go on"
                                                : "alarm raised",
                  {{"alarm", name_of(request.alarm())}, {"member", hex_id(request.memberid())}});
    }
  } else {
    if (!there) return {};
    batch.delete_record(alarm_record(key.first, key.second));
    log_info("alarm cleared", {{"alarm", name_of(request.alarm())}, {"member", hex_id(request.memberid())}});
    const std::lock_guard lock(mutex_);
    set_.erase(key);
    publish_locked();
  }
  *response->add_alarms() = alarm_member(key.first, key.second);
  return {};
}

void Alarms::apply(const kvdpb::DiskAlarm& alarm, store::ApplyBatch& batch) {
  const Key key{etcdserverpb::NOSPACE, alarm.member()};
  const bool by_disk = raised_by_disk(alarm.member());
  if (alarm.raised()) {
    // An alarm that was raised for another reason stays, and needs an operator.
    if (raised(alarm.member(), etcdserverpb::NOSPACE)) return;
    put(key, Cause::kDisk, batch);
    log_warning("alarm raised: a member's disk is nearly full",
                {{"alarm", "NOSPACE"}, {"member", hex_id(alarm.member())}});
  } else if (by_disk) {
    batch.delete_record(alarm_record(key.first, key.second));
    log_info("alarm cleared: a member's disk no longer stops writes",
             {{"alarm", "NOSPACE"}, {"member", hex_id(alarm.member())}});
    const std::lock_guard lock(mutex_);
    set_.erase(key);
    publish_locked();
  }
}

Status Alarms::refuses(const kvdpb::Command& command) const {
  const CommandRow* const row = row_of(command);
  KV_CHECK(row != nullptr, "a command without a row in the table of commands");
  if (command.at_revision() != 0 && !following()) return errors::not_following();
  if (command.at_revision() == 0 && following() && (row->refused_by & CommandRow::kFollowing))
    return errors::following();
  if (corrupt_.load(std::memory_order_relaxed) && (row->refused_by & CommandRow::kCorrupt)) return errors::corrupt();
  if (nospace_.load(std::memory_order_relaxed) && space_cost(command) > 0) return errors::no_space();
  return {};
}

bool Alarms::closed_by_migration() const {
  if (!corrupt_.load(std::memory_order_relaxed)) return false;
  return std::ranges::any_of(list(etcdserverpb::CORRUPT),
                             [](const AlarmMember& alarm) { return alarm.memberid() >> 32 == kMigrationMark; });
}

Status Alarms::refuses_reads() const {
  return self_corrupt_.load(std::memory_order_relaxed) ? errors::corrupt() : Status();
}

std::vector<AlarmMember> Alarms::list(etcdserverpb::AlarmType type) const {
  std::vector<AlarmMember> alarms;
  const std::lock_guard lock(mutex_);
  for (const auto& [key, cause] : set_) {
    const auto& [of_type, member] = key;
    const int told = of_type == kDiskShort ? etcdserverpb::NOSPACE : of_type;
    if (of_type == kDiskShort && set_.contains({told, member})) continue;
    if (type == etcdserverpb::NONE || type == told) alarms.push_back(alarm_member(told, member));
  }
  return alarms;
}

std::vector<AlarmMember> Alarms::of_concern() const {
  std::vector<AlarmMember> alarms = list();
  const std::lock_guard lock(mutex_);
  std::erase_if(alarms, [this](const AlarmMember& alarm) {
    return alarm.memberid() != self_ && alarm.alarm() == etcdserverpb::NOSPACE &&
           !set_.contains({etcdserverpb::NOSPACE, alarm.memberid()});
  });
  return alarms;
}

bool Alarms::raised(uint64_t member, etcdserverpb::AlarmType type) const {
  const std::lock_guard lock(mutex_);
  return set_.contains({type, member});
}

bool Alarms::raised_by_disk(uint64_t member) const {
  const std::lock_guard lock(mutex_);
  const auto found = set_.find({etcdserverpb::NOSPACE, member});
  return found != set_.end() && found->second == Cause::kDisk;
}

}  // namespace kv::server
