#include "server/apply/request_shape.h"

#include <absl/strings/escaping.h>

namespace kv::server {
namespace {

constexpr size_t kMaxKeyBytes = 128;
constexpr size_t kMaxShapeBytes = 1024;  // a transaction may hold very many operations

std::string quoted_key(std::string_view key) {
  const bool cut = key.size() > kMaxKeyBytes;
  return '"' + absl::CEscape({key.data(), cut ? kMaxKeyBytes : key.size()}) + (cut ? "...\"" : "\"");
}

void add_number(std::string& out, std::string_view name, int64_t value) {
  if (value != 0) out.append(name).append(":").append(std::to_string(value)).append(" ");
}

void add_key(std::string& out, std::string_view name, std::string_view key) {
  if (!key.empty()) out.append(name).append(":").append(quoted_key(key)).append(" ");
}

void add_ops(std::string& out, std::string_view branch,
             const google::protobuf::RepeatedPtrField<etcdserverpb::RequestOp>& ops) {
  for (const etcdserverpb::RequestOp& op : ops) {
    if (out.size() > kMaxShapeBytes) {
      out.append("... ");
      return;
    }
    out.append(branch).append(":<");
    if (op.has_request_range()) out.append("request_range:<").append(shape_of(op.request_range())).append("> ");
    if (op.has_request_put()) out.append("request_put:<").append(shape_of(op.request_put())).append("> ");
    if (op.has_request_delete_range())
      out.append("request_delete_range:<").append(shape_of(op.request_delete_range())).append("> ");
    if (op.has_request_txn()) out.append("request_txn:<").append(shape_of(op.request_txn())).append("> ");
    out.append("> ");
  }
}

}  // namespace

std::string shape_of(const etcdserverpb::PutRequest& put) {
  std::string out;
  add_key(out, "key", put.key());
  out.append("value_size:").append(std::to_string(put.value().size())).append(" ");
  add_number(out, "lease", put.lease());
  return out;
}

std::string shape_of(const etcdserverpb::DeleteRangeRequest& request) {
  std::string out;
  add_key(out, "key", request.key());
  add_key(out, "range_end", request.range_end());
  return out;
}

std::string shape_of(const etcdserverpb::RangeRequest& request) {
  std::string out;
  add_key(out, "key", request.key());
  add_key(out, "range_end", request.range_end());
  add_number(out, "limit", request.limit());
  add_number(out, "revision", request.revision());
  if (request.keys_only()) out.append("keys_only:true ");
  if (request.count_only()) out.append("count_only:true ");
  if (request.serializable()) out.append("serializable:true ");
  return out;
}

std::string shape_of(const etcdserverpb::TxnRequest& request) {
  std::string out;
  for (const etcdserverpb::Compare& compare : request.compare()) {
    if (out.size() > kMaxShapeBytes) break;
    out.append("compare:<");
    add_key(out, "key", compare.key());
    add_key(out, "range_end", compare.range_end());
    out.append("> ");
  }
  add_ops(out, "success", request.success());
  add_ops(out, "failure", request.failure());
  return out;
}

}  // namespace kv::server
