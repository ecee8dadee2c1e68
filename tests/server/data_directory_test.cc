// The directories in which a member may start, and those in which it must not.
#include "server/data/data_directory.h"

#include <gmock/gmock.h>

#include <fstream>

#include "fixture.h"
#include "server/data/etcd_data.h"

namespace kv::server {
namespace {

namespace fs = std::filesystem;
using testing::AllOf;
using testing::HasSubstr;
using testing::Not;

class DataDirectoryTest : public testing::Test {
 protected:
  DataDirectoryTest() : path_(directory_.path() + "/data") { fs::create_directory(path_); }

  void file(const std::string& name) {
    fs::create_directories(fs::path(path_ + "/" + name).parent_path());
    std::ofstream(path_ + "/" + name) << "x";
  }
  Status check() const { return check_data_directory(path_); }

  const TempDirectory directory_;
  const std::string path_;
};

TEST_F(DataDirectoryTest, Empty_or_missing_directory_is_taken) {
  EXPECT_TRUE(check().ok());
  EXPECT_TRUE(check_data_directory(path_ + "/none").ok());
}

TEST_F(DataDirectoryTest, It_is_known_whether_others_can_delete_what_is_in_it) {
  for (const auto& [mode, others] :
       {std::pair(0700, false), {0755, false}, {0770, true}, {0777, true}, {01777, true}}) {
    fs::permissions(path_, fs::perms(mode));
    EXPECT_EQ(others_may_write(path_), others) << std::oct << mode;
  }
  EXPECT_FALSE(others_may_write(path_ + "/none"));
}

TEST_F(DataDirectoryTest, The_log_can_be_elsewhere) {
  const std::string disk = directory_.path() + "/disk", other = directory_.path() + "/other";
  for (int start = 0; start < 2; ++start) {
    ASSERT_TRUE(place_log(path_, disk).ok());
    EXPECT_EQ(fs::read_symlink(path_ + "/log"), disk + "/log");
    EXPECT_EQ(fs::status(disk + "/log").permissions(), fs::perms::owner_all);
    std::ofstream(path_ + "/log/kvd.lock") << "x";
    EXPECT_TRUE(check().ok());
  }
  EXPECT_TRUE(fs::exists(disk + "/log/kvd.lock"));
  EXPECT_THAT(place_log(path_, other).text(), AllOf(HasSubstr(disk), HasSubstr(other)));
}

TEST_F(DataDirectoryTest, Its_place_may_be_spelled_in_another_way) {
  ASSERT_TRUE(place_log(path_, directory_.path() + "/disk").ok());
  EXPECT_TRUE(place_log(path_, directory_.path() + "/./disk/").ok());
}

TEST_F(DataDirectoryTest, No_link_leads_to_the_data_directory_itself_or_through_that_of_etcd) {
  const std::string disk = directory_.path() + "/disk", alias = directory_.path() + "/alias";
  for (const std::string& made : {disk, path_ + "/member/wal"}) fs::create_directories(made);
  fs::create_symlink(disk, path_ + "/member/linked");
  fs::create_symlink(path_ + "/member/wal", alias);
  for (const std::string& log_dir : {path_, path_ + "/", path_ + "/member/wal/", path_ + "/member/linked", alias}) {
    ASSERT_TRUE(place_log(path_, log_dir).ok()) << log_dir;
    ASSERT_FALSE(fs::is_symlink(path_ + "/log")) << log_dir;
  }
  ASSERT_TRUE(place_log(path_, path_ + "/members").ok());
  EXPECT_TRUE(fs::is_symlink(path_ + "/log"));
}

TEST_F(DataDirectoryTest, Directories_that_its_flags_name_may_be_there_already) {
  fs::create_directories(path_ + "/disks/wal");
  EXPECT_TRUE(check_data_directory(path_, {path_ + "/disks/wal/"}).ok());
  EXPECT_FALSE(check_data_directory(path_, {path_, path_ + "/disk", ""}).ok());
}

TEST_F(DataDirectoryTest, But_not_with_files_which_may_be_the_data_that_was_meant) {
  file("etcd/member/snap/db");
  fs::create_directories(path_ + "/etcd/wal");
  for (const char* own : {"/etcd/wal", "/etcd"}) EXPECT_FALSE(check_data_directory(path_, {path_ + own}).ok()) << own;
}

TEST_F(DataDirectoryTest, What_a_power_cut_leaves_of_a_first_start_is_taken) {
  file("log/SYNCED.new");
  EXPECT_TRUE(check().ok());
}

TEST_F(DataDirectoryTest, A_log_that_is_there_stays_where_it_is) {
  file("log/kvd.lock");
  ASSERT_TRUE(place_log(path_, directory_.path() + "/disk").ok());
  EXPECT_FALSE(fs::is_symlink(path_ + "/log"));
  EXPECT_FALSE(fs::exists(directory_.path() + "/disk"));
}

TEST_F(DataDirectoryTest, Data_of_etcd_is_taken_over_unless_kvd_has_begun_there) {
  file("member/snap/db");
  file("member/wal/0000000000000000-0000000000000000.wal");
  EXPECT_TRUE(is_etcd_data(path_));
  EXPECT_TRUE(check().ok()) << check().text();
  // Interrupted, and started again.
  file("converting/log/CURRENT");
  file("state/CURRENT");
  EXPECT_TRUE(is_etcd_data(path_));
  // For example, a separate disk for the log is not mounted: what kvd has acknowledged since must not be discarded.
  fs::remove_all(path_ + "/converting");
  EXPECT_FALSE(is_etcd_data(path_));
  EXPECT_EQ(check().code(), Code::kDataLoss) << "refused before the start makes an empty log";
  EXPECT_THAT(check().text(), HasSubstr("has a state but no log"));
  file("log/CURRENT");
  EXPECT_FALSE(is_etcd_data(path_));
}

TEST_F(DataDirectoryTest, A_part_of_the_data_of_etcd_is_refused) {
  file("member/snap/db");
  file("member/wal/0.wal");
  const Status refused = check_data_directory(path_ + "/member");
  EXPECT_EQ(refused.code(), Code::kInvalidArgument);
  EXPECT_THAT(refused.text(), AllOf(HasSubstr(path_), HasSubstr("a part of etcd's data")));
  fs::remove(path_ + "/member/snap/db");
  EXPECT_THAT(check().text(), HasSubstr("a part of etcd's data"));
}

TEST_F(DataDirectoryTest, Files_of_others_are_refused_and_named) {
  for (const char* name : {"d", "b", "a.txt", "log/syslog", "c"}) file(name);
  const Status refused = check();
  EXPECT_EQ(refused.code(), Code::kInvalidArgument);
  EXPECT_THAT(refused.text(), AllOf(HasSubstr("a.txt, b, c and 2 more"), Not(HasSubstr("etcd"))));
}

TEST_F(DataDirectoryTest, What_a_volume_has_of_its_own_is_no_obstacle) {
  fs::create_directories(path_ + "/lost+found");
  file(".snapshot/hourly.0/x");
  file(".nfs000000000000000100000001");
  file("aquota.user");
  EXPECT_TRUE(check().ok()) << check().text();
}

TEST_F(DataDirectoryTest, What_kvd_left_before_it_had_a_log_is_no_obstacle) {
  file("fixtures/client/key.pem");
  fs::create_directories(path_ + "/log");
  EXPECT_TRUE(check().ok()) << check().text();
}

TEST_F(DataDirectoryTest, Member_keeps_its_directory_whatever_else_is_put_there) {
  MemberOptions options = lone_options(directory_.path());
  for (int start = 0; start < 2; ++start) {
    auto member = Member::start(options, [](const Status&) {});
    ASSERT_TRUE(member.ok()) << member.status().text();
    (*member)->stop(0);
    file("notes.txt");
    file("member/snap/db");
    EXPECT_TRUE(check().ok()) << check().text();
  }
}

TEST_F(DataDirectoryTest, Member_does_not_begin_beside_data_of_etcd_that_it_cannot_read) {
  file("member/snap/db");
  const auto member = Member::start(lone_options(directory_.path()), [](const Status&) {});
  EXPECT_THAT(member.status().text(), HasSubstr("member/snap/db"));
  EXPECT_FALSE(fs::exists(path_ + "/log"));
  EXPECT_FALSE(fs::exists(path_ + "/state"));
}

}  // namespace
}  // namespace kv::server
