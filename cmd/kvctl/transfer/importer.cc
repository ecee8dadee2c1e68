#include "kvctl/transfer/importer.h"

#include <algorithm>
#include <utility>

#include "kvctl/text/go_format.h"

namespace kv::kvctl {
namespace {

constexpr int kAttempts = 20;  // for a batch whose keys another client is changing

// The server refuses a request that is a little too large, and gRPC one that is much too large.
bool is_too_large(const Status& status) {
  return status.code() == Code::kInvalidArgument ||
         (status.code() == Code::kResourceExhausted && status.text().find("larger than max") != std::string::npos);
}

}  // namespace

Status Importer::add(DumpEntry entry) {
  if (!entry.key.starts_with(options_.prefix_from)) {
    ++counts_.left_out;
    return {};
  }
  std::string key = options_.prefix_to + entry.key.substr(options_.prefix_from.size());
  if (key.empty()) return {Code::kInvalidArgument, "key " + go_quote(entry.key) + " would become the empty key"};
  const size_t bytes = 2 * key.size() + entry.value.size();  // the key is compared, too
  // A transaction may change a key only once. A large value may fill a request by itself.
  if (batch_.contains(key) || batch_bytes_ + bytes > 2 * kBatchBytes) KV_RETURN_IF_ERROR(flush());
  batch_bytes_ += bytes;
  batch_.emplace(std::move(key), std::move(entry));
  return batch_.size() >= kBatchKeys || batch_bytes_ >= kBatchBytes ? flush() : Status();
}

Status Importer::flush() {
  bool again = !batch_.empty();
  for (int attempt = 0; again; ++attempt) {
    if (attempt == kAttempts) return {Code::kAborted, "another client keeps changing the keys that are imported"};
    KV_RETURN_IF_ERROR(write(again));
  }
  batch_.clear();
  batch_bytes_ = 0;
  return {};
}

Result<int64_t> Importer::lease_for(const DumpEntry& entry) {
  if (entry.lease == 0 || !options_.leases) return 0;
  if (const auto known = leases_.find(entry.lease); known != leases_.end()) return known->second;
  const auto granted = client_.lease_grant(std::chrono::seconds(std::max<int64_t>(entry.ttl_s, 1)), 0, options_.call);
  if (!granted.ok()) return granted.status();
  return leases_[entry.lease] = granted->id;
}

// A short lease can end between its first key and its last one. True if one of this batch newly has.
bool Importer::find_ended_leases() {
  bool found = false;
  for (const auto& [key, entry] : batch_) {
    const auto ours = leases_.find(entry.lease);
    if (ours == leases_.end() || ended_leases_.contains(entry.lease)) continue;
    const auto left = client_.lease_time_to_live(ours->second, /*keys=*/false, options_.call);
    if (left.ok() && left->ttl.count() < 0) found |= ended_leases_.insert(entry.lease).second;
  }
  return found;
}

// The largest value that a put may have is too large for a transaction, and even for asking for prev_kv. So a race is
// noticed only afterwards.
Status Importer::put_alone(int64_t expected_revision) {
  const auto& [key, entry] = *batch_.begin();
  const auto lease = lease_for(entry);
  if (!lease.ok()) return lease.status();
  const auto done = client_.put(key, entry.value, {.lease = *lease}, options_.call);
  const std::string named = "key " + go_quote(key.substr(0, 100));
  if (is_too_large(done.status())) return invalid_argument(named + ": " + done.status().text());
  if (!done.ok()) return done.status();
  if (options_.existing == ImportOptions::Existing::kOverwrite) return {};
  const auto before = client_.get(key, {.revision = done->header.revision - 1, .keys_only = true}, options_.call);
  if (!before.ok()) return before.status();
  if (before->kvs.empty() || before->kvs[0].mod_revision == expected_revision) return {};
  return {Code::kAborted, named + " was imported over the value that another client had just written, at revision " +
                              std::to_string(before->kvs[0].mod_revision)};
}

// Writes one batch: reads the existing keys, and puts those that differ if they haven't changed since.
Status Importer::write(bool& changed_meanwhile) {
  using Existing = ImportOptions::Existing;
  changed_meanwhile = false;
  client::Txn reads;
  for (const auto& [key, entry] : batch_) reads.then({client::get_op(key)});
  const auto read = client_.commit(reads, options_.call);
  if (!read.ok()) return read.status();
  if (!reads.is_answered_by(*read)) return {Code::kInternal, "the server's answer does not fit the transaction"};

  ImportCounts counts = counts_;
  std::vector<client::Compare> compares;
  std::vector<client::Op> puts;
  size_t at = 0;
  for (const auto& [key, entry] : batch_) {
    const auto& found = std::get<client::GetResponse>(read->responses[at++].answer).kvs;
    const client::KeyValue* there = found.empty() ? nullptr : &found.front();
    if (ended_leases_.contains(entry.lease)) {
      ++counts.expired;
      continue;
    }
    if (there == nullptr) {
      ++counts.created;
    } else if (there->value == entry.value && (there->lease != 0 || entry.lease == 0 || !options_.leases)) {
      ++counts.unchanged;
      continue;
    } else if (options_.existing == Existing::kSkip) {
      ++counts.skipped;
      continue;
    } else if (there->value == entry.value || options_.existing == Existing::kOverwrite) {
      ++counts.overwritten;
    } else if (options_.dry_run) {
      if (counts.refused++ == 0) counts.refused_key = key;
      continue;
    } else {
      return {Code::kAlreadyExists, "key " + go_quote(key) + " already exists with another value"};
    }
    if (entry.lease != 0 && !options_.leases) ++counts.lease_dropped;
    if (options_.dry_run) continue;
    const auto lease = lease_for(entry);
    if (!lease.ok()) return lease.status();
    compares.push_back(
        client::compare_mod_revision(key, client::Comparison::kEqual, there == nullptr ? 0 : there->mod_revision));
    puts.push_back(client::put_op(key, entry.value, {.lease = *lease}));
  }
  if (!puts.empty()) {
    const auto done = client_.commit(client::Txn().when(std::move(compares)).then(std::move(puts)), options_.call);
    if (batch_.size() == 1 && is_too_large(done.status())) {
      const auto& found = std::get<client::GetResponse>(read->responses[0].answer).kvs;
      KV_RETURN_IF_ERROR(put_alone(found.empty() ? 0 : found.front().mod_revision));
    } else if (done.status().code() == Code::kNotFound && find_ended_leases()) {
      changed_meanwhile = true;
    } else {
      if (!done.ok()) return done.status();
      changed_meanwhile = !done->succeeded;
    }
  }
  if (!changed_meanwhile) counts_ = std::move(counts);
  return {};
}

}  // namespace kv::kvctl
