#include "api/dns/search.h"

#include <algorithm>
#include <tuple>

namespace kv::api::dns {
namespace {

// The first key after all those in the folder, which ends with '/'.
std::string end_of_folder(std::string_view folder) {
  std::string end(folder);
  end.back() = '/' + 1;
  return end;
}

}  // namespace

Search::Search(const Zone& zone, const Name& name, Allowance allowance, int64_t revision)
    : folder_(zone.prefix), allowance_(allowance), revision_(revision) {
  auto first = name.begin();
  const auto last = name.end() - static_cast<ptrdiff_t>(zone.domain.size());
  while (first != last && first->starts_with('_')) ++first;
  for (auto label = last; label != first;) {
    --label;
    if (pattern_.empty() && !is_wildcard(*label)) {
      folder_ += *label + '/';
    } else {
      pattern_.push_back(*label);
    }
  }
  from_ = folder_;
  // The key of the zone itself lies outside its prefix.
  has_own_key_ = pattern_.empty() && first != last;
  wide_ = !pattern_.empty() || first == last;
  if (first == name.begin() || !pattern_.empty()) return;
  without_service_ = {folder_, has_own_key_};
  while (first != name.begin()) folder_ += *--first + '/';
  from_ = folder_;
  has_own_key_ = true;
}

std::optional<etcdserverpb::TxnRequest> Search::next() const {
  if (!from_ || left().is_used_up()) return std::nullopt;
  etcdserverpb::TxnRequest request;
  // The key itself has a range of its own. One over both would have keys in between, such as "web-2" after "web".
  if (from_ == folder_ && has_own_key_) {
    auto* const exact = request.add_success()->mutable_request_range();
    exact->set_key(folder_.substr(0, folder_.size() - 1));
    exact->set_revision(revision_);
    exact->set_serializable(true);
  }
  auto* const below = request.add_success()->mutable_request_range();
  below->set_key(*from_);
  below->set_range_end(end_of_folder(folder_));
  below->set_limit(allowance_.keys);
  below->set_revision(revision_);
  below->set_serializable(true);
  return request;
}

void Search::take(const etcdserverpb::TxnResponse& response) {
  ++reads_;
  seen_revision_ = revision_ != 0 ? revision_ : response.header().revision();
  from_.reset();
  for (const etcdserverpb::ResponseOp& op : response.responses()) {
    const etcdserverpb::RangeResponse& range = op.response_range();
    for (const mvccpb::KeyValue& kv : range.kvs())
      if (found_.kvs_size() < allowance_.keys && !skip_from(kv.key())) *found_.add_kvs() = kv;
    if (!range.more() || range.kvs().empty()) continue;
    const std::string& last = range.kvs().rbegin()->key();
    from_ = skip_from(last).value_or(last + '\0');
  }
  if (!without_service_ || !found_.kvs().empty()) return;
  std::tie(folder_, has_own_key_) = *std::exchange(without_service_, std::nullopt);
  from_ = folder_;
}

Search::Allowance Search::left() const {
  return {.keys = allowance_.keys - found_.kvs_size(),
          .reads = allowance_.reads - reads_,
          .bytes = allowance_.bytes - static_cast<int64_t>(found_.ByteSizeLong())};
}

std::optional<std::string> Search::skip_from(std::string_view key) const {
  size_t at = folder_.size();  // where the key's next part begins
  for (const std::string& wanted : pattern_) {
    if (at > key.size()) return std::string(key) + '\0';  // it has too few parts
    const std::string_view folder = key.substr(0, at), rest = key.substr(at);
    const std::string_view part = rest.substr(0, rest.find('/'));
    if (!is_wildcard(wanted) && part != wanted) {
      if (rest < wanted) return std::string(folder) + wanted;
      if (rest < wanted + '/') return std::string(folder) + wanted + '/';
      return end_of_folder(folder);
    }
    at += part.size() + 1;
  }
  return std::nullopt;
}

}  // namespace kv::api::dns
