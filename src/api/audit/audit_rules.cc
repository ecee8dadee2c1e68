#include "api/audit/audit_rules.h"

#include <algorithm>

#include "store/keys/key_range.h"

namespace kv::api {
namespace {

constexpr uint32_t bit(Deed deed) { return 1u << static_cast<uint32_t>(deed); }
constexpr uint32_t kAllDeeds =
    bit(Deed::kRead) | bit(Deed::kWrite) | bit(Deed::kAdmin) | bit(Deed::kLogin) | bit(Deed::kOther);

// Whether a key or range has keys with the prefix.
bool touches(std::string_view prefix, const std::string& key, const std::string& range_end) {
  if (key.starts_with(prefix)) return true;
  return !range_end.empty() && store::KeyRange::of(key, range_end).contains(prefix);
}

// Whether a key or range has only keys with the prefix.
bool within(std::string_view prefix, const std::string& key, const std::string& range_end) {
  if (!key.starts_with(prefix)) return false;
  if (range_end.empty() || range_end.starts_with(prefix) || prefix.empty()) return true;
  std::string end(prefix);
  ++end.back();
  return range_end == end;
}

}  // namespace

bool is_denied(const EndedCall& call) {
  if (call.code == Code::kPermissionDenied || call.code == Code::kUnauthenticated) return true;
  // Refused before it was worked on: without a token, for example.
  const bool refused = !call.described() || call.subject().refused;
  return refused && (call.code == Code::kInvalidArgument || call.code == Code::kFailedPrecondition);
}

Result<AuditRules> AuditRules::parse(std::string_view text) {
  AuditRules rules;
  while (!text.empty()) {
    const size_t comma = text.find(',');
    std::string_view word = text.substr(0, comma);
    text = comma == text.npos ? std::string_view() : text.substr(comma + 1);
    const std::string whole(word);
    Rule rule;
    if (word.starts_with('!')) {
      rule.leaves_out = true;
      word.remove_prefix(1);
    }
    if (const size_t colon = word.find(':'); colon != word.npos) {
      rule.prefix = word.substr(colon + 1);
      word = word.substr(0, colon);
    }
    if (word == "read") {
      rule.deeds = bit(Deed::kRead);
    } else if (word == "write") {
      rule.deeds = bit(Deed::kWrite);
    } else if (word == "admin") {
      rule.deeds = bit(Deed::kAdmin);
    } else if (word == "login") {
      rule.deeds = bit(Deed::kLogin);
    } else if (word == "all") {
      rule.deeds = kAllDeeds;
    } else if (word == "denied") {
      rule.denied = true;
    } else {
      return invalid_argument("\"" + whole +
                              "\" is not a rule: write read, write, admin, login, denied or all, and a prefix after a "
                              "colon: read:/secrets/");
    }
    rules.rules_.push_back(std::move(rule));
  }
  if (std::ranges::none_of(rules.rules_, [](const Rule& rule) { return !rule.leaves_out; })) {
    return invalid_argument("no rule asks for any call");
  }
  return rules;
}

bool AuditRules::matches(const Rule& rule, const EndedCall& call) {
  const CallSubject& subject = call.subject();
  const bool reads_too = !rule.leaves_out && subject.also_reads && (rule.deeds & bit(Deed::kRead)) != 0;
  if (rule.denied ? !is_denied(call) : (rule.deeds & bit(call.deed)) == 0 && !reads_too) return false;
  if (rule.prefix.empty()) return true;
  const auto fits = [&rule](const std::string& key, const std::string& range_end) {
    return rule.leaves_out ? within(rule.prefix, key, range_end) : touches(rule.prefix, key, range_end);
  };
  const bool first = fits(subject.key, subject.range_end);
  const auto fits_too = [&](const auto& more) { return fits(more.first, more.second); };
  // A call is left out only if all its keys are.
  if (rule.leaves_out) return first && subject.left_out == 0 && std::ranges::all_of(subject.more, fits_too);
  if (reaches_down_to(subject, rule.prefix)) return true;
  return first || subject.left_out > 0 || std::ranges::any_of(subject.more, fits_too);
}

bool AuditRules::want(const EndedCall& call) const {
  bool wanted = false;
  for (const Rule& rule : rules_) {
    if (rule.leaves_out && matches(rule, call)) return false;
    wanted = wanted || (!rule.leaves_out && matches(rule, call));
  }
  return wanted;
}

}  // namespace kv::api
