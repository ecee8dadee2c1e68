// What `top` shows: a sample of each member, and the rates between two of them, as a table or as JSON.
#pragma once

#include <chrono>
#include <ctime>
#include <optional>
#include <string>
#include <vector>

#include "base/status.h"
#include "client/model/types.h"
#include "kvctl/load/metrics_reader.h"
#include "kvctl/text/terminal.h"

namespace kv::kvctl {

struct MemberSample {
  std::string endpoint{};
  std::chrono::steady_clock::time_point taken{};
  std::optional<client::MemberStatus> status{};
  std::string error{};  // why there is no status
  Metrics metrics{};
  std::string metrics_error{};  // why there are none
  uint64_t id = 0;              // of the member, also when it doesn't answer; 0: not known
  std::string kvd_version{};
  std::optional<double> clock_ahead_s{};         // of ours
  std::optional<std::time_t> certificate_end{};  // of its TLS certificate
  std::string read_error{};                      // why a linearizable read got no answer, although it knows a leader
  bool is_login_withheld = false;                // it was asked without the user's login, since it has no TLS
  bool wants_login = false;                      // it runs, but has refused to tell its status for that reason
};

// A folder of the key space that is written to.
struct BusyPrefix {
  std::string name{};
  double writes_per_s = 0;
};

// One connection.
struct BusyClient {
  std::string address{};
  std::string author{};  // as in client::AnsweredCall
  std::string mostly{};  // the call that it makes most
  double calls_per_s = 0;
};

struct ListedLease {
  int64_t id = 0;
  std::chrono::seconds left{0};
  std::chrono::seconds ttl{0};
  std::optional<size_t> keys{};
  std::string first_key{};
};

struct ListedWatcher {
  std::string member{};  // its name
  client::ServedWatch watch{};
};

struct ClusterSample {
  std::string time{};  // of day, in UTC, as ISO 8601 writes it
  std::vector<MemberSample> members{};
  std::vector<client::Member> known{};  // empty when no member answered
  std::optional<std::vector<client::Alarm>> alarms{};
  std::vector<BusyPrefix> busy{};  // the busiest first; empty unless they are asked for
  // nullopt unless they are asked for.
  std::optional<Result<std::vector<BusyClient>>> clients{};
  std::optional<Result<std::vector<ListedLease>>> leases{};
  std::optional<Result<std::vector<ListedWatcher>>> watchers{};
  int64_t unlisted_watchers = 0;
};

// "/config/*" for a prefix, "a to b" for another range.
std::string range_text(const std::string& key, const std::string& range_end);

// The name of a member; its id in hexadecimal when it has none.
std::string member_name(const ClusterSample& sample, uint64_t id);

// How much a member's counter grew per second since the previous sample; nullopt when either is missing or the
// counter was reset.
std::optional<double> rate_of(const MemberSample* before, const MemberSample& now,
                              std::initializer_list<const char*> names);

// What the members are sorted by: the largest first, except for names.
enum class TopOrder : unsigned char { kName, kPuts, kReads, kLag, kSize };
TopOrder next_order(TopOrder order);
const char* order_name(TopOrder order);

// `before` is null for the first sample: then there are no rates yet.
std::string top_text(const ClusterSample* before, const ClusterSample& now, const Terminal& terminal,
                     TopOrder order = TopOrder::kName);
std::string top_json(const ClusterSample* before, const ClusterSample& now);

}  // namespace kv::kvctl
