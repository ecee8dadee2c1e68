// Finds the keys that a name stands for, in a limited number of reads. It has no thread and no store: its driver reads
// what next() asks for, and gives the answer to take().
//
// As in SkyDNS, the labels `*` and `any` stand for any one part of a key. Keys that can't match are skipped, not read.
// "_http._tcp" in front of a name stands for keys too. Without such keys, those labels are ignored.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "api/dns/zone.h"
#include "etcdserverpb/rpc.pb.h"

namespace kv::api::dns {

class Search {
 public:
  static constexpr int kMaxKeys = 256;  // that are found, and that one read returns
  static constexpr int kMaxReads = 32;

  // What a search may cost.
  struct Allowance {
    int keys = kMaxKeys;
    int reads = kMaxReads;
    int64_t bytes = 512 << 10;  // of the keys that are found; far more than an answer can carry

    bool is_used_up() const { return keys <= 0 || reads <= 0 || bytes < 0; }
  };

  Search(const Zone& zone, const Name& name) : Search(zone, name, Allowance()) {}
  // With a `revision`, it reads that one. Otherwise each read gets the newest, which costs the member less.
  Search(const Zone& zone, const Name& name, Allowance allowance, int64_t revision = 0);

  // The name has a wildcard, or stands for the whole zone.
  bool is_wide() const { return wide_; }

  // nullopt: the search is over.
  std::optional<etcdserverpb::TxnRequest> next() const;
  void take(const etcdserverpb::TxnResponse& response);

  const etcdserverpb::RangeResponse& found() const { return found_; }
  Allowance left() const;
  // What its last read has seen.
  int64_t seen_revision() const { return seen_revision_; }
  // It has used up its reads and found nothing, so it is not known whether the name exists.
  bool gave_up() const { return from_ && found_.kvs().empty(); }

 private:
  // nullopt when the key matches. Otherwise a greater key, before which no further one does.
  std::optional<std::string> skip_from(std::string_view key) const;

  std::string folder_;                // the key up to the first wildcard, with a '/' at its end
  std::vector<std::string> pattern_;  // the parts from that wildcard on; empty without one
  std::optional<std::string> from_;   // where the next read begins; nullopt: no key is left
  Allowance allowance_;
  int64_t revision_;
  int64_t seen_revision_ = 0;
  bool wide_ = false;
  bool has_own_key_ = false;
  std::optional<std::pair<std::string, bool>> without_service_;  // folder_ and has_own_key_ for a second attempt
  int reads_ = 0;
  etcdserverpb::RangeResponse found_;
};

}  // namespace kv::api::dns
