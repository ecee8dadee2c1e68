#include "server/replica/disk_race.h"

#include <gtest/gtest.h>

namespace kv::server {
namespace {

using raft::Index;

TEST(DiskRace, Is_lost_only_to_followers_that_have_committed_in_half_of_the_time) {
  DiskRace race;
  race.handed_over(Index(5), 1, 1000);
  race.committed(Index(4), 1100);
  EXPECT_FALSE(race.is_lost_after(5000));
  race.committed(Index(5), 2000);
  race.committed(Index(5), 9000);
  EXPECT_FALSE(race.is_lost_after(2000));
  EXPECT_TRUE(race.is_lost_after(2001));
  race.written(1);
  EXPECT_FALSE(race.is_lost_after(5000));
}

// It waited behind another write, so the followers are done just after the leader has begun.
TEST(DiskRace, An_entry_counts_from_when_the_followers_got_it) {
  DiskRace race;
  race.handed_over(Index(5), 1, 0);
  race.handed_over(Index(6), 2, 100);
  race.written(1);
  race.committed(Index(6), 3100);
  EXPECT_FALSE(race.is_lost_after(3000));
  EXPECT_TRUE(race.is_lost_after(7000));
}

TEST(DiskRace, Quick_followers_win_also_with_an_entry_that_waited) {
  DiskRace race;
  race.handed_over(Index(5), 1, 0);
  race.handed_over(Index(6), 2, 100);
  race.committed(Index(6), 200);
  race.written(1);
  race.committed(Index(6), 3100);
  EXPECT_TRUE(race.is_lost_after(1000));
}

TEST(DiskRace, So_do_followers_that_are_quick_again_after_a_stall_of_all_disks) {
  DiskRace race;
  race.handed_over(Index(5), 1, 0);
  race.committed(Index(5), 14'000);
  EXPECT_FALSE(race.is_lost_after(14'000));
  race.handed_over(Index(6), 2, 14'050);
  race.committed(Index(6), 14'100);
  EXPECT_TRUE(race.is_lost_after(14'100));
}

}  // namespace
}  // namespace kv::server
