// Which calls are audited: --audit-rules.
//
//   write,read:/secrets/,!write:/leases/        rules, separated by commas
//   WHAT or WHAT:PREFIX                         read, write, admin, login, denied or all; of keys with this prefix
//   !...                                        these are left out
//
// A call is written if a rule asks for it and no rule leaves it out.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "api/activity.h"
#include "base/status.h"

namespace kv::api {

// What the rule `denied` asks for.
bool is_denied(const EndedCall& call);

class AuditRules {
 public:
  static constexpr std::string_view kDefault = "write,admin,login,denied";

  // InvalidArgument names the rule that is wrong.
  static Result<AuditRules> parse(std::string_view text);

  bool want(const EndedCall& call) const;

 private:
  struct Rule {
    bool leaves_out = false;
    uint32_t deeds = 0;  // a bit for each Deed
    bool denied = false;
    std::string prefix{};
  };
  static bool matches(const Rule& rule, const EndedCall& call);

  std::vector<Rule> rules_{};
};

}  // namespace kv::api
