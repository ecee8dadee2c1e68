#include "api/dns/lookup.h"

#include <algorithm>
#include <utility>

namespace kv::api::dns {
namespace {

bool is_address(uint16_t type) { return type == kA || type == kAaaa; }

}  // namespace

Lookup::Lookup(const std::vector<Zone>& zones, const Query& query)
    : zones_(zones), id_(query.id), type_(query.type), targets_{{query.name, UINT32_MAX}}, owner_(query.name) {
  search_next();
}

void Lookup::take(const etcdserverpb::TxnResponse& response) {
  search_->take(response);
  if (search_->next()) return;
  const int64_t named_at = targets_[done_].revision;
  int64_t repeat_at = 0;
  if (search_->gave_up()) {
    answer_.outcome = Outcome::kServerFailure;
  } else if (named_at != 0 && search_->found().kvs().empty() && search_->seen_revision() != named_at) {
    repeat_at = named_at;
  } else {
    take_found();
  }
  allowance_ = search_->left();
  search_.reset();
  search_next(repeat_at);
}

Answer Lookup::answer() const {
  const bool unknown = done_ < targets_.size() && answer_.answers.empty();
  if (unknown || answer_.outcome == Outcome::kServerFailure) return {.outcome = Outcome::kServerFailure};
  Answer answer = answer_;
  const auto first = std::ranges::find_if(answer.answers, is_address, &Record::type), end = answer.answers.end();
  if (!is_address(type_) || first == end) return answer;
  answer.authority.clear();
  // Most clients take the first address. They choose their ids at random, so that spreads them.
  std::rotate(first, first + id_ % (end - first), end);
  return answer;
}

void Lookup::search_next(int64_t revision) {
  while (done_ < targets_.size() && done_ <= kMaxAliases && !allowance_.is_used_up()) {
    const Target& target = targets_[done_];
    const Zone& zone = *zone_of(zones_, target.name);
    auto known = answer_address_name(zone, query_for(target.name));
    if (!known) {
      search_.emplace(zone, target.name, allowance_, revision);
      return;
    }
    take_records(target, *std::move(known));
    ++done_;
  }
}

void Lookup::take_found() {
  const Target target = targets_[done_++];
  std::vector<Service> services;
  take_records(target, answer_from(*zone_of(zones_, target.name), query_for(target.name), search_->found(), &services));
  if (is_address(type_) || type_ == kCname) take_hosts(target, services);
}

void Lookup::take_records(const Target& target, Answer part) {
  for (Record& record : part.answers) {
    record.name = owner_;
    record.ttl_s = std::min(record.ttl_s, target.ttl_s);
    add_once(answer_.answers, std::move(record));
  }
  if (target.name != owner_) return;
  answer_.outcome = part.outcome;
  answer_.authority = std::move(part.authority);
  answer_.additional = std::move(part.additional);
}

// A name can have only one CNAME record, and no address beside it. So a name with several hosts gets their addresses.
void Lookup::take_hosts(const Target& target, const std::vector<Service>& services) {
  std::vector<Target> hosts;
  for (const Service& service : services)
    if (auto name = host_name(service))
      hosts.push_back({*std::move(name), std::min(service.ttl_s, target.ttl_s), search_->seen_revision()});
  if (hosts.empty()) return;
  const auto followed = [this](const Target& host) { return can_follow(host.name); };
  const bool only_names = target.name == owner_ && hosts.size() == services.size();
  if (only_names && (hosts.size() == 1 || std::ranges::none_of(hosts, followed)))
    return take_alias(hosts[id_ % hosts.size()]);
  if (!is_address(type_)) return;
  for (const Target& host : hosts) {
    // One more than is followed shows that the answer is not complete.
    if (targets_.size() <= kMaxAliases + 1 && followed(host) && !knows(host.name)) targets_.push_back(host);
  }
}

void Lookup::take_alias(const Target& alias) {
  answer_.answers.push_back({owner_, kCname, alias.ttl_s, name_data(alias.name)});
  answer_.authority.clear();
  owner_ = alias.name;
  if (!is_address(type_) || !can_follow(alias.name)) return;
  if (knows(alias.name)) {
    answer_.outcome = Outcome::kServerFailure;  // a loop
  } else {
    targets_.push_back({alias.name, UINT32_MAX, alias.revision});
  }
}

// The server admits fewer wide searches than others, so an alias must not start one.
bool Lookup::can_follow(const Name& name) const {
  const Zone* const zone = zone_of(zones_, name);
  return zone != nullptr && !Search(*zone, name).is_wide();
}

bool Lookup::knows(const Name& name) const {
  return std::ranges::find(targets_, name, &Target::name) != targets_.end();
}

}  // namespace kv::api::dns
