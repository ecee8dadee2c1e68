#include "base/privilege/run_as.h"

#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <linux/securebits.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <filesystem>
#include <iostream>

#include "base/privilege/scratch_directory.h"
#include "base/system/files.h"

namespace kv {
namespace {

using testing::HasSubstr;

// No system has this user.
constexpr Owner kStranger{.user = 61234, .group = 61235};
const Reach kProc{.reads = {"/proc"}};

Result<std::string> process_status(const AskParent&) {
  std::string text;
  KV_RETURN_IF_ERROR(read_file("/proc/self/status", &text));
  return text;
}

class RunAsTest : public testing::Test {
 protected:
  void SetUp() override {
    if (::geteuid() != 0 || !can_run_as(kStranger)) GTEST_SKIP() << "needs root";
  }
};

TEST(RunAs, Without_an_owner_it_is_a_plain_call) {
  bool has_run = false;
  const auto work = [&](const AskParent& ask) {
    has_run = true;
    return ask(7, "");
  };
  EXPECT_EQ(*run_as(std::nullopt, {}, work, [](uint64_t number, std::string_view) { return std::to_string(number); }),
            "7");
  EXPECT_TRUE(has_run);
  EXPECT_EQ(run_as(std::nullopt, {}, work).status().code(), Code::kInvalidArgument);
}

TEST_F(RunAsTest, The_child_keeps_no_id_of_root) {
  const std::string status = *run_as(kStranger, kProc, process_status);
  EXPECT_THAT(status, HasSubstr("Uid:\t61234\t61234\t61234\t61234\n"));
  EXPECT_THAT(status, HasSubstr("Gid:\t61235\t61235\t61235\t61235\n"));
  EXPECT_THAT(status, testing::ContainsRegex("Groups:\\s*\n"));
  EXPECT_THAT(status, HasSubstr("NoNewPrivs:\t1\n"));
  EXPECT_EQ(::geteuid(), 0u);
}

TEST_F(RunAsTest, The_group_of_a_file_does_not_make_it_one_of_roots_group) {
  EXPECT_THAT(*run_as(Owner{.user = kStranger.user, .group = 0}, kProc, process_status), HasSubstr("Gid:\t65534\t"));
  // A user whom the system knows gets its own group.
  EXPECT_THAT(*run_as(Owner{.user = 65534, .group = 6}, kProc, process_status), HasSubstr("Gid:\t65534\t"));
}

TEST_F(RunAsTest, It_keeps_no_capability_that_the_kernel_would_leave_it) {
  const int before = ::prctl(PR_GET_SECUREBITS, 0, 0, 0, 0);
  if (::prctl(PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP, 0, 0, 0) != 0) GTEST_SKIP() << "needs CAP_SETPCAP";
  const auto status = run_as(kStranger, kProc, process_status);
  ASSERT_EQ(::prctl(PR_SET_SECUREBITS, before, 0, 0, 0), 0);
  EXPECT_THAT(*status, HasSubstr("CapPrm:\t0000000000000000\n"));
}

TEST_F(RunAsTest, It_keeps_only_the_descriptors_that_were_opened_for_it) {
  const std::array files = {::open("/etc/passwd", O_RDONLY | O_CLOEXEC), ::open("/usr", O_RDONLY | O_CLOEXEC),
                            ::open("/etc", O_RDONLY | O_CLOEXEC), ::open("/dev/null", O_WRONLY | O_CLOEXEC),
                            ::open("/etc/passwd", O_RDONLY)};
  const auto path_of = [](int fd) { return "/proc/self/fd/" + std::to_string(fd); };
  const auto kept = run_as(kStranger, {.reads = {path_of(files[1])}}, [&](const AskParent&) {
    std::string found;
    for (const int fd : files) found += std::filesystem::equivalent(path_of(fd), "/proc/self/fd/2") ? 'n' : 'y';
    return found + " in " + std::filesystem::current_path().string() +
           (::getsid(0) == ::getpid() ? ", own session" : "");
  });
  EXPECT_EQ(*kept, "yynnn in /, own session");
  for (const int fd : files) ::close(fd);
}

TEST_F(RunAsTest, Root_answers_its_questions_and_gets_its_error) {
  const std::string large(kMaxChildBytes + 1, 'x');
  const auto answer = [&](uint64_t number, std::string_view bytes) -> Result<std::string> {
    if (number == 0) return large;
    return Status(Code::kDataLoss, std::string(bytes) + " " + std::to_string(::geteuid()));
  };
  const auto work = [&](const AskParent& ask) { return *ask(0, "") == large ? ask(1, "asked") : std::string(); };
  EXPECT_EQ(run_as(kStranger, {}, work, answer).status(), Status(Code::kDataLoss, "asked 0"));
}

TEST_F(RunAsTest, A_child_that_dies_or_sends_too_much_is_an_error) {
  const auto die = [](const AskParent&) { return std::to_string(::raise(SIGKILL)); };
  EXPECT_EQ(run_as(kStranger, {}, die).status(),
            Status(Code::kAborted, "the process that worked as 61234 has ended: Killed"));
  const auto flood = [](const AskParent&) { return std::string(kMaxChildBytes + 1, 'x'); };
  EXPECT_EQ(run_as(kStranger, {}, flood).status().code(), Code::kAborted);
  EXPECT_FALSE(from_bytes<uint64_t>(std::string("short")).ok());
}

TEST_F(RunAsTest, What_it_prints_is_shown) {
  testing::internal::CaptureStderr();
  const auto done = run_as(kStranger, {}, [](const AskParent&) {
    std::cerr << "a warning\n";
    return std::string();
  });
  EXPECT_EQ(testing::internal::GetCapturedStderr(), "a warning\n");
  EXPECT_TRUE(done.ok());
}

TEST_F(RunAsTest, A_scratch_directory_is_reached_only_by_its_descriptor_and_is_removed) {
  std::string folder = testing::TempDir() + "/kvd-scratch-XXXXXX";
  ASSERT_NE(::mkdtemp(folder.data()), nullptr);
  ASSERT_EQ(::chmod(folder.c_str(), 0755), 0);
  auto scratch = *ScratchDirectory::make(folder, kStranger);
  const std::filesystem::path real = std::filesystem::directory_iterator(folder)->path() / "work";
  ASSERT_TRUE(std::filesystem::equivalent(real, scratch->path()));
  const auto work = [&](const AskParent&) -> Result<std::string> {
    KV_RETURN_IF_ERROR(make_private_directory(scratch->path() + "/made/below"));
    return std::string(::access(real.c_str(), F_OK) == 0 ? "has a path" : "has no path");
  };
  EXPECT_EQ(*run_as(kStranger, {.writes = {scratch->path()}}, work), "has no path");
  scratch.reset();
  EXPECT_EQ(::rmdir(folder.c_str()), 0) << "it is empty";
}

}  // namespace
}  // namespace kv
