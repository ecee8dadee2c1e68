// What is wrong with a cluster, judged from one sample of its members, and what to do about it.
#pragma once

#include <cstdint>
#include <ctime>
#include <string>
#include <string_view>
#include <vector>

#include "kvctl/print/top_report.h"

namespace kv::kvctl {

enum class Urgency : unsigned char {
  kNow,   // clients are affected, or will be in a moment
  kSoon,  // the next failure would affect them
  kNote,  // worth knowing; nothing is wrong
};
const char* urgency_name(Urgency urgency);  // now, soon, note

struct Finding {
  Urgency urgency = Urgency::kNote;
  std::string_view what;  // a word for scripts, such as "no-quorum"; the names are in docs/kvctl.md
  std::string text{};     // one sentence
  std::string advice{};   // one sentence or a few
};

// What has raised a member's NOSPACE alarm, as far as its sizes tell.
enum class Shortage : unsigned char {
  kDisk,
  kQuota,
  kDiskOrEarlierQuota,  // it has a quota, which is not full now
  kUnknown,             // it does not answer, or has not told its quota
};
Shortage shortage_of(const ClusterSample& sample, uint64_t member);

// The most urgent first. `own_certificate_end` is the end of the client's own certificate, if it has one, and
// `own_ca_end` that of the CA which it trusts.
std::vector<Finding> findings_of(const ClusterSample& sample, std::time_t now,
                                 std::optional<std::time_t> own_certificate_end = {},
                                 std::optional<std::time_t> own_ca_end = {});

}  // namespace kv::kvctl
