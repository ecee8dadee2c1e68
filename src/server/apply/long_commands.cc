#include "server/apply/long_commands.h"

#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/wire_format_lite.h>

#include "etcdserverpb/rpc.pb.h"
#include "kvdpb/command.pb.h"

namespace kv::server {
namespace {

using google::protobuf::internal::WireFormatLite;
using google::protobuf::io::CodedInputStream;
using kvdpb::Command;

// How deep the applier parses.
constexpr int kDeepest = 110;

// Calls `visit(field, bytes)` for each length-delimited field of a message, and stops when it answers true.
template <typename Visit>
bool any_field(std::string_view message, Visit visit) {
  CodedInputStream in(reinterpret_cast<const uint8_t*>(message.data()), static_cast<int>(message.size()));
  while (const uint32_t tag = in.ReadTag()) {
    if (WireFormatLite::GetTagWireType(tag) != WireFormatLite::WIRETYPE_LENGTH_DELIMITED) {
      if (!WireFormatLite::SkipField(&in, tag)) return false;
      continue;
    }
    uint32_t size = 0;
    if (!in.ReadVarint32(&size)) return false;
    const auto at = static_cast<size_t>(in.CurrentPosition());
    if (size > message.size() - at) return false;
    if (visit(WireFormatLite::GetTagFieldNumber(tag), message.substr(at, size))) return true;
    if (!in.Skip(static_cast<int>(size))) return false;
  }
  return false;
}

// `end_field`: the number of the field that holds the end of the range.
bool has_range_end(std::string_view message, int end_field) {
  return any_field(message,
                   [end_field](int field, std::string_view end) { return field == end_field && !end.empty(); });
}

bool deletes_range(std::string_view delete_range) {
  return has_range_end(delete_range, etcdserverpb::DeleteRangeRequest::kRangeEndFieldNumber);
}

// A number or a flag that is 0 is not encoded.
bool has_field(std::string_view message, int field) {
  CodedInputStream in(reinterpret_cast<const uint8_t*>(message.data()), static_cast<int>(message.size()));
  while (const uint32_t tag = in.ReadTag()) {
    if (WireFormatLite::GetTagFieldNumber(tag) == field) return true;
    if (!WireFormatLite::SkipField(&in, tag)) break;
  }
  return false;
}

// Whether the put writes the stored value again, however large it is.
bool copies_value(std::string_view put) { return has_field(put, etcdserverpb::PutRequest::kIgnoreValueFieldNumber); }

// The check of a user's rights looks for the keys of the lease, past all that are deleted.
bool attaches_lease(std::string_view put) { return has_field(put, etcdserverpb::PutRequest::kLeaseFieldNumber); }

// A read of the past may take many steps, also of a single key.
bool reads_much(std::string_view range) {
  using etcdserverpb::RangeRequest;
  return has_range_end(range, RangeRequest::kRangeEndFieldNumber) ||
         has_field(range, RangeRequest::kRevisionFieldNumber);
}

struct TxnParts {
  int reads = 0;  // single keys that are compared or read. Each may have a value of megabytes
  int ops = 0;    // of any kind. Each may have to read a block of the state
  bool attaches_lease = false;
};

bool txn_takes_long(std::string_view txn, int depth, TxnParts& parts) {
  using etcdserverpb::RequestOp;
  using etcdserverpb::TxnRequest;
  constexpr int kFewReads = 16, kFewOps = 256;
  if (depth > kDeepest) return true;
  return any_field(txn, [depth, &parts](int field, std::string_view op) {
    if (field == TxnRequest::kCompareFieldNumber)
      return ++parts.reads > kFewReads || has_range_end(op, etcdserverpb::Compare::kRangeEndFieldNumber);
    if (field != TxnRequest::kSuccessFieldNumber && field != TxnRequest::kFailureFieldNumber) return false;
    if (++parts.ops > kFewOps) return true;
    return any_field(op, [depth, &parts](int kind, std::string_view request) {
      const auto reads_one_too_many = [&](int prev_kv) {
        return has_field(request, prev_kv) && ++parts.reads > kFewReads;
      };
      if (kind == RequestOp::kRequestDeleteRangeFieldNumber)
        return deletes_range(request) || reads_one_too_many(etcdserverpb::DeleteRangeRequest::kPrevKvFieldNumber);
      if (kind == RequestOp::kRequestPutFieldNumber) {
        parts.attaches_lease |= attaches_lease(request);
        return copies_value(request) || reads_one_too_many(etcdserverpb::PutRequest::kPrevKvFieldNumber);
      }
      if (kind == RequestOp::kRequestRangeFieldNumber) return ++parts.reads > kFewReads || reads_much(request);
      return kind == RequestOp::kRequestTxnFieldNumber && txn_takes_long(request, depth + 1, parts);
    });
  });
}

}  // namespace

bool command_may_take_long(std::string_view command) {
  const auto has_user = [command] { return has_field(command, Command::kUserFieldNumber); };
  return any_field(command, [&](int field, std::string_view request) {
    switch (field) {
      case Command::kDeleteRangeFieldNumber: return deletes_range(request);
      case Command::kTxnFieldNumber: {
        TxnParts parts;
        return txn_takes_long(request, 0, parts) || (parts.attaches_lease && has_user());
      }
      case Command::kPutFieldNumber: return copies_value(request) || (attaches_lease(request) && has_user());
      case Command::kLeaseRevokeFieldNumber:
      case Command::kLeaseExpiryFieldNumber:
      // Any write of /v2/keys may look for keys below its path, past millions that are deleted.
      case Command::kNodeFieldNumber: return true;
      default: return false;
    }
  });
}

bool may_take_long(std::string_view batch) {
  return any_field(batch, [](int field, std::string_view command) {
    return field == kvdpb::Batch::kCommandsFieldNumber && command_may_take_long(command);
  });
}

}  // namespace kv::server
