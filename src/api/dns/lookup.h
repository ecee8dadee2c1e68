// Answers one question: searches the keys of its name, and then those of the names that their values give as hosts.
// Like a Search, it has no thread and no store. All its searches together may cost as much as a single one.
//
// A transaction may move an alias and delete its old target between two reads. Resolvers would remember that the name
// has no address. So a target that is not found is searched again, at the revision of the value that named it.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "api/dns/search.h"
#include "api/dns/zone.h"

namespace kv::api::dns {

class Lookup {
 public:
  static constexpr size_t kMaxAliases = 8;  // that are followed

  // The query's name must be in one of the zones, and these must outlive the lookup.
  Lookup(const std::vector<Zone>& zones, const Query& query);

  bool is_wide() const { return search_ && search_->is_wide(); }

  // nullopt: the answer is complete.
  std::optional<etcdserverpb::TxnRequest> next() const { return search_ ? search_->next() : std::nullopt; }
  void take(const etcdserverpb::TxnResponse& response);

  Answer answer() const;

 private:
  struct Target {
    Name name;
    uint32_t ttl_s;  // the shortest on the way to it
    int64_t revision = 0;  // at which a value has named it; 0 for the query's name
  };

  void search_next(int64_t revision = 0);
  void take_found();
  void take_records(const Target& target, Answer part);
  void take_hosts(const Target& target, const std::vector<Service>& services);
  void take_alias(const Target& alias);
  bool can_follow(const Name& name) const;
  bool knows(const Name& name) const;
  Query query_for(const Name& name) const { return {.name = name, .type = type_}; }

  const std::vector<Zone>& zones_;
  const uint16_t id_;
  const uint16_t type_;
  std::vector<Target> targets_;  // the query's name first
  size_t done_ = 0;              // how many targets are looked up
  Name owner_;                   // the name at the end of the CNAME records; all addresses are given as its own
  Search::Allowance allowance_;
  std::optional<Search> search_;  // for targets_[done_]
  Answer answer_;
};

}  // namespace kv::api::dns
