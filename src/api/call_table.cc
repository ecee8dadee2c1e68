#include "api/call_table.h"

#include <algorithm>

#include "api/guarded.h"

namespace kv::api {
namespace {

// Wraps the handler so that people can see what was asked for, and by whom: the caller is known by then.
void describe_calls(Row* row) {
  const Describe describe = row->request_prototype != nullptr ? describe_for(*row->request_prototype) : nullptr;
  row->unary = [describe, activity = row->activity, handler = std::move(row->unary)](CallPtr call, MessagePtr request,
                                                                                     UnaryDone done) {
    if (describe != nullptr) describe(*request, activity->watched(), &call->subject);
    call->described.store(true, std::memory_order_release);
    handler(std::move(call), std::move(request), std::move(done));
  };
}

}  // namespace

bool ServerStream::write_encoded(const google::protobuf::Message& prototype, std::string_view own,
                                 std::shared_ptr<const void>, std::string_view shared) {
  const MessagePtr message(prototype.New());
  return parse_pieces(own, shared, message.get()) && write(*message);
}

void CallTable::add(Row row) {
  constexpr size_t kStrangersRequestBytes = 64 << 10;
  if (gate_ != nullptr && row.right == Right::kOpen) row.max_request_bytes = kStrangersRequestBytes;
  KV_CHECK(!by_path_.contains(row.path), "two rows for " + row.path);
  KV_CHECK((row.kind == Kind::kUnary) == static_cast<bool>(row.unary), "handler and kind disagree: " + row.path);
  row.activity = activity_.get();
  row.deed = deed_of(row.path, row.reads_only);
  if (row.unary) describe_calls(&row);
  if (gate_ != nullptr) guard(&row, *gate_);
  rows_.push_back(std::make_unique<Row>(std::move(row)));
  by_path_.emplace(rows_.back()->path, rows_.back().get());
}

const Row* CallTable::find(std::string_view path) const {
  const auto found = by_path_.find(path);
  return found == by_path_.end() ? nullptr : found->second;
}

std::vector<std::string> CallTable::services() const {
  std::vector<std::string> names;
  for (const auto& row : rows_) names.push_back(row->path.substr(1, row->path.rfind('/') - 1));
  std::sort(names.begin(), names.end());
  names.erase(std::unique(names.begin(), names.end()), names.end());
  return names;
}

}  // namespace kv::api
