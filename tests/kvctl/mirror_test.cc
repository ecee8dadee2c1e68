#include "kvctl/transfer/mirror.h"

#include <gtest/gtest.h>

namespace kv::kvctl {
namespace {

TEST(Mirror, A_key_changes_its_prefix_and_nothing_else) {
  EXPECT_EQ(*mirrored_key({.prefix = "/a/", .dest_prefix = "/b/"}, "/a/x/a/"), "/b/x/a/");
  EXPECT_EQ(*mirrored_key({.prefix = "", .dest_prefix = "/copy"}, "key"), "/copykey");
  EXPECT_EQ(*mirrored_key({.prefix = "/a/", .dest_prefix = ""}, "/a/key"), "key");
}

TEST(Mirror, A_key_without_the_prefix_is_refused) {
  for (const char* key : {"a", "/secret/admin"})
    EXPECT_EQ(mirrored_key({.prefix = "/prefix/"}, key).status().code(), Code::kDataLoss);
}

TEST(Mirror, The_progress_of_old_versions_is_not_trusted) {
  for (const char* old : {"", "3.3.27", "3.4.23", "3.5.12"}) EXPECT_FALSE(reports_progress_in_order(old)) << old;
  for (const char* good : {"3.4.31", "3.5.13", "3.6.0", "4.0.0-rc.1"})
    EXPECT_TRUE(reports_progress_in_order(good)) << good;
}

}  // namespace
}  // namespace kv::kvctl
