#include "proxy/range_cache.h"

#include <utility>

namespace kv::proxy {
namespace {

// Whether a range, given as etcd gives it, has no end.
bool is_open(std::string_view range_end) { return range_end == std::string_view("\0", 1); }

bool contains(std::string_view key, std::string_view range_end, std::string_view one) {
  if (range_end.empty()) return one == key;
  return one >= key && (is_open(range_end) || one < range_end);
}

bool overlap(std::string_view key, std::string_view range_end, std::string_view other, std::string_view other_end) {
  return contains(key, range_end, other) || contains(other, other_end, key);
}

}  // namespace

std::string RangeCache::name_of(const etcdserverpb::RangeRequest& request, const std::string& token) {
  etcdserverpb::RangeRequest plain = request;
  plain.set_serializable(true);  // a linearizable answer serves as well
  return token + '\0' + plain.SerializeAsString();
}

RangeCache::Entries::iterator RangeCache::remove(Entries::iterator entry) {
  bytes_ -= entry->bytes;
  by_name_.erase(entry->name);
  return entries_.erase(entry);
}

RangeCache::Answer RangeCache::find(const etcdserverpb::RangeRequest& request, const std::string& token, Time now) {
  const std::string name = name_of(request, token);
  const std::lock_guard lock(mutex_);
  const auto found = by_name_.find(name);
  if (found == by_name_.end()) return nullptr;
  const Entries::iterator entry = found->second;
  if (now - entry->asked > limits_.age) {
    remove(entry);
    return nullptr;
  }
  entries_.splice(entries_.begin(), entries_, entry);
  return entry->answer;
}

void RangeCache::add(const etcdserverpb::RangeRequest& request, const std::string& token, Answer answer, Time asked,
                     uint64_t writes) {
  if (request.key().size() + request.range_end().size() > kMaxKeyBytes) return;
  std::string name = name_of(request, token);
  constexpr size_t kParsedKeyBytes = 160;  // besides its key and value
  // The name has the keys, and so has the entry.
  const size_t bytes = name.size() + request.key().size() + request.range_end().size() + answer->ByteSizeLong() +
                       kParsedKeyBytes * static_cast<size_t>(answer->kvs_size());
  if (bytes > max_answer_bytes()) return;
  const std::lock_guard lock(mutex_);
  // A write since then may have removed nothing yet, and this answer may be from before it.
  if (writes != writes_) return;
  if (const auto found = by_name_.find(name); found != by_name_.end()) remove(found->second);
  entries_.push_front({std::move(name), request.key(), request.range_end(), std::move(answer), bytes, asked});
  by_name_.emplace(entries_.front().name, entries_.begin());
  bytes_ += bytes;
  while (entries_.size() > limits_.answers || bytes_ > limits_.bytes) remove(std::prev(entries_.end()));
}

void RangeCache::forget(std::string_view key, std::string_view range_end) {
  const std::lock_guard lock(mutex_);
  ++writes_;
  for (auto entry = entries_.begin(); entry != entries_.end();)
    entry = overlap(entry->key, entry->range_end, key, range_end) ? remove(entry) : std::next(entry);
}

void RangeCache::forget_all() {
  const std::lock_guard lock(mutex_);
  ++writes_;
  by_name_.clear();
  entries_.clear();
  bytes_ = 0;
}

uint64_t RangeCache::writes() const {
  const std::lock_guard lock(mutex_);
  return writes_;
}

}  // namespace kv::proxy
