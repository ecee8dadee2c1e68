#include "api/net/wire/upload_reserve.h"

#include <gtest/gtest.h>

namespace kv::api {
namespace {

TEST(UploadReserve, A_host_has_one_place_and_then_waits_behind_the_others) {
  UploadReserve reserve;
  for (const int32_t id : {1, 3, 5}) reserve.add(7, id, 100);
  reserve.add(8, 7, 100);
  reserve.add(9, 9, 100);
  EXPECT_EQ(reserve.admit(100), 1);
  EXPECT_EQ(reserve.admit(99), std::nullopt);
  EXPECT_EQ(reserve.admit(100), 7);
  reserve.remove(7, 1);
  EXPECT_EQ(reserve.bytes(), 100U);
  EXPECT_EQ(reserve.admit(100), 9);
  EXPECT_EQ(reserve.admit(1000), 3);
  EXPECT_EQ(reserve.admit(1000), std::nullopt);
}

TEST(UploadReserve, A_request_that_does_not_fit_keeps_its_turn_and_holds_up_no_other_host) {
  UploadReserve reserve;
  reserve.add(7, 1, 9000);
  reserve.add(8, 3, 100);
  reserve.add(9, 5, 100);
  EXPECT_EQ(reserve.admit(1000), 3);
  EXPECT_EQ(reserve.admit(9000), 1);
}

TEST(UploadReserve, A_request_that_has_left_the_line_is_not_admitted) {
  UploadReserve reserve;
  reserve.add(7, 1, 100);
  reserve.add(7, 3, 100);
  reserve.add(8, 5, 100);
  reserve.remove(7, 1);
  reserve.remove(8, 5);
  reserve.remove(9, 99);
  EXPECT_EQ(reserve.admit(1000), 3);
  EXPECT_EQ(reserve.admit(1000), std::nullopt);
}

}  // namespace
}  // namespace kv::api
