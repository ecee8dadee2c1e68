// The proof that the checkers detect bugs: each deliberate bug of the driver (breaks.h) must be detected within a
// limited number of seeds. Once with the checks of promises (a message left too early), and once without them, to prove
// that the checks of properties that matter to users are enough.
#include <gtest/gtest.h>

#include <string>

#include "sim/runner.h"

namespace kv::sim {
namespace {

// About one seed in 170 shows a decision on an old member list.
uint64_t seeds_for(Break broken) { return broken == Break::kDecideOnOldList ? 1000 : 150; }

class Breaks : public testing::TestWithParam<Break> {
 protected:
  // The seed that detects the bug, 0 when none does.
  static uint64_t noticed_by(Break broken, bool check_promises, std::string* how) {
    for (uint64_t seed = 1; seed <= seeds_for(broken); ++seed) {
      SimOptions options;
      options.seed = seed;
      options.broken = broken;
      options.check_promises = check_promises;
      const Finding finding = run_in_child(options, false);
      if (!finding.failed) continue;
      *how = finding.invariant;
      // Its members apply so slowly that they can miss the deadline for that reason alone.
      if (broken == Break::kDecideOnOldList && finding.invariant == "liveness") continue;
      // An assertion in the core is a good thing, but this is about the checkers.
      if (finding.invariant != "assertion") return seed;
    }
    return 0;
  }
};

TEST_P(Breaks, Are_noticed) {
  for (const bool check_promises : {true, false}) {
    std::string how;
    const uint64_t seed = noticed_by(GetParam(), check_promises, &how);
    EXPECT_NE(seed, 0u) << name(GetParam()) << (check_promises ? "" : " (without checks of promises)")
                        << " was not noticed in " << seeds_for(GetParam()) << " seeds";
    std::printf("%.*s%s: seed %llu, %s\n", static_cast<int>(name(GetParam()).size()), name(GetParam()).data(),
                check_promises ? "" : " (without checks of promises)", static_cast<unsigned long long>(seed),
                how.c_str());
  }
}

std::vector<Break> all_breaks() {
  std::vector<Break> out;
  for (size_t i = 1; i < static_cast<size_t>(kFirstStoreBreak); ++i) out.push_back(static_cast<Break>(i));
  return out;
}

INSTANTIATE_TEST_SUITE_P(Driver, Breaks, testing::ValuesIn(all_breaks()), [](const auto& test) {
  std::string out(name(test.param));
  for (char& c : out) c = c == '-' ? '_' : c;
  return out;
});

TEST(Breaks, Have_names) {
  for (const Break broken : all_breaks()) EXPECT_EQ(break_by_name(name(broken)), broken);
  EXPECT_EQ(break_by_name("no-such-mistake"), std::nullopt);
}

}  // namespace
}  // namespace kv::sim
